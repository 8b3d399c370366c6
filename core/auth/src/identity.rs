//! The identity behind a request, and the limits of its access key.

mod caller;
mod credentials;
pub(crate) mod permission;

pub(crate) use caller::address;
pub use caller::{Caller, Conditions, via};
pub use credentials::Credentials;

use crate::access::{ADMINISTRATOR, ANONYMOUS, ANONYMOUS_ID, Rights};
use crate::directory::CredentialKind;
use crate::scope::{BUCKET, KeyScope};
use crate::{ObjectError, Permission};
use caller::Origin;

use std::fmt;
use std::sync::Arc;
use stead_codes::Code;
use stead_event::{Position, Principal, Tenant, Timestamp};
use stead_view::ViewError;
use stead_view::modules::StateError;

/// The start of a temporary access key. Its session token is not checked, because the key itself expires.
pub const TEMPORARY_PREFIX: &str = "SDTEMP";

/// An authenticated, anonymous or local caller.
pub struct Identity {
    /// The name that events record.
    pub principal: Principal,
    /// The access key it signs with; empty for [`Identity::local`].
    pub access_key: String,
    /// 64 hexadecimal digits, S3's owner id.
    pub canonical_id: String,
    /// The limits of its key or token.
    pub scope: KeyScope,
    kind: Kind,
    /// The name of its access key, even if a token acts under another name.
    user: String,
    /// The scope of its access key, before a token narrowed it.
    key_scope: KeyScope,
    secret: String,
    tenant: Option<Tenant>,
    origin: Origin,
    account: AccountDetails,
}

/// The part of an identity that comes from the directory. A key without an account has the default.
#[derive(Clone, Default)]
struct AccountDetails {
    /// Present if roles decide its access.
    rights: Option<Arc<Rights>>,
    kind: Option<CredentialKind>,
    expires: Option<Timestamp>,
    history_start: Option<Position>,
    /// The action of this request's route, if a role has allowed it.
    permit: Option<Arc<str>>,
    /// Whether a role has allowed this request's route, and that route belongs to an outside module.
    delegated: bool,
    /// Whether the service has already checked file permissions for the whole operation.
    ignores_file_permissions: bool,
    /// The folder of the share link through which a visitor uses this identity.
    visited_folder: Option<Arc<str>>,
}

/// How a caller was authenticated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    /// Through the socket in the data directory.
    Local,
    /// Not authenticated.
    Anonymous,
    /// With an access key.
    Signed,
}

impl fmt::Debug for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Identity").field("principal", &self.principal).finish_non_exhaustive()
    }
}

impl Identity {
    /// The node's owner: any process that can open the socket in the data directory (mode 0600).
    pub fn local(name: &str) -> Arc<Self> {
        Arc::new(Self {
            principal: Principal(name.to_owned()),
            access_key: String::new(),
            canonical_id: String::new(),
            scope: KeyScope::default(),
            kind: Kind::Local,
            user: String::new(),
            key_scope: KeyScope::default(),
            secret: String::new(),
            tenant: None,
            origin: Origin::default(),
            account: AccountDetails::default(),
        })
    }

    /// The caller of unsigned requests, which has only public access.
    pub fn anonymous() -> Arc<Self> {
        Arc::new(Self {
            principal: Principal(ANONYMOUS.to_owned()),
            access_key: String::new(),
            canonical_id: ANONYMOUS_ID.to_owned(),
            scope: KeyScope::default(),
            kind: Kind::Anonymous,
            user: String::new(),
            key_scope: KeyScope::default(),
            secret: String::new(),
            tenant: None,
            origin: Origin::default(),
            account: AccountDetails::default(),
        })
    }

    /// Whether it is the owner of the data directory, which bypasses authorization.
    pub fn is_local(&self) -> bool {
        self.kind == Kind::Local
    }

    /// Whether it is unauthenticated.
    pub fn is_anonymous(&self) -> bool {
        self.kind == Kind::Anonymous
    }

    /// Whether its access key has a scope.
    pub fn is_restricted(&self) -> bool {
        self.scope.read_only || self.scope.has_grants()
    }

    /// Whether it administers its tenant, with a key that has no scope, or has opened the socket.
    pub fn is_administrator(&self) -> bool {
        match self.kind {
            Kind::Local => true,
            Kind::Anonymous => false,
            Kind::Signed => self.account.delegated || (!self.is_restricted() && self.is_of_administrator()),
        }
    }

