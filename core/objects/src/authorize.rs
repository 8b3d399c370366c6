//! The authorization path of all services: tenant, revocation, then scope, policy and ACLs.

use crate::{ObjectError, ReadContext};
use std::sync::Arc;
use stead_auth::Permission;
use stead_auth::access::{AccessRequest, Action, Operation, Requirement};
use stead_auth::throttle::Attempt;
use stead_auth::{Caller, Identity};
use stead_event::Via;

impl ReadContext {
    /// Verifies an access key of any tenant and its secret. The caller may be kept for a session: revocation still applies.
    ///
    /// `secure` is whether the client uses TLS. Without it, the [plaintext policy](Self::plaintext) applies.
    pub fn authenticate(
        &self,
        access_key: &str,
        secret: &str,
        via: Via,
        secure: bool,
    ) -> Result<Caller, ObjectError> {
        self.plaintext().check(&via, secure)?;
        self.check_throttle(access_key, &via)?;
        let verified = self.credentials().verify(access_key, secret);
        if matches!(verified, Ok(_) | Err(ObjectError::Denied { .. })) {
            self.record_attempt(access_key, &via, verified.is_ok());
        }
        Ok(Caller::new(verified?, via))
    }

    /// Fails while a client is blocked from using an access key. For protocols that verify the secret themselves.
    pub fn check_throttle(&self, access_key: &str, via: &Via) -> Result<(), ObjectError> {
        self.throttle().check(&self.attempt(access_key, via).0)
    }

    /// Records the outcome of an attempt that [`Self::check_throttle`] has admitted.
    pub fn record_attempt(&self, access_key: &str, via: &Via, succeeded: bool) {
        match self.attempt(access_key, via) {
            (attempt, _) if succeeded => self.throttle().succeeded(&attempt),
            (attempt, None) => {
                self.throttle().failed(&attempt, None, "unknown, expired or revoked access key")
            }
            (attempt, Some(who)) => {
                let user = who.tenant().map(|tenant| (tenant.clone(), who.principal.0.clone()));
                self.throttle().failed(&attempt, user, &format!("wrong secret for access key {access_key}"));
            }
        }
    }

    /// All unknown keys count as one subject.
    fn attempt<'a>(&self, access_key: &'a str, via: &'a Via) -> (Attempt<'a>, Option<Arc<Identity>>) {
        let known = self.credentials().find_in_any_tenant(access_key).ok();
        let subject = if known.is_some() { access_key } else { "" };
        (Attempt { via, subject, is_password: false }, known)
    }

    /// Authorizes a module's own action.
    pub fn authorize(&self, caller: &Caller, operation: Operation<'_>) -> Result<(), ObjectError> {
        self.check_caller(&caller.identity)?;
        operation.check(&caller.identity)
    }

    /// Like [`Self::authorize`], for a resource that has no owner. A user's plain key reaches only that user's own data,
    /// so the caller needs a role, or a scope that names the resource.
    pub fn authorize_granted(&self, caller: &Caller, operation: Operation<'_>) -> Result<(), ObjectError> {
        self.check_caller(&caller.identity)?;
        operation.check_granted(&caller.identity)
    }

    /// Authorizes an action of the policy language.
    pub fn authorize_action(&self, request: &AccessRequest<'_>) -> Result<(), ObjectError> {
        self.check_caller(request.who)?;
        self.access().require(request, Requirement::Allowed)
    }

    /// Authorizes an action on a bucket.
    pub fn authorize_bucket(&self, who: &Identity, action: Action, bucket: &str) -> Result<(), ObjectError> {
        self.authorize_action(&AccessRequest::bucket(who, action, bucket))
    }

    /// Authorizes an action on an object, or on one of its versions.
    pub fn authorize_object(
        &self,
        who: &Identity,
        action: Action,
        bucket: &str,
        key: &str,
        version: Option<&str>,
    ) -> Result<(), ObjectError> {
        self.authorize_action(&AccessRequest::object(who, action, bucket, key).version(version))
    }

    /// Refuses everyone but the administrator.
    pub fn authorize_administrator(&self, who: &Identity) -> Result<(), ObjectError> {
        self.check_caller(who)?;
        Permission::AdministerTenant.require(who)
    }

    /// Refuses everyone but the administrators of the main tenant.
    pub fn authorize_cluster_administrator(&self, who: &Identity) -> Result<(), ObjectError> {
        self.check_caller(who)?;
        Permission::AdministerTenant.require(who)?;
        who.check_tenant(&stead_event::Tenant::main())
    }

    /// Refuses a caller of another tenant, or one whose access key was revoked.
    pub fn check_caller(&self, who: &Identity) -> Result<(), ObjectError> {
        who.check_tenant(&self.tenant)?;
        self.check_not_revoked(who)
    }
}
