//! The API route that copies files and folders, or moves them to another bucket.
//!
//! Each request handles one page of keys, and the node keeps no state between requests.

use super::copy::Copier;
use super::{check_same_kind, explain, split};
use crate::tree::{Entry, parent};
use crate::{Error, ErrorKind, Files, Result, Share};
use futures::future::join_all;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use stead_module::api::{Access, ApiError, Authorizer, Endpoint, Extension, Json, JsonBody, Service, post};
use stead_module::auth::Caller;
use stead_module::auth::access::Action;
use stead_module::{Failure, codes};
use stead_objects::moves::changes_owner;
use stead_runtime::TaskKind;

pub const PATH: &str = "/api/v1/transfer";
const KEYS_PER_PAGE: usize = 200;
/// Keeps a request short if its files must be encrypted or compared.
const BYTES_PER_PAGE: u64 = 1 << 30;
const CONCURRENT_FILES: usize = 16;

/// A copy, or a move to another bucket.
#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct FileTransfer {
    pub bucket: String,
    /// The key of a file, or the prefix of a folder with a trailing slash.
    pub from: String,
    pub to_bucket: String,
    /// The new key or prefix. Its parent folder must exist.
    pub to: String,
    /// Delete each source once its copy is committed, unless it has changed.
    #[serde(default)]
    pub delete_source: bool,
    /// Accept a destination that exists. An equal file counts as copied, and a different one is skipped.
    #[serde(default)]
    pub merge: bool,
    /// `next` of the previous response.
    pub cursor: Option<String>,
}

/// The result of one request.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
pub struct FilesTransferred {
    pub files: u64,
    pub bytes: u64,
    /// These remain in the source.
    pub skipped: Vec<SkippedFile>,
    /// If present, repeat the request with this `cursor`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
}

/// A file or folder that was not transferred.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct SkippedFile {
    pub key: String,
    pub reason: String,
}

impl FilesTransferred {
    /// Records the failure of one entry. Returns the errors that would also affect the other entries.
    fn skip(&mut self, entry: &Entry, error: Error) -> Result<()> {
        let reason = match error.kind {
            ErrorKind::NoSpace | ErrorKind::Quota | ErrorKind::Unavailable => return Err(error),
            ErrorKind::Exists => "the destination has a different file or folder of this name".to_owned(),
            ErrorKind::Conflict => "it changed during the transfer".to_owned(),
            ErrorKind::NameTooLong => "its name or its new path is too long".to_owned(),
            _ => error.message,
        };
        let key = entry.key.clone();
        self.skipped.push(SkippedFile { key, reason });
        Ok(())
    }
}

/// The entries that one request handles.
#[derive(Default)]
struct Page {
    /// Parents precede their children.
    folders: Vec<Entry>,
    files: Vec<Entry>,
    next: Option<String>,
}

pub fn route() -> Endpoint {
    let summary = "Copies a file or folder, or moves it to another bucket, without overwriting";
    post(PATH, "files", summary, handle)
        .access(Access::Authenticated)
        .label("Transfer")
        .takes::<FileTransfer>()
        .json::<FilesTransferred>()
}

async fn handle(
    Service(files): Service<Files>,
    caller: Caller,
    Extension(may): Extension<Authorizer>,
    JsonBody(request): JsonBody<FileTransfer>,
) -> std::result::Result<Json<FilesTransferred>, ApiError> {
    // Every key is authorized again. These checks hide which names exist from other users.
    may.object(Action::GetObject, &request.bucket, &request.from, None)?;
    may.object(Action::PutObject, &request.to_bucket, &request.to, None)?;
    if request.delete_source {
        may.object(Action::DeleteObject, &request.bucket, &request.from, None)?;
    }
    validate(&request)?;
    let copier = Copier {
        source: files.share(&request.bucket, caller.clone()),
        target: files.share(&request.to_bucket, caller),
        request,
    };
    check_destination(&copier).await?;
    // A lost connection must not release the blocks of a copy that is about to commit.
    let work = async move {
        let result = run(&copier).await;
        result.map_err(|error| explain(error, &copier.request.from))
    };
    let task = files.host.tasks().spawn(TaskKind::Connection, "transfer", work);
    let result = task.await.map_err(|error| ApiError::internal(error.to_string()))?;
    result.map(Json)
}

/// Moves a folder to another home, if it is too large for one commit.
pub async fn move_each_file(share: &Share, from: &str, to: &str) -> std::result::Result<(), ApiError> {
    const NEXT: &str =
        "the other files remain in the source; fix the cause, and continue with `stead mv --merge`";
    let mut copier = Copier {
        source: share.clone(),
        target: share.clone(),
        request: FileTransfer {
            bucket: share.bucket.clone(),
            from: from.to_owned(),
            to_bucket: share.bucket.clone(),
            to: to.to_owned(),
            delete_source: true,
            merge: false,
            cursor: None,
        },
    };
    loop {
        let page = run(&copier).await.map_err(|error| explain(error, from).next(NEXT))?;
        if let Some(SkippedFile { key, reason }) = page.skipped.first() {
            let message = format!("cannot move {key:?}: {reason}");
            return Err(Failure::new(codes::PARTIAL, message).next(NEXT).into());
        }
        if page.next.is_none() {
            return Ok(());
        }
        copier.request.cursor = page.next;
    }
}

