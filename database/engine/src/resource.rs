//! Databases as resources.

use crate::admin::{DEFAULT_HISTORY_SECS, check_history};
use crate::backend::Backend;
use crate::history::checkpoints;
use crate::primary::Head;
use crate::state::{Configured, Created, DATABASES, Image};
use crate::{Databases, Session, retention};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use stead_module::api::ApiError;
use stead_module::loss::{Assessor, Loss, Losses, Part, Proposal};
use stead_module::resources::trash;
use stead_module::resources::{
    Change, Item, Kind, Plan, Resource, Restore, Result, Retained, Scope, Stage, Value, View, decode, json,
};
use stead_module::retention::shorter_history;
use stead_module::state::Transaction;
use stead_module::{Host, Manifest};
use stead_units::{Period, Size};

#[rustfmt::skip]
pub fn declare(manifest: Manifest) -> Manifest {
    manifest
        .resource(Kind::new("db", Stage::Data, DatabaseKind).for_tenants().reversible().actions("databases")
            .tables(&[("databases", Retained::Live), ("history", Retained::History)]))
        .declare(Assessor(assess))
        .sentences("db/{subject}", &[
            ("created?image.root", "created database {subject} with {image.size:size} of data"),
            ("created", "created database {subject}"),
            ("configured", "limited the history of database {subject} to {history_secs} s"),
            ("history-held", "~delayed a lower limit on the history of database {subject}"),
            ("attached", "~opened a journal for database {subject}"),
            ("checkpointed", "~saved a checkpoint of database {subject} ({image.size:size})"),
            ("detached", "~closed the journal of database {subject}"),
            ("memtables-enabled", "~began to journal Redis keys and values, for database {subject}"),
            ("rewound", "rewound database {subject} to {to}"),
            ("deleted", "deleted database {subject}"),
        ])
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Definition {
    owner: Option<String>,
    history: Option<String>,
    history_size: Option<Size>,
}

impl Definition {
    fn new(owner: Option<String>, history_secs: u64, max_bytes: Option<u64>) -> Self {
        let history = if history_secs == 0 { "0s".to_owned() } else { Period(history_secs).to_string() };
        Self { owner, history: Some(history), history_size: max_bytes.filter(|bytes| *bytes > 0).map(Size) }
    }

    /// The seconds and bytes. Zero bytes selects the default.
    fn limits(&self) -> Result<(u64, u64)> {
        let history = self
            .history
            .as_deref()
            .map(stead_units::parse_duration)
            .transpose()
            .map_err(ApiError::invalid)?;
        let (secs, bytes) = (
            history.map_or(DEFAULT_HISTORY_SECS, |history| history.as_secs()),
            self.history_size.map_or(0, |size| size.0),
        );
        check_history(Some(secs), Some(bytes))?;
        Ok((secs, bytes))
    }
}

fn assess<'a>(host: &'a Host, proposal: &'a Proposal) -> Losses<'a> {
    Box::pin(async move {
        match proposal {
            Proposal::Define { kind, name, values } if kind == "db" => lowered_limits(host, name, values),
            Proposal::Collect { free_now: true, bucket: None, .. } => discarded_histories(host),
            _ => Ok(Vec::new()),
        }
    })
}

/// The history that a smaller budget discards at once, and that a shorter period discards later.
fn lowered_limits(host: &Host, name: &str, values: &Value) -> Result<Vec<Loss>> {
    let tables = host.context().views.module(host.name(), &host.context().tenant)?;
    let mut losses = Vec::new();
    let Some(mut database) = tables.get(&DATABASES, name)? else {
        return Ok(losses);
    };
    let (secs, bytes) = decode::<Definition>(values)?.limits()?;
    let all = checkpoints(&tables, name, usize::MAX)?;
    let old_budget = retention::budget(&database, &all);
    database.history_max_bytes = (bytes > 0).then_some(bytes);
    let budget = retention::budget(&database, &all);
    let beyond = |limit: String| shorter_history(host, format!("db/{name}"), limit);
    if values.get("history_size").is_some() && budget < old_budget {
        let loss = beyond(Size(budget).to_string())?;
        losses.push(Loss { after: None, ..loss });
    }
    if values.get("history").is_some() && secs < database.history_secs {
        losses.push(beyond(Period(secs).to_string())?);
    }
    Ok(losses)
}

/// The databases of all tenants that have past states, in checkpoints or in a journal.
fn discarded_histories(host: &Host) -> Result<Vec<Loss>> {
    let mut losses = Vec::new();
    for databases in host.registry().all_services::<Databases>() {
        let tables = databases.host.state().read_local(&databases.system)?;
        for (name, database) in databases.all()? {
            if database.attachment.is_some() || checkpoints(&tables, &name, 2)?.len() > 1 {
                losses.push(Loss {
                    tenant: databases.host.context().tenant.to_string(),
                    resource: format!("db/{name}"),
                    part: Part::History,
                    detail: "all of its history".to_owned(),
                    after: None,
                });
            }
        }
    }
    Ok(losses)
}

fn service(scope: &Scope) -> Result<Arc<Databases>> {
    Ok(scope.host.require()?)
}

/// The image's blocks must be pinned.
fn create(
    scope: &Scope,
    name: &str,
    owner: String,
    image: Image,
    (history_secs, max_bytes): (u64, u64),
) -> Result<Transaction> {
    let mut transaction = scope.transaction();
    transaction.reuse(name, 0, image.root.map(|root| root.cid));
    transaction.append(name, &Created { owner, history_secs, image })?;
    if max_bytes > 0 {
        transaction
            .append(name, &Configured { history_secs, history_max_bytes: Some(max_bytes), keep_from: 0 })?;
    }
    Ok(transaction)
}

impl Databases {
    /// Opens a database of a backup for reading, once a restore has copied its blocks.
    pub fn open_restored(self: &Arc<Self>, backup: &View, name: &str) -> Result<Session> {
        let image = backup.of_module(self.host.name()).row(&DATABASES, name)?.image;
        let head = Head::new(self.storage.snapshot(image, 0), 0);
        Ok(Session::new(
            self,
            self.system.clone(),
            (name, 0),
            Some(Backend::new(self, None, head, None, false)),
        )?)
    }
}

struct DatabaseKind;

#[stead_module::async_trait]
impl Resource for DatabaseKind {
    fn list(&self, view: &View) -> Result<Vec<Item>> {
        let items = view.rows(&DATABASES)?.into_iter().map(|(name, database)| {
            let definition = Definition::new(
                view.user_name(&database.owner)?,
                database.history_secs,
                database.history_max_bytes,
            );
            let mut item = Item::defined(name, definition);
            (item.bytes, item.created) = (database.image.size, Some((database.id, database.created)));
            item.owner = Some(database.owner).filter(|owner| !owner.is_empty());
            Ok(item)
        });
        items.collect()
    }

    fn normalize(&self, definition: Value) -> Result<Value> {
        let definition: Definition = decode(&definition)?;
        let (secs, bytes) = definition.limits()?;
        Ok(json!(Definition::new(definition.owner, secs, Some(bytes))))
    }

    async fn check(&self, scope: &Scope, change: &Change, plan: &Plan) -> Result {
        if change.is_new() {
            change.wanted["owner"].as_str().map(|owner| plan.require("user", owner)).transpose()?;
            service(scope)?.check_new(&scope.caller, &change.name).await?;
        }
        change.require_unchanged(&["owner"])
    }

    async fn apply(&self, scope: &Scope, change: &Change) -> Result {
        let (wanted, name, databases) = (change.wanted::<Definition>()?, &change.name, service(scope)?);
        let (secs, bytes) = wanted.limits()?;
        if !change.is_new() {
            return Ok(databases.limit_history(&scope.caller, name, Some(secs), Some(bytes)).await?);
        }
        databases.check_new(&scope.caller, name).await?;
        let owner = wanted.owner.map(|owner| scope.view().user_id(&owner)).transpose()?;
        Ok(create(scope, name, owner.unwrap_or_default(), Image::default(), (secs, bytes))?
            .commit()
            .await
            .map(drop)?)
    }

    async fn delete(&self, scope: &Scope, name: &str) -> Result {
        Ok(service(scope)?.delete(&scope.caller, name).await?)
    }

    async fn untrash(&self, scope: &Scope, entry: &trash::Entry, name: &str) -> Result {
        let databases = service(scope)?;
        loop {
            databases.check_new(&scope.caller, name).await?;
            databases.check_quota(entry.bytes)?;
            if trash::restore(scope, entry, name, (name, 0)).await? {
                return Ok(());
            }
        }
    }

    async fn restore(&self, scope: &Scope, backup: &Restore, item: &Item, name: &str) -> Result {
        let (databases, old) = (service(scope)?, backup.view(scope).row(&DATABASES, &item.name)?);
        databases.check_new(&scope.caller, name).await?;
        databases.check_quota(old.image.size)?;
        backup.copy(scope, Vec::from_iter(old.image.root.map(|root| root.cid))).await?;
        let owner = backup
            .changed_ids(scope)?
            .into_iter()
            .find(|(id, _)| *id == old.owner)
            .map_or(old.owner, |(_, id)| id);
        backup
            .stage(create(
                scope,
                name,
                owner,
                old.image,
                (old.history_secs, old.history_max_bytes.unwrap_or(0)),
            )?)
            .await
    }
}
