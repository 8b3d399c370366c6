//! Lists, restores and purges deleted resources for callers, and expires them.

use parking_lot::Mutex;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;
use stead_event::Timestamp;
use stead_metrics::prometheus_client::metrics::gauge::Gauge;
use stead_module::api::ApiError;
use stead_module::auth::Permission;
use stead_module::auth::{Caller, Identity};
use stead_module::loss::{Loss, Losses, Part, Proposal};
use stead_module::resources::trash::{self, Entry, Trash};
use stead_module::resources::{Kind, NOT_FOUND, Result, Scope, conflict, name_taken, not_found};
use stead_module::retention::{Periods, periods};
use stead_module::{Failure, Host, codes, health};

const INTERVAL: Duration = Duration::from_secs(60);

stead_module::settings! {
    /// The trash.
    pub(crate) struct Settings in "trash" {
        /// Time for which deleted resources can be restored ([resources.md](resources.md#trash)). 0 makes later deletions permanent.
        live keep_days: u64 = 7, range(0, 3650);
    }
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct TrashEntry {
    /// `KIND/NAME`.
    pub resource: String,
    /// Tells entries of one name apart.
    pub id: u64,
    #[schemars(with = "String")]
    pub deleted: Timestamp,
    pub deleted_by: String,
    #[schemars(with = "String")]
    pub expires: Timestamp,
    /// Zero for a bucket, whose files `stead du` measures.
    pub size_bytes: u64,
    /// Whether it lacks the writes since its last checkpoint, because their journal was lost or did not fit on the disk.
    pub incomplete: bool,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct TrashList {
    /// Zero if deletions are permanent.
    pub keep_days: u64,
    /// Oldest first.
    pub items: Vec<TrashEntry>,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
pub struct TrashChanged {
    /// The `KIND/NAME` of each restored or purged resource.
    pub resources: Vec<String>,
    pub notes: Vec<String>,
}

fn keep_days(host: &Host) -> Result<u64> {
    Ok(host.watch_settings::<Settings>()?.current().keep_days)
}

/// Entries that were deleted by this time have expired.
pub fn cutoff(host: &Host) -> Result<Timestamp> {
    let period = periods(host)?.trash.in_force(host.context());
    Ok(host.context().retention_now().plus_secs(-(period.as_secs() as i64)))
}

fn has_expired(host: &Host, periods: &Periods, entry: &Entry) -> bool {
    let context = host.context();
    periods.trash_expiry(entry.deleted, context) <= context.retention_now()
}

fn is_deleted_by(host: &Host, entry: &Entry, time: Timestamp) -> bool {
    host.context().corrected(entry.deleted) <= time
}

fn system_scope(host: &Host) -> Scope {
    Scope::new(host, &Caller::new(Identity::local("trash"), Default::default()))
}

/// Whether the caller has a right on a resource: as the administrator, by a role, or as its owner.
pub fn allows(caller: &Caller, kind: &Kind, name: &str, owner: Option<&String>, write: bool) -> bool {
    let owner = owner.map(String::as_str);
    Permission::UseResource { kind: kind.name, service: kind.actions, name, owner, write }
        .allows(&caller.identity)
}

fn authorize(scope: &Scope, kind: &Kind, entry: &Entry, name: &str, write: bool) -> Result {
    match !entry.privileged && allows(&scope.caller, kind, name, entry.owner.as_ref(), write) {
        true => Ok(()),
        false => Permission::AdministerTenant.require(&scope.caller.identity).map_err(|denied| {
            match kind.actions.filter(|_| !entry.privileged) {
                Some(prefix) => ApiError::from(denied)
                    .next(format!("ask for a role with {prefix}:Read and {prefix}:Write")),
                None => denied.into(),
            }
        }),
    }
}

/// A bucket leaves the trash by time alone, and its history then expires like any other.
fn entries(scope: &Scope) -> Result<Vec<(Kind, Entry)>> {
    let mut all = Vec::new();
    let periods = periods(&scope.host)?;
    for (kind, entry) in trash::list(scope)? {
        if kind.name != "bucket" || !has_expired(&scope.host, &periods, &entry) {
            all.push((kind, entry));
        }
    }
    Ok(all)
}

/// The entries that the caller may see.
pub fn visible(scope: &Scope) -> Result<Vec<(Kind, Entry)>> {
    let mut all = entries(scope)?;
    all.retain(|(kind, entry)| {
        [false, true]
            .iter()
            .any(|write| allows(&scope.caller, kind, &entry.name, entry.owner.as_ref(), *write))
    });
    Ok(all)
}

fn select(scope: &Scope, resource: &str, id: Option<u64>) -> Result<Vec<(Kind, Entry)>> {
    let mut all = visible(scope)?;
    all.retain(|(_, entry)| entry.resource() == resource && id.is_none_or(|id| id == entry.id));
    all.sort_by_key(|(_, entry)| entry.id);
    match all.is_empty() {
        true => Err(not_found(format!("the trash has no {resource:.200}")).next(
            "name it as KIND/NAME, as `stead trash list` does; \
             `stead undelete BUCKET/KEY` restores a deleted file; a backup may also have it",
        )),
        false => Ok(all),
    }
}

pub async fn list(scope: &Scope) -> Result<TrashList> {
    let (context, days) = (scope.host.context(), keep_days(&scope.host)?);
    let periods = periods(&scope.host)?;
    let actor =
        |position| Some(context.tail.read(scope.tenant(), position, 1).ok()?.pop()?.event().ok()?.actor.0);
    let describe = |(_, entry): (Kind, Entry)| TrashEntry {
        resource: entry.resource(),
        id: entry.id,
        deleted: entry.deleted,
        expires: periods.trash_expiry(entry.deleted, context),
        size_bytes: entry.bytes,
        incomplete: entry.incomplete,
        deleted_by: if entry.actor.is_empty() { actor(entry.id).unwrap_or_default() } else { entry.actor },
    };
    let items =
        tokio::task::block_in_place(|| visible(scope).map(|all| all.into_iter().map(describe).collect()))?;
    Ok(TrashList { items, keep_days: if trash::is_available(&scope.host).await { days } else { 0 } })
}

/// The usual advice for a full disk would destroy the entry.
fn without_gc_advice(error: ApiError) -> ApiError {
    match error.body.code == codes::DISK_FULL.to_string() {
        true => {
            error.next("raise the quota or add disk space; `stead gc --free-now` would destroy this entry")
        }
        false => error,
    }
}

/// Restores the newest matching entry, after those that it needs.
pub async fn restore(
    scope: &Scope,
    resource: &str,
    id: Option<u64>,
    new_name: Option<String>,
) -> Result<TrashChanged> {
    let (mut steps, mut report) = (Vec::new(), TrashChanged::default());
    if let Some((kind, entry)) = select(scope, resource, id)?.pop() {
        for needed in &entry.needs {
            // The first deletion after the entry's own has the data that it used.
            let later = entries(scope)?
                .into_iter()
                .filter(|(_, other)| other.resource() == *needed && other.id > entry.id);
            let (needed_kind, name) = needed.split_once('/').unwrap_or_default();
            match later.min_by_key(|(_, other)| other.id) {
                Some((kind, other)) => steps.push((kind, other, name.to_owned())),
                None if scope.view().find(&scope.kind(needed_kind)?, name).await?.is_some() => {}
                None => {
                    return Err(conflict(
                        format!("{resource} needs {needed}, which no longer exists"),
                        "restore that from a backup first, or deploy anew",
                    ));
                }
            }
        }
        steps.push((kind, entry.clone(), new_name.unwrap_or(entry.name)));
    }
    for (kind, entry, name) in &steps {
        authorize(scope, kind, entry, &entry.name, true)?;
        if *name != entry.name {
            // The new name must not grant reading what the old one did not.
            authorize(scope, kind, entry, &entry.name, false)
                .and(authorize(scope, kind, entry, name, true))?;
        }
        if scope.view().find(kind, name).await?.is_some() {
            return Err(name_taken(kind.name, name));
        }
        kind.resource.check_untrash(&scope.of(kind), entry, name).await?;
    }
    for (kind, entry, name) in &steps {
        for own in scope.kinds().iter().filter(|own| own.name == kind.name || own.is_part_of(kind.name)) {
            own.resource.untrash(&scope.of(own), entry, name).await.map_err(without_gc_advice)?;
        }
        report.resources.push(format!("{}/{name}", kind.name));
        report.notes.extend(
            entry
                .incomplete
                .then(|| format!("{}/{name} lacks the writes since its last checkpoint", kind.name)),
        );
        report.notes.extend(
            (kind.name == "bucket")
                .then(|| format!("`stead undelete {name}/` brings its deleted files back")),
        );
    }
    Ok(report)
}

/// Selects and authorizes the entries of a purge. Without a resource, these are all that the caller sees.
pub fn purgeable(scope: &Scope, resource: Option<&str>, id: Option<u64>) -> Result<Vec<(Kind, Entry)>> {
    let selected = resource.map_or_else(|| visible(scope), |resource| select(scope, resource, id))?;
    for (kind, entry) in &selected {
        // Only an administrator may cut object history short, here as in GC.
        let mut entry = entry.clone();
        entry.privileged |= kind.name == "bucket";
        let permission = Permission::PurgeTrash { owner: entry.owner.as_deref() };
        permission.require(&scope.caller.identity)?;
        authorize(scope, kind, &entry, &entry.name, true)?;
    }
    Ok(selected)
}

pub async fn purge(scope: &Scope, resource: Option<&str>, id: Option<u64>) -> Result<TrashChanged> {
    let mut report = TrashChanged::default();
    for (kind, entry) in purgeable(scope, resource, id)? {
        purge_entry(scope, &kind, &entry).await?;
        report.resources.push(entry.resource());
    }
    Ok(report)
}

/// The entry may be gone already, with the resource that it belonged to.
async fn purge_entry(scope: &Scope, kind: &Kind, entry: &Entry) -> Result {
    let scope = scope.of(kind);
    let remaining = kind.resource.trashed(&scope.view())?;
    match remaining.iter().any(|other| other.id == entry.id) {
        true => kind.resource.purge(&scope, entry).await,
        false => Ok(()),
    }
}

/// The entries that a change destroys. A shorter period destroys none, because they all expire before it takes effect.
pub fn assess<'a>(host: &'a Host, proposal: &'a Proposal) -> Losses<'a> {
    Box::pin(async move {
        let scope = system_scope(host);
        let mut losses = Vec::new();
        match proposal {
            Proposal::Purge { resource, .. } => {
                let selected = match resource {
                    Some(resource) => select(&scope, resource, None)?,
                    None => entries(&scope)?,
                };
                losses.extend(selected.iter().map(|(_, entry)| loss_of(&scope, entry)));
            }
            Proposal::Collect { retention_secs, bucket: None, .. } => {
                let configured = periods(host)?.history.in_force(host.context());
                let secs = retention_secs.unwrap_or(configured.as_secs());
                // As in GC, an age of zero needs no trusted clock.
                let before = match i64::try_from(secs).unwrap_or(i64::MAX) {
                    0 => host.context().now(),
                    secs => host.context().retention_now().plus_secs(-secs),
                };
                for tenant in crate::usage::with_tenants(&scope).await? {
                    // Pruning the history also removes deleted buckets. GC skips other tenants that have no old history.
                    let context = tenant.host.context();
                    let is_pruned = context.is_main() || context.views.names()?.has_history_before(before)?;
                    let mut selected = entries(&tenant)?;
                    selected.retain(|(kind, _)| match kind.name {
                        "bucket" => is_pruned,
                        _ => retention_secs.is_some(),
                    });
                    selected.retain(|(_, entry)| is_deleted_by(host, entry, before));
                    losses.extend(selected.iter().map(|(_, entry)| loss_of(&tenant, entry)));
                }
            }
            Proposal::Define { kind, name, values } if kind == "settings" && name == "trash" => {
                let is_disabled = values["keep_days"] == 0 && keep_days(host)? > 0;
                losses.extend(is_disabled.then(|| Loss {
                    tenant: scope.tenant().to_string(),
                    resource: "settings/trash".to_owned(),
                    part: Part::Trash,
                    detail: "every resource that is deleted from now on".to_owned(),
                    after: None,
                }));
            }
            _ => {}
        }
        Ok(losses)
    })
}

pub fn loss_of(scope: &Scope, entry: &Entry) -> Loss {
    Loss {
        tenant: scope.tenant().to_string(),
        resource: entry.resource(),
        part: Part::Trash,
        detail: format!("entry {} in the trash, deleted at {}", entry.id, entry.deleted),
        after: None,
    }
}

/// Reports the shorter periods that have not taken effect yet.
fn pending_changes(host: &Host) -> Vec<(codes::Code, health::Check)> {
    // The next sweep reports unreadable settings.
    let Ok(periods) = periods(host) else {
        return Vec::new();
    };
    let is_log_held = periods.log.in_force(host.context()).as_secs() > periods.log.configured_secs;
    let log_change = periods.log.holds.until(host.context()).filter(|_| is_log_held);

    let mut changes = Vec::new();
    for (name, period) in [("gc.retention_days", periods.history), ("trash.keep_days", periods.trash)] {
        let old = period.in_force(host.context()).as_secs() / 86_400;
        let new = period.configured_secs / 86_400;
        if old > new
            && let Some(time) = period.holds.until(host.context())
        {
            changes.push(format!("{name} falls from {old} to {new} by {time}"));
            if name == "trash.keep_days" && new == 0 {
                changes.push("new deletions are already permanent".to_owned());
            }
        }
    }
    if let Some(time) = log_change {
        changes.push(format!("the log is dropped after log.keep_days from {time}"));
    }
    if changes.is_empty() {
        return Vec::new();
    }
    vec![(codes::SETTINGS, health::ok("retention", changes.join("; ")))]
}

struct Expiry {
    host: Host,
    problem: Mutex<Option<String>>,
    entries: Gauge,
    bytes: Gauge,
}

pub fn start(host: &Host) -> std::result::Result<(), Failure> {
    let expiry = Arc::new(Expiry {
        host: host.clone(),
        problem: Mutex::default(),
        entries: Gauge::default(),
        bytes: Gauge::default(),
    });
    host.context().metrics.register(host.name(), |registry| {
        registry.register("trash_entries", "Deleted resources that can be restored", expiry.entries.clone());
        registry.register(
            "trash_bytes",
            "The size of the databases and volumes in the trash",
            expiry.bytes.clone(),
        );
    });
    host.provide::<Arc<dyn Trash>>(Arc::new(expiry.clone()));
    let (checked, mut settings) = (expiry.clone(), host.watch_settings::<Settings>()?);
    host.health_check(move || {
        let warn = |problem| {
            (
                codes::MODULE_STATE,
                health::warn(
                    "trash",
                    format!("cannot purge the trash: {problem}"),
                    "fix the cause, then run `stead trash purge`",
                ),
            )
        };
        let mut checks = pending_changes(&checked.host);
        checks.extend(checked.problem.lock().clone().map(warn));
        checks
    });
    host.spawn("trash", async move {
        loop {
            let _ = tokio::time::timeout(stead_runtime::scaled(INTERVAL), settings.changed()).await;
            // Every member tries, because the leader may be a witness, which does not run this module.
            let is_responsible = !expiry.host.registry().is_drill();
            let result = expiry.run_once(is_responsible).await;
            *expiry.problem.lock() = result.err().filter(|_| is_responsible).map(|error| error.body.detail);
        }
    });
    Ok(())
}

/// The entries that a sweep purges.
#[derive(Clone, Copy)]
enum Due {
    Nothing,
    Expired,
    DeletedBy(Timestamp),
}

impl Expiry {
    /// Contacts other members only if an entry has expired, so that an idle cluster stays quiet.
    async fn run_once(&self, may_purge: bool) -> Result {
        let found_expired = self.sweep(Due::Nothing).await?;
        if found_expired && may_purge {
            // This member may have missed a longer period.
            self.host.context().caught_up().await?;
            self.sweep(Due::Expired).await?;
        }
        Ok(())
    }

    /// Purges the entries that are due, and counts the rest. One failure does not stop the others.
    /// Returns whether it found an expired entry.
    async fn sweep(&self, due: Due) -> Result<bool> {
        let mut found_expired = false;
        let periods = periods(&self.host)?;
        let main = system_scope(&self.host);
        let (mut result, mut count, mut bytes) = (Ok(()), 0, 0);
        for scope in crate::usage::with_tenants(&main).await? {
            for (kind, entry) in entries(&scope)? {
                let is_expired = entry.purging || has_expired(&self.host, &periods, &entry);
                found_expired |= is_expired;
                let is_due = match due {
                    Due::Nothing => false,
                    Due::Expired => is_expired,
                    Due::DeletedBy(time) => entry.purging || is_deleted_by(&self.host, &entry, time),
                };
                if !is_due || kind.name == "bucket" {
                    (count, bytes) = (count + 1, bytes + entry.bytes);
                } else if let Err(error) = kind.resource.purge(&scope.of(&kind), &entry).await
                    && error.body.code != NOT_FOUND.to_string()
                {
                    result = Err(error);
                }
            }
        }
        self.entries.set(count);
        self.bytes.set(bytes as i64);
        result.map(|()| found_expired)
    }
}

#[stead_module::async_trait]
impl Trash for Expiry {
    async fn is_available(&self) -> bool {
        keep_days(&self.host).is_ok_and(|days| days > 0)
    }

    async fn expire(&self, before: Timestamp) -> std::result::Result<(), Failure> {
        self.host.context().caught_up().await?;
        let result = self.sweep(Due::DeletedBy(before)).await.map_err(Failure::from);
        *self.problem.lock() = result.as_ref().err().map(|failure| failure.message.clone());
        result.map(drop)
    }
}
