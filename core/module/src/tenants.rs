//! Runs modules once for each tenant.
//!
//! A module that declares [`Manifest::per_tenant`] is started again for every tenant other than `main`. That [`Host`]
//! has the tenant's log, names, keys, directory and services, and no listener. A gateway authenticates a request, and
//! then serves it through [`Host::of`].

use crate::{Core, Failure, Host, Manifest, Registry, codes};
use async_trait::async_trait;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use stead_auth::Caller;
use stead_event::Tenant;

/// Starts a request between members that is for a tenant's services. The tenant's name and a NUL follow.
const RPC_MARK: u8 = 1;

pub(crate) struct PerTenant;

/// Finds or starts a tenant's modules. Only `stead-node` provides it, as a `Box<dyn TenantCores>`.
#[async_trait]
pub trait TenantCores: Send + Sync {
    /// The shared parts of a tenant's modules, which are started if necessary.
    async fn core(&self, tenant: &Tenant) -> Result<Arc<Core>, Failure>;
}

/// The directory of a tenant's journals and temporary files.
pub fn directory(data: &Path, tenant: &Tenant) -> PathBuf {
    data.join("tenants").join(tenant.as_str())
}

impl Manifest {
    /// Also runs this always-on module for each tenant, and opens its routes to them.
    #[must_use]
    pub fn per_tenant(self) -> Self {
        self.declare(PerTenant)
    }

    /// Whether it declares [`Self::per_tenant`].
    pub fn is_per_tenant(&self) -> bool {
        self.declared::<PerTenant>().next().is_some()
    }
}

impl Registry {
    pub(crate) async fn tenant_core(&self, tenant: &Tenant) -> Result<Arc<Core>, Failure> {
        match self.service::<Box<dyn TenantCores>>() {
            Some(tenants) => tenants.core(tenant).await,
            None => Err(Failure::new(
                codes::NOT_RUNNING,
                format!("tenant {tenant} requires a running node that stores data"),
            )),
        }
    }
}

impl Host {
    /// The same module's handle to the caller's tenant.
    pub async fn of(&self, caller: &Caller) -> Result<Self, Failure> {
        self.for_tenant(caller.identity.tenant().unwrap_or(&self.context().tenant)).await
    }

    /// The same module's handle to a tenant.
    pub async fn for_tenant(&self, tenant: &Tenant) -> Result<Self, Failure> {
        match *tenant == self.context().tenant {
            true => Ok(self.clone()),
            false => Ok(self.with_core(self.registry().tenant_core(tenant).await?)),
        }
    }

    /// Addresses a request to the same tenant's services on another member.
    pub fn address_request(&self, request: Vec<u8>) -> bytes::Bytes {
        match self.context().is_main() {
            true => request.into(),
            false => [&[RPC_MARK], self.context().tenant.as_str().as_bytes(), &[0], &request].concat().into(),
        }
    }
}

/// The inverse of [`Host::address_request`].
pub(crate) fn addressee(request: &[u8]) -> Option<(Tenant, &[u8])> {
    let mut parts = request.strip_prefix(&[RPC_MARK])?.splitn(2, |byte| *byte == 0);
    Some((str::from_utf8(parts.next()?).ok()?.parse().ok()?, parts.next()?))
}
