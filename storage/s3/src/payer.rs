//! Buckets whose requesters pay: whoever does not own one says with each request that it would.
//!
//! After "Using Requester Pays buckets" of the Amazon S3 user guide. Nobody is billed here; what is kept is who is let
//! in: nobody without a signature, and nobody who does not say so.

use crate::auth::Keys;
use crate::errors;
use crate::facts::Facts;
use crate::service::{Arrival, S3Gateway};
use crate::target::query_value;
use http::header::{HeaderName, HeaderValue};
use http::request::Parts;
use http::{HeaderMap, Response};
use s3s::{Body, S3Result, s3_error};
use stead_auth::Identity;
use stead_auth::Permission;

const PAYER: HeaderName = HeaderName::from_static("x-amz-request-payer");
const CHARGED: HeaderName = HeaderName::from_static("x-amz-request-charged");
/// The only one there is who could pay.
const REQUESTER: &str = "requester";

impl Keys {
    /// Whether somebody is one of those who pay for what they ask of a bucket.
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

    /// Refuses whoever would have to pay and does not say that it would.
    pub fn check_payer(&self, facts: &Facts<'_>, bucket: &str) -> S3Result<()> {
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
    /// The bucket of a request whose sender says that it would pay.
    pub(crate) fn offered(&self, head: &Parts) -> Option<String> {
        let said = |headers: &HeaderMap| headers.contains_key(PAYER);
        let offers = said(&head.headers) || query_value(head.uri.query(), PAYER.as_str()).is_some();
        match offers {
            true => self.target(head).ok()?.bucket().map(str::to_owned),
            false => None,
        }
    }

    /// Says in an answer that the request was the requester's to pay.
    pub(crate) fn charge(&self, arrival: &Arrival, bucket: &str, answer: &mut Response<Body>) {
        let pays = |who: &Identity| self.keys.pays(who, bucket).unwrap_or(false);
        if answer.status().is_success() && arrival.who().is_some_and(pays) {
            answer
                .headers_mut()
                .insert(CHARGED, HeaderValue::from_static(REQUESTER));
        }
    }
}
