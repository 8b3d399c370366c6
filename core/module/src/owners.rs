//! Using a resource that a workload owns also needs the matching action on that workload.
//!
//! Roles apply this rule to the [names that workloads own](owner_action). An administrator can also give a workload
//! a resource of any other name, which only the workload's module knows.

use crate::{Failure, Registry, codes};
use stead_auth::access::owner_action;
use stead_auth::{Identity, Permission, has_roles};

/// A module whose resources use those of other modules provides this service, as an `Arc<dyn Owners>`.
pub trait Owners: Send + Sync {
    /// Fails unless the caller may read, or change, each of this module's resources that uses `resource`.
    fn authorize(&self, who: &Identity, service: &str, resource: &str, writes: bool) -> Result<(), Failure>;
}

/// Fails if an owner of `resource` rules out an action that a role allows. Routes call it for their first parameter.
pub fn authorize(registry: &Registry, who: &Identity, action: &str, resource: &str) -> Result<(), Failure> {
    // Without roles, only the administrator or a key that was issued for the resource gets this far.
    if !has_roles(who) {
        return Ok(());
    }

    let (service, verb) = action.split_once(':').unwrap_or_default();
    let writes = verb != "Read";
    if let Some((needed, owner)) = owner_action(service, resource, writes) {
        require(who, resource, needed, owner)?;
    }

    let modules = registry.services::<std::sync::Arc<dyn Owners>>();
    modules.iter().try_for_each(|module| module.authorize(who, service, resource, writes))
}

/// Fails unless the caller may perform `action` on the owner of `resource`.
pub fn require(who: &Identity, resource: &str, action: &str, owner: &str) -> Result<(), Failure> {
    if Permission::Action(action, owner).allows(who) {
        return Ok(());
    }

    let message = format!("{resource} belongs to a workload, so it also needs {action} on {owner}");
    Err(Failure::new(codes::ACCESS_DENIED, message)
        .next("ask for a role with that action; the names APP.NAME and vm-NAME are reserved for workloads"))
}
