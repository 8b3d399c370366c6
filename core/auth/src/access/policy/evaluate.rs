//! Policy evaluation.

use super::principal::Principal;
use super::{Key, Policy, Statement, Values};
use crate::access::Action;

/// The result of evaluating a policy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decision {
    /// An explicit Deny, which overrides every Allow.
    Deny,
    /// A statement allows the request.
    Allow,
    /// No statement matches.
    NotApplicable,
}

/// The caller, as a policy sees it.
#[derive(Clone, Copy, Debug)]
pub struct Subject<'a> {
    /// The canonical id, or `None` for an anonymous caller.
    pub id: Option<&'a str>,
}

impl Policy {
    /// Evaluates the policy for `action` on `resource`, which is `bucket` or `bucket/key`.
    pub fn evaluate(
        &self,
        who: Subject<'_>,
        action: Action,
        resource: &str,
        values: &dyn Values,
    ) -> Decision {
        let mut verdict = Decision::NotApplicable;
        for statement in &self.statements {
            if verdict == Decision::Allow && statement.allows {
                continue;
            }
            if !statement.applies(who, action, resource, values) {
                continue;
            }
            if !statement.allows {
                return Decision::Deny;
            }
            verdict = Decision::Allow;
        }
        verdict
    }

    /// Whether it allows `action` with conditions on all of the request's ACL headers, which also allows that ACL.
    pub fn allows_acl_headers(
        &self,
        who: Subject<'_>,
        action: Action,
        resource: &str,
        values: &dyn Values,
    ) -> bool {
        let said: Vec<_> = Key::acl_headers().filter(|key| values.get(key).is_some()).collect();
        let speaks_of = |statement: &Statement, key: &Key| {
            let mut conditions = statement.conditions.iter();
            conditions.any(|condition| condition.key == *key)
        };
        !said.is_empty()
            && self.statements.iter().any(|statement| {
                statement.allows
                    && said.iter().all(|key| speaks_of(statement, key))
                    && statement.applies(who, action, resource, values)
            })
    }
}

impl Statement {
    fn applies(&self, who: Subject<'_>, action: Action, resource: &str, values: &dyn Values) -> bool {
        self.names(action)
            && self.principals.includes(|principal| match principal {
                Principal::Everyone => true,
                Principal::User(id) => who.id == Some(id),
                Principal::Service => false,
            })
            && self.resources.includes(|pattern| pattern.matches(resource, values, false))
            && self.conditions.iter().all(|condition| match values.is_already_evaluated(&condition.key) {
                true => self.allows,
                false => condition.holds(values),
            })
    }
}
