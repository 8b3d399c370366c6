//! The API route that returns a path to an earlier state.

use super::scope::{self, Scope};
use super::{Job, Mode, Phase, Restore};
use crate::service::{Result, Snapshots};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use stead_event::Position;
use stead_module::api::{Access, Authorizer, Endpoint, Extension, Json, JsonBody, Service, post};
use stead_module::auth::Caller;

pub const PATH: &str = "/api/v1/restore";

/// A file or folder, and the state to return it to.
#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PathRestore {
    pub bucket: String,
    /// A folder with a trailing slash, or the name of a file or folder without one. Empty for the whole bucket.
    #[serde(default)]
    pub path: String,
    /// An RFC 3339 time, a log position or the name of a snapshot.
    pub at: String,
    /// Takes back only the changes of this user or access key.
    pub by: Option<String>,
    /// Only reports the changes.
    #[serde(default)]
    pub dry_run: bool,
    /// Accepts a time whose history is partly discarded. Files whose earlier state is unknown stay as they are.
    #[serde(default)]
    pub allow_incomplete: bool,
    /// The `planned` of a preview. Files that have changed since stay as they are.
    pub planned: Option<Position>,
    /// The `next` of the previous response.
    pub cursor: Option<String>,
}

/// The action that a restore takes for a key.
#[derive(Clone, Copy, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum RestoreAction {
    /// Brings back a key that was deleted or renamed.
    Restore,
    /// Gives a key its earlier content or attributes.
    Revert,
    /// Moves a newer key to the trash.
    Trash,
    /// Gives a folder its earlier name.
    Rename,
    /// Leaves a key as it is, on purpose.
    Keep,
    /// Cannot change a key.
    Fail,
}

#[derive(Clone, Serialize, Deserialize, JsonSchema)]
pub struct RestoreChange {
    pub key: String,
    pub action: RestoreAction,
    /// The name that a renamed folder had before the restore.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<String>,
    /// Why the key is kept, or has failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// The key gets narrower permissions than it had, so that nobody gains access. `/api/v1/reopen` undoes that.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub closed: bool,
}

impl RestoreChange {
    pub(super) fn new(key: &str, action: RestoreAction) -> Self {
        Self { key: key.to_owned(), action, from: None, reason: None, closed: false }
    }
}

/// The counts from the start of the restore.
#[derive(Clone, Copy, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RestoreTotals {
    /// Files that were brought back.
    pub restored: u64,
    /// Files that got their earlier content or attributes.
    pub reverted: u64,
    /// Files that were moved to the trash.
    pub trashed: u64,
    /// Folders that were created, changed, renamed or removed.
    pub folders: u64,
    /// Keys that were left as they are, on purpose.
    pub kept: u64,
    /// Keys that could not be changed.
    pub failed: u64,
    /// Keys that got narrower permissions than they had.
    pub closed: u64,
}

impl RestoreTotals {
    pub(super) fn count(&mut self, change: &RestoreChange) {
        self.closed += u64::from(change.closed);
        let total = match change.action {
            RestoreAction::Keep => &mut self.kept,
            RestoreAction::Fail => &mut self.failed,
            RestoreAction::Restore if !change.key.ends_with('/') => &mut self.restored,
            RestoreAction::Revert if !change.key.ends_with('/') => &mut self.reverted,
            RestoreAction::Trash if !change.key.ends_with('/') => &mut self.trashed,
            _ => &mut self.folders,
        };
        *total += 1;
    }

