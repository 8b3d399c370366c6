//! Authorization for API handlers that refuse early, read history or stream a response.
//!
//! It uses the same decision function as the services. A bucket's history belongs to its owner and starts when the
//! bucket was created: an earlier bucket of the same name is not shown.

mod history;
mod streams;

pub use streams::ReadCheck;

use crate::api::ApiError;
use crate::api::TokenExpiry;
use http::request::Parts;
use percent_encoding::percent_decode_str;
use std::sync::{Arc, OnceLock};
use stead_auth::access::policy::{Key, Values};
use stead_auth::access::{Action, Ask, Object, Requirement};
use stead_auth::identity::Conditions;
use stead_auth::Permission;
use stead_auth::{Caller, Identity};
use stead_event::Position;
use stead_objects::{ObjectError, ReadContext};
use stead_objects::{Reader, Snapshot};
use stead_view::ObjectRecord;

/// Authorizes the caller of one request. Every authenticated request carries it as an extension.
#[derive(Clone)]
pub struct Authorizer {
    context: ReadContext,
    who: Arc<Identity>,
    known: Arc<Known>,
    until: Option<TokenExpiry>,
    /// The log position when the request arrived.
    pub started: Snapshot,
    key_start: OnceLock<Position>,
}

impl Authorizer {
    /// Of a request.
    pub fn new(context: &ReadContext, caller: &Caller, until: Option<TokenExpiry>, request: &Parts) -> Self {
        Self {
            until,
            started: Reader::new(context.clone()).snapshot(),
            key_start: OnceLock::new(),
            context: context.clone(),
            who: caller.identity.clone(),
            known: Arc::new(Known::of(caller, request)),
        }
    }

    /// For work that continues after its request, such as a subscription.
    pub fn for_caller(context: &ReadContext, caller: &Caller) -> Self {
        Self::new(context, caller, None, &http::Request::new(()).into_parts().0)
    }

    fn ask<'a>(&'a self, action: Action, bucket: &'a str, key: Option<&'a str>) -> Ask<'a> {
        Ask {
            key,
            ..Ask::bucket(&self.who, action, bucket).values(&*self.known)
        }
    }

    /// Refuses before the handler does any work. The service accepts the permit.
    fn permit(&self, ask: &Ask<'_>) -> Result<(), ApiError> {
        Ok(self.context.access().permit(ask, Requirement::Allowed)?)
    }

    /// Something with a bucket.
    pub fn bucket(&self, action: Action, bucket: &str) -> Result<(), ApiError> {
        self.permit(&self.ask(action, bucket, None))
    }

    /// Something with an object, or with the version of it that is named.
    pub fn object(
        &self,
        action: Action,
        bucket: &str,
        key: &str,
        version: Option<&str>,
    ) -> Result<(), ApiError> {
        let ask = self.ask(action, bucket, Some(key)).version(version);
        self.permit(&ask)
    }

    /// To read an object that was looked up already.
    pub fn read(&self, bucket: &str, key: &str, record: &ObjectRecord) -> Result<(), ApiError> {
        let ask = Ask {
            object: Object::There(record),
            ..self.ask(Action::GetObject, bucket, Some(key))
        };
        Ok(self.context.access().check(&ask)?)
    }

    /// Something with an upload.
    pub fn upload(&self, action: Action, bucket: &str, key: &str, upload: &str) -> Result<(), ApiError> {
        let ask = Ask {
            upload: Some(upload),
            ..self.ask(action, bucket, Some(key))
        };
        self.permit(&ask)
    }

    /// Authorizes listing a prefix, now or in the past.
    pub fn list(&self, bucket: &str, prefix: &str, past: bool) -> Result<(), ApiError> {
        let mut may = self.clone();
        Arc::make_mut(&mut may.known).prefix = Some(prefix.to_owned());
        match past {
            true => may.past(Action::ListBucketVersions, bucket, None),
            false => may.bucket(Action::ListBucket, bucket),
        }
    }

    /// That no policy forbids something which otherwise comes with what is permitted.
    pub fn not_denied(&self, action: Action, bucket: &str, key: &str) -> Result<(), ApiError> {
        let ask = self.ask(action, bucket, Some(key));
        Ok(self.context.access().check_not_denied(&ask)?)
    }

    /// To look into the past of a bucket, of which `action` reads.
    pub fn past(&self, action: Action, bucket: &str, key: Option<&str>) -> Result<(), ApiError> {
        Ok(self.context.authorize_history(&self.ask(action, bucket, key))?)
    }

    /// Authorizes the past states of one key. Filter them with [`Self::sees`].
    pub fn past_states(&self, bucket: &str, key: &str) -> Result<(), ApiError> {
        let ask = self.ask(Action::GetObjectVersion, bucket, Some(key));
        Ok(self.context.authorize_key_history(&ask)?)
    }

    /// Whether a listing of this prefix shows only the way to the caller's home and shared folders.
    pub fn lists_only_folders(&self, bucket: &str, prefix: &str) -> bool {
        let ask = self.ask(Action::ListBucket, bucket, None);
        self.context.access().lists_only_folders(&ask, prefix)
    }

    /// Where the past of a bucket begins for the caller: what was there before under the same name was
    /// another bucket, and may have been somebody else's.
    pub fn since(&self, bucket: &str) -> Result<Position, ApiError> {
        if Permission::AccessAllBuckets.allows(&self.who) {
            return Ok(0);
        }
        Ok(self.context.access().existing(bucket)?.record.id)
    }

    /// [`Self::past`] at a moment, where one is asked for.
    pub fn at(&self, bucket: &str, at: Option<Position>) -> Result<(), ApiError> {
        match at {
            Some(at) if at < self.since(bucket)? => Err(ObjectError::NoSuchBucket(bucket.to_owned()).into()),
            _ => Ok(()),
        }
    }

    /// Whether the caller owns a bucket, or may read its history through a role.
    pub fn owns(&self, bucket: &str) -> bool {
        self.context.access().check_history(&self.who, bucket).is_ok()
    }

    /// Authorizes reading the tenant's whole log.
    pub fn oversee(&self) -> Result<(), ApiError> {
        Ok(Permission::ReadLog.require(&self.who)?)
    }
}

