//! The API route that serves [`wire`] requests.

mod batch;
mod describe;

use crate::wire::{self, Request, encode};
use crate::{ErrorKind, Files, MOUNT_USER_HEADER, Node, Result, Share, Stat, UnixUser};
use bytes::Bytes;
use futures::stream;
use schemars::JsonSchema;
use serde::Serialize;
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use stead_event::Via;
use stead_module::api::{
    Access, ApiError, Body, Endpoint, HeaderMap, IntoResponse, Json, Path, Response, Service, body, get, post,
};
use stead_module::auth::{Caller, ObjectError};
use stead_runtime::TaskKind;
use stead_view::ListQuery;

/// About as many entries as the kernel takes at once.
const LIST_PAGE: usize = 128;
const OCTET_STREAM: &str = "application/octet-stream";
/// Fits the largest write.
const MAX_REQUEST_BYTES: usize = 2 * crate::MAX_IO_BYTES;

#[derive(Serialize, JsonSchema)]
struct FileProtocols {
    /// The addresses of this node's running `nfs` and `webdav` servers.
    endpoints: BTreeMap<String, String>,
}

pub fn routes() -> [Endpoint; 2] {
    [
        get("/api/v1/files", "files", "The addresses of the file protocols", protocols)
            .access(Access::Monitor)
            .json::<FileProtocols>(),
        post("/api/v1/files/{bucket}", "files", "Runs one file system operation of `stead mount`", call)
            .takes_bytes()
            .bytes(OCTET_STREAM)
            .access(Access::Authenticated)
            .allow_stale()
            .label("FileOperation"),
    ]
}

async fn protocols(Service(files): Service<Files>) -> Json<FileProtocols> {
    let mut endpoints = files.host.registry().reachable_endpoints();
    endpoints.retain(|name, _| ["nfs", "smb", "webdav"].contains(&name.as_str()));
    Json(FileProtocols { endpoints })
}

async fn call(
    Service(files): Service<Files>,
    caller: Caller,
    Path(bucket): Path<String>,
    gateway: Option<stead_module::api::Extension<Via>>,
    samba: Option<stead_module::api::Extension<Arc<UnixUser>>>,
    headers: HeaderMap,
    body: Body,
) -> std::result::Result<Response, ApiError> {
    // Every mount lists the root. Other callers must not make the node search the bucket for an inode.
    let root = ListQuery { delimiter: Some("/".into()), ..ListQuery::default() };
    if let Err(denied @ ObjectError::Denied { .. }) = files.objects.browse(&caller.identity, &bucket, &root) {
        return Err(denied.into());
    }
    let message = body::limited(&headers, body, MAX_REQUEST_BYTES).await?;
    let request = wire::decode_write(&message)
        .map_or_else(|| wire::decode(&message), Ok)
        .map_err(|error| ApiError::invalid(error.message))?;
    // The buffer can be large, and the operation can take long.
    drop(message);

    let caller = Caller::new(
        caller.identity,
        Via {
            // Only a gateway in this process can add a request extension.
            protocol: gateway.map_or_else(|| "fuse".into(), |via| via.0.protocol),
            agent: None,
            request: None,
            ..caller.via
        },
    );
    let share = Share {
        any_position: true,
        samba: samba.map(|user| user.0),
        mount_uid: headers.get(MOUNT_USER_HEADER).and_then(|uid| uid.to_str().ok()?.parse().ok()),
        ..files.share(&bucket, caller)
    };
    // A lost connection must not cancel the operation, which would discard the file's pending writes.
    let task = files
        .host
        .tasks()
        .spawn(TaskKind::Connection, "file-operation", async move { run(&share, request).await });
    let response = task.await.map_err(|error| ApiError::internal(error.to_string()))?;
    Ok(respond(response.map_err(|error| ApiError::internal(error.message))?))
}

fn respond(frames: Vec<Bytes>) -> Response {
    if let [only] = &frames[..] {
        return only.clone().into_response();
    }
    let len: usize = frames.iter().map(Bytes::len).sum();
    let headers = [("content-type", OCTET_STREAM.to_owned()), ("content-length", len.to_string())];
    let body = Body::from_stream(stream::iter(frames.into_iter().map(Ok::<_, Infallible>)));
    (headers, body).into_response()
}

