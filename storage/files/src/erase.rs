//! The API route that empties an owner's trash, or erases single entries of it.

pub mod cli;
mod copies;
mod ipfs_pins;
mod selection;

use crate::Files;
use copies::{Copies, Erasure};
use ipfs_pins::IpfsPin;
use schemars::JsonSchema;
use selection::Selection;
use serde::{Deserialize, Serialize};
use stead_module::api::{
    Access, ApiError, Authorizer, Endpoint, Extension, Json, JsonBody, Service, StatusCode, post,
};
use stead_module::auth::{Caller, Identity, Permission};
use stead_module::loss::{Loss, Part};
use stead_module::pins::pin_damage;
use stead_module::resources::{Scope, trash};
use stead_module::state::EventKind;
use stead_module::{Host, codes, text};
use stead_objects::trash::Trash;
use stead_objects::{ObjectError, ReadContext};
use stead_view::names::Erase;

const PATH: &str = "/api/v1/erase";
const MAX_KEYS: usize = 1000;

/// Accompanies the view's event, and describes the erasure in the log. It waits until all members can fold that event.
#[derive(Serialize, Deserialize)]
pub struct Erased {
    bucket: String,
}

impl EventKind for Erased {
    const KIND: &'static str = "files_erased";
}

/// Accompanied the erasures of earlier releases, which removed all states of a key.
#[derive(Serialize, Deserialize)]
pub struct KeysErased {}

impl EventKind for KeysErased {
    const KIND: &'static str = "erased";
}

/// The deleted files to erase. Give one of `ids`, `keys` and `prefix`.
#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct EraseRequest {
    bucket: String,
    /// A folder with a trailing slash, or an empty string for the whole bucket.
    prefix: Option<String>,
    /// Up to 1,000 keys, to erase every deleted file of these names. Those that are not in the trash are skipped.
    keys: Option<Vec<String>>,
    /// Up to 1,000 entries of the trash.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    ids: Option<Vec<String>>,
    /// Has no effect: an erasure takes all versions of the deleted files, except those that another file has.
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
    /// Always 0.
    #[serde(default)]
    reused_names: u64,
    /// The data that can no longer be restored in this cluster.
    losses: Vec<Loss>,
    /// The IPFS pins that are removed, because they hold some of the content.
    #[serde(default)]
    ipfs_pins: Vec<IpfsPin>,
    #[serde(flatten)]
    copies: Copies,
}

