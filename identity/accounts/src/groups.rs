//! Groups and custom roles.

use crate::errors::{conflict, exists, not_found};
use crate::users::{FIRST_NUMBER, check_name, edit, keep_administrator, require_role};
use crate::{Accounts, Directory, Group, Result, Role};
use stead_event::Tenant;
use stead_module::api::{ApiError, StatusCode};
use stead_module::auth::Caller;
use stead_module::auth::access::MEMBER;
use stead_module::auth::access::policy::RolePolicy;

/// The accounts that one change rewrites.
pub const BATCH: usize = 100;

impl Accounts {
    pub(crate) fn group(&self, rows: &Directory, tenant: &Tenant, name: &str) -> Result<Group> {
        rows.of_tenant(tenant, name)?.ok_or_else(|| not_found("group", name).next("see `stead group list`"))
    }

    /// Fails unless a role exists.
    pub fn require_role(&self, tenant: &Tenant, name: &str) -> Result<()> {
        require_role(&self.rows()?, tenant, name)
    }

    /// Creates a group, or changes the roles of one.
    pub async fn put_group(
        &self,
        caller: &Caller,
        tenant: Option<&Tenant>,
        name: &str,
        is_new: bool,
        (add, remove): (&[String], &[String]),
    ) -> Result<()> {
        let tenant = self.manage(caller, tenant)?;
        check_name("group", name)?;
        self.store
            .change(caller, |change| {
                let mut group = match self.group(&change.rows, &tenant, name) {
                    Ok(_) if is_new => return Err(exists("group", name)),
                    Err(error) if is_new && error.status == StatusCode::NOT_FOUND => {
                        let group = Group {
                            tenant: tenant.clone(),
                            name: name.to_owned(),
                            number: 0,
                            roles: Default::default(),
                        };
                        Group { number: FIRST_NUMBER + change.depend_on(&group)?, ..group }
                    }
                    found => found?,
                };
                add.iter().try_for_each(|role| require_role(&change.rows, &tenant, role))?;
                edit(&mut group.roles, "role", add, remove)?;
                keep_administrator(&change.rows, &tenant, &[], Some(&group))?;
                let target =
                    format!("{name} with roles [{}]", Vec::from_iter(group.roles.clone()).join(", "));
                change.put(if is_new { "group.created" } else { "group.changed" }, &target, &group)
            })
            .await
    }

    /// Deletes a group. Its roles end first, and its members then leave in batches.
    pub async fn delete_group(&self, caller: &Caller, tenant: Option<&Tenant>, name: &str) -> Result<()> {
        let tenant = self.manage(caller, tenant)?;
        let mut step = |change: &mut crate::store::Change| {
            let group = Group { roles: Default::default(), ..self.group(&change.rows, &tenant, name)? };
            keep_administrator(&change.rows, &tenant, &[], Some(&group))?;
            let mut members = change.rows.accounts(&tenant)?;
            members.retain_mut(|account| account.groups.remove(name));
            members.iter().take(BATCH).try_for_each(|account| change.put("", "", account))?;
            match members.len() <= BATCH {
                true => change.remove("group.deleted", name, &group).map(|()| true),
                false => change.put("", "", &group).map(|()| false),
            }
        };
        while !self.store.change(caller, &mut step).await? {}
        Ok(())
    }

    pub(crate) fn check_role(&self, name: &str, policy: &str) -> Result<RolePolicy> {
        check_name("role", name)?;
        require_custom(name)?;
        let parsed = RolePolicy::parse(stead_text::strip_bom(policy));
        let parsed = parsed.map_err(|error| {
            ApiError::invalid(error.0).next("correct the policy; docs/reference/users.md has an example")
        })?;
        let actions = self.known_actions();
        if let Some(action) = parsed.unknown_action(&actions) {
            return Err(self.unknown_action(action));
        }
        Self::check_services(parsed.text(), &actions)?;
        Ok(parsed)
    }

    /// Creates a custom role, or replaces the policy of one.
    pub async fn put_role(
        &self,
        caller: &Caller,
        tenant: Option<&Tenant>,
        name: &str,
        is_new: bool,
        policy: &str,
    ) -> Result<()> {
        let tenant = self.manage(caller, tenant)?;
        let parsed = self.check_role(name, policy)?;
        let role = Role { tenant: tenant.clone(), name: name.to_owned(), policy: parsed.text().to_owned() };
        self.store
            .change(caller, |change| {
                match (change.rows.of_tenant::<Role>(&tenant, name)?, is_new) {
                    (Some(_), true) => {
                        Err(exists("role", name).next("use `stead role set` to replace its policy"))
                    }
                    (None, false) => Err(not_found("role", name)),
                    // A custom role may replace `member`, but not while users have homes through it.
                    (None, true) if name == MEMBER && holder(&change.rows, &tenant, name)?.is_some() => {
                        Err(conflict("the built-in role member is in use")
                            .next("create a role with another name"))
                    }
                    _ => change.put(if is_new { "role.created" } else { "role.changed" }, name, &role),
                }
            })
            .await
    }

    /// Deletes a custom role that nobody has.
    pub async fn delete_role(&self, caller: &Caller, tenant: Option<&Tenant>, name: &str) -> Result<()> {
        let tenant = self.manage(caller, tenant)?;
        require_custom(name)?;
        self.store
            .change(caller, |change| {
                let role =
                    change.rows.of_tenant::<Role>(&tenant, name)?.ok_or_else(|| not_found("role", name))?;
                if let Some((kind, holder)) = holder(&change.rows, &tenant, name)? {
                    return Err(conflict(format!("{kind} {holder} has the role {name}"))
                        .next(format!("run `stead {kind} set {holder} --remove-role {name}`")));
                }
                change.remove("role.deleted", name, &role)
            })
            .await
    }
}

/// The kind and name of a group or user that has a role.
fn holder(rows: &Directory, tenant: &Tenant, role: &str) -> Result<Option<(&'static str, String)>> {
    let groups = rows.list::<Group>(&format!("{tenant}/"))?.into_iter();
    let users = rows.accounts(tenant)?.into_iter();
    let mut all = groups
        .map(|group| ("group", group.name, group.roles))
        .chain(users.map(|account| ("user", account.name, account.roles)));
    Ok(all.find(|(.., roles)| roles.contains(role)).map(|(kind, name, _)| (kind, name)))
}

fn require_custom(name: &str) -> Result<()> {
    match RolePolicy::built_in(name) {
        Some(_) => {
            Err(conflict(format!("{name} is a built-in role")).next("create a role with another name"))
        }
        None => Ok(()),
    }
}
