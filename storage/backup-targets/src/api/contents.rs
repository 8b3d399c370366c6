//! Routes that list the snapshots of a target and their contents, and restore single files.

use super::{BackupSource, error, open};
use crate::bucket::BucketRestore;
use crate::bucket::files::{FilesRestored, RestoreFiles};
use crate::bucket::older::Search;
use crate::cli::Report;
use crate::jobs::THREADS;
use crate::restore::Job;
use crate::service::Backups;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::{Arc, Weak};
use std::time::Duration;
use stead_auth::Caller;
use stead_backup::Repository;
use stead_module::api::{
    Endpoint, Json, JsonBody, Path, Progress, Query, Response, Service, get, post, steps,
};
use stead_module::resources::{Restore, Result, Scope, not_found};
use stead_view::ListQuery;

const PAGE: usize = 200;
const CACHE_TIME: Duration = Duration::from_secs(300);

/// Opening a snapshot replays its log, so the last one stays open while someone browses it.
#[derive(Default)]
pub struct Cache(tokio::sync::Mutex<Option<Cached>>);

struct Cached {
    /// The kit's prefix and the snapshot's number. A target's name can be reused.
    key: (String, u64),
    /// A worker owns it, so that it closes on expiry and at shutdown.
    snapshot: Weak<(Job, Repository)>,
    /// Dropping it ends that worker.
    _keep_open: tokio::sync::oneshot::Sender<()>,
}

#[derive(Serialize, JsonSchema)]
struct BackupResource {
    /// `KIND/NAME`.
    resource: String,
    size_bytes: u64,
    /// Whether the cluster has a resource of this name now.
    exists: bool,
}

#[derive(Deserialize, JsonSchema)]
struct FolderQuery {
    bucket: String,
    /// A folder, with its trailing slash.
    #[serde(default)]
    prefix: String,
    /// The `next` of the previous page.
    after: Option<String>,
}

#[derive(Serialize, JsonSchema)]
struct BackupFile {
    key: String,
    size_bytes: u64,
    /// RFC 3339.
    modified: String,
}

#[derive(Serialize, JsonSchema)]
struct BackupFolder {
    folders: Vec<String>,
    files: Vec<BackupFile>,
    next: Option<String>,
}

pub fn routes() -> [Endpoint; 4] {
    let (tag, files) = ("backup", "/api/v1/backup/targets/{name}/snapshots/{number}/files");
    [
        get("/api/v1/backup/targets/{name}/snapshots", tag, "Lists the snapshots in a target", snapshots)
            .json::<Vec<Report>>(),
        get(
            "/api/v1/backup/targets/{name}/snapshots/{number}",
            tag,
            "Lists what a snapshot holds",
            resources,
        )
        .json::<Vec<BackupResource>>(),
        get(files, tag, "Lists a folder in a snapshot", folder).query::<FolderQuery>().json::<BackupFolder>(),
        post(files, tag, "Restores a file or folder into its bucket", restore_files)
            .takes::<RestoreFiles>()
            .steps::<FilesRestored>(),
    ]
}

/// Opens a snapshot for listing. Restores open their own, because a prune may move the blocks.
async fn browse(
    backups: &Backups,
    caller: &Caller,
    name: String,
    number: u64,
) -> Result<Arc<(Job, Repository)>> {
    let key = (backups.target(&name).map_err(error)?.1.prefix(), number);
    let mut cache = backups.browsed.0.lock().await;
    let cached = cache.take().filter(|cached| cached.key == key);
    if let Some(snapshot) = cached.as_ref().and_then(|cached| cached.snapshot.upgrade()) {
        *cache = cached;
        return Ok(snapshot);
    }
    let source = BackupSource::Target(name);
    let snapshot = Arc::new(open(backups, caller, source, Some(number), Arc::new(|_| {})).await?);
    let ((keep_open, replaced), owned) = (tokio::sync::oneshot::channel(), snapshot.clone());
    backups.host.spawn("backup-browse", async move {
        let _ = tokio::time::timeout(CACHE_TIME, replaced).await;
        THREADS.run(move || drop(owned)).await;
    });
    *cache = Some(Cached { key, snapshot: Arc::downgrade(&snapshot), _keep_open: keep_open });
    Ok(snapshot)
}

async fn snapshots(
    Service(backups): Service<Backups>,
    Path(name): Path<String>,
) -> Result<Json<Vec<Report>>> {
    list_snapshots(&backups, &name).await.map(Json)
}

async fn list_snapshots(backups: &Backups, name: &str) -> Result<Vec<Report>> {
    let connector = backups.connector(name).await.map_err(error)?;
    let mut reports = Vec::new();
    for (kit, last) in backups.kits_with_snapshots(name).map_err(error)? {
        let repository = connector.read(&kit).await.map_err(error)?;
        // Jobs can occupy all of `THREADS` for hours.
        let listed = stead_runtime::blocking(move || Report::list(&repository)).await.map_err(error)?;
        // A job that the replacement interrupted may have used a number of the next kit.
        reports.extend(listed.into_iter().filter(|report| report.number() <= last));
    }
    Ok(reports)
}

