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
use stead_auth::Permission;
use stead_auth::access::files::FileAccess;
use stead_auth::access::policy::{Key, Values};
use stead_auth::access::{AccessRequest, Action, ObjectState, Requirement};
use stead_auth::identity::Conditions;
use stead_auth::{Caller, Identity};
use stead_event::Position;
use stead_objects::{ObjectError, ReadContext};
use stead_objects::{Reader, Snapshot};
use stead_view::ObjectRecord;

/// Authorizes the caller of one request. Every authenticated request carries it as an extension.
#[derive(Clone)]
pub struct Authorizer {
    context: ReadContext,
    identity: Arc<Identity>,
    values: Arc<ConditionValues>,
    until: Option<TokenExpiry>,
    /// The log position when the request arrived.
    pub started: Snapshot,
    key_start: OnceLock<Position>,
    /// Whether the denials of roles and bucket policies hide past states and events.
    obeys_denials: bool,
}

impl Authorizer {
    /// Creates the authorizer of a request.
    pub fn new(context: &ReadContext, caller: &Caller, until: Option<TokenExpiry>, request: &Parts) -> Self {
        Self {
            until,
            started: Reader::new(context.clone()).snapshot(),
            key_start: OnceLock::new(),
            obeys_denials: true,
            context: context.clone(),
            identity: caller.identity.clone(),
            values: Arc::new(ConditionValues::of(caller, request)),
        }
    }

    /// For work that continues after its request, such as a subscription.
    pub fn for_caller(context: &ReadContext, caller: &Caller) -> Self {
        Self::new(context, caller, None, &http::Request::new(()).into_parts().0)
    }

    /// For the events that the node sends on a user's behalf. Only file permissions hide them, because there is no
    /// request on which the conditions of a policy could be evaluated.
    pub fn for_delivery(context: &ReadContext, who: Arc<Identity>) -> Self {
        Self { obeys_denials: false, ..Self::for_caller(context, &Caller::new(who, Default::default())) }
    }

    /// The caller.
    pub fn identity(&self) -> &Identity {
        &self.identity
    }