/// Returns the response in consecutive frames.
async fn run(share: &Share, request: Request) -> Result<Vec<Bytes>> {
    let response = match request {
        Request::Root(at) => reply(share, root(share, at).await),
        Request::Stat(node) => reply(share, share.stat(node).await),
        Request::Lookup(directory, name) => reply(share, share.lookup(directory, &name).await),
        Request::List(directory, cookie) => reply(share, share.list(directory, cookie, LIST_PAGE).await),
        Request::Read(node, offset, len) => {
            let read = share.read_parts(node, offset, len as usize).await;
            return wire::encode_read(read.map_err(|error| share.shown_error(error)).map(
                |(parts, stat, ahead)| {
                    ahead.start();
                    (parts, stat)
                },
            ));
        }
        Request::Xattrs(node) => reply(share, share.xattrs(node).await),
        Request::Permits(node) => reply(share, share.permits(node).await),
        Request::Usage => reply(share, share.usage_at(Node::ROOT).await),
        Request::Write(node, offset, bytes) => reply(share, share.write(node, offset, &bytes).await),
        Request::Sync(node) => reply(share, share.sync(node).await),
        Request::Set(node, change, defer) => reply(share, share.set(node, &change, defer).await),
        Request::Create(directory, name, new) => reply(share, share.create(directory, &name, &new).await),
        Request::Link(node, directory, name) => reply(share, share.link(node, directory, &name).await),
        Request::Remove(directory, name, is_directory) => {
            reply(share, share.remove(directory, &name, is_directory).await)
        }
        Request::Rename(from, to, replace) => {
            reply(share, share.rename((from.0, &from.1), (to.0, &to.1), replace).await)
        }
        Request::Lock(node, request) => reply(share, share.lock(node, request).await),
        Request::UsageAt(node) => reply(share, share.usage_at(node).await),
        Request::Describe(node) => reply(share, describe::one(share, share.stat(node).await)),
        Request::DescribeName(directory, name) => {
            reply(share, describe::one(share, share.lookup(directory, &name).await))
        }
        // The rest is boxed, so that it does not enlarge the task of every request.
        Request::DescribePage(directory, cookie) => {
            reply(share, Box::pin(describe::page(share, directory, cookie)).await)
        }
        Request::ReadFiles(directory, names) => {
            reply(share, Box::pin(describe::files(share, directory, names)).await)
        }
        Request::Punch(node, offset, len) => reply(share, Box::pin(share.punch(node, offset, len)).await),
        Request::Seek(node, offset, for_data) => {
            reply(share, Box::pin(share.seek(node, offset, for_data)).await)
        }
        Request::CreateAll(entries) => reply(share, Box::pin(batch::create_all(share, &entries)).await),
        Request::SetAll(changes) => reply(share, Box::pin(batch::set_all(share, &changes)).await),
        Request::CreateDescribed(directory, name, new) => {
            reply(share, Box::pin(describe::create(share, directory, &name, &new)).await)
        }
        Request::SetDescribed(node, change, defer) => {
            reply(share, Box::pin(describe::set(share, node, &change, defer)).await)
        }
    };
    Ok(vec![response?])
}

fn reply<T: Serialize>(share: &Share, result: Result<T>) -> Result<Bytes> {
    encode(&result.map_err(|error| share.shown_error(error)))
}

fn check_batch_size(entries: usize) -> Result<()> {
    match entries <= wire::MAX_BATCH_ENTRIES {
        true => Ok(()),
        false => Err(ErrorKind::Invalid
            .with(format!("a request can name at most {} entries", wire::MAX_BATCH_ENTRIES))),
    }
}

async fn root(share: &Share, at: Option<String>) -> Result<Stat> {
    let Some(at) = at else {
        return share.stat(Node::ROOT).await;
    };
    share.files.host.context().caught_up().await?;
    let names = share.files.host.context().views.names()?;
    let position = match (at.parse(), at.parse()) {
        (Ok(position), _) if position <= names.position()? => position,
        (_, Ok(time)) => names.position_at(time)?,
        _ => {
            return Err(
                ErrorKind::Invalid.with(format!("{at:?} is neither a time nor a position in the log"))
            );
        }
    };
    if position == 0 || names.bucket_at(&share.bucket, position)?.is_none() {
        return Err(ErrorKind::NotFound.with(format!("bucket {} did not exist at {at}", share.bucket)));
    }
    share.stat(Node { at: position, ..Node::ROOT }).await
}
