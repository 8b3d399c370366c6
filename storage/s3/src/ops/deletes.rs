//! Deletes: of one key or version, and of many.

use super::{at, caller, failed};
use crate::data::ObjectRequest;
use crate::service::S3Gateway;
use crate::target::{check_key, check_version};
use crate::xml::{self, printable};
use crate::{body, claims, dates, errors, headers};
use http::HeaderMap;
use http::header::{CONTENT_TYPE, HeaderValue, IF_MATCH};
use s3s::dto::*;
use s3s::xml::{Serialize, Serializer};
use s3s::{Body, S3Error, S3Request, S3Response, S3Result, s3_error};
use stead_auth::access::{self, Action};
use stead_objects::{DeleteOutput, DeleteRequest, DeleteTarget, Expect};

/// The maximum number of keys in one request.
const MANY: usize = 1000;

impl S3Gateway {
    pub(crate) async fn delete_object(
        &self,
        request: S3Request<DeleteObjectInput>,
    ) -> S3Result<S3Response<DeleteObjectOutput>> {
        let caller = caller(&request)?;
        refuse_unsupported(&request.headers)?;
        let DeleteObjectInput { bucket, key, version_id, .. } = request.input;
        let ask = ObjectRequest {
            headers: &request.headers,
            query: request.uri.query(),
            bucket: &bucket,
            key: &key,
            caller: &caller,
        };
        let last = ExpectedAttributes::in_headers(&request.headers)?;
        let etag = request.headers.get(IF_MATCH).and_then(|etag| etag.to_str().ok());
        self.may_compare(&ask, etag, last)?;
        let expect = self.unchanged(&ask, self.expected(&ask)?, last)?;
        let bypass = self.bypasses(&ask.facts(self), &bucket, &key);
        let target = DeleteTarget { key, version: version_id, expect, bypass };
        let done = self.objects.delete(DeleteRequest { bucket, target, caller }).await.map_err(failed)?;
        let output = DeleteObjectOutput {
            delete_marker: done.marker.then_some(true),
            version_id: done.version,
            ..Default::default()
        };
        Ok(at(output, done.position))
    }

    /// `POST` of a bucket with `?delete`.
    pub(crate) async fn delete_objects(
        &self,
        request: S3Request<Body>,
        bucket: &str,
    ) -> S3Result<S3Response<Body>> {
        let caller = caller(&request)?;
        refuse_unsupported(&request.headers)?;
        let delete = listed(body::whole(request.input).await?)?;
        if delete.objects.is_empty() || delete.objects.len() > MANY {
            return Err(s3_error!(MalformedXML));
        }
        if !claims::has_digest(&request.headers) {
            return Err(s3_error!(InvalidRequest, "Missing required header for this request: Content-MD5"));
        }
        self.bucket(bucket)?;
        let facts = self.keys.facts(&caller, &request.headers, request.uri.query());
        let mut errors = Vec::new();
        let mut targets = Vec::with_capacity(delete.objects.len());
        let mut named = Vec::with_capacity(delete.objects.len());
        for mut object in delete.objects {
            let real_key = caller.identity.real_key(bucket, &object.key).into_owned();
            let sent_key = std::mem::replace(&mut object.key, real_key);
            let permitted = target(&object, self.bypasses(&facts, bucket, &object.key)).and_then(|target| {
                let ask = access::AccessRequest::object(
                    &caller.identity,
                    Action::DeleteObject,
                    bucket,
                    &target.key,
                );
                self.keys.permit(&ask.version(target.version.as_deref()).values(&facts))?;
                let ask = ObjectRequest {
                    headers: &request.headers,
                    query: request.uri.query(),
                    bucket,
                    key: &object.key,
                    caller: &caller,
                };
                let last = ExpectedAttributes::of(&object);
                self.may_compare(&ask, object.e_tag.as_ref().map(ETag::value), last)?;
                let expect = self.unchanged(&ask, target.expect, last)?;
                Ok(DeleteTarget { expect, ..target })
            });
            match permitted {
                Ok(target) => {
                    named.push((sent_key, target.version.clone()));
                    targets.push(target);
                }
                Err(error) => errors.push(reported(error, &sent_key, object.version_id.as_deref())),
            }
        }
        let outcomes = match targets.is_empty() {
            true => Vec::new(),
            false => self.objects.delete_many(bucket, targets, caller.clone()).await.map_err(failed)?,
        };
        let mut deleted = Vec::new();
        let mut position = None;
        for (outcome, (key, version)) in outcomes.into_iter().zip(named) {
            match outcome {
                Ok(done) => {
                    position = position.max(done.position);
                    deleted.push(entry(done, &key, version.as_deref()));
                }
                Err(error) => errors.push(reported(failed(error), &key, version.as_deref())),
            }
        }
        for message in errors.iter_mut().filter_map(|error| error.message.as_mut()) {
            *message = caller.identity.shown_message(message, str::to_owned);
        }
        let quiet = delete.quiet == Some(true);
        let output = DeleteObjectsOutput {
            deleted: (!quiet).then_some(deleted),
            errors: Some(errors).filter(|errors| !errors.is_empty()),
            request_charged: None,
        };
        let mut text = Vec::new();
        let mut document = Serializer::new(&mut text);
        let written = document.decl().and_then(|()| output.serialize(&mut document));
        written.map_err(|_| s3_error!(InternalError))?;
        let mut response = at(Body::from(text), position);
        let kind = HeaderValue::from_static("application/xml");
        response.headers.insert(CONTENT_TYPE, kind);
        Ok(response)
    }
}

