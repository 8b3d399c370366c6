//! Authentication and authorization, as implementations of the two `s3s` traits.

use crate::actions::{self, Rule};
use crate::errors;
use crate::facts::ConditionValues;
use crate::redispatch::Verified;
use crate::service::RequestContext;
use crate::target::{KEY, query_value};
use http::header::AUTHORIZATION;
use http::request::Parts;
use http::{Extensions, HeaderMap};
use percent_encoding::utf8_percent_encode;
use s3s::access::{S3Access, S3AccessContext};
use s3s::auth::{Credentials, S3Auth, SecretKey};
use s3s::{S3Result, s3_error};
use std::borrow::Cow;
use std::sync::Arc;
use stead_auth::Permission;
use stead_auth::access::{AccessRequest, Action, Requirement};
use stead_auth::identity::{Conditions, CredentialError};
use stead_auth::{Caller, Identity};
use stead_event::Via;
use stead_objects::{ObjectError, ReadContext};

/// The node's access keys, for `s3s`.
#[derive(Clone)]
pub struct Keys {
    /// The source of credentials and policies.
    pub context: ReadContext,
    /// The gateway's region.
    pub region: Arc<str>,
}

impl Keys {
    /// The identity of an access key.
    pub fn find(&self, access_key: &str) -> S3Result<Arc<Identity>> {
        self.context.credentials().find(access_key).map_err(|error| match error {
            CredentialError::Unknown(key) => errors::from_object(ObjectError::NoSuchAccessKey(key)),
            CredentialError::View(error) => errors::from_object((*error).into()),
            other => {
                tracing::error!(error = %other, "an access key cannot be used");
                s3_error!(InternalError, "{other}")
            }
        })
    }

    /// The signer, or else the anonymous identity.
    pub fn signed_or_anonymous(&self, signer: Option<Arc<Identity>>) -> Arc<Identity> {
        signer.unwrap_or_else(Identity::anonymous)
    }

    /// The identity of a verified signature, or else the anonymous identity.
    pub fn signed_by(&self, credentials: Option<&Credentials>) -> S3Result<Arc<Identity>> {
        match credentials {
            Some(credentials) => self.find(&credentials.access_key),
            None => Ok(Identity::anonymous()),
        }
    }

    /// A request, to a condition.
    pub fn facts<'a>(
        &'a self,
        caller: &'a Caller,
        headers: &'a HeaderMap,
        query: Option<&'a str>,
    ) -> ConditionValues<'a> {
        ConditionValues {
            caller,
            headers,
            query,
            now: self.context.system_now(),
            tags: None,
            document_values: &[],
            form_signed: None,
            continues_upload: false,
            region: &self.region,
        }
    }

    /// Whether a request continues an upload that its caller started, if that can matter to a policy.
    pub fn continues_upload(&self, caller: &Caller, bucket: &str, key: &str, upload: &str) -> S3Result<bool> {
        let known = self.context.access().bucket(bucket).map_err(errors::from_object)?;
        if caller.identity.is_anonymous() || known.is_none_or(|bucket| bucket.policy.is_none()) {
            return Ok(false);
        }
        let names = self.context.views.names();
        let found = names.and_then(|names| names.upload(bucket, key, upload));
        let found = found.map_err(|error| errors::from_object(error.into()))?;
        Ok(found.is_some_and(|upload| upload.actor == caller.identity.principal))
    }

    /// Refuses early, because S3 reports `AccessDenied` before other errors. The service accepts the permit.
    pub fn permit(&self, ask: &AccessRequest<'_>) -> S3Result<()> {
        self.context.access().permit(ask, Requirement::Allowed).map_err(errors::from_object)
    }

    /// Authorizes an operation, given its name in `s3s`.
    pub fn check_operation(
        &self,
        operation: &str,
        facts: &ConditionValues<'_>,
        bucket: &str,
        key: Option<&str>,
    ) -> S3Result<()> {
        self.check_payer(facts, bucket)?;
        let who = &facts.caller.identity;
        let action = match actions::rule(operation) {
            Rule::Is(action) => action,
            Rule::Own => return Ok(()),
            Rule::Unknown => {
                return Permission::AdministerTenant.require(who).map_err(errors::from_object);
            }
        };
        let makes = matches!(operation, "PutObject" | "CopyObject" | "CreateMultipartUpload");
        if let Some(key) = key.filter(|_| makes) {
            return actions::check_put(self.context.access(), facts, bucket, key);
        }
        let version = query_value(facts.query, "versionId");
        let upload = query_value(facts.query, "uploadId");
        let ask =
            AccessRequest { key, upload: upload.as_deref(), ..AccessRequest::bucket(who, action, bucket) };
        let continues_upload = match (key, &upload) {
            (Some(key), Some(upload)) if action == Action::PutObject => {
                self.continues_upload(facts.caller, bucket, key, upload)?
            }
            _ => false,
        };
        let facts = ConditionValues { continues_upload, ..*facts };
        let ask = ask.version(version.as_deref()).values(&facts);
        if action == Action::ListBucket && !who.folders().is_empty() {
            // `Reader::browse` authorizes the listing, and filters it.
            let prefix = query_value(facts.query, "prefix").unwrap_or_default();
            if self.context.access().lists_only_folders(&ask, &prefix) {
                return Ok(());
            }
        }
        self.permit(&ask)
    }
}