    /// Whether its access key, or the one that its token is bound to, is the administrator's.
    pub(crate) fn is_of_administrator(&self) -> bool {
        self.kind == Kind::Signed
            && self.rights().map_or(self.user == ADMINISTRATOR, Rights::is_administrator)
    }

    /// Its roles, if they decide its access. Otherwise its key's scope and its user's ownership do.
    pub fn rights(&self) -> Option<&Rights> {
        self.account.rights.as_deref()
    }

    /// Whether it is anonymous, or an account without an administrator's reach. Service keys have no roles.
    pub fn has_restricted_file_access(&self) -> bool {
        (self.is_anonymous() || self.rights().is_some())
            && !self.is_of_administrator()
            && !Permission::AccessAllBuckets.allows(self)
    }

    /// Whether the [permissions of files](crate::access::files) apply to its requests.
    pub fn obeys_file_permissions(&self) -> bool {
        let is_bound = self.has_restricted_file_access() || self.visited_folder().is_some();
        is_bound && !self.account.ignores_file_permissions
    }

    /// The published folder through which a visitor uses this identity.
    pub fn visited_folder(&self) -> Option<&str> {
        self.account.visited_folder.as_deref()
    }

    /// Whether it belongs to `main` or to no tenant. Only such a caller can be allowed to manage the cluster.
    pub fn is_in_main_tenant(&self) -> bool {
        self.tenant.as_ref().is_none_or(|tenant| tenant.as_str() == "main")
    }

    /// Whether it may see the cluster's status.
    pub fn may_monitor(&self) -> bool {
        self.is_in_main_tenant() && (self.may_oversee() || self.role_allows("node:Read", ""))
    }

    /// Whether its roles allow an action of a module, and its key is not limited to resources.
    pub fn role_allows(&self, action: &str, resource: &str) -> bool {
        !self.scope.has_grants() && self.rights().is_some_and(|rights| rights.allows(self, action, resource))
    }

    /// Whether it comes straight from a sign-in, and so may change its own account.
    pub fn is_session(&self) -> bool {
        self.account.kind == Some(CredentialKind::Session)
    }

    /// When its credential stops working.
    pub fn expires(&self) -> Option<Timestamp> {
        self.account.expires
    }

    /// Whether it is a key or session of an account, and not a service key.
    pub fn has_account(&self) -> bool {
        self.account.rights.is_some() || self.account.history_start.is_some()
    }

    /// The first position whose history it may read, if its credential records one.
    pub fn history_start(&self) -> Option<Position> {
        self.account.history_start
    }

    /// Whether it may view the whole node. An administrator may, even with a read-only key.
    pub fn may_oversee(&self) -> bool {
        self.is_local() || self.account.delegated || (self.is_of_administrator() && !self.scope.has_grants())
    }

    /// The scope of its access key, before a token narrowed it.
    pub fn key_scope(&self) -> &KeyScope {
        &self.key_scope
    }

    /// A copy that is limited to `scope`, and that the log records as `name`.
    pub(crate) fn narrowed(&self, name: &str, scope: KeyScope) -> Arc<Self> {
        Arc::new(Self {
            principal: Principal(name.to_owned()),
            scope,
            account: AccountDetails { kind: None, ..self.account.clone() },
            ..self.with_origin(Origin::default())
        })
    }

    fn with_origin(&self, origin: Origin) -> Self {
        Self {
            principal: self.principal.clone(),
            access_key: self.access_key.clone(),
            canonical_id: self.canonical_id.clone(),
            scope: self.scope.clone(),
            kind: self.kind,
            user: self.user.clone(),
            key_scope: self.key_scope.clone(),
            secret: self.secret.clone(),
            tenant: self.tenant.clone(),
            origin,
            account: self.account.clone(),
        }
    }

    /// The tenant that authenticated it. The node's owner and anonymous callers belong to no tenant.
    pub fn tenant(&self) -> Option<&Tenant> {
        self.tenant.as_ref()
    }

    /// Refuses an identity of another tenant.
    pub fn check_tenant(&self, tenant: &Tenant) -> Result<(), ObjectError> {
        match self.tenant() {
            Some(own) if own != tenant => Err(self.denied("access tenant", tenant.as_str())),
            _ => Ok(()),
        }
    }

