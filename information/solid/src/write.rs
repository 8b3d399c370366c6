//! `PUT`, `POST`, `PATCH` and `DELETE`. Each change is a conditional append, so there are no locks.

use crate::access::{APPEND, READ, WRITE};
use crate::read::not_found;
use crate::resource::{ACL, ancestors, is_container, locate, media_type};
use crate::server::{Call, add};
use crate::{patch, rdf, refuse};
use bytes::Bytes;
use http::{Response, StatusCode};
use http_body_util::{BodyExt, Limited};
use std::sync::Arc;
use stead_module::api::{ApiError, Body, IntoResponse, body};
use stead_objects::{Expect, PutRequest, Verify};
use stead_runtime::blocking;
use stead_view::ObjectRecord;

const MAX_PATCH_ATTEMPTS: usize = 50;

fn conflict(message: &str) -> ApiError {
    refuse(StatusCode::CONFLICT, message)
}

async fn small(body: Body) -> Result<Bytes, ApiError> {
    Ok(Limited::new(body, rdf::MAX_BYTES).collect().await.map_err(|_| rdf::too_large())?.to_bytes())
}

fn unchanged(record: Option<&ObjectRecord>) -> Expect {
    record.map_or(Expect::Absent, |record| Expect::Event(record.event))
}

fn status(created: bool) -> Response<Body> {
    if created { StatusCode::CREATED } else { StatusCode::NO_CONTENT }.into_response()
}

impl Call {
    /// Evaluates the conditional headers, and returns the precondition that keeps them true.
    fn precondition(&self, record: Option<&ObjectRecord>) -> Result<Expect, ApiError> {
        self.check_write(record.map(|record| record.etag.as_str()))?;
        Ok(unchanged(record))
    }

    fn content_type(&self) -> Result<&str, ApiError> {
        self.header("content-type")
            .filter(|text| (1..=200).contains(&text.len()))
            .ok_or_else(|| refuse(StatusCode::BAD_REQUEST, "Content-Type is required"))
    }

    async fn store(
        &self,
        key: &str,
        media_type: &str,
        content: Body,
        expect: Option<Expect>,
    ) -> Result<(), ApiError> {
        let request = PutRequest {
            bucket: self.store.bucket.clone(),
            key: key.into(),
            headers: [("content-type".to_owned(), media_type.to_owned())].into(),
            metadata: self.agent.iter().map(|agent| ("solid-agent".to_owned(), agent.clone())).collect(),
            tags: Default::default(),
            lock: Default::default(),
            acl: Default::default(),
            encryption: Default::default(),
            expect,
            caller: self.store.caller.clone(),
        };
        Ok(self.store.objects.put(request, body::stream(content), Verify::default()).await.map(drop)?)
    }

