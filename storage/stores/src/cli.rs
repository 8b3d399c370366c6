//! `stead store`.

use crate::STORE_FAILED;
use crate::api::{NewStore, StoreList};
use clap::Subcommand;
use http::Method;
use std::time::Duration;
use stead_cli::client::{Client, Needs, Url, find};
use stead_cli::output::{self, Align, Table, count, size};
use stead_cli::{Global, progress};
use stead_location::Location;
use stead_module::failure::{self, Failure};

#[derive(Subcommand)]
pub enum Command {
    /// Keep bucket data in Ceph, a directory, S3 or WebDAV
    #[command(
        subcommand,
        after_help = "Examples:
  stead store add main ceph --conf /etc/ceph/ceph.conf --pool stead
  stead bucket set photos --store main
  stead store wait"
    )]
    Store(Action),
}

#[derive(Subcommand)]
pub enum Action {
    /// Add a store, after checking it from every online node
    #[command(after_help = "Examples:
  stead store add main ceph --conf /etc/ceph/ceph.conf --pool stead
  stead store add cold s3 --url https://s3.example.org/cold")]
    Add {
        /// A name for the store
        #[arg(value_parser = stead_location::parse_name)]
        name: String,
        /// Encrypt and authenticate the data with a key that stays in the cluster (the default)
        #[arg(long, global = true)]
        encrypt: bool,
        /// Store the data as plain text; this cannot be changed later
        #[arg(long, global = true)]
        no_encrypt: bool,
        /// The storage class in S3 lifecycle rules [default: NAME in upper case]
        #[arg(long, global = true)]
        class: Option<String>,
        #[command(subcommand)]
        location: Location,
    },
    /// Change a store's address or credentials; its data must be there
    #[command(after_help = "Example:\n  stead store set nas dir --path /mnt/new-nas")]
    Set {
        /// The store
        #[arg(value_parser = stead_location::parse_name)]
        name: String,
        /// Accept a location that lacks some of the data
        #[arg(long, global = true)]
        force: bool,
        #[command(subcommand)]
        location: Location,
    },
    /// List the stores, their health and the progress of moves
    #[command(after_help = "Example:\n  stead store list --json")]
    List,
    /// Wait until all data written so far is in its store
    #[command(after_help = "Example:\n  stead store wait && stead gc")]
    Wait,
    /// Move the remaining data out of a store that has no buckets
    #[command(after_help = "Example:\n  stead store drain cold")]
    Drain {
        /// The store
        name: String,
        /// Use the store again
        #[arg(long)]
        cancel: bool,
    },
    /// Resume GC after another copy of this cluster has used a store
    #[command(after_help = "Example:
  stead store claim main

GC then deletes everything in the store that only the other copy refers to.")]
    Claim {
        /// The store
        name: String,
    },
    /// Remove an empty store
    #[command(visible_alias = "rm", after_help = "Example:\n  stead store remove cold")]
    Remove {
        /// The store
        name: String,
        /// Discard its objects, if the storage is permanently lost
        #[arg(long)]
        force: bool,
    },
}

pub async fn run(global: &Global, Command::Store(action): Command) -> Result<u8, Failure> {
    let client = find(global, Needs::Node).await?;
    let url = |name: &str| Url::new("/api/v1/stores").segment(name);
    let (name, done) = match action {
        Action::List => return list(global, &client).await,
        Action::Wait => return wait(global, &client).await,
        // Clap misses a conflict between global options that stand on both sides of the subcommand.
        Action::Add { encrypt: true, no_encrypt: true, .. } => {
            return Err(Failure::usage("--encrypt cannot be used with --no-encrypt"));
        }
        Action::Add { name, no_encrypt, class, location, .. } => {
            let store = NewStore { location: location.complete()?, encrypt: !no_encrypt, class };
            client.put(url(&name), &store).await?;
            (name, "added")
        }
        Action::Set { name, force, location } => {
            client
                .put(url(&name).segment("location").with("force", &force.to_string()), &location.complete()?)
                .await?;
            (name, "changed")
        }
        Action::Drain { name, cancel } => {
            client
                .call(if cancel { Method::DELETE } else { Method::PUT }, url(&name).segment("drain"))
                .await?;
            (name, if cancel { "active" } else { "draining" })
        }
        Action::Claim { name } => {
            client.call(Method::POST, url(&name).segment("claim")).await?;
            (name, "claimed")
        }
        Action::Remove { name, force } => {
            client.call(Method::DELETE, url(&name).with("force", &force.to_string())).await?;
            (name, "removed")
        }
    };
    match global.json {
        true => output::json(&serde_json::json!({ "store": name, done: true })),
        false => output::line(format_args!("store {name} {done}")),
    }
    Ok(failure::OK)
}