/// Parses the document. `s3s` would reject character references to emoji in keys.
fn listed(document: Vec<u8>) -> S3Result<Delete> {
    if document.is_empty() {
        return Err(s3_error!(MissingRequestBodyError));
    }
    xml::read(&xml::expand_references(document))
}

fn refuse_unsupported(headers: &HeaderMap) -> S3Result<()> {
    if headers.contains_key("x-amz-mfa") {
        return Err(s3_error!(NotImplemented, "MFA delete is not implemented."));
    }
    Ok(())
}

/// The size and modification time that a conditional delete expects.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct ExpectedAttributes {
    size: Option<i64>,
    /// Seconds since the epoch.
    changed: Option<i64>,
}

impl ExpectedAttributes {
    fn in_headers(headers: &HeaderMap) -> S3Result<Self> {
        let text = |name: &str| headers.get(name).map(|value| value.to_str().unwrap_or_default());
        let size = text("x-amz-if-match-size").map(|size| size.parse::<i64>().ok());
        let changed = text("x-amz-if-match-last-modified-time").map(dates::parse_http);
        if size == Some(None) || changed == Some(None) {
            return Err(s3_error!(InvalidArgument, "A delete condition is invalid."));
        }
        Ok(Self { size: size.flatten(), changed: changed.flatten() })
    }

    fn of(object: &ObjectIdentifier) -> Self {
        let changed = object.last_modified_time.clone().map(dates::from_s3);
        Self { size: object.size, changed: changed.map(|at| at.as_secs()) }
    }
}

impl S3Gateway {
    /// The result of a condition reveals the object's attributes, so it requires read permission.
    fn may_compare(
        &self,
        ask: &ObjectRequest<'_>,
        etag: Option<&str>,
        seen: ExpectedAttributes,
    ) -> S3Result<()> {
        if seen == ExpectedAttributes::default() && etag.is_none_or(|etag| etag == "*") {
            return Ok(());
        }
        let wanted =
            access::AccessRequest::object(&ask.caller.identity, Action::GetObject, ask.bucket, ask.key);
        self.keys.permit(&wanted.values(&ask.facts(self)))
    }

    /// Adds the size and modification time to a delete's precondition. A missing object satisfies them.
    fn unchanged(
        &self,
        ask: &ObjectRequest<'_>,
        expect: Option<Expect>,
        seen: ExpectedAttributes,
    ) -> S3Result<Option<Expect>> {
        if seen == ExpectedAttributes::default() {
            return Ok(expect);
        }
        let Some(record) = self.current(ask)? else {
            return Ok(expect);
        };
        let same_tag = match &expect {
            Some(Expect::ETag(etag)) => *etag == record.etag,
            _ => true,
        };
        let same = seen.size.is_none_or(|size| size == super::signed(record.size))
            && seen.changed.is_none_or(|at| at == record.at.as_secs());
        match same && same_tag {
            true => Ok(Some(Expect::Event(record.event))),
            false => Err(headers::precondition_failed()),
        }
    }
}

