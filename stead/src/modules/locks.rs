//! Named locks with leases and fencing tokens.

use std::sync::Arc;
use stead_gateway::locks::LeaseKeeper;
use stead_module::{Failure, Host, Manifest, Module, async_trait};

/// Named locks with leases and fencing tokens.
pub struct LocksModule;

#[async_trait]
impl Module for LocksModule {
    fn manifest(&self) -> Manifest {
        Manifest::new("locks", "Named locks with leases and fencing tokens").always_on()
    }

    async fn start(&self, host: &Host) -> Result<(), Failure> {
        let leases = LeaseKeeper::new(host.context().clone());
        host.cluster().keep_leases(Arc::downgrade(&leases) as _);
        host.spawn("leases", leases.run());
        Ok(())
    }
}
