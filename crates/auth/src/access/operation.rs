//! Authorization of the actions that modules define.

use crate::{Identity, ObjectError};

/// A module's own action on one of its resources.
///
/// Anonymous callers are refused. A key that is scoped to buckets reaches only resources whose first path segment
/// is one of those bucket names. Bucket policies and ACLs do not apply.
#[derive(Clone, Copy, Debug)]
pub struct Operation<'a> {
    level: Level,
    action: &'a str,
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
        Self {
            level: Level::Read,
            action,
            resource,
        }
    }

    /// An action that read-only keys may not perform.
    pub fn write(action: &'a str, resource: &'a str) -> Self {
        Self {
            level: Level::Write,
            action,
            resource,
        }
    }

    /// An action for the administrator only.
    pub fn administer(action: &'a str, resource: &'a str) -> Self {
        Self {
            level: Level::Administer,
            action,
            resource,
        }
    }

    /// Checks the key's scope. Services call `ReadContext::authorize`, which also checks tenant and revocation.
    pub fn check(&self, who: &Identity) -> Result<(), ObjectError> {
        let scope = self.resource.split('/').next().unwrap_or_default();
        let allowed = match self.level {
            Level::Read => who.may_read(scope),
            Level::Write => who.may_write(scope),
            Level::Administer => who.is_administrator(),
        };
        if who.is_anonymous() || !allowed {
            return Err(who.denied(self.action, self.resource));
        }
        Ok(())
    }
}
