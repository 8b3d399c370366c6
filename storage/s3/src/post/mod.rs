//! POST forms, as in "Browser-based uploads using POST" of the S3 API reference.
//!
//! `s3s` would buffer the whole file and check only part of the policy. This module instead turns the fields into
//! headers, and streams the file to the normal [put](crate::data). Nothing is stored unless the signature, the policy,
//! the authorization and the file's length are valid. Fields after the file are ignored.

mod answer;
mod form;
mod policy;
mod signature;

use crate::actions;
use crate::claims;
use crate::data::ObjectRequest;
use crate::elements;
use crate::facts::ConditionValues;
use crate::service::{RequestContext, S3Gateway};
use crate::tags;
use crate::target::check_key;
use crate::xml;
use bytes::Bytes;
use form::Form;
use futures::Stream;
use http::header::{HeaderName, HeaderValue, REFERER, USER_AGENT};
use http::request::Parts;
use http::{HeaderMap, Response};
use multer::Field;
use policy::Policy;
use s3s::dto::Tagging;
use s3s::{Body, S3Error, S3Result, s3_error};
use std::sync::{Arc, Mutex, PoisonError};
use stead_net::listen::SECURE_TRANSPORT;
use stead_objects::{BodyError, Verify};

/// The name of form uploads in events.
pub const NAME: &str = "form";

/// Whether a request's content type is that of a form.
pub fn is_form(headers: &HeaderMap) -> bool {
    headers.get(http::header::CONTENT_TYPE).is_some_and(|kind| {
        kind.as_bytes().get(..19).is_some_and(|kind| kind.eq_ignore_ascii_case(b"multipart/form-data"))
    })
}

impl S3Gateway {
    /// Stores the file of a form in `bucket`.
    pub async fn post(
        &self,
        arrival: &RequestContext,
        head: &Parts,
        bucket: &str,
        body: Body,
    ) -> S3Result<Response<Body>> {
        let mut form = Form::read(&head.headers, body).await?;
        form.expand();
        let (claimed, via) = (signature::claimed_key(&form), stead_auth::identity::via(NAME, arrival.peer));
        if let Some(key) = claimed {
            self.context().check_throttle(key, &via).map_err(crate::errors::from_object)?;
        }
        let signer = signature::signer(&form, &self.keys);
        if let Some(key) = claimed {
            self.context().record_attempt(key, &via, signer.is_ok());
        }
        let signer = signer?;
        let policy = form.value("policy").map(Policy::parse).transpose()?;
        let key = form.value("key").ok_or_else(|| signature::missing("key"))?.to_owned();
        if key.is_empty() {
            return Err(s3_error!(InvalidArgument, "User key must have a length greater than 0."));
        }
        if let Some(policy) = &policy {
            policy.check(&form.fields, bucket, self.context().system_now())?;
        }
        check_key(&key)?;
        let identity = self.keys.signed_or_anonymous(signer);
        let mut caller = arrival.is_of(&identity).caller(&identity);
        caller.via.protocol = NAME.into();
        let headers = headers(&form, &head.headers)?;
        crate::sse::check_transport(self.context(), &via, &headers)?;
        let facts = ConditionValues {
            form_signed: signature::signed_at(&form),
            ..self.keys.facts(&caller, &headers, None)
        };
        self.keys.check_payer(&facts, bucket)?;
        let real_key = identity.real_key(bucket, &key);
        actions::check_put(self.context().access(), &facts, bucket, &real_key)?;
        let ask = ObjectRequest { headers: &headers, query: None, bucket, key: &real_key, caller: &caller };
        let verify = Verify {
            content_length: None,
            md5: claims::md5(&headers)?,
            sha256: None,
            checksum: claims::in_headers(&headers)?,
        };
        let wanted = answer::ResponseSpec::of(&form);
        let trouble = FileError::default();
        let length = policy.and_then(|policy| policy.length);
        let file = file(form.file, length, trouble.clone());
        match self.put(&ask, verify, file).await {
            Ok(done) => Ok(answer::write(&wanted, &answer::Stored { head, bucket, key: &key }, done)),
            Err(error) => Err(trouble.take().unwrap_or(error)),
        }
    }
}

/// The fields that describe the request instead of the object, and the copy source, which forms do not support.
const NOT_HEADERS: [&str; 5] =
    ["x-amz-algorithm", "x-amz-copy-source", "x-amz-credential", "x-amz-date", "x-amz-signature"];
/// Content fields that an object keeps.
const CONTENT: [&str; 7] = [
    "cache-control",
    "content-disposition",
    "content-encoding",
    "content-language",
    "content-md5",
    "content-type",
    "expires",
];

/// Converts the fields to the headers of a put. Adds the browser's own headers, which policies may test.
fn headers(form: &Form, browser: &HeaderMap) -> S3Result<HeaderMap> {
    let mut headers = HeaderMap::new();
    for name in [REFERER, USER_AGENT, SECURE_TRANSPORT] {
        if let Some(value) = browser.get(&name) {
            headers.insert(name, value.clone());
        }
    }
    for (name, value) in &form.fields {
        let (name, value) = match name.as_str() {
            "acl" => ("x-amz-acl", value.clone()),
            "tagging" => ("x-amz-tagging", tagging(value)?),
            name if NOT_HEADERS.contains(&name) => continue,
            name if name.starts_with("x-amz-") || CONTENT.contains(&name) => (name, value.clone()),
            _ => continue,
        };
        let bad = || s3_error!(InvalidArgument, "The field {name:?} is not a valid header value.");
        let header = HeaderName::try_from(name)
            .map_err(|_| s3_error!(InvalidArgument, "The field {name:?} cannot be stored."))?;
        let value = HeaderValue::from_bytes(value.as_bytes()).map_err(|_| bad())?;
        headers.insert(header, value);
    }
    crate::normalize::drop_empty_headers(&http::Method::POST, &mut headers);
    Ok(headers)
}

/// Converts the `tagging` document to the query form of the header.
fn tagging(document: &str) -> S3Result<String> {
    elements::check(document.as_bytes())?;
    let tagging: Tagging = xml::read(document.as_bytes())?;
    Ok(tags::to_query(&tags::from_set(tagging.tag_set, tags::OBJECT_MAX)?))
}

/// Receives the S3 error of the file, because the object service reports only that reading failed.
#[derive(Clone, Default)]
struct FileError(Arc<Mutex<Option<S3Error>>>);

impl FileError {
    fn take(&self) -> Option<S3Error> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).take()
    }

    fn leave(&self, error: S3Error) -> BodyError {
        let text = error.to_string();
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Some(error);
        BodyError::Malformed(text)
    }
}

/// The file as it arrives, held to the policy's length.
fn file(
    field: Field<'static>,
    length: Option<(u64, u64)>,
    trouble: FileError,
) -> impl Stream<Item = Result<Bytes, BodyError>> + Send {
    let (low, high) = length.unwrap_or((0, u64::MAX));
    futures::stream::try_unfold((field, 0_u64), move |(mut field, size)| {
        let trouble = trouble.clone();
        async move {
            let chunk = field.chunk().await;
            match chunk.map_err(|error| trouble.leave(form::failed(&error)))? {
                Some(chunk) => {
                    let size = size + chunk.len() as u64;
                    if size > high {
                        return Err(trouble.leave(s3_error!(EntityTooLarge)));
                    }
                    Ok(Some((chunk, (field, size))))
                }
                None if size < low => Err(trouble.leave(s3_error!(EntityTooSmall))),
                None => Ok(None),
            }
        }
    })
}