    /// Checks that a resource may be created, and returns the containers that it lacks.
    async fn admit<'a>(&self, key: &'a str) -> Result<Vec<&'a str>, ApiError> {
        if let Some(resource) = key.strip_suffix(ACL) {
            return if self.store.exists(resource)? {
                Ok(Vec::new())
            } else {
                Err(conflict("an ACL requires its resource"))
            };
        }
        let mut missing = Vec::new();
        for container in Vec::from_iter(ancestors(key)) {
            self.store.granted(container, self.agent.as_deref()).await?.require(APPEND)?;
            if self.store.exists(container)? {
                break;
            }
            missing.push(container);
        }
        for own in missing.iter().chain([&key]) {
            if self.store.exists(&own.strip_suffix('/').map_or_else(|| format!("{own}/"), str::to_owned))? {
                return Err(conflict("a document and a container cannot have the same name"));
            }
        }
        Ok(missing)
    }

    /// Stores markers, so that containers outlive their last member.
    async fn keep(&self, containers: Vec<&str>) -> Result<(), ApiError> {
        for container in containers {
            self.store(container, rdf::TURTLE, Body::empty(), None).await?;
        }
        Ok(())
    }

    /// Stores the request's body. RDF must be valid.
    async fn upload(&self, key: &str, mut body: Body, expect: Option<Expect>) -> Result<(), ApiError> {
        if is_container(key) {
            return match rdf::parse(
                &small(body).await?,
                self.header("content-type").unwrap_or_default(),
                &self.store.url(key),
            )?
            .is_empty()
            {
                true => self.store(key, rdf::TURTLE, Body::empty(), expect).await,
                false => Err(conflict("a container has no triples of its own")),
            };
        }
        let media_type = self.content_type()?;
        if rdf::is_rdf(media_type) {
            let (bytes, own, base) = (small(body).await?, media_type.to_owned(), self.store.url(key));
            body = blocking(move || rdf::parse(&bytes, &own, &base).map(|_| bytes)).await?.into();
        } else if key.ends_with(ACL) {
            return Err(refuse(StatusCode::UNSUPPORTED_MEDIA_TYPE, "an ACL must be Turtle or JSON-LD"));
        }
        self.store(key, media_type, body, expect).await
    }

    pub async fn put(&self, body: Body) -> Result<Response<Body>, ApiError> {
        self.granted.require(WRITE)?;
        let (record, exists) = (self.store.head(&self.key)?, self.store.exists(&self.key)?);
        if exists && is_container(&self.key) {
            self.check_container().await?;
            return Err(conflict("the container exists"));
        }
        let expect = Some(self.precondition(record.as_ref())?).filter(|_| self.is_conditional());
        let missing = if exists { Vec::new() } else { self.admit(&self.key).await? };
        self.upload(&self.key, body, expect).await?;
        self.keep(missing).await.map(|()| status(!exists))
    }

    pub async fn post(&self, body: Body) -> Result<Response<Body>, ApiError> {
        self.granted.require(APPEND)?;
        if !self.store.exists(&self.key)? {
            return Err(not_found());
        }
        self.check_container().await?;
        let is_container = self
            .request
            .headers
            .get_all("link")
            .iter()
            .any(|link| link.to_str().is_ok_and(|text| text.contains("Container>")));
        let slug =
            self.header("slug").map(|slug| slug.trim_end_matches('/')).filter(|slug| !slug.contains('/'));
        let named = slug
            .and_then(|slug| locate(&format!("/pod/{slug}")).ok())
            .filter(|(_, name)| !name.is_empty() && !name.ends_with(ACL));
        let mut key = named.map(|(_, name)| format!("{}{name}", self.key));
        if let Some(own) = &key
            && (self.store.exists(own)? || self.store.exists(&format!("{own}/"))?)
        {
            key = None;
        }
        let random =
            || format!("{}{}", self.key, hex::encode(self.store.objects.context().rng.bytes::<12>()));
        let key = key.unwrap_or_else(random) + if is_container { "/" } else { "" };
        locate(&self.store.url(&key)[self.store.origin.len()..])?;
        self.upload(&key, body, Some(Expect::Absent)).await?;
        let mut response = status(true);
        add(response.headers_mut(), "location", &self.store.url(&key));
        Ok(response)
    }

    pub async fn patch(&self, body: Body) -> Result<Response<Body>, ApiError> {
        self.granted.require(APPEND)?;
        let (store, key) = (&self.store, &self.key);
        let (language, bytes, base) =
            (rdf::essence(self.content_type()?), small(body).await?, store.url(key));
        let operations = Arc::new(
            blocking(move || patch::parse(str::from_utf8(&bytes).map_err(rdf::malformed)?, &language, &base))
                .await?,
        );
        for operation in operations.iter() {
            self.granted.require(
                if operation.conditions.is_empty() { 0 } else { READ }
                    | if operation.deletes.is_empty() { 0 } else { READ | WRITE },
            )?;
        }
        for _ in 0..MAX_PATCH_ATTEMPTS {
            let record = store.head(key)?;
            let (expect, stored) = (
                self.precondition(record.as_ref())?,
                record.as_ref().map_or(rdf::TURTLE.into(), |record| media_type(key, record)),
            );
            let (mut graph, missing) = match &record {
                Some(_) if !rdf::is_rdf(&stored) => {
                    return Err(refuse(
                        StatusCode::UNSUPPORTED_MEDIA_TYPE,
                        "only RDF documents can be patched",
                    ));
                }
                Some(record) => {
                    // The new document lacks the terms that its context does not define, which is a deletion.
                    if rdf::is_json(&stored) && rdf::has_context(&store.document(record).await?, &stored)? {
                        self.granted.require(WRITE)?;
                    }
                    (store.graph(key, record).await?, Vec::new())
                }
                None if key == ACL => (store.default_acl()?, Vec::new()),
                None => (Default::default(), self.admit(key).await?),
            };
            // The result is expanded JSON-LD, which is not valid ActivityStreams.
            let stored = if rdf::is_json(&stored) { rdf::JSON_LD.into() } else { stored };
            let (operations, own, base) = (operations.clone(), stored.clone(), store.url(key));
            let patched = blocking(move || {
                operations.iter().try_for_each(|operation| operation.apply(&mut graph))?;
                let bytes = rdf::write(&graph, &own, Some(&base))?;
                // The result must stay readable.
                if bytes.len() > rdf::MAX_BYTES {
                    Err(rdf::too_large())
                } else {
                    rdf::parse(&bytes, &own, &base).map(|_| bytes)
                }
            });
            match self.store(key, &stored, patched.await?.into(), Some(expect)).await {
                // Another write came first.
                Err(error) if matches!(error.status.as_u16(), 404 | 412) => {}
                Err(error) => return Err(error),
                Ok(()) => return self.keep(missing).await.map(|()| status(record.is_none())),
            }
        }
        Err(conflict("the document keeps changing; try again"))
    }

    pub async fn delete(&self) -> Result<Response<Body>, ApiError> {
        self.granted.require(WRITE)?;
        let (store, key, acl) = (&self.store, &self.key, format!("{}{ACL}", self.key));
        let parent = ancestors(key).next().filter(|_| !key.ends_with(ACL));
        if let Some(parent) = parent {
            store.granted(parent, self.agent.as_deref()).await?.require(WRITE)?;
        }
        if !store.exists(key)? {
            return Err(not_found());
        }
        let (record, mut batch) = (store.head(key)?, store.objects.batch(&store.bucket, &store.caller));
        if is_container(key) {
            self.check_container().await?;
            if !matches!(store.members(key, None)?, (members, None) if members.is_empty()) {
                return Err(conflict("the container is not empty"));
            }
        } else {
            self.check_write(record.as_ref().map(|record| record.etag.as_str()))?;
        }
        batch.expect(key, unchanged(record.as_ref()));
        for own in [key, &acl] {
            if store.head(own)?.is_some() {
                batch.delete(own)?;
            }
        }
        if let Some(parent) = parent
            && !parent.is_empty()
            && store.head(parent)?.is_none()
        {
            self.keep(vec![parent]).await?;
        }
        Ok(batch.commit().await.map(|_| status(false))?)
    }
}
