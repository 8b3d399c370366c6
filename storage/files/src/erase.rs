//! The API route that empties an owner's trash, or erases single entries of it.

pub mod cli;
mod renames;

use crate::Files;
use crate::history::earlier_name;
use crate::names::UNLINKED_PREFIX;
use crate::tree::parent;
use renames::Renames;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use stead_module::api::{
    Access, ApiError, Authorizer, Endpoint, Extension, Json, JsonBody, Service, StatusCode, post,
};
use stead_module::auth::access::Action;
use stead_module::auth::{Caller, Identity, Permission};
use stead_module::loss::{Loss, Part};
use stead_module::resources::{Scope, trash};
use stead_module::state::EventKind;
use stead_module::{codes, text};
use stead_objects::moves::{changes_owner, renamed_to};
use stead_objects::{ObjectError, ReadContext};
use stead_view::names::Erase;
use stead_view::names::SnapshotRecord;
use stead_view::{Names, ObjectRecord};

const PATH: &str = "/api/v1/erase";
const MAX_KEYS: usize = 1000;
const KEYS_PER_EVENT: usize = 100;

/// Accompanies the view's event, and describes the erasure in the log.
#[derive(Serialize, Deserialize)]
pub struct Erased {
    bucket: String,
}

impl EventKind for Erased {
    const KIND: &'static str = "erased";
}

/// The deleted files to erase. Give either `prefix` or `keys`.
#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct EraseRequest {
    bucket: String,
    /// A folder with a trailing slash, or an empty string for the whole bucket.
    prefix: Option<String>,
    /// Up to 1,000 keys. Those that are not in the trash are skipped.
    keys: Option<Vec<String>>,
    /// Also erase the names that hold earlier versions of an existing, renamed file, with those versions.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    all_versions: bool,
    /// Only report what would be erased.
    #[serde(default)]
    dry_run: bool,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
struct EraseReport {
    /// Whether nothing was changed.
    dry_run: bool,
    /// The number of files that leave the trash.
    objects: u64,
    /// The size of their last versions.
    bytes: u64,
    /// The number of selected files that a snapshot or S3 versioning still holds.
    kept: u64,
    /// The number of selected files whose name also holds earlier versions of an existing, renamed file. They stay in
    /// the trash unless `all_versions` is set.
    #[serde(default)]
    reused_names: u64,
    /// The data that is permanently lost.
    losses: Vec<Loss>,
}

pub fn route() -> Endpoint {
    post(PATH, "files", "Permanently erases deleted files", handle)
        .access(Access::Authenticated)
        .label("Erase")
        .takes::<EraseRequest>()
        .json::<EraseReport>()
}

async fn handle(
    Service(files): Service<Files>,
    caller: Caller,
    Extension(may): Extension<Authorizer>,
    JsonBody(request): JsonBody<EraseRequest>,
) -> Result<Json<EraseReport>, ApiError> {
    let context = files.host.context();
    authorize(context, &caller.identity, &request.bucket, request.paths()?)?;
    let (report, events) = tokio::task::block_in_place(|| plan(context, &may, &request))?;
    if request.dry_run {
        return Ok(Json(report));
    }
    let scope = Scope::new(&files.host, &caller);
    let erased = Erased { bucket: request.bucket };
    for event in events {
        let body = event.into_body().map_err(|error| ApiError::internal(error.to_string()))?;
        let mut transaction = scope.transaction();
        transaction.attach([scope.draft(body)]);
        // Events with this subject may use the reserve of a full disk.
        transaction.append(trash::SUBJECT, &erased)?;
        transaction.commit().await?;
    }
    Ok(Json(report))
}