    /// The secret that it signs with.
    pub fn secret(&self) -> &str {
        &self.secret
    }

    /// Whether its scope includes a bucket. For other kinds, see [`KeyScope::reaches`].
    pub fn may_read(&self, bucket: &str) -> bool {
        self.scope.reaches(BUCKET, bucket)
    }

    /// Whether its scope allows writes to `bucket`.
    pub fn may_write(&self, bucket: &str) -> bool {
        !self.scope.read_only && self.may_read(bucket)
    }

    /// Whether it may create and delete buckets: only a key without any restriction.
    pub fn may_administer(&self) -> bool {
        !self.is_restricted() && !self.is_anonymous()
    }

    /// [`Self::may_read`], as the error that a client gets.
    pub fn check_read(&self, bucket: &str) -> Result<(), ObjectError> {
        if self.may_read(bucket) { Ok(()) } else { Err(self.denied("read", bucket)) }
    }

    /// [`Self::may_write`], as the error that a client gets.
    pub fn check_write(&self, bucket: &str) -> Result<(), ObjectError> {
        if self.may_write(bucket) { Ok(()) } else { Err(self.denied("change", bucket)) }
    }

    /// [`Self::may_administer`], as the error that a client gets.
    pub fn check_administer(&self) -> Result<(), ObjectError> {
        if self.may_administer() { Ok(()) } else { Err(self.denied("administer", "this node")) }
    }

    /// [`Self::may_oversee`], as the error that a client gets.
    pub fn check_oversee(&self) -> Result<(), ObjectError> {
        if self.may_oversee() { Ok(()) } else { Err(self.denied("view the state of", "this node")) }
    }

    /// [`Self::is_administrator`], as the error that a client gets.
    pub fn check_administrator(&self) -> Result<(), ObjectError> {
        if self.is_administrator() { Ok(()) } else { Err(self.denied("administer", "this node")) }
    }

    pub(crate) fn denied(&self, what: &str, on: &str) -> ObjectError {
        ObjectError::Denied { who: self.principal.0.clone(), what: what.to_owned(), on: on.to_owned() }
    }
}

#[cfg(test)]
impl Identity {
    /// A user of this name, with an id and without a scope.
    pub(crate) fn test(id: &str) -> Arc<Self> {
        Arc::new(Self {
            principal: Principal(id.to_owned()),
            access_key: String::new(),
            canonical_id: id.to_owned(),
            scope: KeyScope::default(),
            kind: Kind::Signed,
            user: id.to_owned(),
            key_scope: KeyScope::default(),
            secret: String::new(),
            tenant: None,
            origin: Origin::default(),
            account: AccountDetails::default(),
        })
    }
}

/// Why an access key gives no identity.
#[derive(Debug, thiserror::Error)]
pub enum CredentialError {
    /// No such key, or it is revoked.
    #[error("the access key {0} does not exist or was revoked")]
    Unknown(String),
    /// The sealed secret does not open: `secret.key` is not the one it was sealed with.
    #[error("cannot decrypt the secret of access key {0} with this node's secret.key and keyring")]
    Sealed(String),
    /// The view cannot be read.
    #[error("{0}")]
    View(Box<ViewError>),
}

impl CredentialError {
    /// Its stable code.
    pub fn code(&self) -> Code {
        match self {
            Self::Unknown(_) => stead_codes::UNKNOWN_KEY,
            Self::Sealed(_) => stead_codes::SECRET_KEY,
            Self::View(_) => stead_codes::STATE_DAMAGED,
        }
    }
}

impl From<StateError> for CredentialError {
    fn from(error: StateError) -> Self {
        match error {
            StateError::Rebuilding => ViewError::Rebuilding.into(),
            error => ViewError::Diverged(error.to_string()).into(),
        }
    }
}

impl From<CredentialError> for ObjectError {
    fn from(error: CredentialError) -> Self {
        match error {
            CredentialError::Unknown(key) => Self::NoSuchAccessKey(key),
            CredentialError::View(error) => (*error).into(),
            error => Self::Internal(error.to_string()),
        }
    }
}

impl From<ViewError> for CredentialError {
    fn from(error: ViewError) -> Self {
        Self::View(Box::new(error))
    }
}
