//! Databases as resources. A database in the trash is its app's entry, with those of its volumes and its bucket.

use crate::api::refusal;
use crate::archive::Archive;
use crate::history::Lineage;
use crate::server::{Program, Settings};
use crate::service::{Choices, Servers, history_in, history_secs_in};
use crate::state::{ARCHIVES, Created, DEFAULT_HISTORY_SECS, Restored};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;
use stead_module::api::ApiError;
use stead_module::auth::{Caller, Identity};
use stead_module::loss::{Assessor, Losses, Proposal};
use stead_module::resources::trash::{self, Entry};
use stead_module::resources::{
    Change, Item, Kind, Plan, Resource, Restore, Result, Scope, Stage, Value, View, decode, json, not_found,
};
use stead_module::retention::shorter_history;
use stead_module::{Host, Manifest};
use stead_scheduler::NO_NODE;
use stead_scheduler::managed::{elevated, servers_in};
use stead_units::{Period, Size};
use stead_workload::{database_app, database_of};
use tokio::time::{Instant, sleep};

const KIND: &str = "postgres";
/// The time for a node to start a module that the same file enables.
const START_TIMEOUT: Duration = Duration::from_secs(15);

pub fn declare(manifest: Manifest) -> Manifest {
    manifest
        .resource(Kind::new(KIND, Stage::Data, Databases).reversible().actions(KIND))
        .declare(Assessor(assess))
        .sentences(
            "postgres/{subject}",
            &[
                ("created?at", "created PostgreSQL database {subject} from {from} as of {at}"),
                ("created?from", "created PostgreSQL database {subject} from {from}"),
                ("created", "created PostgreSQL database {subject}"),
                ("configured", "limited the history of PostgreSQL database {subject} to {history_secs} s"),
                ("history-held", "~delayed a lower limit on the history of PostgreSQL database {subject}"),
                ("changed", "restarted PostgreSQL database {subject} with {what}"),
                ("rewound", "began to rewind PostgreSQL database {subject} to {to}"),
                ("deleted", "deleted PostgreSQL database {subject}"),
                ("restored", "restored postgres/{subject} from the trash"),
            ],
        )
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Definition {
    image: Option<String>,
    memory: Option<Size>,
    history: Option<Period>,
}

impl Definition {
    fn choices(self) -> Choices {
        Choices {
            image: self.image,
            memory_bytes: Some(self.memory.map_or(0, |size| size.0)),
            history_secs: Some(self.history.map_or(DEFAULT_HISTORY_SECS, |period| period.0)),
            ..Choices::default()
        }
    }
}

fn assess<'a>(host: &'a Host, proposal: &'a Proposal) -> Losses<'a> {
    Box::pin(async move {
        let Proposal::Define { kind, name, values } = proposal else {
            return Ok(Vec::new());
        };
        // `stead db` addresses both kinds of database.
        let is_database = kind == KIND || kind == "db";
        if !is_database || values.get("history").is_none() || !host.context().is_main() {
            return Ok(Vec::new());
        }
        let scope = Scope::new(host, &Caller::new(Identity::local(KIND), Default::default()));
        let databases = scope.kind(KIND)?;
        let found = scope.view().find(&databases, name).await?;
        let Some(current) = found.and_then(|item| item.definition) else {
            return Ok(Vec::new());
        };
        let old: Period = decode(&current["history"])?;
        let new = decode::<Option<Period>>(&values["history"])?.unwrap_or(Period(DEFAULT_HISTORY_SECS));
        if new.0 >= old.0 {
            return Ok(Vec::new());
        }
        Ok(vec![shorter_history(host, format!("{KIND}/{name}"), new.to_string())?])
    })
}

fn service(scope: &Scope) -> Result<Arc<Servers>> {
    Ok(scope.host.require()?)
}

/// The kind `app` with its scope, and an entry as that kind has stored it.
fn as_app(scope: &Scope, entry: &Entry) -> Result<(Kind, Scope, Entry)> {
    let (apps, mut entry) = (scope.kind("app")?, entry.clone());
    (entry.kind, entry.name) = (apps.name.to_owned(), database_app(&entry.name));
    let scope = Scope::new(&scope.host, &elevated(&scope.caller)).of(&apps);
    Ok((apps, scope, entry))
}

fn lineage_of(entry: &Entry) -> Option<Lineage> {
    let mut volumes = entry.needs.iter().filter_map(|needed| needed.strip_prefix("volume/"));
    volumes.find_map(Lineage::parse)
}

/// The entries of another kind that have a name.
fn entries_of(scope: &Scope, kind: &str, matches: impl Fn(&str) -> bool) -> Result<Vec<(Kind, Entry)>> {
    let kind = scope.kind(kind)?;
    let entries = kind.resource.trashed(&scope.of(&kind).view())?.into_iter();
    Ok(entries.filter(|entry| matches(&entry.name)).map(|entry| (kind.clone(), entry)).collect())
}

struct Databases;

#[stead_module::async_trait]
impl Resource for Databases {
    fn list(&self, view: &View) -> Result<Vec<Item>> {
        let items = servers_in(view)?.into_iter().map(|(_, deployment)| {
            let Settings { name, program, memory_bytes, lineage, .. } = Settings::of(&deployment)?;
            let definition = Definition {
                image: match program {
                    Program::Image(image, _) => Some(image),
                    Program::Package(_) => None,
                },
                memory: memory_bytes.map(Size),
                history: Some(Period(history_secs_in(view, &lineage)?)),
            };
            let (mut item, history) = (Item::defined(name, definition), history_in(view, &lineage)?);
            let volumes = history.lineages.iter().map(|stored| format!("volume/{}", stored.volume.name));
            item.manages = volumes.chain([format!("bucket/{}", lineage.bucket())]).collect();
            Ok(item)
        });
        items.collect()
    }

    fn normalize(&self, definition: Value) -> Result<Value> {
        let mut definition: Definition = decode(&definition)?;
        definition.history.get_or_insert(Period(DEFAULT_HISTORY_SECS));
        Ok(json!(definition))
    }

    async fn check(&self, scope: &Scope, change: &Change, plan: &Plan) -> Result {
        let (servers, choices) = (service(scope)?, change.wanted::<Definition>()?.choices());
        let result = match change.current::<Definition>()? {
            None => servers.plan(&scope.caller, &change.name, &choices).await.map(drop),
            Some(current) if current.image.is_some() && choices.image.is_none() => {
                return change.require_unchanged(&["image"]);
            }
            Some(_) => {
                let server = servers.open(&change.name).await?;
                servers.plan_change(&scope.caller, &server, &choices).await.map(drop)
            }
        };
        let enables_modules = plan.changes("settings").any(|(section, _)| section == "modules");
        match result {
            Err(failure) if failure.is(NO_NODE) && enables_modules => Ok(()),
            result => result.map_err(refusal),
        }
    }

    async fn apply(&self, scope: &Scope, change: &Change) -> Result {
        let (servers, choices) = (service(scope)?, change.wanted::<Definition>()?.choices());
        if !change.is_new() {
            return servers.change(&scope.caller, &change.name, &choices).await.map_err(refusal);
        }
        let deadline = Instant::now() + START_TIMEOUT;
        loop {
            match servers.create(&scope.caller, &change.name, &choices).await {
                Err(failure) if failure.is(NO_NODE) && Instant::now() < deadline => {
                    sleep(START_TIMEOUT / 15).await
                }
                result => return result.map_err(refusal),
            }
        }
    }

    async fn check_delete(&self, scope: &Scope, name: &str, plan: &Plan) -> Result {
        let changed = Vec::from_iter(plan.changes("app").map(|(app, _)| app));
        Ok(service(scope)?.check_unused(name, &changed).await?)
    }

    async fn delete(&self, scope: &Scope, name: &str) -> Result {
        service(scope)?.delete(&scope.caller, name).await.map_err(refusal)
    }

    fn trashed(&self, view: &View) -> Result<Vec<Entry>> {
        let volumes = trash::entries(&view.of_module("volumes").tables()?)?;
        let apps = trash::entries(&view.of_module("compute").tables()?)?.into_iter();
        let entries = apps.filter_map(|mut entry| {
            (entry.kind, entry.name) = (KIND.to_owned(), database_of(&entry.name)?.to_owned());
            let prefix = lineage_of(&entry)?.volume_prefix();
            for volume in volumes.iter().filter(|one| one.name.starts_with(&prefix) && one.id > entry.id) {
                entry.incomplete |= volume.incomplete;
                if !entry.needs.contains(&volume.resource()) {
                    entry.needs.push(volume.resource());
                }
            }
            Some(entry)
        });
        Ok(entries.collect())
    }

    async fn check_untrash(&self, scope: &Scope, entry: &Entry, name: &str) -> Result {
        if name != entry.name {
            return Err(ApiError::invalid("a PostgreSQL database returns from the trash under its own name")
                .next("omit --as, and then use `stead db branch`"));
        }
        service(scope)?.check_new(name).await?;
        let (apps, scope, entry) = as_app(scope, entry)?;
        apps.resource.check_untrash(&scope, &entry, &entry.name).await
    }

    async fn untrash(&self, scope: &Scope, entry: &Entry, name: &str) -> Result {
        let lineage = lineage_of(entry).ok_or_else(|| entry.gone())?;
        let archive = Archive::new(&scope.host, &lineage);
        if let Some((buckets, bucket)) = entries_of(scope, "bucket", |name| name == lineage.bucket())?.pop() {
            buckets.resource.untrash(&scope.of(&buckets), &bucket, &bucket.name).await?;
        }
        archive.create().await?;
        let deleted_at = scope.view().tables()?.get(&ARCHIVES, &lineage.id)?.and_then(|row| row.deleted_at);
        // The current data does not depend on the WAL, whose history may have been discarded.
        if let Some(position) = deleted_at
            && let Err(failure) = archive.undelete(position).await
        {
            tracing::warn!(name, error = failure.message, "a restored database lacks its earlier WAL");
        }
        let (apps, app_scope, app) = as_app(scope, entry)?;
        apps.resource.untrash(&app_scope, &app, &app.name).await?;
        scope.append(name, &Restored { id: lineage.id }).await
    }

    async fn purge(&self, scope: &Scope, entry: &Entry) -> Result {
        let lineage = lineage_of(entry).ok_or_else(|| entry.gone())?;
        let (apps, app_scope, app) = as_app(scope, entry)?;
        apps.resource.purge(&app_scope, &app).await?;
        let volumes = entries_of(scope, "volume", |name| name.starts_with(&lineage.volume_prefix()))?;
        for (kind, part) in
            volumes.into_iter().chain(entries_of(scope, "bucket", |name| name == lineage.bucket())?)
        {
            kind.resource.purge(&scope.of(&kind), &part).await?;
        }
        Ok(())
    }

    async fn restore(&self, scope: &Scope, backup: &Restore, item: &Item, name: &str) -> Result {
        let (servers, view, volumes) = (service(scope)?, backup.view(scope), scope.kind("volume")?);
        servers.check_new(name).await?;
        let all = tokio::task::block_in_place(|| servers_in(&view))?;
        let found = all.iter().find(|(workload, _)| workload.name == database_app(&item.name));
        let old = Settings::of(&found.ok_or_else(|| not_found(item.name.clone()))?.1)?;
        let mut settings = servers.new_settings(name, old.program.clone(), old.memory_bytes);
        if name == item.name {
            settings.password = old.password;
            settings.password_id = old.password_id;
        }
        let settings = servers.resolve(&scope.caller, &settings).await.map_err(refusal)?;
        if let Program::Image(_, images) = &old.program {
            let layers = images.values().flat_map(|image| &image.layers);
            backup.copy(scope, layers.filter_map(|layer| layer.cid.parse().ok()).collect()).await?;
        }
        let history = history_in(&view, &old.lineage)?;
        let volume = backup.find(&volumes, &history.latest()?.volume.name).await?;
        backup.prepare(scope, &volumes, &volume, &settings.lineage.volume()).await?;
        backup.note(format!("the history of postgres/{name} starts now"));
        let (event, secs) = (Created { from: None, at: None }, history_secs_in(&view, &old.lineage)?);
        backup.stage(servers.describe(&scope.caller, &settings, &event, Some(secs))?).await?;
        servers.deploy(&scope.caller, &settings, 0, &backup.take_events()).await.map_err(refusal)
    }
}