async fn resources(
    Service(backups): Service<Backups>,
    caller: Caller,
    Path((name, number)): Path<(String, u64)>,
) -> Result<Json<Vec<BackupResource>>> {
    let snapshot = browse(&backups, &caller, name, number).await?;
    let (scope, mut resources) = (Scope::new(&backups.host, &caller), Vec::new());
    for kind in scope.kinds().iter().filter(|kind| kind.part().is_none()) {
        let current = scope.view().list(kind).await?;
        let current = BTreeSet::from_iter(current.into_iter().map(|item| item.name));
        let items = snapshot.0.replayed.main.list(kind).await?;
        resources.extend(items.into_iter().map(|item| BackupResource {
            resource: format!("{}/{}", kind.name, item.name),
            size_bytes: item.bytes,
            exists: current.contains(&item.name),
        }));
    }
    Ok(Json(resources))
}

async fn folder(
    Service(backups): Service<Backups>,
    caller: Caller,
    Path((name, number)): Path<(String, u64)>,
    Query(FolderQuery { bucket, prefix, after }): Query<FolderQuery>,
) -> Result<Json<BackupFolder>> {
    let snapshot = browse(&backups, &caller, name, number).await?;
    let names = snapshot.0.replayed.main.context.views.names()?;
    if names.bucket(&bucket)?.is_none() {
        return Err(not_found(format!("snapshot {number} has no bucket {bucket:.80}")));
    }
    let query = ListQuery { prefix, after, delimiter: Some("/".into()), max: PAGE };
    let page = names.list(&bucket, &query)?;
    let files = page.objects.into_iter().filter(|(key, _)| !key.ends_with('/'));
    let files = files.map(|(key, record)| BackupFile {
        key,
        size_bytes: record.size,
        modified: record.at.to_string(),
    });
    Ok(Json(BackupFolder { folders: page.prefixes, files: files.collect(), next: page.next }))
}

async fn restore_files(
    Service(backups): Service<Backups>,
    caller: Caller,
    Path((name, number)): Path<(String, u64)>,
    JsonBody(request): JsonBody<RestoreFiles>,
) -> Response {
    steps::respond(|progress| async move {
        let run =
            FileRestore { backups: &backups, caller: &caller, target: &name, request: &request, progress };
        match request.older {
            Some(_) => run.search_from(number).await,
            None => run.restore(number).await,
        }
    })
}

/// One request to restore files.
struct FileRestore<'a> {
    backups: &'a Backups,
    caller: &'a Caller,
    target: &'a str,
    request: &'a RestoreFiles,
    progress: Progress,
}

impl FileRestore<'_> {
    async fn open(&self, number: u64) -> Result<Arc<(Job, Repository)>> {
        if self.request.dry_run {
            return browse(self.backups, self.caller, self.target.to_owned(), number).await;
        }

        let source = BackupSource::Target(self.target.to_owned());
        Ok(Arc::new(open(self.backups, self.caller, source, Some(number), self.progress.clone()).await?))
    }

    async fn restore(&self, number: u64) -> Result<FilesRestored> {
        let snapshot = self.open(number).await?;
        let replayed = &snapshot.0.replayed;
        let scope = Scope::new(&self.backups.host, self.caller);
        let restore = Restore::new(replayed.main.clone(), self.progress.clone());
        let bucket = &self.request.bucket;

        let source = BucketRestore::new(&scope, &restore, replayed.created, bucket, bucket)?;
        source.restore_files(number, self.request, None).await
    }

    async fn search_from(&self, newest: u64) -> Result<FilesRestored> {
        let reports = list_snapshots(self.backups, self.target).await?;
        let mut numbers =
            BTreeSet::from_iter(reports.iter().map(Report::number).filter(|number| *number < newest));
        numbers.insert(newest);

        let scope = Scope::new(&self.backups.host, self.caller);
        let bucket = &self.request.bucket;
        let mut search = Search::default();
        for number in numbers.into_iter().rev() {
            let snapshot = match (self.open(number).await, &mut search.report) {
                (Ok(snapshot), _) => snapshot,
                (Err(error), Some(report)) => {
                    report
                        .written
                        .notes
                        .push(format!("cannot search snapshot {number}: {}", error.body.detail));
                    continue;
                }
                // The unreadable snapshot may have a newer version than the others.
                (Err(error), None) => return Err(error),
            };

            let replayed = &snapshot.0.replayed;
            let restore = Restore::new(replayed.main.clone(), self.progress.clone());
            let source = BucketRestore::new(&scope, &restore, replayed.created, bucket, bucket)?;
            source.search(number, self.request, &mut search).await?;

            if search.report.is_some() && !self.request.is_folder() {
                break;
            }
        }

        search.report.ok_or_else(|| self.request.not_found("no snapshot has"))
    }
}
