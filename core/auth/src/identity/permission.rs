//! The table that decides what administrators and roles may do, apart from the actions on buckets.
//!
//! A role that allows a route's action gives the request a permit for that action. The permit opens the route, and
//! the permissions whose rule in [`Permission::allows`] names it.

use super::{Caller, Identity};
use crate::ObjectError;
use crate::access::{Rights, RoleDecision};
use std::sync::Arc;

/// Something that a caller asks to do.
#[derive(Clone, Copy, Debug)]
#[allow(missing_docs)] // Each variant's description covers its fields.
pub enum Permission<'a> {
    /// Call an administrator's route, which has this action unless it is reserved.
    CallAdminRoute(Option<&'a str>),
    /// Call a monitoring route that has this action.
    CallMonitorRoute(Option<&'a str>),
    /// Perform a module's action on a resource.
    Action(&'a str, &'a str),
    /// Perform an action on at least some resources. `by_key` is the answer for a key without roles.
    ActionOnAny { action: &'a str, by_key: bool },
    /// Read or restore a resource, by a role for its service or as its owner.
    UseResource {
        kind: &'a str,
        service: Option<&'a str>,
        name: &'a str,
        owner: Option<&'a str>,
        write: bool,
    },
    /// Destroy an entry of the trash.
    PurgeTrash { owner: Option<&'a str> },
    /// Share a file or a whole folder.
    SharePath { bucket: &'a str, key: &'a str, writable: bool },
    /// Create shares, and list their possible recipients.
    Share,
    /// Do everything in the caller's tenant. Prefer a narrower permission.
    AdministerTenant,
    /// Change the cluster's settings and credentials.
    AdministerCluster,
    /// Use host paths, devices and privileged workloads.
    AccessHost,
    /// Act in another tenant.
    ManageOtherTenants,
    /// See the names of other tenants and of their resources.
    SeeOtherTenants,
    /// Manage other users and their credentials.
    ManageUsers,
    /// Change or end other users' shares, subscriptions and locks.
    OverrideOwner,
    /// Create a webhook that outlives the caller's credential.
    OutliveCredential,
    /// Send webhooks to private addresses.
    ReachPrivateAddresses,
    /// Read any stored block by its CID.
    ReadAnyBlock,
    /// Read the tenant's whole log.
    ReadLog,
    /// See the name and size of every bucket.
    ListAllBuckets,
    /// Use every bucket and its history as its owner does. A Deny still applies.
    AccessAllBuckets,
    /// Use every database without a role for it.
    AccessAllDatabases,
    /// Open another user's database, once the action on it is authorized.
    OpenOthersDatabase,
    /// Create buckets and databases that belong to the tenant instead of a user.
    CreateForTenant,
    /// Set a bucket's redundancy and write quorum.
    SetRedundancy,
    /// Set a bucket's quota.
    SetQuota,
    /// Bind a bucket to a schema.
    BindSchema,
    /// Create, restore, schedule and delete snapshots of buckets.
    ManageSnapshots,
    /// Change NFS exports and SMB shares.
    ManageExports,
    /// Use speakers and displays, once the action on them is authorized.
    UseMedia,
    /// See console pages other than the personal ones.
    SeeTenantPages,
}

impl Permission<'_> {
    /// Decides the permission. Services also call `check_caller`, for the tenant and for revocation.
    pub fn allows(self, who: &Identity) -> bool {
        let admin = who.is_administrator();
        // Unlike `admin`, this excludes the delegated caller of another module's route.
        let own_admin = who.is_local() || (who.is_of_administrator() && !who.is_restricted());
        let in_main = who.is_in_main_tenant();
        let holds = |action: &str| who.account.permit.as_deref() == Some(action);
        match self {
            Self::CallAdminRoute(action) => admin || action.is_some_and(holds),
            Self::CallMonitorRoute(action) => who.may_oversee() || action.is_some_and(holds),
            Self::Action(action, resource) => own_admin || role_grants(who, action, resource),
            Self::ActionOnAny { action, by_key } => {
                admin || who.rights().map_or(by_key, |rights| rights.may_allow(action))
            }
            Self::UseResource { kind, service, name, owner, write } => {
                let verb = if write { "Write" } else { "Read" };
                let is_granted = match service {
                    Some(service) if has_roles(who) => who.role_allows(&format!("{service}:{verb}"), name),
                    _ => owner == Some(who.canonical_id.as_str()),
                };
                match write {
                    true => admin || (is_granted && who.may_administer()),
                    false => who.may_oversee() || (is_granted && who.scope.reaches(kind, name)),
                }
            }
            Self::PurgeTrash { owner } => {
                let is_owner = owner == Some(who.canonical_id.as_str());
                own_admin || (is_owner && !has_roles(who) && who.may_administer())
            }
            Self::SharePath { bucket, key, writable } => match who.rights() {
                Some(rights) => !who.is_restricted() && rights.may_share(who, bucket, key, writable),
                None => admin,
            },
            Self::Share => admin || (has_roles(who) && !who.is_restricted()),
            Self::AdministerTenant
            | Self::ManageUsers
            | Self::OverrideOwner
            | Self::OutliveCredential
            | Self::ReadAnyBlock => admin,
            Self::AdministerCluster | Self::ReachPrivateAddresses | Self::SetRedundancy => admin && in_main,
            Self::AccessHost | Self::ManageOtherTenants => own_admin && in_main,
            Self::SeeOtherTenants => {
                who.is_local() || (in_main && who.is_of_administrator() && !who.scope.has_grants())
            }
            Self::ReadLog => who.may_oversee(),
            Self::ListAllBuckets => admin || holds("plan:Read"),
            Self::AccessAllBuckets => {
                let actions = ["snapshots:Read", "snapshots:Write", "schemas:Write", "files:Write"];
                admin || actions.into_iter().any(holds)
            }
            Self::AccessAllDatabases | Self::BindSchema => admin || holds("schemas:Write"),
            Self::OpenOthersDatabase => who.may_oversee() || has_roles(who),
            Self::CreateForTenant | Self::ManageSnapshots => admin || holds("snapshots:Write"),
            Self::SetQuota => admin || holds("quotas:Write"),
            Self::ManageExports => admin || holds("files:Write"),
            Self::UseMedia => admin || has_roles(who),
            Self::SeeTenantPages => !who.rights().is_some_and(Rights::has_only_folders),
        }
    }

    /// [`Self::allows`], as the error that a client gets.
    pub fn require(self, who: &Identity) -> Result<(), ObjectError> {
        if self.allows(who) {
            return Ok(());
        }
        Err(match self {
            Self::CallMonitorRoute(_) | Self::ReadLog => who.denied("view the state of", "this node"),
            Self::PurgeTrash { .. } => who.denied("purge", "the trash"),
            _ => who.denied("administer", "this node"),
        })
    }
}

fn role_grants(who: &Identity, action: &str, resource: &str) -> bool {
    let in_scope = action.ends_with(":Read") || !who.scope.read_only;
    in_scope && who.role_allows(action, resource)
}

/// Replaces the caller's permit with one for a route's action, or with none unless a role allows it on `resource`.
///
/// Outside modules cannot add rules to the table, so their handlers get a [delegated](Caller::delegated) caller.
pub fn with_permit(caller: Caller, action: Option<&str>, resource: &str, is_built_in: bool) -> Caller {
    let granted = action.filter(|action| role_grants(&caller.identity, action, resource));
    if granted.is_some() && !is_built_in {
        return caller.delegated();
    }
    if caller.identity.account.permit.as_deref() == granted {
        return caller;
    }
    caller.with_account(|account| account.permit = granted.map(Arc::from))
}

/// Whether roles decide the caller's access, instead of its key's scope and ownership.
pub fn has_roles(who: &Identity) -> bool {
    who.rights().is_some()
}

/// Whether any of the caller's roles has a Deny statement.
pub fn has_denials(who: &Identity) -> bool {
    who.rights().is_some_and(Rights::has_denials)
}

/// The statement of the caller's roles that decides a module's action, if any does.
pub fn role_decision<'a>(who: &'a Identity, action: &str, resource: &str) -> Option<RoleDecision<'a>> {
    who.rights()?.decide(who, action, resource)
}