    fn access_request<'a>(
        &'a self,
        action: Action,
        bucket: &'a str,
        key: Option<&'a str>,
    ) -> AccessRequest<'a> {
        AccessRequest { key, ..AccessRequest::bucket(&self.identity, action, bucket).values(&*self.values) }
    }

    /// Refuses before the handler does any work. The service accepts the permit.
    fn permit(&self, request: &AccessRequest<'_>) -> Result<(), ApiError> {
        Ok(self.context.access().permit(request, Requirement::Allowed)?)
    }

    /// Authorizes an action on a bucket.
    pub fn bucket(&self, action: Action, bucket: &str) -> Result<(), ApiError> {
        self.permit(&self.access_request(action, bucket, None))
    }

    /// Authorizes an action on an object, or on one of its versions.
    pub fn object(
        &self,
        action: Action,
        bucket: &str,
        key: &str,
        version: Option<&str>,
    ) -> Result<(), ApiError> {
        let request = self.access_request(action, bucket, Some(key)).version(version);
        self.permit(&request)
    }

    /// Authorizes reading an object whose record is already known.
    pub fn read(&self, bucket: &str, key: &str, record: &ObjectRecord) -> Result<(), ApiError> {
        let request = AccessRequest {
            object: ObjectState::Present(record),
            ..self.access_request(Action::GetObject, bucket, Some(key))
        };
        Ok(self.context.access().check(&request)?)
    }

    /// Authorizes an action on a multipart upload.
    pub fn upload(&self, action: Action, bucket: &str, key: &str, upload: &str) -> Result<(), ApiError> {
        let request =
            AccessRequest { upload: Some(upload), ..self.access_request(action, bucket, Some(key)) };
        self.permit(&request)
    }

    /// Authorizes listing a prefix, now or in the past.
    pub fn list(&self, bucket: &str, prefix: &str, past: bool) -> Result<(), ApiError> {
        let mut may = self.clone();
        Arc::make_mut(&mut may.values).prefix = Some(prefix.to_owned());
        match past {
            true => may.history(Action::ListBucketVersions, bucket, None),
            false => may.bucket(Action::ListBucket, bucket),
        }
    }

    /// The caller's access to a bucket's files, if their permissions bind it.
    pub fn files<'a>(&'a self, bucket: &'a str) -> Result<Option<FileAccess<'a>>, ApiError> {
        Ok(self.context.access().files(&self.identity, bucket)?)
    }

    /// Whether the permissions of the folders above a key let the caller learn its name.
    pub fn may_find(&self, bucket: &str, key: &str) -> Result<bool, ApiError> {
        Ok(self.files(bucket)?.map_or(Ok(true), |files| files.may_find(key))?)
    }

    /// Fails if a policy explicitly denies an action that is otherwise implied.
    pub fn not_denied(&self, action: Action, bucket: &str, key: &str) -> Result<(), ApiError> {
        let request = self.access_request(action, bucket, Some(key));
        Ok(self.context.access().check_not_denied(&request)?)
    }

    /// Authorizes `action` on the history of a bucket or key.
    pub fn history(&self, action: Action, bucket: &str, key: Option<&str>) -> Result<(), ApiError> {
        Ok(self.context.authorize_history(&self.access_request(action, bucket, key))?)
    }

    /// Authorizes the past states of one key. Filter them with [`Self::sees`].
    pub fn past_states(&self, bucket: &str, key: &str) -> Result<(), ApiError> {
        let request = self.access_request(Action::GetObjectVersion, bucket, Some(key));
        Ok(self.context.authorize_key_history(&request)?)
    }

    /// Whether a listing of this prefix shows only the way to the caller's home and shared folders.
    pub fn lists_only_folders(&self, bucket: &str, prefix: &str) -> bool {
        let request = self.access_request(Action::ListBucket, bucket, None);
        self.context.access().lists_only_folders(&request, prefix)
    }

    /// The first position of a bucket's history that the caller may read. An earlier bucket of the same name may have
    /// had another owner.
    pub fn history_start(&self, bucket: &str) -> Result<Position, ApiError> {
        if Permission::AccessAllBuckets.allows(&self.identity) {
            return Ok(0);
        }
        Ok(self.context.access().existing(bucket)?.record.id)
    }

    /// Refuses a position before [`Self::history_start`].
    pub fn at(&self, bucket: &str, at: Option<Position>) -> Result<(), ApiError> {
        match at {
            Some(at) if at < self.history_start(bucket)? => {
                Err(ObjectError::NoSuchBucket(bucket.to_owned()).into())
            }
            _ => Ok(()),
        }
    }

    /// Whether a whole bucket is shared with the caller.
    pub fn has_received(&self, bucket: &str) -> bool {
        self.identity.folders().iter().any(|folder| folder.contains(bucket, ""))
    }

    /// Whether the caller owns a bucket, or may read its history through a role.
    pub fn owns(&self, bucket: &str) -> bool {
        self.context.access().check_history(&self.identity, bucket).is_ok()
    }

    /// Authorizes reading the tenant's whole log.
    pub fn read_log(&self) -> Result<(), ApiError> {
        Ok(Permission::ReadLog.require(&self.identity)?)
    }
}

/// The first value of a name in a query.
pub fn query_value(query: &str, name: &str) -> Option<String> {
    let mut pairs = query.split('&').map(|pair| pair.split_once('=').unwrap_or((pair, "")));
    let (_, value) = pairs.find(|(found, _)| percent_decode_str(found).decode_utf8_lossy() == name)?;
    // Decode as the handlers do, so that the policy sees the value that they use.
    Some(percent_decode_str(&value.replace('+', " ")).decode_utf8_lossy().into_owned())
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
struct ConditionValues {
    identity: Arc<Identity>,
    prefix: Option<String>,
    delimiter: Option<String>,
    limit: Option<String>,
}

impl ConditionValues {
    fn of(caller: &Caller, request: &Parts) -> Self {
        // Other endpoints ignore the listing parameters, so these must not satisfy a condition there.
        let lists = request.uri.path().starts_with("/api/v1/objects/");
        let query = request.uri.query().filter(|_| lists).unwrap_or_default();
        Self {
            identity: caller.identity.clone(),
            prefix: query_value(query, "prefix"),
            delimiter: query_value(query, "delimiter"),
            limit: query_value(query, "limit"),
        }
    }
}

impl Values for ConditionValues {
    fn get(&self, key: &Key) -> Option<Vec<String>> {
        let found = match key.name {
            "s3:prefix" => self.prefix.clone(),
            "s3:delimiter" => self.delimiter.clone(),
            "s3:max-keys" => self.limit.clone(),
            _ => return self.identity.get(key),
        };
        found.map(|value| vec![value])
    }
}