#[async_trait::async_trait]
impl S3Auth for Keys {
    async fn get_secret_key(&self, access_key: &str) -> S3Result<SecretKey> {
        Ok(SecretKey::from(self.find(access_key)?.secret()))
    }
}

#[async_trait::async_trait]
impl S3Access for Keys {
    async fn check(&self, context: &mut S3AccessContext<'_>) -> S3Result<()> {
        let verified = context.extensions_mut().get::<Arc<Verified>>().cloned();
        let identity = match &verified {
            Some(verified) => verified.identity.clone(),
            None => self.signed_by(context.credentials())?,
        };
        let caller = enter(context.extensions_mut(), identity);
        let facts = match &verified {
            Some(verified) => self.facts(&caller, &verified.headers, verified.uri.query()),
            None => self.facts(&caller, context.headers(), context.uri().query()),
        };
        let path = context.s3_path();
        let (bucket, key) = match path.as_object() {
            Some((bucket, key)) => (bucket, Some(key)),
            None => (path.as_bucket().unwrap_or_default(), None),
        };

        let key = key.map(|key| caller.identity.real_key(bucket, key));
        let real_query = with_real_prefix(&caller.identity, bucket, facts.query);
        let facts = ConditionValues { query: real_query.as_deref().or(facts.query), ..facts };
        self.check_operation(context.s3_op().name(), &facts, bucket, key.as_deref())
    }
}

/// The query of a listing as policies see it, if its prefix is in a short path. The first value of a name counts.
fn with_real_prefix(who: &Identity, bucket: &str, query: Option<&str>) -> Option<String> {
    let query = query.filter(|_| !who.short_paths().is_empty())?;
    let prefix = query_value(Some(query), "prefix")?;

    match who.real_key(bucket, &prefix) {
        Cow::Owned(real) => Some(format!("prefix={}&{query}", utf8_percent_encode(&real, KEY))),
        Cow::Borrowed(_) => None,
    }
}

/// The access key that a request's header or query names. Nothing is verified.
pub fn claimed_key(head: &Parts) -> Option<String> {
    let key = |credential: &str| Some(credential.split('/').next()?.to_owned());
    match head.headers.get(AUTHORIZATION) {
        Some(value) => key(value.to_str().ok()?.split_once("Credential=")?.1),
        None => key(&["X-Amz-Credential", "AWSAccessKeyId"]
            .into_iter()
            .find_map(|name| query_value(head.uri.query(), name))?),
    }
}

/// Stores the caller in the request's extensions.
pub fn enter(extensions: &mut Extensions, identity: Arc<Identity>) -> Caller {
    let caller = match extensions.get::<RequestContext>() {
        Some(arrival) => arrival.is_of(&identity).caller(&identity),
        None => Caller::for_request(&identity, Via::default(), Conditions::default()),
    };
    extensions.insert(caller.clone());
    caller
}

/// The caller that [`enter`] left.
pub fn caller(extensions: &Extensions) -> S3Result<Caller> {
    extensions.get::<Caller>().cloned().ok_or_else(|| s3_error!(AccessDenied, "Requests must be signed."))
}
