//! App repositories: catalogues of templates that the node fetches from a URL and stores in the cluster.
//!
//! A fetch checks every template once, and stores two blobs: the entries, and an index with the result for each. A
//! listing reads only the index, and an install reads only its own entry. Neither contacts the repository's server.

mod api;
mod fetch;
mod index;
mod resource;

pub use api::{RepositoryInfo, routes};
pub use index::Listing;
pub(crate) use resource::declare;

use crate::{NOT_FOUND, Scheduler, invalid};
use fetch::Address;
use index::Row;
use serde::{Deserialize, Serialize};
use stead_compose::template::Entry;
use stead_event::Timestamp;
use stead_module::auth::Caller;
use stead_module::state::{Blob, EventKind, Reader, Schema, Table};
use stead_module::{Failure, codes};

const MAX_REPOSITORIES: usize = 16;
/// The label under which a URL's query is sealed.
const SEAL: &str = "app-repository";
/// By name.
const REPOSITORIES: Table<Repository> = Table::new("app-repositories");

#[derive(Clone, Serialize, Deserialize)]
struct Repository {
    /// Without its query.
    url: String,
    /// Sealed, because it may hold an access token.
    query: Option<String>,
    fetched: Timestamp,
    /// The JSON of a list of [`Row`].
    index: Blob,
    /// The JSON of each [`Entry`], without separators.
    entries: Blob,
    templates: usize,
    refused: usize,
}

#[derive(Serialize, Deserialize)]
struct RepositoryFetched {
    name: String,
    repository: Repository,
}

impl EventKind for RepositoryFetched {
    const KIND: &'static str = "repository-fetched";
}

#[derive(Serialize, Deserialize)]
struct RepositoryRemoved {
    name: String,
}

impl EventKind for RepositoryRemoved {
    const KIND: &'static str = "repository-removed";
    const DELETES: bool = true;
}

/// Adds the events of repositories to the module's schema.
pub(crate) fn add_events(schema: Schema) -> Schema {
    schema
        .on::<RepositoryFetched>(|tables, event| {
            let RepositoryFetched { name, repository } = event.data;
            tables.put(&REPOSITORIES, name, &repository)
        })
        .on::<RepositoryRemoved>(|tables, event| tables.remove(&REPOSITORIES, event.data.name))
}

fn subject(name: &str) -> String {
    format!("app-repo/{name}")
}

fn all(tables: &Reader) -> Result<Vec<(String, Repository)>, Failure> {
    let rows = tables.scan(&REPOSITORIES, b"", None, usize::MAX)?.into_iter();
    Ok(rows.map(|(name, row)| (String::from_utf8_lossy(&name).into_owned(), row)).collect())
}

fn find(tables: &Reader, name: &str) -> Result<Repository, Failure> {
    tables.get(&REPOSITORIES, name)?.ok_or_else(|| {
        Failure::new(NOT_FOUND, format!("there is no app repository {name:?}"))
            .next("list them with `stead app repo list`")
    })
}

/// Fails unless a repository can be stored under this name.
fn check_name(tables: &Reader, name: &str) -> Result<(), Failure> {
    stead_workload::check_name(name).map_err(invalid)?;

    let others = all(tables)?.iter().filter(|(other, _)| other != name).count();
    if others >= MAX_REPOSITORIES {
        let problem = format!("the limit of {MAX_REPOSITORIES} app repositories is reached");
        return Err(Failure::new(codes::CONFLICT, problem).next("remove one with `stead app repo remove`"));
    }
    Ok(())
}

fn damaged(error: impl std::fmt::Display) -> Failure {
    Failure::new(codes::MODULE_STATE, format!("cannot read a stored app repository: {error}"))
        .next("fetch it again with `stead app repo update`")
}

impl Scheduler {
    fn repository_tables(&self) -> Result<Reader, Failure> {
        Ok(self.host.state().read_local(&self.system)?)
    }

    fn repository_address(&self, repository: &Repository) -> Result<Address, Failure> {
        let secrets = &self.host.context().secrets;
        let query = repository.query.as_ref().map(|sealed| secrets.unseal(SEAL, sealed));
        Ok(Address { url: repository.url.clone(), query: query.transpose().map_err(damaged)? })
    }

