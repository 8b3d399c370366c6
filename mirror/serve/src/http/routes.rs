//! Chooses the response to a request.

use super::request::Head;
use super::response::Response;
use super::{Endpoint, HEALTH_PATH, UNBUDGETED_BYTES, index};
use crate::trees::TreePath;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use http::StatusCode;
use std::fs::{File, Metadata};
use std::io::{self, ErrorKind};
use std::sync::Arc;
use stead_net::Peer;
use stead_runtime::Threads;
use tokio::sync::OwnedSemaphorePermit;

/// Excludes crawlers, except Wget: people use its recursive mode to download directories.
const ROBOTS: &str = "User-agent: Wget\nUser-agent: Wget2\nDisallow:\n\nUser-agent: *\nDisallow: /\n";

/// Separate from the threads for downloads, which crawlers would otherwise delay.
static LISTINGS: Threads = Threads::new(2);

/// An index page, which counts against the memory budget until it is sent.
struct Page {
    html: String,
    _permit: OwnedSemaphorePermit,
}

impl AsRef<[u8]> for Page {
    fn as_ref(&self) -> &[u8] {
        self.html.as_bytes()
    }
}

impl Endpoint {
    /// Serves a path inside an assigned project. It differs from the requested path if that has an alias.
    pub(super) async fn serve_tree(&self, head: &Head, path: &TreePath) -> Response {
        self.open(head, path).await.unwrap_or_else(|error| match error.kind() {
            ErrorKind::NotFound => Response::error(StatusCode::NOT_FOUND),
            ErrorKind::PermissionDenied => Response::error(StatusCode::FORBIDDEN),
            _ => {
                tracing::warn!(%error, project = path.project(), "cannot read a mirror tree");
                Response::error(StatusCode::INTERNAL_SERVER_ERROR)
            }
        })
    }

    async fn open(&self, head: &Head, path: &TreePath) -> io::Result<Response> {
        let (file, metadata) = self.server.trees.open(path).await?;
        match head.parts.uri.path().ends_with('/') {
            false if metadata.is_file() => self.file(head, path, file, &metadata).await,
            false if metadata.is_dir() => Ok(add_slash(head)),
            true if metadata.is_dir() => {
                let page = path.join("index.html");
                match self.server.trees.open(&page).await {
                    Ok((file, metadata)) if metadata.is_file() => {
                        self.file(head, &page, file, &metadata).await
                    }
                    _ => self.list(head.path.clone(), path.clone(), file).await,
                }
            }
            _ => Err(ErrorKind::NotFound.into()),
        }
    }

    async fn file(
        &self,
        head: &Head,
        path: &TreePath,
        file: File,
        metadata: &Metadata,
    ) -> io::Result<Response> {
        let file = Arc::new(file);
        let response = Response::file(head, path, file.clone(), metadata);
        if head.wants_digest()
            && response.status == StatusCode::OK
            && let Some(digest) = self.server.digest(path, file, metadata).await?
        {
            return Ok(
                response.header("Repr-Digest", format!("sha-256=:{}:", BASE64_STANDARD.encode(digest)))
            );
        }
        Ok(response)
    }

    async fn list(&self, requested: TreePath, path: TreePath, directory: File) -> io::Result<Response> {
        let server = self.server.clone();
        let html = LISTINGS
            .run(move || index::directory(&server.assignment(), &server.trees, &requested, &path, directory))
            .await?;
        let cost = html.len().saturating_sub(UNBUDGETED_BYTES) as u32;
        Ok(match self.page_budget.clone().try_acquire_many_owned(cost) {
            Ok(_permit) => Response::page(Bytes::from_owner(Page { html, _permit })),
            Err(_) => Response::error(StatusCode::SERVICE_UNAVAILABLE).header("Retry-After", 5),
        })
    }

    /// Serves everything outside the assigned projects.
    pub(super) async fn serve_other(&self, peer: Peer, head: &Head, body: Bytes) -> Response {
        if let Some(hook) = &self.hook
            && let Some(response) = hook(peer, http::Request::from_parts(head.parts.clone(), body)).await
        {
            return response.into();
        }
        let assignment = self.server.assignment();
        let options = self.server.options.load();
        let is_assigned = |project: &str| assignment.projects.contains_key(project);
        let children = |directory| options.aliases.children(directory, is_assigned);
        let directory = String::from_utf8_lossy(head.path.as_bytes());
        match head.parts.uri.path() {
            _ if !head.is_read() => {
                Response::error(StatusCode::METHOD_NOT_ALLOWED).header("Allow", "GET, HEAD")
            }
            "/" => Response::page(index::root(&assignment, &children(""))),
            "/robots.txt" => {
                Response::new(StatusCode::OK).text(options.serve.robots.as_deref().unwrap_or(ROBOTS).into())
            }
            HEALTH_PATH => Response::new(StatusCode::OK)
                .header("Cache-Control", "no-store")
                .text(assignment.name.clone()),
            path => match children(&directory) {
                names if names.is_empty() || directory.is_empty() => Response::error(StatusCode::NOT_FOUND),
                names if path.ends_with('/') => {
                    Response::page(index::parent(&assignment, &head.path, &names))
                }
                _ => add_slash(head),
            },
        }
    }
}

fn add_slash(head: &Head) -> Response {
    let location = format!("/{}/", index::encode_path(head.path.as_bytes()));
    Response::new(StatusCode::MOVED_PERMANENTLY).header("Location", location)
}
