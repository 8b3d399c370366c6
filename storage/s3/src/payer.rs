//! Requester Pays, as in "Using Requester Pays buckets" of the S3 user guide.
//!
//! Stead bills nobody, but enforces the access rule: callers other than the owner must sign each request and accept the
//! charges.

use crate::auth::Keys;
use crate::errors;
use crate::facts::ConditionValues;
use crate::service::{RequestContext, S3Gateway};
use crate::target::query_value;
use http::header::{HeaderName, HeaderValue};
use http::request::Parts;
use http::{HeaderMap, Response};
use s3s::{Body, S3Result, s3_error};
use stead_auth::Identity;
use stead_auth::Permission;

const PAYER: HeaderName = HeaderName::from_static("x-amz-request-payer");
const CHARGED: HeaderName = HeaderName::from_static("x-amz-request-charged");
/// The only valid payer.
const REQUESTER: &str = "requester";

impl Keys {
    /// Whether the caller would be charged for requests to a bucket.
    fn pays(&self, who: &Identity, bucket: &str) -> S3Result<bool> {
        let access = self.context.access();
        let known = access.bucket(bucket).map_err(errors::from_object)?;
        let Some(known) = known.filter(|known| known.requester_pays) else {
            return Ok(false);
        };
        let of_owner = known.is_owned_by(who)
            || Permission::AccessAllBuckets.allows(who)
            || access.is_scoped(who).map_err(errors::from_object)?;
        Ok(!of_owner)
    }

    /// Rejects a caller that would be charged and has not accepted that.
    pub fn check_payer(&self, facts: &ConditionValues<'_>, bucket: &str) -> S3Result<()> {
        let who = &facts.caller.identity;
        if !self.pays(who, bucket)? {
            return Ok(());
        }
        let said = facts.header(PAYER.as_str());
        if !who.is_anonymous() && said.is_some_and(|said| said.eq_ignore_ascii_case(REQUESTER)) {
            return Ok(());
        }
        Err(s3_error!(
            AccessDenied,
            "This is a Requester Pays bucket: requests must be signed and include x-amz-request-payer: requester."
        ))
    }
}

impl S3Gateway {
    /// The bucket of a request that accepts the charges.
    pub(crate) fn offered(&self, head: &Parts) -> Option<String> {
        let said = |headers: &HeaderMap| headers.contains_key(PAYER);
        let offers = said(&head.headers) || query_value(head.uri.query(), PAYER.as_str()).is_some();
        match offers {
            true => self.target(head).ok()?.bucket().map(str::to_owned),
            false => None,
        }
    }

    /// Reports in the response that the requester was charged.
    pub(crate) fn charge(&self, arrival: &RequestContext, bucket: &str, answer: &mut Response<Body>) {
        let pays = |who: &Identity| self.keys.pays(who, bucket).unwrap_or(false);
        if answer.status().is_success() && arrival.who().is_some_and(pays) {
            answer.headers_mut().insert(CHARGED, HeaderValue::from_static(REQUESTER));
        }
    }
}
