//! Authorization of the actions that modules define.

use crate::Permission;
use crate::scope::kind_of_action;
use crate::{Identity, ObjectError};

/// A module's own action on one of its resources.
///
/// Anonymous callers are refused. Bucket policies and ACLs do not apply. An account needs a role that allows the
/// action, so name it `MODULE:Verb`. A key with grants needs one of the action's [kind](kind_of_action), such as
/// `MODULE/NAME` for the resources `NAME` and `NAME/...`.
#[derive(Clone, Copy, Debug)]
pub struct Operation<'a> {
    level: Level,
    action: &'a str,
    kind: &'a str,
    resource: &'a str,
}

#[derive(Clone, Copy, Debug)]
enum Level {
    Read,
    Write,
    Administer,
}

impl<'a> Operation<'a> {
    /// An action that changes nothing.
    pub fn read(action: &'a str, resource: &'a str) -> Self {
        Self { level: Level::Read, action, kind: kind_of_action(action), resource }
    }

    /// An action that read-only keys may not perform.
    pub fn write(action: &'a str, resource: &'a str) -> Self {
        Self { level: Level::Write, action, kind: kind_of_action(action), resource }
    }

    /// An action for the administrator only.
    pub fn administer(action: &'a str, resource: &'a str) -> Self {
        Self { level: Level::Administer, action, kind: kind_of_action(action), resource }
    }

    /// The same action on a resource of another kind, such as a subscription to a bucket.
    #[must_use]
    pub fn on_kind(self, kind: &'a str) -> Self {
        Self { kind, ..self }
    }

    /// Like [`Self::check`], and also refuses a user's key that has neither a scope nor roles.
    pub fn check_granted(&self, who: &Identity) -> Result<(), ObjectError> {
        // A scope that names an image does not reach the contexts of its builds, which belong to a workload.
        let service = self.action.split(':').next().unwrap_or_default();
        let has_owner =
            super::owner_action(service, self.resource, !matches!(self.level, Level::Read)).is_some();
        let is_in_scope = who.key_scope().has_grants() && !has_owner;
        let is_granted = who.may_oversee() || who.rights().is_some() || is_in_scope;
        // A scoped token of the administrator's key may read within its scope, but not write.
        let is_administrator_read = who.is_of_administrator() && matches!(self.level, Level::Read);
        match is_granted || is_administrator_read {
            true => self.check(who),
            false => Err(who.denied(
                self.action,
                &format!("{} without a role, or a key that is scoped to it", self.resource),
            )),
        }
    }

    /// Checks the key's scope and roles. Services call `ReadContext::authorize`, which also checks tenant and revocation.
    pub fn check(&self, who: &Identity) -> Result<(), ObjectError> {
        let is_in_scope = who.scope.reaches(self.kind, self.resource);
        let allowed = match self.level {
            Level::Read => is_in_scope,
            Level::Write => is_in_scope && !who.scope.read_only,
            Level::Administer => who.is_administrator(),
        };
        let by_role = who.is_administrator()
            || (self.action.starts_with("databases:") && Permission::AccessAllDatabases.allows(who))
            || who.rights().is_none_or(|rights| rights.allows(who, self.action, self.resource));
        if who.is_anonymous() || !allowed || !by_role {
            return Err(who.denied(self.action, self.resource));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::access::ADMINISTRATOR;
    use crate::scope::{Grant, KeyScope};
    use std::sync::Arc;

    /// A token for the stream `orders`, issued by an unscoped key of `user`.
    fn token(user: &str) -> Arc<Identity> {
        let scope = KeyScope { read_only: false, grants: vec![Grant::new("stream", "orders")] };
        Identity::test(user).narrowed(user, scope)
    }

    fn may_read(who: &Identity, stream: &str) -> bool {
        Operation::read("streams:Read", stream).check_granted(who).is_ok()
    }

    #[test]
    fn a_scoped_root_token_only_reads_within_its_scope() {
        let root = token(ADMINISTRATOR);
        assert!(may_read(&root, "orders"));
        assert!(may_read(&root, "orders/1"));
        assert!(!may_read(&root, "invoices"));
        assert!(!may_read(&root, "orders*"));
        assert!(Operation::read("images:Read", "orders").check(&root).is_err());
        let append = Operation::write("streams:Write", "orders");
        assert!(append.check_granted(&root).is_err());
    }

    #[test]
    fn a_token_scope_grants_nothing_to_a_plain_key() {
        assert!(!may_read(&token("ben"), "orders"));
    }
}