fn target(object: &ObjectIdentifier, bypass: bool) -> S3Result<DeleteTarget> {
    if object.key.is_empty() {
        return Err(errors::custom(
            "UserKeyMustBeSpecified",
            http::StatusCode::BAD_REQUEST,
            "The key is empty.".into(),
        ));
    }
    check_key(&object.key)?;
    object.version_id.as_deref().map_or(Ok(()), check_version)?;
    let expect = object.e_tag.as_ref().map(|etag| match etag.value() {
        "*" => Expect::Present,
        value => Expect::ETag(value.to_owned()),
    });
    Ok(DeleteTarget { key: object.key.clone(), version: object.version_id.clone(), expect, bypass })
}

/// The result for one key. The delete has happened, so the XML must be valid for any key.
fn entry(done: DeleteOutput, key: &str, version: Option<&str>) -> DeletedObject {
    DeletedObject {
        delete_marker: done.marker.then_some(true),
        delete_marker_version_id: if done.marker { done.version } else { None },
        key: Some(printable(key)),
        version_id: version.map(printable),
    }
}

fn reported(error: S3Error, key: &str, version: Option<&str>) -> Error {
    let code = error.code().as_str().to_owned();
    let message = error.message().map_or_else(|| errors::message(&code).to_owned(), str::to_owned);
    Error {
        code: Some(code),
        key: Some(printable(key)),
        message: Some(printable(&message)),
        version_id: version.map(printable),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_say_what_became_of_them() {
        let done = |marker, version: &str| DeleteOutput {
            key: "k".into(),
            version: Some(version.to_owned()),
            marker,
            position: Some(1),
        };
        let made = entry(done(true, "m"), "k", None);
        assert_eq!((made.delete_marker, made.delete_marker_version_id), (Some(true), Some("m".into())));
        assert_eq!(made.version_id, None);
        let gone = entry(done(false, "v"), "k", Some("v"));
        assert_eq!((gone.delete_marker, gone.delete_marker_version_id), (None, None));
        assert_eq!(gone.version_id.as_deref(), Some("v"));
    }

    #[test]
    fn bad_keys_are_reported_one_by_one() {
        let object = |key: &str| ObjectIdentifier { key: key.into(), ..Default::default() };
        assert!(target(&object("a"), false).is_ok());
        for (key, code) in [("a/../../b", "InvalidURI"), ("", "UserKeyMustBeSpecified")] {
            let error = reported(target(&object(key), false).unwrap_err(), key, None);
            assert_eq!(error.code.as_deref(), Some(code));
            assert!(error.message.is_some());
        }
        for (version, is_one) in [("null", true), ("", false), ("nonsense", false)] {
            let object = ObjectIdentifier { version_id: Some(version.into()), ..object("a") };
            assert_eq!(target(&object, false).is_ok(), is_one, "{version:?}");
        }
    }

    #[test]
    fn keys_may_be_written_in_references() {
        let keys = |text: &str| {
            let document = format!("<Delete><Object><Key>{text}</Key></Object></Delete>");
            let delete = listed(document.into_bytes()).map_err(|error| error.code().as_str().to_owned());
            delete.map(|delete| delete.objects[0].key.clone())
        };
        for text in ["a&amp;é😀", "a&#38;&#xe9;&#x1F600;", "a&#38;&#233;&#128512;"] {
            assert_eq!(keys(text).unwrap(), "a&é😀", "{text}");
        }
        assert_eq!(keys("&#x110000;").unwrap_err(), "MalformedXML");
        assert_eq!(listed(Vec::new()).unwrap_err().code().as_str(), "MissingRequestBodyError");
    }

    #[test]
    fn what_xml_cannot_hold_is_replaced() {
        let done = DeleteOutput { key: "a\u{1}".into(), version: None, marker: false, position: Some(1) };
        let made = entry(done, "a\u{1}", None);
        assert_eq!(made.key.as_deref(), Some("a\u{fffd}"));
        let error = reported(s3_error!(AccessDenied), "\u{fffe}a", Some("\u{2}"));
        assert_eq!(error.key.as_deref(), Some("\u{fffd}a"));
        assert_eq!(error.version_id.as_deref(), Some("\u{fffd}"));
    }
}
