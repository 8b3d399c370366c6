//! Blob uploads that span several requests. They exist only in this node's memory.

use crate::server::{Call, Refusal, Reply, empty};
use http::{Method, StatusCode, header};
use http_body_util::BodyExt;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use stead_images::Upload;
use stead_module::net::listen;
use tokio::time::Instant;

const MAX_UPLOADS: usize = 256;
const IDLE_TIMEOUT: Duration = Duration::from_secs(600);

/// By access key, repository and id. A request takes its upload out, so a failed one ends it.
#[derive(Default)]
pub struct Uploads(Mutex<HashMap<[String; 3], (Upload, Instant)>>);

impl Uploads {
    pub async fn expire(self: Arc<Self>) {
        loop {
            tokio::time::sleep(IDLE_TIMEOUT / 4).await;
            self.0.lock().retain(|_, (_, used)| used.elapsed() < IDLE_TIMEOUT);
        }
    }
}

impl Call<'_> {
    fn key(&self, id: &str) -> [String; 3] {
        [&self.caller.identity.access_key, self.repository, id].map(str::to_owned)
    }

    fn keep(&self, id: &str, upload: Upload, status: StatusCode) -> Reply {
        let (location, range) = (
            format!("/v2/{}/blobs/uploads/{id}", self.repository),
            format!("0-{}", upload.size.saturating_sub(1)),
        );
        self.server.uploads.0.lock().insert(self.key(id), (upload, Instant::now()));
        empty(status, &[("location", &location), ("range", &range), ("docker-upload-uuid", id)])
    }

    fn created(&self, digest: &str) -> Reply {
        empty(
            StatusCode::CREATED,
            &[
                ("location", &format!("/v2/{}/blobs/{digest}", self.repository)),
                ("docker-content-digest", digest),
            ],
        )
    }

    async fn complete(&self, mut upload: Upload, digest: &str, body: listen::Body) -> Reply {
        upload.write(body.into_data_stream()).await?;
        self.server.images.authorize_write(&self.caller, self.repository, true)?;
        self.created(&upload.finish(Some(digest)).await?.digest)
    }

    pub async fn start_upload(&self, body: listen::Body) -> Reply {
        let images = &self.server.images;
        if let Some((digest, from)) = self.query("mount").zip(self.query("from"))
            && images.mount(&self.caller, self.repository, &from, &digest).await.is_ok()
        {
            return self.created(&digest);
        }
        let upload = images.upload(&self.caller, self.repository)?;
        match self.query("digest") {
            Some(digest) => self.complete(upload, &digest, body).await,
            None if self.server.uploads.0.lock().len() >= MAX_UPLOADS => Err(Refusal(
                StatusCode::TOO_MANY_REQUESTS,
                "TOOMANYREQUESTS",
                format!("{MAX_UPLOADS} uploads are already open"),
            )),
            None => self.keep(
                &hex::encode(self.server.host.context().rng.bytes::<16>()),
                upload,
                StatusCode::ACCEPTED,
            ),
        }
    }

    pub async fn continue_upload(&self, id: &str, body: listen::Body) -> Reply {
        self.server.images.authorize_write(&self.caller, self.repository, true)?;
        let unknown = || {
            Refusal(
                StatusCode::NOT_FOUND,
                "BLOB_UPLOAD_UNKNOWN",
                "the upload has expired, or was started on another node".into(),
            )
        };
        let (mut upload, _) = self.server.uploads.0.lock().remove(&self.key(id)).ok_or_else(unknown)?;
        let start = self
            .header(header::CONTENT_RANGE)
            .map(|range| range.trim_start_matches("bytes ").split('-').next()?.parse::<u64>().ok());
        match (&self.request.method, self.query("digest")) {
            (&Method::DELETE, _) => empty(StatusCode::NO_CONTENT, &[]),
            (&Method::GET, _) => self.keep(id, upload, StatusCode::NO_CONTENT),
            _ if start.is_some_and(|start| start != Some(upload.size)) => {
                self.keep(id, upload, StatusCode::RANGE_NOT_SATISFIABLE)
            }
            (&Method::PATCH, _) => {
                upload.write(body.into_data_stream()).await?;
                self.keep(id, upload, StatusCode::ACCEPTED)
            }
            (&Method::PUT, Some(digest)) => self.complete(upload, &digest, body).await,
            _ => Err(Refusal(
                StatusCode::BAD_REQUEST,
                "DIGEST_INVALID",
                "complete an upload with PUT and a digest".into(),
            )),
        }
    }
}
