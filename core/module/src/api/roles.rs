//! Lets roles use the routes that otherwise require the administrator.

use super::endpoint::Spec;
use super::{Access, ApiContext, ApiError, Endpoint, StatusCode};
use crate::{Witness, codes, owners};
use http::Method;
use percent_encoding::percent_decode_str;
use std::borrow::Cow;
use stead_auth::{Caller, ObjectError, role_decision, with_permit};

/// Tags whose administrator routes reveal keys or data, or send them elsewhere.
const RESERVED_TAGS: [&str; 7] = ["access", "backup", "config", "import", "mirror", "stores", "tls"];

/// Tags whose routes work without the cluster's keys.
const WITNESS_TAGS: [&str; 7] = ["", "alerts", "cluster", "config", "log", "node", "upkeep"];

impl<S> Endpoint<S> {
    /// The policy action that lets a role call an administrator's route: its tag, and `:Read` or `:Write`.
    pub fn action(&self) -> Option<String> {
        let Spec { access, operation, reserved, .. } = &self.spec;
        let is_open = match access {
            Access::Monitor => true,
            Access::Administrator => !reserved && !RESERVED_TAGS.contains(&operation.tag),
            _ => false,
        };
        is_open.then(|| format!("{}:{}", operation.tag, if self.spec.reads() { "Read" } else { "Write" }))
    }

    /// Gives the caller a permit for the route's action, if a role allows it. The resource is the first parameter in
    /// the path. On an outside module's route, the caller is [delegated](Caller::delegated) instead.
    pub fn delegate(&self, caller: Caller, path: &str) -> Caller {
        with_permit(caller, self.action().as_deref(), &self.resource(path), is_built_in(self.spec.module))
    }

    /// Refuses a caller whose role allows the route's action, but not the matching one on the resource's owner.
    pub(super) fn authorize_owners(
        &self,
        caller: &Caller,
        path: &str,
        context: &ApiContext,
    ) -> Result<(), ApiError> {
        let Some(action) = self.action() else {
            return Ok(());
        };
        let resource = self.resource(path);

        // Other callers get the route's own refusal, which does not name the owner.
        let ruling = role_decision(&caller.identity, &action, &resource);
        if ruling.is_some_and(|ruling| ruling.allows || ruling.lacks.is_some()) {
            owners::authorize(context.registry(), &caller.identity, &action, &resource)?;
        }
        Ok(())
    }

    fn resource<'a>(&self, path: &'a str) -> Cow<'a, str> {
        let mut segments = self.spec.path.split('/').zip(path.split('/'));
        let resource = segments.find(|(pattern, _)| pattern.starts_with('{')).map_or("", |(_, value)| value);
        percent_decode_str(resource).decode_utf8_lossy()
    }
}

/// Decides whether the caller may call a route, without running it. Returns the caller with that route's permit.
pub fn authorize_route(route: &Endpoint, caller: &Caller, path: &str) -> Result<Caller, ApiError> {
    let caller = route.delegate(caller.clone(), path);
    route.authorize(Some(&caller))?;
    Ok(caller)
}

impl Spec {
    fn reads(&self) -> bool {
        self.access == Access::Monitor || self.method == Method::GET
    }

    pub(super) fn denied(&self, caller: &Caller, why: &str) -> ApiError {
        let (who, what) =
            (caller.identity.principal.0.clone(), format!("call {} {}", self.method, self.path));
        ObjectError::Denied { who, what, on: why.to_owned() }.into()
    }

    /// A witness would seal data under a key that no other member has.
    pub(super) fn check_keys(&self, context: &ApiContext) -> Result<(), ApiError> {
        if WITNESS_TAGS.contains(&self.operation.tag) || context.registry().service::<Witness>().is_none() {
            return Ok(());
        }
        let message = "this node is a witness, which has no keys and serves no data";
        Err(ApiError::new(StatusCode::CONFLICT, codes::CLUSTER, message)
            .next("run the command on another member"))
    }
}

/// Whether a module is one of Stead's own, whose handlers work with permits.
pub fn is_built_in(module: &str) -> bool {
    const NAMES: &str = "\
        account alerts api apps audit backups bitswap ci compute core databases devices dns encryption files \
        floating-ip functions fuse identity images import inference ingress inventory ipfs ipfs-publish ldap \
        locks logs managed-postgres mcp media mirror models nbd netboot nfs oidc planner postgres power process \
        quotas redis registry resources rest s3 schedules search secrets setup sharing smb snapshots solid \
        sso stores streams system-db tenants thumbnails timeseries tls types upgrade vms volumes vpn web \
        webdav";
    NAMES.split(' ').any(|name| name == module)
}