async fn list(global: &Global, client: &Client) -> Result<u8, Failure> {
    let list: StoreList = client.get(Url::new("/api/v1/stores")).await?;
    if global.json {
        output::json(&list);
        return Ok(failure::OK);
    }
    let columns =
        ["STORE", "LOCATION", "CLASS", "SIZE", "FREE", "STATE", "BUCKETS"].map(|name| (name, Align::Left));
    let mut table = Table::new(&columns).or("no external stores; add one with `stead store add`");
    for store in &list.stores {
        let state = match (store.problems.is_empty(), store.draining) {
            (false, _) => "problem",
            (_, true) => "draining",
            _ => "ok",
        };
        let location = format!("{}{}", store.location, if store.encrypted { " (encrypted)" } else { "" });
        let free = store.free_bytes.map_or("-".into(), size);
        table.row([
            store.name.clone(),
            location,
            store.class.clone(),
            size(store.bytes),
            free,
            state.into(),
            store.buckets.join(", "),
        ]);
    }
    table.print();
    list.stores.iter().flat_map(|store| &store.problems).for_each(output::line);
    if list.migration.running {
        output::line(format_args!("moving data: {} checked", count(list.migration.checked, "object")));
    }
    if let Some(error) = list.migration.error.filter(|_| !list.stores.is_empty()) {
        output::line(format_args!("some data is not being moved: {error}"));
    }
    Ok(failure::OK)
}

async fn wait(global: &Global, client: &Client) -> Result<u8, Failure> {
    /// Longer than the leader's pause after an error, and than an election.
    const ERROR_TIMEOUT: Duration = Duration::from_secs(20);
    let (spinner, mut target, mut failing) = (progress::spinner("moving", global.json), None, None);
    let mut delay = Duration::from_millis(20);
    let result = loop {
        let StoreList { stores, migration } =
            client.get(Url::new("/api/v1/stores").with("flush", "true")).await?;
        let target = *target.get_or_insert(migration.position);
        progress::message(&spinner, &format!("{} checked", count(migration.checked, "object")));
        failing = migration.error.as_ref().map(|_| failing.unwrap_or_else(tokio::time::Instant::now));
        match &migration.error {
            _ if stores.is_empty() || !migration.running && migration.followed >= target => {
                break Ok(migration);
            }
            Some(error) if failing.is_some_and(|since| since.elapsed() > ERROR_TIMEOUT) => {
                break Err(format!("some data is not being moved: {error}"));
            }
            _ => tokio::time::sleep(delay).await,
        }
        delay = delay.mul_f32(1.2).min(Duration::from_secs(1));
    };
    spinner.finish_and_clear();
    let migration =
        result.map_err(|message| Failure::new(STORE_FAILED.code, message).next(STORE_FAILED.next))?;
    if migration.failed > 0 {
        let message = format!(
            "{} could not be moved, because blocks are lost or damaged",
            count(migration.failed, "object")
        );
        return Err(Failure::new(STORE_FAILED.code, message).next("run `stead scrub` for the list"));
    }
    match global.json {
        true => output::json(&migration),
        false => output::line("all data is in its store; GC frees the old copies"),
    }
    Ok(failure::OK)
}