    pub(super) fn changed(&self) -> u64 {
        self.restored + self.reverted + self.trashed + self.folders
    }
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct PathRestored {
    /// Whether nothing was changed.
    pub dry_run: bool,
    /// The log position that `at` names.
    pub position: Position,
    /// The log position after which changes are left alone.
    pub planned: Position,
    /// The user that `by` names, or the key's user.
    pub by: Option<String>,
    /// The path's name at that time, if it has been renamed since. It keeps its present name.
    pub earlier_path: Option<String>,
    #[serde(flatten)]
    pub totals: RestoreTotals,
    /// The keys of this response.
    pub changes: Vec<RestoreChange>,
    /// The first key of this response that was restored with unreadable blocks.
    pub unreadable: Option<String>,
    /// The request that undoes the restore, once it has changed something.
    pub undo: Option<PathRestore>,
    /// The same as a shell command.
    pub undo_command: Option<String>,
    /// Pass it as `cursor` to continue.
    pub next: Option<String>,
}

pub fn route() -> Endpoint {
    post(PATH, "snapshots", "Returns a file or folder to an earlier state", handle)
        .access(Access::Authenticated)
        .label("Restore")
        .takes::<PathRestore>()
        .json::<PathRestored>()
}

async fn handle(
    Service(service): Service<Snapshots>,
    caller: Caller,
    Extension(may): Extension<Authorizer>,
    JsonBody(request): JsonBody<PathRestore>,
) -> Result<Json<PathRestored>> {
    let context = service.host.context();
    let PathRestore { bucket, path, at, by, dry_run, .. } = &request;
    let label = format!("restore {:?}", (&caller.identity.principal.0, bucket, path, at, by, dry_run));
    let job = match &request.cursor {
        Some(cursor) => Job::unseal(context, &label, cursor)?,
        None => start(&service, &may, &request).await?,
    };

    let mode = Mode::Path { may: &may, is_preview: *dry_run, allows_gaps: request.allow_incomplete };
    let mut restore = Restore::new(&service, &caller, (bucket, bucket), mode, job);
    restore.check_history(&context.views.names()?)?;
    let outcome = Box::pin(restore.run()).await;

    let undo = restore.undo();
    let undo_command = undo.as_ref().map(command);
    outcome.map_err(|error| match &undo_command {
        Some(undo) => error.next(format!("repeat the restore to finish it, or undo it with `{undo}`")),
        None => error,
    })?;

    let is_done = restore.job.phase == Phase::Done;
    if is_done && restore.job.totals == RestoreTotals::default() {
        tokio::task::block_in_place(|| restore.check_for_mistakes(&may, by.as_deref()))?;
    }

    let Restore { job, changes, unreadable, .. } = restore;
    if is_done && !dry_run {
        let RestoreTotals { kept, failed, .. } = job.totals;
        tracing::info!(bucket, at = job.at, changed = job.totals.changed(), kept, failed, "restored a path");
    }

    Ok(Json(PathRestored {
        dry_run: *dry_run,
        position: job.at,
        planned: job.planned,
        earlier_path: job.scope.earlier_path(),
        totals: job.totals,
        next: (!is_done).then(|| job.seal(context, &label)).transpose()?,
        by: job.by.map(|actor| actor.name),
        changes,
        unreadable,
        undo,
        undo_command,
    }))
}

async fn start(service: &Snapshots, may: &Authorizer, request: &PathRestore) -> Result<Job> {
    let context = service.host.context();
    let mut scope = Scope::authorized(context, may, &request.bucket, &request.path)?;
    if !request.dry_run {
        Restore::flush(service, &request.bucket).await;
    }

    let names = context.views.names()?;
    let head = names.position()?;
    let at = scope::position(&names, &request.bucket, &request.at, context.now())?;
    let by = request.by.as_deref().map(|by| scope::actor(context, by)).transpose()?;
    tokio::task::block_in_place(|| scope.resolve(context, may, &names, (&request.bucket, at), by.as_ref()))?;

    let planned = request.planned.map_or(head, |planned| planned.clamp(at, head));
    Ok(Job { by, planned, ..Job::new(scope, at, head) })
}

impl Restore<'_> {
    /// Names the caller as the actor, so that an undo spares what others have changed since.
    fn undo(&self) -> Option<PathRestore> {
        (!self.is_preview() && self.job.totals.changed() > 0).then(|| PathRestore {
            bucket: self.target.to_owned(),
            path: self.job.scope.path.clone(),
            at: self.job.started.to_string(),
            by: Some(self.caller.identity.principal.0.clone()),
            ..PathRestore::default()
        })
    }
}

fn command(request: &PathRestore) -> String {
    // Only a NUL cannot be quoted, and no key contains one.
    let quote = |word: &str| shlex::try_quote(word).unwrap_or_default().into_owned();
    let path = quote(&format!("{}/{}", request.bucket, request.path));
    let by = request.by.as_deref().map(|by| format!(" --by {}", quote(by))).unwrap_or_default();
    format!("stead restore {path} --at {}{by}", request.at)
}
