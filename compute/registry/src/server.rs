//! Routing, authentication, and the requests that read.

use crate::NAME;
use crate::uploads::Uploads;
use http::request::Parts;
use http::{HeaderValue, Method, Request, Response, StatusCode, header};
use http_body_util::{BodyExt, Limited};
use serde_json::{Value, json};
use std::sync::Arc;
use stead_images::{
    DIGEST_MISMATCH, INDEX, Images, MAX_MANIFEST_BYTES, NOT_FOUND, check_digest, check_repository,
};
use stead_metrics::CompletedRequest;
use stead_module::api::{Body, query_value};
use stead_module::auth::Caller;
use stead_module::net::{Peer, Service, listen, range};
use stead_module::state::Blob;
use stead_module::{Failure, Host};
use stead_objects::Guarded;

/// A status, an error code of the distribution specification, and a message.
pub struct Refusal(pub StatusCode, pub &'static str, pub String);

pub type Reply = Result<Response<Body>, Refusal>;

impl From<Failure> for Refusal {
    fn from(failure: Failure) -> Self {
        let (is_missing, is_damaged, message) =
            (failure.is(NOT_FOUND), failure.is(DIGEST_MISMATCH), failure.message.clone());
        let status = Images::to_api(failure).status;
        let code = match status {
            _ if is_missing => "BLOB_UNKNOWN",
            _ if is_damaged => "DIGEST_INVALID",
            StatusCode::FORBIDDEN => "DENIED",
            StatusCode::BAD_REQUEST => "UNSUPPORTED",
            _ => "UNAVAILABLE",
        };
        Self(status, code, message)
    }
}

impl Refusal {
    /// Gives a bad request the code for a malformed name or digest, if its path `REPOSITORY/KIND/LAST` has one.
    fn name_malformed_part(self, repository: &str, kind: &str, last: &str) -> Self {
        let Self(status, code, message) = self;
        let ends_in_digest =
            matches!(kind, "blobs" | "referrers") || (kind == "manifests" && last.contains(':'));

        let code = match status {
            StatusCode::BAD_REQUEST if check_repository(repository).is_err() => "NAME_INVALID",
            StatusCode::BAD_REQUEST if ends_in_digest && check_digest(last).is_err() => "DIGEST_INVALID",
            _ => code,
        };
        Self(status, code, message)
    }
}

/// Replaces the code for missing content, which depends on the request.
fn missing_is(code: &'static str) -> impl Fn(Failure) -> Refusal {
    move |failure| match Refusal::from(failure) {
        Refusal(status, "BLOB_UNKNOWN", message) => Refusal(status, code, message),
        other => other,
    }
}

fn respond(status: StatusCode, headers: &[(&'static str, &str)], body: Body) -> Response<Body> {
    let mut response = Response::new(body);
    *response.status_mut() = status;
    let standard =
        [("docker-distribution-api-version", "registry/2.0"), ("x-content-type-options", "nosniff")];
    for (name, value) in headers.iter().chain(&standard).filter(|(_, value)| !value.is_empty()) {
        response.headers_mut().extend(
            HeaderValue::from_str(value).ok().map(|value| (header::HeaderName::from_static(name), value)),
        );
    }
    response
}

pub fn empty(status: StatusCode, headers: &[(&'static str, &str)]) -> Reply {
    Ok(respond(status, headers, Body::empty()))
}

#[derive(Clone)]
pub struct Server {
    pub host: Host,
    pub images: Arc<Images>,
    pub uploads: Arc<Uploads>,
}

/// An authenticated request for one repository.
pub struct Call<'a> {
    pub server: &'a Server,
    pub caller: Caller,
    pub request: &'a Parts,
    pub repository: &'a str,
}

impl Service for Server {
    type Body = Body;

    async fn call(&self, peer: Peer, request: Request<listen::Body>) -> Response<Body> {
        let (context, (parts, body)) = (self.host.context(), request.into_parts());
        let started = context.clock.instant();
        let response = Box::pin(self.handle(peer, &parts, body)).await.unwrap_or_else(
            |Refusal(status, code, message)| {
                let challenge = if status == StatusCode::UNAUTHORIZED { "Basic realm=\"Stead\"" } else { "" };
                let errors = json!({ "errors": [{ "code": code, "message": message }] });
                respond(
                    status,
                    &[("content-type", "application/json"), ("www-authenticate", challenge)],
                    errors.to_string().into(),
                )
            },
        );
        let operation = if parts.method.is_safe() { "Pull" } else { "Push" };
        context.metrics.record_request(CompletedRequest {
            gateway: NAME,
            operation,
            status: response.status().as_u16(),
            took: context.clock.instant() - started,
        });
        response
    }
}

impl Server {
    async fn handle(&self, peer: Peer, request: &Parts, body: listen::Body) -> Reply {
        let caller = self.host.authenticate(peer, request, &[]).await.map_err(Failure::from)?;
        let caller = caller.ok_or_else(|| {
            Refusal(
                StatusCode::UNAUTHORIZED,
                "UNAUTHORIZED",
                "log in with an access key and its secret".into(),
            )
        })?;
        let who = caller.identity.clone();
        let reply = self.route(caller, request, body);
        self.host.context().until_revoked(&who, reply).await.map_err(Failure::from)?
    }

    async fn route(&self, caller: Caller, request: &Parts, body: listen::Body) -> Reply {
        let path = request.uri.path().replace("%3A", ":");
        let path = path.strip_prefix("/v2").unwrap_or("/?").trim_start_matches('/');
        let (rest, last) = path.rsplit_once('/').unwrap_or(("", path));
        let (repository, kind) = rest
            .strip_suffix("/blobs/uploads")
            .map(|name| (name, "uploads"))
            .or(rest.rsplit_once('/'))
            .unwrap_or_default();
        let call = Call { server: self, caller, request, repository };
        let reply = self.dispatch(&call, kind, last, body).await;
        reply.map_err(|refusal| refusal.name_malformed_part(repository, kind, last))
    }

    async fn dispatch(&self, call: &Call<'_>, kind: &str, last: &str, body: listen::Body) -> Reply {
        let repository = call.repository;
        match (call.request.method.as_str(), kind, last) {
            ("GET" | "HEAD", "", "") => call.document("application/json", json!({}), &[]),
            ("GET", "", "_catalog") => {
                call.page(json!({}), "repositories", self.images.repositories(&call.caller).await?)
            }
            ("GET", "tags", "list") => {
                let tags =
                    self.images.tags(&call.caller, repository).await.map_err(missing_is("NAME_UNKNOWN"))?;
                call.page(
                    json!({ "name": repository }),
                    "tags",
                    tags.into_iter().map(|(tag, _)| tag).collect(),
                )
            }
            ("GET", "referrers", digest) => call.referrers(digest).await,
            ("GET" | "HEAD", "blobs", digest) => {
                call.content(
                    self.images.blob(&call.caller, repository, digest).await?,
                    digest,
                    "application/octet-stream",
                )
                .await
            }
            ("GET" | "HEAD", "manifests", version) => {
                let (digest, content) = self
                    .images
                    .manifest(&call.caller, repository, version)
                    .await
                    .map_err(missing_is("MANIFEST_UNKNOWN"))?;
                call.content(
                    content.blob,
                    &digest,
                    content.manifest.as_ref().map_or("", |manifest| &manifest.media_type),
                )
                .await
            }
            ("PUT", "manifests", version) => call.put_manifest(version, body).await,
            ("DELETE", "manifests" | "blobs", version) => {
                self.images
                    .delete(&call.caller, repository, version)
                    .await
                    .map_err(missing_is(if kind == "blobs" { "BLOB_UNKNOWN" } else { "MANIFEST_UNKNOWN" }))?;
                empty(StatusCode::ACCEPTED, &[])
            }
            ("POST", "uploads", "") => call.start_upload(body).await,
            (_, "uploads", id) => call.continue_upload(id, body).await,
            _ => Err(Refusal(
                StatusCode::NOT_FOUND,
                "UNSUPPORTED",
                "this is an OCI registry; its API is at /v2/".into(),
            )),
        }
    }
}

impl Call<'_> {
    pub fn query(&self, name: &str) -> Option<String> {
        query_value(self.request.uri.query()?, name)
    }

    pub fn header(&self, name: header::HeaderName) -> Option<&str> {
        self.request.headers.get(name)?.to_str().ok()
    }

    fn document(&self, media_type: &str, value: Value, headers: &[(&'static str, &str)]) -> Reply {
        Ok(respond(
            StatusCode::OK,
            &[headers, &[("content-type", media_type)]].concat(),
            value.to_string().into(),
        ))
    }

    fn page(&self, mut document: Value, field: &str, mut names: Vec<String>) -> Reply {
        let (last, limit) = (
            self.query("last").unwrap_or_default(),
            self.query("n").and_then(|n| n.parse().ok()).unwrap_or(usize::MAX),
        );
        names.retain(|name| *name > last);
        let has_more = names.len() > limit;
        names.truncate(limit);
        let next = names
            .last()
            .filter(|_| has_more)
            .map(|last| format!("<{}?n={limit}&last={last}>; rel=\"next\"", self.request.uri.path()));
        document[field] = json!(names);
        self.document("application/json", document, &[("link", &next.unwrap_or_default())])
    }

    async fn referrers(&self, digest: &str) -> Reply {
        let (mut manifests, filter) = (
            self.server.images.referrers(&self.caller, self.repository, digest).await?,
            self.query("artifactType"),
        );
        manifests.retain(|manifest| filter.is_none() || manifest.artifact_type == filter);
        let index = json!({ "schemaVersion": 2, "mediaType": INDEX, "manifests": manifests });
        self.document(
            INDEX,
            index,
            &[("oci-filters-applied", if filter.is_some() { "artifactType" } else { "" })],
        )
    }

    async fn content(&self, blob: Blob, digest: &str, media_type: &str) -> Reply {
        let requested = self.header(header::RANGE).and_then(range::parse_single);
        let range = requested.and_then(|range| range.resolve(blob.size));
        let (status, length, position) = match &range {
            None if requested.is_some() => {
                return empty(
                    StatusCode::RANGE_NOT_SATISFIABLE,
                    &[("content-range", &format!("bytes */{}", blob.size))],
                );
            }
            Some(range) => (
                StatusCode::PARTIAL_CONTENT,
                range.end - range.start,
                format!("bytes {}-{}/{}", range.start, range.end - 1, blob.size),
            ),
            None => (StatusCode::OK, blob.size, String::new()),
        };
        let mut body = Body::empty();
        if self.request.method == Method::GET {
            let (context, who) = (self.server.host.context().clone(), self.caller.identity.clone());
            let content = Body::from_stream(self.server.images.stream(blob, range).await?);
            body = Body::new(Guarded::new(self.server.host.context(), content, move || {
                context.check_not_revoked(&who)
            }));
        }
        let headers = [
            ("content-type", media_type),
            ("content-length", &length.to_string()),
            ("content-range", &position),
            ("accept-ranges", "bytes"),
            ("docker-content-digest", digest),
        ];
        Ok(respond(status, &headers, body))
    }

    async fn put_manifest(&self, version: &str, body: listen::Body) -> Reply {
        self.server.images.authorize_write(&self.caller, self.repository, true)?;
        let too_large = |_| {
            Refusal(
                StatusCode::PAYLOAD_TOO_LARGE,
                "MANIFEST_INVALID",
                "the manifest is incomplete or exceeds 4 MiB".into(),
            )
        };
        let bytes = Limited::new(body, MAX_MANIFEST_BYTES).collect().await.map_err(too_large)?.to_bytes();
        match self
            .server
            .images
            .put_manifest(&self.caller, self.repository, version, &bytes)
            .await
            .map_err(Refusal::from)
        {
            Ok((digest, subject)) => {
                let location = format!("/v2/{}/manifests/{digest}", self.repository);
                empty(
                    StatusCode::CREATED,
                    &[
                        ("location", &location),
                        ("docker-content-digest", &digest),
                        ("oci-subject", &subject.unwrap_or_default()),
                    ],
                )
            }
            Err(Refusal(_, "BLOB_UNKNOWN", message)) => {
                Err(Refusal(StatusCode::BAD_REQUEST, "MANIFEST_BLOB_UNKNOWN", message))
            }
            Err(Refusal(status, "UNSUPPORTED", message)) => Err(Refusal(status, "MANIFEST_INVALID", message)),
            Err(other) => Err(other),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bad_request_names_the_malformed_part_of_its_path() {
        let code = |status, repository: &str, kind: &str, last: &str| {
            let refusal = Refusal(status, "OTHER", String::new());
            refusal.name_malformed_part(repository, kind, last).1
        };
        let bad = StatusCode::BAD_REQUEST;

        assert_eq!(code(bad, "App", "blobs", "md5:0"), "NAME_INVALID");
        assert_eq!(code(bad, "app", "blobs", "latest"), "DIGEST_INVALID");
        assert_eq!(code(bad, "app", "manifests", "md5:0"), "DIGEST_INVALID");
        assert_eq!(code(bad, "app", "manifests", "latest"), "OTHER");
        assert_eq!(code(StatusCode::FORBIDDEN, "App", "blobs", "md5:0"), "OTHER");
    }
}