/// The first value of a name in a query.
pub fn query_value(query: &str, name: &str) -> Option<String> {
    let mut pairs = query
        .split('&')
        .map(|pair| pair.split_once('=').unwrap_or((pair, "")));
    let (_, value) = pairs.find(|(found, _)| percent_decode_str(found).decode_utf8_lossy() == name)?;
    // Decode as the handlers do, so that the policy sees the value that they use.
    Some(
        percent_decode_str(&value.replace('+', " "))
            .decode_utf8_lossy()
            .into_owned(),
    )
}

/// The transport and condition keys of a request.
pub fn conditions(request: &Parts) -> Conditions {
    let header = |(key, name): (&'static str, &str)| {
        let value = request.headers.get(name)?;
        Some((key, String::from_utf8_lossy(value.as_bytes()).into_owned()))
    };
    let keys = [("aws:UserAgent", "user-agent"), ("aws:Referer", "referer")];
    Conditions {
        secure: stead_net::listen::is_secure(&request.headers),
        keys: keys.into_iter().filter_map(header).collect(),
    }
}

/// The caller's condition keys, and the parameters of a listing.
#[derive(Clone)]
struct Known {
    who: Arc<Identity>,
    prefix: Option<String>,
    delimiter: Option<String>,
    limit: Option<String>,
}

impl Known {
    fn of(caller: &Caller, request: &Parts) -> Self {
        // Other endpoints ignore the listing parameters, so these must not satisfy a condition there.
        let lists = request.uri.path().starts_with("/api/v1/objects/");
        let query = request.uri.query().filter(|_| lists).unwrap_or_default();
        Self {
            who: caller.identity.clone(),
            prefix: query_value(query, "prefix"),
            delimiter: query_value(query, "delimiter"),
            limit: query_value(query, "limit"),
        }
    }
}

impl Values for Known {
    fn get(&self, key: &Key) -> Option<Vec<String>> {
        let found = match key.name {
            "s3:prefix" => self.prefix.clone(),
            "s3:delimiter" => self.delimiter.clone(),
            "s3:max-keys" => self.limit.clone(),
            _ => return self.who.get(key),
        };
        found.map(|value| vec![value])
    }
}