impl EraseRequest {
    /// The prefix or the keys, if the request is valid.
    fn paths(&self) -> Result<&[String], ApiError> {
        match (&self.prefix, &self.keys) {
            (Some(prefix), None) if is_folder(prefix) => Ok(std::slice::from_ref(prefix)),
            (Some(_), None) => Err(ApiError::invalid("`prefix` must be empty or end with a slash")),
            (None, Some(keys)) if (1..=MAX_KEYS).contains(&keys.len()) => Ok(keys.as_slice()),
            _ => Err(ApiError::invalid(format!("give either `prefix`, or 1 to {MAX_KEYS} `keys`"))),
        }
    }
}

fn is_folder(path: &str) -> bool {
    path.is_empty() || path.ends_with('/')
}

fn is_unlinked(key: &str) -> bool {
    key[parent(key).len()..].starts_with(UNLINKED_PREFIX)
}

/// The trash protects an owner from everyone else who may delete, so write access is not enough.
fn authorize(context: &ReadContext, who: &Identity, bucket: &str, paths: &[String]) -> Result<(), ApiError> {
    context.check_caller(who)?;
    let known = context.access().existing(bucket)?;
    let owns_bucket = Permission::AdministerTenant.allows(who) || known.is_owned_by(who);
    let home = who.folders().iter().find(|folder| folder.share.is_none());
    let owns_paths = home.is_some_and(|home| paths.iter().all(|path| home.contains(bucket, path)));
    let is_unscoped = who.may_administer();
    if (owns_bucket || owns_paths) && is_unscoped {
        return Ok(());
    }
    let message = "only the owner of a home or bucket, or an administrator, may erase its deleted files";
    Err(ApiError::new(StatusCode::FORBIDDEN, codes::ACCESS_DENIED, message)
        .next("sign in as the owner, or use one of the owner's keys that has no scope"))
}

/// Selects and authorizes all keys before anything is erased.
fn plan(
    context: &ReadContext,
    may: &Authorizer,
    request: &EraseRequest,
) -> Result<(EraseReport, Vec<Erase>), ApiError> {
    let bucket = request.bucket.as_str();
    let names = context.views.names()?;
    let snapshots = names.snapshots(bucket)?;
    let entries = match &request.prefix {
        Some(prefix) => trash_below(context, &names, bucket, prefix)?,
        None => request.keys.iter().flatten().cloned().collect(),
    };
    let mut report = EraseReport { dry_run: request.dry_run, ..EraseReport::default() };
    let renames = Renames { context, names: &names, bucket };
    let mut visited = BTreeSet::new();
    let mut selected = BTreeSet::new();
    let mut pending = Vec::from_iter(entries.iter().cloned());
    if let Some(keys) = &request.keys {
        pending.extend(unlinked_copies(context, &names, bucket, keys)?);
    }
    while let Some(key) = pending.pop() {
        let mut states = names.versions(bucket, &key)?;
        states.retain(|state| !state.marker);
        let Some(last) = states.first() else {
            continue;
        };
        let exists = names.object(bucket, &key)?.is_some_and(|state| !state.marker);
        if exists || !visited.insert(key.clone()) || !may.sees(bucket, &key, last)? {
            continue;
        }
        if request.keys.is_some() && renames.is_old_name_of_existing_file(&key)? {
            continue;
        }
        may.object(Action::DeleteObject, bucket, &key, None)?;
        may.not_denied(Action::DeleteObjectVersion, bucket, &key)?;
        let is_counted = entries.contains(&key) && !is_unlinked(&key) && !(is_folder(&key) && last.size == 0);
        if states.iter().any(|state| state.listed) {
            // S3 versions are not history, and may be locked.
            report.kept += u64::from(is_counted);
            continue;
        }
        // The event removes all states of a key, so it cannot spare those of another file.
        if renames.holds_versions_of_existing_file(&key)? {
            report.reused_names += u64::from(is_counted);
            if !(request.all_versions && is_counted) {
                continue;
            }
        }
        if is_counted {
            report.objects += 1;
            report.bytes += last.size;
            report.kept += u64::from(states.iter().any(|state| is_in_snapshot(state, &snapshots)));
        }
        for state in &states {
            pending.extend(unused_earlier_name(&names, bucket, &key, state)?);
        }
        selected.insert(key);
    }
    if report.objects > 0 {
        let files = text::count(report.objects, "deleted file");
        let size = text::size(report.bytes);
        let mut detail = format!("{files} ({size}), with all versions that are in no snapshot");
        if request.all_versions && report.reused_names > 0 {
            let reused = text::count(report.reused_names, "reused name");
            detail += &format!(", and the earlier versions of existing files under {reused}");
        }
        report.losses.push(Loss {
            tenant: context.tenant.to_string(),
            resource: format!("bucket/{bucket}"),
            part: Part::History,
            detail,
            after: None,
        });
    }
    let mut events = Vec::new();
    for keys in Vec::from_iter(selected).chunks(KEYS_PER_EVENT) {
        let event = Erase::new(&names, bucket, keys)?;
        events.push(event.ok_or_else(|| ObjectError::NoSuchBucket(bucket.to_owned()))?);
    }
    Ok((report, events))
}

