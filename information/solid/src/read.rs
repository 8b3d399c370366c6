//! `GET` and `HEAD`.

use crate::access::READ;
use crate::resource::{ACL, Store, is_container, media_type};
use crate::server::{Call, add};
use crate::{rdf, refuse};
use futures::{StreamExt, stream};
use http::{Response, StatusCode};
use stead_module::api::{ApiError, Body, IntoResponse};
use stead_objects::Guarded;

const LDP: &str = "http://www.w3.org/ns/ldp#";
/// Ends the ETag of a representation that was converted.
pub const CONVERTED: &str = ".converted";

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
            let wanted = rdf::negotiate(accept, rdf::TURTLE);
            return if store.exists(key)? {
                Ok(response(
                    wanted,
                    listing(store.clone(), key.clone(), wanted == rdf::JSON_LD),
                ))
            } else {
                Err(not_found())
            };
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
        let etag = format!("\"{}{}\"", record.etag, converted.map_or("", |_| CONVERTED));
        let mut response = match converted {
            _ if self
                .header("if-none-match")
                .is_some_and(|tags| tags.contains(&etag)) =>
            {
                StatusCode::NOT_MODIFIED.into_response()
            }
            Some(wanted) => response(
                wanted,
                rdf::write(&store.graph(key, &record).await?, wanted, None)?,
            ),
            None => {
                let (context, who) = (store.objects.context().clone(), store.caller.identity.clone());
                let body = Guarded::new(
                    store.objects.context(),
                    store.objects.body(&record, None).await?.body,
                    move || context.check_not_revoked(&who),
                );
                response(&stored, Body::new(body))
            }
        };
        add(response.headers_mut(), "etag", &etag);
        add(
            response.headers_mut(),
            "last-modified",
            &httpdate::fmt_http_date(record.at.to_datetime().into()),
        );
        Ok(response)
    }
}

/// Streams a container's triples, a page at a time. URLs are percent-encoded, so they need no escaping.
fn listing(store: Store, container: String, json: bool) -> Body {
    let mut types = Vec::from(["BasicContainer", "Container", "Resource"].map(|name| format!("{LDP}{name}")));
    types.extend(
        container
            .is_empty()
            .then(|| "http://www.w3.org/ns/pim/space#Storage".to_owned()),
    );
    let url = store.url(&container);
    let (start, end) = match json {
        true => (
            format!(
                r#"[{{"@id":"{url}","@type":["{}"],"{LDP}contains":["#,
                types.join(r#"",""#)
            ),
            "]}]\n",
        ),
        false => (format!("<{url}> a <{}>", types.join(">, <")), " .\n"),
    };
    let (mut next, mut separator) = (Some(None), "");
    let pages = std::iter::from_fn(move || {
        let page = store.members(&container, next.take()?).map(|(members, after)| {
            next = after.map(Some);
            let member = |key: String| match json {
                true => format!(
                    r#"{}{{"@id":"{}"}}"#,
                    std::mem::replace(&mut separator, ","),
                    store.url(&key)
                ),
                false => format!(" ;\n  <{LDP}contains> <{}>", store.url(&key)),
            };
            members.into_iter().map(member).collect()
        });
        Some(page)
    });
    Body::from_stream(
        stream::iter([Ok(start)])
            .chain(stream::iter(pages))
            .chain(stream::iter([Ok(end.to_owned())])),
    )
}
