//! Changes users, groups, roles, tenants, credentials and secrets, and verifies sign-ins.
//!
//! `stead_auth::directory` defines and reads the rows; this crate owns their events. The log is permanent, so personal
//! data and secrets are sealed under keys that live outside it. Methods that take a caller authorize it.

mod counters;
mod credentials;
mod device;
pub mod errors;
mod explain;
mod external;
mod factors;
mod grants;
mod groups;
mod homes;
mod invitations;
mod keys;
mod monitor;
pub mod passkey;
mod password;
mod profile;
mod resource;
mod secrets;
mod sentences;
mod sign_outs;
mod signin;
pub mod store;
mod suspension;
mod tenants;
mod tickets;
mod totp;
mod users;

pub use credentials::{Issued, NewCredential};
pub use device::{DeviceCode, DeviceRequest};
pub use explain::{Decision, ModuleGrant};
pub use external::{PasswordProvider, Person};
pub use monitor::{FailedSignIns, Request, UnblockSignIns};
pub use profile::Profile;
pub use secrets::Secret;
pub use sign_outs::ConsoleSession;
pub use stead_module::auth::directory::*;
pub use tenants::Rotated;
pub use users::{UserChange, check_name};

use errors::{denied, not_found};
use std::sync::Arc;
use stead_event::{Tenant, Via};
use stead_module::accounts::PolicyActions;
use stead_module::api::ApiError;
use stead_module::auth::Permission;
use stead_module::auth::{Caller, Identity};
use stead_module::state::Schema;
use stead_module::{Failure, Host, Manifest};
use stead_objects::WriteContext;
use store::{Rows, Store};
use tokio::sync::Semaphore;

/// The result of this crate's operations.
pub type Result<T, E = ApiError> = std::result::Result<T, E>;

/// The account service. Modules get it with [`Host::require`].
pub struct Accounts {
    host: Host,
    store: Store,
    /// Bounds the memory of password hashing.
    hashing: Semaphore,
    /// Serializes writes of the keyring file.
    keyring_file: parking_lot::Mutex<()>,
    sign_outs: sign_outs::Pending,
}

/// Adds the state, settings, actions and error codes to the manifest of the `identity` module.
pub fn declare(manifest: Manifest) -> Manifest {
    let schema = Schema::new(1)
        .rows::<Account>()
        .rows::<Group>()
        .rows::<Role>()
        .rows::<TenantRow>()
        .rows::<Credential>()
        .rows::<KeyGrants>();
    let schema = schema
        .rows::<KeyRow>()
        .rows::<profile::SealedProfile>()
        .rows::<tickets::Ticket>()
        .rows::<Secret>()
        .rows::<secrets::TrashedSecret>();
    let manifest = resource::declare(sentences::declare(manifest))
        .state(schema)
        .settings::<monitor::Settings>()
        .declare(PolicyActions(explain::ACTIONS));
    errors::PAGES.into_iter().fold(manifest, Manifest::error_page)
}

impl Accounts {
    /// Starts the service and its workers.
    pub fn start(host: &Host) -> Result<Arc<Self>, Failure> {
        let accounts = Arc::new(Self {
            host: host.clone(),
            store: Store::new(host),
            hashing: Semaphore::new(password::CONCURRENT_HASHES),
            keyring_file: Default::default(),
            sign_outs: sign_outs::Pending::load(host.data()),
        });
        keys::start(&accounts);
        grants::start(&accounts);
        counters::start(host);
        sign_outs::start(&accounts);
        monitor::start(&accounts)?;
        host.provide(accounts.clone());
        Ok(accounts)
    }

    /// The module's handle to its node.
    pub fn host(&self) -> &Host {
        &self.host
    }

    /// The context of the main tenant.
    pub fn context(&self) -> &WriteContext {
        self.host.context()
    }

    /// The rows as this node has applied them.
    pub fn rows(&self) -> Result<Directory> {
        self.store.rows()
    }

    /// The tenant that the caller names, or its own. Requires an administrator of that tenant or of the cluster.
    pub fn manage(&self, caller: &Caller, tenant: Option<&Tenant>) -> Result<Tenant> {
        let (who, own) = (&caller.identity, self.tenant_of(caller));
        self.context().check_not_revoked(who)?;
        Permission::ManageUsers.require(who)?;
        let tenant = tenant.unwrap_or(&own);
        if *tenant != own && !who.is_in_main_tenant() {
            return Err(denied(caller, "manage tenant", tenant.as_str()));
        }
        self.require_tenant(tenant).map(|()| tenant.clone())
    }

    /// Like [`Self::manage`], and also accepts a role that allows the action in the caller's own tenant.
    pub fn manage_or(
        &self,
        caller: &Caller,
        tenant: Option<&Tenant>,
        action: &str,
        resource: &str,
    ) -> Result<Tenant> {
        let (who, own) = (&caller.identity, self.tenant_of(caller));
        if tenant.is_none_or(|tenant| *tenant == own) && Permission::Action(action, resource).allows(who) {
            return Ok(self.context().check_not_revoked(who).map(|()| own)?);
        }
        match Permission::ManageUsers.allows(who) {
            true => self.manage(caller, tenant),
            false => Err(denied(caller, "perform", format!("{action} {resource}").trim_end())),
        }
    }

    /// Fails unless the tenant exists.
    pub fn require_tenant(&self, tenant: &Tenant) -> Result<()> {
        let exists = *tenant == Tenant::main()
            || self.context().credentials().tenant(tenant)?.is_some_and(|row| !row.deleted);
        exists.then_some(()).ok_or_else(|| not_found("tenant", tenant.as_str()))
    }

    fn tenant_of(&self, caller: &Caller) -> Tenant {
        caller.identity.tenant().cloned().unwrap_or_else(Tenant::main)
    }
}

/// The actor of an event that needs no authorization, such as a sign-in or a clean-up.
pub fn actor(name: &str, via: &Via) -> Caller {
    Caller::new(Identity::local(name), via.clone())
}
