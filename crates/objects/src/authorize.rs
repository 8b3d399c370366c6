//! The authorization path of all services: tenant, revocation, then scope, policy and ACLs.

use crate::{ObjectError, ReadContext};
use stead_auth::access::{Action, Ask, Operation, Requirement};
use stead_auth::{Caller, Identity};
use stead_event::Via;

impl ReadContext {
    /// Verifies an access key and its secret. The caller may be kept for a session: revocation still applies.
    pub fn authenticate(&self, access_key: &str, secret: &str, via: Via) -> Result<Caller, ObjectError> {
        Ok(Caller::new(self.credentials().verify(access_key, secret)?, via))
    }

    /// Authorizes a module's own action.
    pub fn authorize(&self, caller: &Caller, operation: Operation<'_>) -> Result<(), ObjectError> {
        self.check_caller(&caller.identity)?;
        operation.check(&caller.identity)
    }

    /// Authorizes an action of the policy language.
    pub fn authorize_action(&self, ask: &Ask<'_>) -> Result<(), ObjectError> {
        self.check_caller(ask.who)?;
        self.access().require(ask, Requirement::Allowed)
    }

    /// Authorizes an action on a bucket.
    pub fn authorize_bucket(&self, who: &Identity, action: Action, bucket: &str) -> Result<(), ObjectError> {
        self.authorize_action(&Ask::bucket(who, action, bucket))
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
        self.authorize_action(&Ask::object(who, action, bucket, key).version(version))
    }

    /// Refuses everyone but the administrator.
    pub fn authorize_administrator(&self, who: &Identity) -> Result<(), ObjectError> {
        self.check_caller(who)?;
        who.check_administrator()
    }

    /// Refuses a caller of another tenant, or one whose access key was revoked.
    pub fn check_caller(&self, who: &Identity) -> Result<(), ObjectError> {
        who.check_tenant(&self.tenant)?;
        self.check_not_revoked(who)
    }
}