/// The deleted keys in a folder. It omits the old names of renamed files, which hold those files' earlier versions.
fn trash_below(
    context: &ReadContext,
    names: &Names,
    bucket: &str,
    prefix: &str,
) -> Result<BTreeSet<String>, ApiError> {
    let mut keys = BTreeSet::new();
    let mut after = None::<String>;
    loop {
        let (found, next) = names.list_deleted(bucket, prefix, after.as_deref(), MAX_KEYS)?;
        for object in found {
            if renamed_to(context, names, bucket, &object.key)?.is_none() {
                keys.insert(object.key);
            }
        }
        if next.is_none() {
            return Ok(keys);
        }
        after = next;
    }
}

/// The temporary names that these files had because they were deleted while open.
fn unlinked_copies(
    context: &ReadContext,
    names: &Names,
    bucket: &str,
    keys: &[String],
) -> Result<Vec<String>, ApiError> {
    let last_content = |key: &str| -> Result<_, ApiError> {
        Ok(names.versions(bucket, key)?.iter().find_map(|state| state.cid))
    };
    let mut contents = BTreeSet::new();
    for key in keys {
        contents.extend(last_content(key)?);
    }
    let mut copies = Vec::new();
    for folder in BTreeSet::from_iter(keys.iter().filter(|key| !is_folder(key)).map(|key| parent(key))) {
        for copy in trash_below(context, names, bucket, &format!("{folder}{UNLINKED_PREFIX}"))? {
            if last_content(&copy)?.is_some_and(|content| contents.contains(&content)) {
                copies.push(copy);
            }
        }
    }
    Ok(copies)
}

/// The key that a state was renamed from, unless it has another owner or another file has used it.
fn unused_earlier_name(
    names: &Names,
    bucket: &str,
    key: &str,
    state: &ObjectRecord,
) -> Result<Option<String>, ApiError> {
    let Some(earlier) = earlier_name(names, bucket, state)? else {
        return Ok(None);
    };
    let states = names.versions(bucket, &earlier)?;
    // Erasing a key removes all of its states. Those before an earlier deletion can belong to another file.
    let was_reused = states.windows(2).skip(1).any(|pair| pair[0].marker && !pair[1].marker);
    if was_reused {
        return Ok(None);
    }
    let last = states.iter().find(|old| !old.marker);
    let is_unused = last.is_some_and(|last| last.seq < state.seq && last.cid == state.cid);
    Ok((is_unused && !changes_owner(bucket, &earlier, key)).then_some(earlier))
}

fn is_in_snapshot(state: &ObjectRecord, snapshots: &[SnapshotRecord]) -> bool {
    let ended = state.superseded.map_or(state.seq, |(position, _)| position);
    snapshots.iter().any(|snapshot| (state.seq..ended).contains(&snapshot.position))
}