    /// Replaces the stored copy in one event, so a failure keeps the previous one. It also fails if the repository is
    /// no longer at `revision`, so that a slow fetch cannot undo a removal.
    async fn fetch_repository(
        &self,
        caller: &Caller,
        name: &str,
        address: &Address,
        revision: u64,
    ) -> Result<Repository, Failure> {
        let catalogue = address.fetch().await?;
        let context = self.host.context();
        let clock = context.clock.clone();
        let checked = stead_runtime::blocking(move || index::build(&catalogue, &clock)).await;
        let checked = checked.map_err(|problem| address.failed(problem))?;

        let mut transaction = self.host.state().transaction(caller);
        let repository = Repository {
            url: address.url.clone(),
            query: address.query.as_ref().map(|query| context.secrets.seal(SEAL, query, &context.rng)),
            fetched: context.now(),
            index: transaction.put_blob(&checked.index[..]).await?,
            entries: transaction.put_blob(&checked.entries[..]).await?,
            templates: checked.templates,
            refused: checked.refused,
        };
        let event = RepositoryFetched { name: name.to_owned(), repository };
        transaction.expect(&subject(name), revision);
        transaction.append(&subject(name), &event)?;
        transaction.commit().await?;

        Ok(event.repository)
    }

    async fn read_index(&self, name: &str, repository: &Repository) -> Result<Vec<Row>, Failure> {
        let json = self.host.state().read_blob(repository.index, None).await?;
        let rows = stead_runtime::blocking(move || serde_json::from_slice::<Vec<Row>>(&json)).await;

        // The index does not contain the repository's name, because a restore can change it.
        let mut rows = rows.map_err(damaged)?;
        for row in &mut rows {
            row.listing.name = format!("{name}/{}", row.listing.name);
            row.listing.repository = name.to_owned();
        }
        Ok(rows)
    }

    /// The templates of all repositories. A repository that cannot be read has one listing, with the reason.
    pub async fn list_templates(&self) -> Result<Vec<Listing>, Failure> {
        let repositories = all(&self.repository_tables()?)?;

        let mut listings = Vec::new();
        for (name, repository) in repositories {
            match self.read_index(&name, &repository).await {
                Ok(rows) => listings.extend(rows.into_iter().map(|row| row.listing)),
                Err(failure) => listings.push(Listing {
                    name: format!("{name}/*"),
                    repository: name,
                    problem: Some(failure.message),
                    ..Listing::default()
                }),
            }
        }
        Ok(listings)
    }

    /// Finds `REPOSITORY/NAME`, or a `NAME` that only one repository has. Returns the first form with the entry.
    pub async fn find_template(&self, name: &str) -> Result<(String, Entry), Failure> {
        let mut repositories = all(&self.repository_tables()?)?;
        let mut short_name = name;
        if let Some((wanted, rest)) = name.split_once('/') {
            repositories.retain(|(own, _)| own == wanted);
            short_name = rest;
        }

        let mut found = Vec::new();
        for (own, repository) in repositories {
            let full_name = format!("{own}/{short_name}");
            let rows = self.read_index(&own, &repository).await?;
            let row = rows.into_iter().find(|row| row.listing.name == full_name);
            found.extend(row.map(|row| (full_name, repository.entries, row.start..row.end)));
        }

        if found.len() > 1 {
            let names = Vec::from_iter(found.into_iter().map(|(full_name, ..)| full_name));
            return Err(Failure::usage(format!("several repositories have a template {name:?}"))
                .next(format!("use one of {}", names.join(", "))));
        }
        let Some((full_name, entries, range)) = found.pop() else {
            return Err(Failure::new(NOT_FOUND, format!("the catalogue has no template {name:?}"))
                .next("list them with `stead app catalogue`"));
        };

        let json = self.host.state().read_blob(entries, Some(range)).await?;
        Ok((full_name, serde_json::from_slice(&json).map_err(damaged)?))
    }
}
