//! Chooses the identity that an assistant acts with.

use std::sync::Arc;
use stead_event::Tenant;
use stead_module::Host;
use stead_module::api::ApiError;
use stead_module::auth::access::ADMINISTRATOR;
use stead_module::auth::directory::Directory;
use stead_module::auth::{Caller, Identity};

/// A caller with a key keeps its identity. The node's socket has every right, so its caller must name a user.
pub fn acting_identity(host: &Host, caller: &Caller, user: Option<&str>) -> Result<Arc<Identity>, ApiError> {
    match (caller.identity.is_local(), user) {
        (false, None) => Ok(caller.identity.clone()),
        (true, Some(user)) => find(host, user),
        (false, Some(_)) => Err(ApiError::invalid("a request with an access key acts as that key's user")
            .next("omit --user, which works only on the node")),
        (true, None) => Err(ApiError::invalid("an assistant on the node must name the user that it acts as")
            .next("run `stead mcp --user NAME`")),
    }
}

/// `user` is `NAME` or `TENANT/NAME`.
fn find(host: &Host, user: &str) -> Result<Arc<Identity>, ApiError> {
    let credentials = host.context().credentials();

    // The built-in administrator has a key, but no account.
    if user == ADMINISTRATOR {
        return Ok(credentials.find(&credentials.successor(host.root_access_key()))?);
    }

    let unknown =
        || ApiError::invalid(format!("there is no enabled user {user:?}")).next("run `stead user list`");
    let (tenant, name) = user.split_once('/').unwrap_or(("main", user));
    let tenant: Tenant = tenant.parse().map_err(|_| unknown())?;

    let directory = Directory::open(&host.context().views)?;
    match directory.account_named(&tenant, name)? {
        // The rights of a user without roles depend on the key.
        Some(account) if !account.keys_only && directory.is_active(&account)? => {
            Ok(Arc::new(credentials.of_account(&directory, &account, None)?))
        }
        _ => Err(unknown()),
    }
}
