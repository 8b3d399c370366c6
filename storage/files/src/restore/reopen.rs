//! The API route and the command that give restored files the permissions that the restore has withheld.

use crate::attributes::Posix;
use crate::edit::Edit;
use crate::{ErrorKind, Files, Stat};
use clap::Subcommand;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use stead_cli::client::{Needs, Url, find};
use stead_cli::path::parse_path;
use stead_cli::{Global, output, progress};
use stead_module::api::{Access, ApiError, Endpoint, Json, JsonBody, Service, post};
use stead_module::auth::Caller;
use stead_module::auth::access::Action;
use stead_module::auth::access::files::is_withheld;
use stead_module::{Failure, FollowsUndeletes, failure};
use stead_objects::{GetRequest, Version};
use stead_view::ListQuery;

const PATH: &str = "/api/v1/reopen";
const KEYS_PER_PAGE: usize = 500;

const EXAMPLES: &str = "Examples:
  stead reopen home/ana/Trip/ticket.pdf   one file
  stead reopen site/                      all closed files in a bucket or folder

A restore closes a file that would otherwise gain readers. This command gives
it back its saved permissions.";

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct ReopenRequest {
    bucket: String,
    /// The key of a file, a folder with a trailing slash, or an empty string for the whole bucket.
    path: String,
    /// `next` of the previous response.
    cursor: Option<String>,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
struct Reopened {
    /// The keys that have their saved permissions now. The root folder has the empty key.
    reopened: Vec<String>,
    /// The closed keys whose permissions the caller may not change.
    refused: Vec<String>,
    /// If present, repeat the request with this `cursor`.
    #[serde(skip_serializing_if = "Option::is_none")]
    next: Option<String>,
}

pub fn route() -> Endpoint {
    post(PATH, "files", "Gives restored files their saved permissions", handle)
        .access(Access::Authenticated)
        .label("Reopen")
        .takes::<ReopenRequest>()
        .json::<Reopened>()
}

async fn handle(
    Service(files): Service<Files>,
    caller: Caller,
    JsonBody(request): JsonBody<ReopenRequest>,
) -> Result<Json<Reopened>, ApiError> {
    let ReopenRequest { bucket, path, cursor } = request;
    let who = &*caller.identity;
    files.host.context().authorize_object(who, Action::PutObject, &bucket, &path, None)?;

    let mut done = Reopened::default();
    // The root has no object.
    let mut keys = Vec::from_iter((path.is_empty() && cursor.is_none()).then(String::new));
    let objects = if path.is_empty() || path.ends_with('/') {
        let query = ListQuery { prefix: path, after: cursor, delimiter: None, max: KEYS_PER_PAGE };
        let page = files.objects.list(who, &bucket, &query)?.0;
        done.next = page.next;
        page.objects
    } else {
        let request = GetRequest { who, bucket: &bucket, key: &path, version: None, at: None, range: None };
        let record = files.objects.head(&request)?;
        vec![(path, record)]
    };

    keys.extend(objects.into_iter().filter(|(_, record)| is_withheld(&record.metadata)).map(|(key, _)| key));

    let share = files.internal_share(&bucket, caller.clone());
    for key in keys {
        match share.edit(|edit| reopen(edit, &key)).await {
            Ok(false) if key.is_empty() => continue,
            // A file may have been reopened through another of its names.
            Ok(_) => {}
            Err(error) if matches!(error.kind, ErrorKind::Denied | ErrorKind::NotPermitted) => {
                done.refused.push(key);
                continue;
            }
            Err(error) => return Err(Failure::from(error).into()),
        }

        // A closed file could not join the other names that it had.
        for follower in files.host.registry().services::<Box<dyn FollowsUndeletes>>() {
            follower.undeleted(&caller, &bucket, &key).await;
        }
        done.reopened.push(key);
    }
    Ok(Json(done))
}

/// Returns false if the key is not closed.
fn reopen(edit: &mut Edit<'_>, key: &str) -> crate::Result<bool> {
    let tree = edit.tree;
    let Some(entry) = tree.get(key)?.filter(|entry| is_withheld(&entry.metadata)) else {
        return Ok(false);
    };
    tree.authorize_read(&entry)?;
    if !tree.share.file_access()?.map_or(Ok(true), |access| access.may_control(key))? {
        return Err(ErrorKind::Denied.into());
    }

    let mut metadata = entry.metadata.clone();
    tree.rules()?.reopen(key, &mut metadata)?;

    if let Some(record) = entry.record.as_ref().filter(|_| entry.keys.len() < 2) {
        let mut version = Version::of(record)?;
        version.metadata = metadata;
        version.source = Some(format!("{}/{key}", tree.share.bucket));
        edit.expect(&entry);
        return edit.put(key, version).map(|()| true);
    }

    // The root and a file with several names keep their inode. The saved attributes are signed for one of those names.
    let links = tree.links(entry.inode)?;
    let decoded = links.iter().map(|link| Posix::decode(&metadata, &tree.signer(&link.location)));
    let Posix { mode, uid, gid, .. } = decoded.max_by_key(|posix| posix.mode).unwrap_or_default();
    let stat = Stat { mode, uid, gid, ..tree.stored_stat(&entry)? };
    edit.put_links(&links, &stat, &metadata, None).map(|()| true)
}

#[derive(Subcommand)]
pub enum Command {
    /// Give restored files their saved permissions
    #[command(after_help = EXAMPLES)]
    Reopen {
        /// BUCKET/KEY, or BUCKET/FOLDER/ with a trailing slash
        path: String,
    },
}

pub async fn run(global: &Global, command: Command) -> Result<u8, Failure> {
    let Command::Reopen { path } = command;
    let place = parse_path(&path)?;
    let client = find(global, Needs::Node).await?;
    let bar = progress::spinner("Reopening", global.json);

    let mut request = ReopenRequest { bucket: place.bucket, path: place.key, cursor: None };
    let mut all = Reopened::default();
    loop {
        let page: Reopened = client.post(Url::new(PATH), &request).await?;
        all.reopened.extend(page.reopened);
        all.refused.extend(page.refused);
        progress::message(&bar, &output::count(all.reopened.len() as u64, "file"));

        request.cursor = page.next;
        if request.cursor.is_none() {
            break;
        }
    }
    bar.finish_and_clear();

    if let Some(first) = all.refused.first() {
        let done = all.reopened.len();
        let refused = all.refused.len();
        let message = format!("reopened {done}, but {refused} belong to others, including {first:?}");
        return Err(
            Failure::new(stead_module::codes::PARTIAL, message).next("ask their owner, or an administrator")
        );
    }
    output::report(global, all, |all| {
        output::line(format_args!("Reopened {}", output::count(all.reopened.len() as u64, "file")));
    });
    Ok(failure::OK)
}