/// The deleted files that a valid request names.
enum Selector<'a> {
    Prefix(&'a str),
    Keys(&'a [String]),
    Ids(&'a [String]),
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
    let selector = request.selector()?;
    let paths = match selector {
        Selector::Prefix(prefix) => vec![prefix],
        Selector::Keys(keys) => keys.iter().map(String::as_str).collect(),
        // `plan` authorizes the keys of the entries.
        Selector::Ids(_) => Vec::new(),
    };
    authorize(files.host.context(), &caller.identity, &request.bucket, &paths)?;

    // An attacker must not erase the originals before their folder is pinned.
    pin_damage(&files.host, &request.bucket).await?;
    let Plan { report, events, subject } =
        tokio::task::block_in_place(|| plan(&files.host, &caller.identity, &may, &request))?;
    if request.dry_run {
        return Ok(Json(report));
    }

    files.objects.keep_folders_closed(&request.bucket).await?;

    let scope = Scope::new(&files.host, &caller);
    let erased = Erased { bucket: request.bucket };
    // The pins go first: after an interruption, nothing would lead to those of the files that are already erased.
    let removals = Vec::from_iter(report.ipfs_pins.iter().map(|pin| pin.removal(&caller.via)));
    let erasures = events
        .into_iter()
        .map(|event| event.into_body().map_err(|error| ApiError::internal(error.to_string())));
    for body in removals.into_iter().chain(erasures).collect::<Result<Vec<_>, _>>()? {
        let mut transaction = scope.transaction();
        transaction.attach([scope.draft(body)]);
        transaction.append(subject, &erased)?;
        transaction.commit().await?;
    }
    Ok(Json(report))
}

impl EraseRequest {
    fn selector(&self) -> Result<Selector<'_>, ApiError> {
        let is_valid = |list: &[String]| (1..=MAX_KEYS).contains(&list.len());
        match (&self.prefix, &self.keys, &self.ids) {
            (Some(prefix), None, None) if is_folder(prefix) => Ok(Selector::Prefix(prefix)),
            (Some(_), None, None) => Err(ApiError::invalid("`prefix` must be empty or end with a slash")),
            (None, Some(keys), None) if is_valid(keys) => Ok(Selector::Keys(keys)),
            (None, None, Some(ids)) if is_valid(ids) => Ok(Selector::Ids(ids)),
            _ => Err(ApiError::invalid(format!("give either `prefix`, or 1 to {MAX_KEYS} `keys` or `ids`"))),
        }
    }
}

fn is_folder(path: &str) -> bool {
    path.is_empty() || path.ends_with('/')
}

/// The trash protects an owner from everyone else who may delete, so write access is not enough.
fn authorize(context: &ReadContext, who: &Identity, bucket: &str, paths: &[&str]) -> Result<(), ApiError> {
    context.check_caller(who)?;
    let known = context.access().existing(bucket)?;
    let owns_bucket = Permission::AdministerTenant.allows(who) || known.is_owned_by(who);
    let home = who.folders().iter().find(|folder| folder.share.is_none());
    let owns_paths = home
        .is_some_and(|home| home.bucket == bucket && paths.iter().all(|path| home.contains(bucket, path)));
    let is_unscoped = who.may_administer();
    if (owns_bucket || owns_paths) && is_unscoped {
        return Ok(());
    }
    let message = "only the owner of a home or bucket, or an administrator, may erase its deleted files";
    Err(ApiError::new(StatusCode::FORBIDDEN, codes::ACCESS_DENIED, message)
        .next("sign in as the owner, or use one of the owner's keys that has no scope"))
}

struct Plan {
    report: EraseReport,
    events: Vec<Erase>,
    /// Its revision tells GC to erase, and its events may use the reserve of a full disk.
    subject: &'static str,
}

/// Selects and authorizes all states before anything is erased.
fn plan(host: &Host, who: &Identity, may: &Authorizer, request: &EraseRequest) -> Result<Plan, ApiError> {
    let context = host.context();
    let bucket = request.bucket.as_str();
    let names = context.views.names()?;
    let record = names.bucket(bucket)?.ok_or_else(|| ObjectError::NoSuchBucket(bucket.to_owned()))?;

    let trash = Trash::open(context, &names, bucket)?;
    let deletions =
        selection::deletions(&trash, &request.selector()?, &|key, state| may.sees(bucket, key, state))?;
    let keys = Vec::from_iter(deletions.iter().map(|deletion| deletion.key.as_str()));
    authorize(context, who, bucket, &keys)?;
    let selection = Selection::new(&trash, &names, may, bucket, &deletions)?;

    let erasure = Erasure { host, who, may, names: &names, bucket };
    let mut report = EraseReport {
        dry_run: request.dry_run,
        objects: selection.files,
        bytes: selection.bytes,
        kept: selection.kept,
        copies: erasure.copies(selection.states.values())?,
        ..EraseReport::default()
    };
    if report.objects > 0 {
        let files = text::count(report.objects, "deleted file");
        report.losses.push(Loss {
            tenant: context.tenant.to_string(),
            resource: format!("bucket/{bucket}"),
            part: Part::History,
            detail: format!(
                "{files} ({}), with all versions that are in no snapshot",
                text::size(report.bytes)
            ),
            after: None,
        });
    }

    let may_erase = |key: &str| authorize(context, who, bucket, &[key]).is_ok();
    report.ipfs_pins = IpfsPin::find(host, &names, bucket, selection.states.values(), &may_erase)?;
    report.losses.extend(report.ipfs_pins.iter().map(|pin| Loss {
        tenant: context.tenant.to_string(),
        resource: format!("bucket/{bucket}"),
        part: Part::Data,
        detail: format!("{pin}, which holds erased content; its other files stay as objects"),
        after: None,
    }));

    let is_external = context
        .stores()
        .is_some_and(|stores| selection.states.keys().any(|seq| stores.is_external(bucket, *seq)));
    let subject = if is_external { trash::STORES_SUBJECT } else { trash::SUBJECT };
    Ok(Plan { report, events: selection.events(record.id), subject })
}