fn validate(request: &FileTransfer) -> std::result::Result<(), ApiError> {
    let FileTransfer { from, to, cursor, .. } = request;
    check_same_kind(from, to)?;
    split(from)?;
    split(to)?;
    let is_in_source = |key: &str| from.ends_with('/') && key.starts_with(from.as_str());
    if cursor.as_deref().is_some_and(|key| !is_in_source(key)) {
        return Err(ApiError::invalid("the cursor belongs to another folder"));
    }
    if request.bucket != request.to_bucket {
        return Ok(());
    }
    if request.delete_source && !changes_owner(&request.bucket, from, to) {
        return Err(ApiError::invalid("a move within one bucket is a rename").next("use /api/v1/move"));
    }
    let contains_source = to.ends_with('/') && from.starts_with(to.as_str());
    if from == to || is_in_source(to) || contains_source {
        return Err(ApiError::invalid("the source and the destination overlap").next("choose another folder"));
    }
    Ok(())
}

async fn check_destination(copier: &Copier) -> std::result::Result<(), ApiError> {
    let request = &copier.request;
    let tree = copier.target.tree(0).await;
    let tree = tree.map_err(|error| explain(error, &request.to_bucket))?;
    let folder = parent(&request.to);
    let found = tree.get(folder).map_err(|error| explain(error, folder))?;
    if found.is_none() {
        return Err(explain(ErrorKind::NotFound.into(), folder));
    }
    if request.merge || request.cursor.is_some() {
        return Ok(());
    }
    let path = request.to.trim_end_matches('/');
    match tree.find(path).map_err(|error| explain(error, path))? {
        Some(entry) => Err(explain(ErrorKind::Exists.into(), entry.name())),
        None => Ok(()),
    }
}

async fn run(copier: &Copier) -> Result<FilesTransferred> {
    let request = &copier.request;
    // Clients may have written data that no node has committed yet.
    copier.source.files.flush(Some(request.bucket.as_str())).await;
    let page = read_page(&copier.source, request).await?;
    copier.check_quota(&page.files)?;
    let mut done = FilesTransferred { next: page.next, ..FilesTransferred::default() };
    let mut copied_folders = Vec::new();
    for folder in &page.folders {
        match copier.create_folder(folder).await {
            Ok(()) => copied_folders.push(folder),
            Err(error) => done.skip(folder, error)?,
        }
    }
    for files in page.files.chunks(CONCURRENT_FILES) {
        let transfers: Vec<_> = files.iter().map(|file| copier.transfer_file(file)).collect();
        let results = join_all(transfers).await;
        for (file, result) in files.iter().zip(results) {
            match result {
                Ok(()) => {
                    done.files += 1;
                    done.bytes += file.file()?.size;
                }
                Err(error) => done.skip(file, error)?,
            }
        }
    }
    if request.delete_source {
        while let Some(folder) = copied_folders.pop() {
            if let Err(error) = copier.remove_if_empty(folder).await {
                done.skip(folder, error)?;
            }
        }
        if let Err(error) = copier.keep_source_parent().await {
            tracing::debug!(%error, "cannot keep the empty folder that a move left");
        }
    }
    Ok(done)
}

async fn read_page(source: &Share, request: &FileTransfer) -> Result<Page> {
    let tree = source.tree(0).await?;
    let from = request.from.as_str();
    let mut page = Page::default();
    if !from.ends_with('/') {
        let file = tree.get(from)?;
        if file.is_none() && tree.find(from)?.is_some() {
            return Err(ErrorKind::Invalid.with(format!("{from:?} is a folder; end its path with a slash")));
        }
        page.files.push(file.ok_or(ErrorKind::NotFound)?);
        return Ok(page);
    }
    tree.authorize_list(from)?;
    let listing = tree.list(from, request.cursor.clone(), false, KEYS_PER_PAGE)?;
    // A folder that was renamed between two requests must not look completely transferred.
    if listing.objects.is_empty() && tree.get(from)?.is_none() {
        return Err(ErrorKind::NotFound.into());
    }
    page.next = listing.next;
    let mut folders = BTreeSet::new();
    let mut bytes = 0;
    for (key, record) in listing.objects {
        if bytes > BYTES_PER_PAGE {
            page.next = page.files.last().map(|file| file.key.clone());
            break;
        }
        for (slash, _) in key.match_indices('/') {
            if slash + 1 >= from.len() {
                folders.insert(key[..=slash].to_owned());
            }
        }
        if !key.ends_with('/') {
            bytes += record.size;
            page.files.push(tree.entry(key, record)?);
        }
    }
    for folder in folders {
        tree.authorize_list(&folder)?;
        page.folders.extend(tree.get(&folder)?);
    }
    Ok(page)
}
