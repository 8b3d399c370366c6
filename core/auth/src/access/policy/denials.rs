//! Worst-case evaluation of Deny statements, for decisions that are made before any request.

use super::principal::Principal;
use super::{Key, Policy, Values};
use crate::access::Action;

impl Policy {
    /// Whether any statement denies reading or listing objects.
    pub(crate) fn denies_reads(&self) -> bool {
        let reads = [Action::GetObject, Action::GetObjectVersion, Action::ListBucket];
        let mut denials = self.statements.iter().filter(|statement| !statement.allows);
        denials.any(|statement| reads.iter().any(|action| statement.names(*action)))
    }

    /// Whether the verdict on `prefix` may be more favourable than that on a resource that starts with it.
    pub(crate) fn splits(&self, action: Action, prefix: &str, values: &dyn Values) -> bool {
        self.statements.iter().any(|statement| {
            let resources = &statement.resources;
            statement.names(action)
                && resources.list.iter().any(|pattern| pattern.splits(prefix, values))
                && (!statement.allows || resources.includes(|pattern| pattern.matches(prefix, values, false)))
        })
    }

    /// Whether an anonymous request could be denied, assuming that conditions on `unknown` keys hold.
    /// With `subtree`, `resource` stands for every resource that starts with it.
    pub(crate) fn may_deny_anonymous(
        &self,
        action: Action,
        resource: &str,
        subtree: bool,
        values: &dyn Values,
        unknown: &dyn Fn(&Key) -> bool,
    ) -> bool {
        self.statements.iter().any(|statement| {
            let resources = &statement.resources;
            let covered = || match subtree {
                true => resources.not || resources.includes(|pattern| pattern.reaches(resource)),
                false => resources.includes(|pattern| pattern.matches(resource, values, false)),
            };
            let mut conditions = statement.conditions.iter();
            !statement.allows
                && statement.names(action)
                && statement.principals.includes(|principal| *principal == Principal::Everyone)
                && covered()
                && conditions.all(|condition| unknown(&condition.key) || condition.holds(values))
        })
    }
}
