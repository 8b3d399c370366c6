//! The API route that renames or moves a file or directory by its path.

mod attributes;
pub mod cli;
mod copy;
pub mod transfer;

use crate::names::check_name;
use crate::{Error, ErrorKind, Files, Kind, MAX_NAME_BYTES, Share};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use stead_module::api::{
    Access, ApiError, Authorizer, Endpoint, Extension, Json, JsonBody, Service, StatusCode, post,
};
use stead_module::auth::Caller;
use stead_module::auth::access::Action;
use stead_module::{Failure, codes};
use stead_objects::moves::changes_owner;
use stead_runtime::TaskKind;

const PATH: &str = "/api/v1/move";

/// A rename within one bucket.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct FileMove {
    bucket: String,
    /// The key of a file, or the prefix of a folder with a trailing slash.
    from: String,
    /// The new key or prefix. It must not exist, and its parent folder must.
    to: String,
}

pub fn route() -> Endpoint {
    post(PATH, "files", "Renames or moves a file or folder within its bucket", handle)
        .access(Access::Authenticated)
        .label("Move")
        .takes::<FileMove>()
        .json::<FileMove>()
}

async fn handle(
    Service(files): Service<Files>,
    caller: Caller,
    Extension(may): Extension<Authorizer>,
    JsonBody(request): JsonBody<FileMove>,
) -> Result<Json<FileMove>, ApiError> {
    // The rename authorizes every key again. This check hides which names exist from other users.
    may.object(Action::DeleteObject, &request.bucket, &request.from, None)?;
    may.object(Action::PutObject, &request.bucket, &request.to, None)?;
    let share = files.share(&request.bucket, caller);
    // A lost connection must not separate the rename from the update of its shares and links.
    let task = files.host.tasks().spawn(TaskKind::Connection, "move", async move {
        run(&share, &request).await.map(|()| Json(request))
    });
    task.await.map_err(|error| ApiError::internal(error.to_string()))?
}

async fn run(share: &Share, request: &FileMove) -> Result<(), ApiError> {
    let FileMove { from, to, .. } = request;
    let is_directory = from.ends_with('/');
    check_same_kind(from, to)?;
    let ((from_parent, from_name), (to_parent, to_name)) = (split(from)?, split(to)?);
    let find = async |path: &[&str]| {
        let found = share.resolve(path).await;
        found.map_err(|error| explain(error, &path.join("/")))
    };
    let source = find(&[&from_parent[..], &[from_name]].concat()).await?;
    if (source.kind == Kind::Directory) != is_directory {
        let kind = if is_directory { "file" } else { "folder" };
        return Err(ApiError::invalid(format!("{from_name:?} is a {kind}"))
            .next("end the path of a folder with a slash, and that of a file without one"));
    }
    let (old, new) = (find(&from_parent).await?.node, find(&to_parent).await?.node);
    let renamed = share.rename((old, from_name), (new, to_name), false).await;
    let is_too_large = renamed.as_ref().is_err_and(|error| error.kind == ErrorKind::CrossDevice);
    if is_too_large && changes_owner(&request.bucket, from, to) {
        return transfer::move_each_file(share, from, to).await;
    }
    renamed.map_err(|error| match error.kind {
        ErrorKind::Exists => explain(error, to_name),
        _ => explain(error, from),
    })?;
    // The rename itself announces directories.
    if !is_directory {
        share.announce_move(from, to).await;
    }
    Ok(())
}

fn check_same_kind(from: &str, to: &str) -> Result<(), ApiError> {
    if from.ends_with('/') != to.ends_with('/') {
        return Err(ApiError::invalid("`from` and `to` must both be files or both be folders")
            .next("end both with a slash to move a folder"));
    }
    Ok(())
}

/// The directories and the last name of a path.
fn split(path: &str) -> Result<(Vec<&str>, &str), ApiError> {
    let mut names: Vec<_> = path.strip_suffix('/').unwrap_or(path).split('/').collect();
    if names.iter().any(|name| check_name(name).is_err()) {
        return Err(ApiError::invalid(format!("invalid path {path:?}"))
            .next(format!("use names of 1 to {MAX_NAME_BYTES} bytes, other than \".\" and \"..\"")));
    }
    let name = names.pop().unwrap_or_default();
    Ok((names, name))
}

fn explain(error: Error, path: &str) -> ApiError {
    match error.kind {
        ErrorKind::NotFound | ErrorKind::Stale => {
            ApiError::new(StatusCode::NOT_FOUND, codes::NO_SUCH_KEY, format!("{path:?} does not exist"))
        }
        ErrorKind::Exists => {
            let message = format!("a file or folder named {path:?} already exists there");
            ApiError::new(StatusCode::CONFLICT, codes::CONFLICT, message)
        }
        ErrorKind::InUse => ApiError::new(StatusCode::LOCKED, codes::FILE_IN_USE, error.message),
        ErrorKind::NotDirectory => ApiError::invalid("the destination is not a folder"),
        ErrorKind::ReadOnly => ApiError::invalid("snapshots are read-only"),
        ErrorKind::NotPermitted => ApiError::new(StatusCode::FORBIDDEN, codes::OBJECT_LOCKED, error.message),
        ErrorKind::CrossDevice => ApiError::invalid(error.message).next("move its subfolders separately"),
        ErrorKind::NoSpace | ErrorKind::Quota => {
            ApiError::new(StatusCode::INSUFFICIENT_STORAGE, codes::DISK_FULL, error.message)
                .next("delete data, abort unfinished uploads with `stead quota uploads`, or raise the quota")
        }
        _ => Failure::from(error).into(),
    }
}
