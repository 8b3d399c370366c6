//! The API route and the command that give restored files the permissions that the restore has withheld.

use crate::Files;
use clap::Subcommand;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use stead_cli::client::{Needs, Url, find};
use stead_cli::path::parse_path;
use stead_cli::{Global, output, progress};
use stead_module::api::{Access, ApiError, Endpoint, Json, JsonBody, Service, post};
use stead_module::auth::access::Action;
use stead_module::auth::access::files::is_withheld;
use stead_module::auth::{Caller, ObjectError};
use stead_module::{Failure, failure};
use stead_objects::{Expect, GetRequest, Version};
use stead_view::{ListQuery, ObjectRecord};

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
    /// The keys that have their saved permissions now.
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

    for (key, record) in objects.into_iter().filter(|(_, record)| is_withheld(&record.metadata)) {
        match reopen(&files, &caller, &bucket, &key, &record).await {
            Ok(()) => done.reopened.push(key),
            Err(ObjectError::Denied { .. }) => done.refused.push(key),
            Err(error) => return Err(error.into()),
        }
    }
    Ok(Json(done))
}

async fn reopen(
    files: &Files,
    caller: &Caller,
    bucket: &str,
    key: &str,
    record: &ObjectRecord,
) -> Result<(), ObjectError> {
    let context = files.host.context();
    let who = &caller.identity;
    context.authorize_object(who, Action::GetObject, bucket, key, None)?;
    if !context.access().files(who, bucket)?.map_or(Ok(true), |access| access.may_control(key))? {
        let on = format!("{bucket}/{key}");
        return Err(ObjectError::Denied { who: who.principal.0.clone(), what: "reopen".into(), on });
    }

    let mut version = Version::of(record)?;
    let missing = || ObjectError::NoSuchBucket(bucket.to_owned());
    context.access().file_rules(bucket)?.ok_or_else(missing)?.reopen(key, &mut version.metadata)?;
    version.source = Some(format!("{bucket}/{key}"));

    let mut batch = files.objects.batch(bucket, caller);
    batch.expect(key, Expect::Event(record.event));
    batch.put(key, version)?;
    batch.commit().await.map(drop)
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