/// Whether a credential's roles and grants still allow everything that they did when it was authenticated.
pub fn keeps_rights(now: &Identity, earlier: &Identity) -> bool {
    let both = now.rights().zip(earlier.rights());
    both.is_none_or(|(now, earlier)| now.include(earlier)) && now.key_scope.keeps(&earlier.key_scope)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::access::Operation;
    use crate::access::policy::RolePolicy;
    use serde_json::json;
    use stead_event::Via;

    /// A caller whose only role allows `action`, on a route with that action.
    fn admitted(action: &str) -> Caller {
        let policy = RolePolicy::generated(&json!([{"Effect": "Allow", "Action": action, "Resource": "*"}]));
        let roles = vec![("custom".to_owned(), Arc::new(policy))];
        let rights = Rights::new(roles, stead_runtime::Clock::system());
        let caller = Caller::new(Identity::test("ana"), Via::default());
        let caller = caller.with_account(|account| account.rights = Some(Arc::new(rights)));
        with_permit(caller, Some(action), "", action != "queue:Write")
    }

    #[test]
    fn a_permit_covers_only_its_action() {
        let who = admitted("quotas:Write").identity;
        assert!(Permission::CallAdminRoute(Some("quotas:Write")).allows(&who));
        assert!(Permission::SetQuota.allows(&who));
        assert!(!who.is_administrator());
        assert!(Operation::read("images:Read", "shop").check(&who).is_err());
        for unrelated in [
            Permission::CallAdminRoute(None),
            Permission::CallMonitorRoute(Some("node:Read")),
            Permission::AccessAllBuckets,
            Permission::ManageUsers,
            Permission::ReadLog,
            Permission::PurgeTrash { owner: Some("ana") },
        ] {
            assert!(!unrelated.allows(&who), "{unrelated:?}");
        }
    }

    #[test]
    fn a_permit_does_not_carry_over_to_another_route() {
        for action in [None, Some("apps:Write")] {
            let caller = with_permit(admitted("quotas:Write"), action, "", true);
            assert!(!Permission::SetQuota.allows(&caller.identity));
            assert!(!Permission::CallAdminRoute(action).allows(&caller.identity));
        }
    }

    #[test]
    fn an_outside_module_gets_a_delegated_caller() {
        let who = admitted("queue:Write").identity;
        assert!(who.is_administrator());
        assert!(!Permission::AccessHost.allows(&who));
        assert!(!Permission::SeeOtherTenants.allows(&who));
    }
}
