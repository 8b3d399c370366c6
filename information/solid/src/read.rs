//! `GET` and `HEAD`.

use crate::access::READ;
use crate::conditions::variant;
use crate::resource::{ACL, Page, Store, is_container, media_type};
use crate::server::{Call, add};
use crate::{rdf, refuse};
use futures::{StreamExt, stream};
use http::{Response, StatusCode};
use stead_module::api::{ApiError, Body, IntoResponse};
use stead_objects::Guarded;
use stead_runtime::blocking;
use stead_view::ObjectRecord;

const LDP: &str = "http://www.w3.org/ns/ldp#";

pub fn not_found() -> ApiError {
    refuse(StatusCode::NOT_FOUND, "the resource does not exist")
}

fn response(media_type: &str, body: impl Into<Body>) -> Response<Body> {
    let mut response = Response::new(body.into());
    add(response.headers_mut(), "content-type", media_type);
    response
}

impl Call {
    pub async fn get(&self) -> Result<Response<Body>, ApiError> {
        self.granted.require(READ)?;
        let (store, key, accept) = (&self.store, &self.key, self.header("accept").unwrap_or_default());
        if is_container(key) {
            if !store.exists(key)? {
                return Err(not_found());
            }
            let (wanted, state) = (rdf::negotiate(accept, rdf::TURTLE), store.listing(key).await?);
            let body = listing(store.clone(), key.clone(), state.first, wanted == rdf::JSON_LD);
            return self.respond(variant(&state.version, wanted), async { Ok(response(wanted, body)) }).await;
        }
        let Some(record) = store.head(key)? else {
            let wanted = rdf::negotiate(accept, rdf::TURTLE);
            return if key == ACL {
                Ok(response(wanted, rdf::write(&store.default_acl()?, wanted, None)?))
            } else {
                Err(not_found())
            };
        };
        let stored = media_type(key, &record);
        let converted = Some(rdf::negotiate(accept, &stored))
            .filter(|wanted| rdf::is_rdf(&stored) && *wanted != rdf::essence(&stored));
        let etag = converted.map_or_else(|| record.etag.clone(), |wanted| variant(&record.etag, wanted));
        let mut response = self.respond(etag, self.content(&record, stored, converted)).await?;
        add(response.headers_mut(), "last-modified", &httpdate::fmt_http_date(record.at.into()));
        Ok(response)
    }

    /// Responds with `content`, unless the conditional headers prevent that.
    async fn respond(
        &self,
        etag: String,
        content: impl Future<Output = Result<Response<Body>, ApiError>>,
    ) -> Result<Response<Body>, ApiError> {
        let mut response = match self.is_unmodified(std::slice::from_ref(&etag))? {
            true => StatusCode::NOT_MODIFIED.into_response(),
            false => content.await?,
        };
        add(response.headers_mut(), "etag", &format!("\"{etag}\""));
        Ok(response)
    }

    async fn content(
        &self,
        record: &ObjectRecord,
        stored: String,
        converted: Option<&'static str>,
    ) -> Result<Response<Body>, ApiError> {
        let store = &self.store;
        Ok(match converted {
            // A round trip through triples would lose the compact form, and terms that no context defines.
            Some(rdf::JSON_LD) if rdf::is_json(&stored) => {
                let bytes = store.document(record).await?;
                let json = blocking(move || rdf::explicit_json_ld(&bytes, &stored).map(Vec::from));
                response(rdf::JSON_LD, json.await?)
            }
            Some(wanted) => {
                response(wanted, rdf::write(&store.graph(&self.key, record).await?, wanted, None)?)
            }
            None => {
                let (context, who) = (store.objects.context().clone(), store.caller.identity.clone());
                let body = Guarded::new(
                    store.objects.context(),
                    store.objects.body(record, None, None).await?.body,
                    move || context.check_not_revoked(&who),
                );
                response(&stored, Body::new(body))
            }
        })
    }
}

/// Streams a container's triples, a page at a time. URLs are percent-encoded, so they need no escaping.
fn listing(store: Store, container: String, first: Page, json: bool) -> Body {
    let mut types = Vec::from(["BasicContainer", "Container", "Resource"].map(|name| format!("{LDP}{name}")));
    types.extend(container.is_empty().then(|| "http://www.w3.org/ns/pim/space#Storage".to_owned()));
    let url = store.url(&container);
    let (start, end) = match json {
        true => {
            (format!(r#"[{{"@id":"{url}","@type":["{}"],"{LDP}contains":["#, types.join(r#"",""#)), "]}]\n")
        }
        false => (format!("<{url}> a <{}>", types.join(">, <")), " .\n"),
    };
    let (mut first, mut next, mut separator) = (Some(first), None, "");
    let pages = std::iter::from_fn(move || {
        let page = match first.take() {
            Some(page) => Ok(page),
            None => store.members(&container, Some(next.take()?)),
        };
        let page = page.map(|(members, after)| {
            next = after;
            let member = |key: String| match json {
                true => {
                    format!(r#"{}{{"@id":"{}"}}"#, std::mem::replace(&mut separator, ","), store.url(&key))
                }
                false => format!(" ;\n  <{LDP}contains> <{}>", store.url(&key)),
            };
            members.into_iter().map(member).collect()
        });
        Some(page)
    });
    Body::from_stream(
        stream::iter([Ok(start)]).chain(stream::iter(pages)).chain(stream::iter([Ok(end.to_owned())])),
    )
}
