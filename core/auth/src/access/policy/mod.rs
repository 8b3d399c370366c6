//! The AWS policy language, as S3 documents it for buckets.
//!
//! [`Policy::parse`] rejects a whole document if it has an unknown field, action, principal, operator or condition key.
//! [`Policy::evaluate`] reads no state: it learns about the request only through [`Values`].

mod condition;
mod date;
mod denials;
mod document;
mod evaluate;
mod json;
mod keys;
mod operator;
mod pattern;
mod principal;
mod public;
mod readers;
mod role;
#[cfg(test)]
mod tests;

pub use evaluate::{Decision, Subject};
pub use keys::Key;
pub use readers::denials_for_copy;
pub(super) use readers::{Reader, Terms};
pub use role::{BUILT_IN_ROLES, RolePolicy};

use crate::access::Action;
use condition::Condition;
use pattern::Pattern;
use principal::Principal;

/// The largest policy, in bytes (20 KiB).
pub const POLICY_MAX: usize = 20 << 10;

/// The values of a request's condition keys.
pub trait Values {
    /// The values of a key, or `None` if the request lacks it.
    fn get(&self, key: &Key) -> Option<Vec<String>>;

    /// Whether the key was evaluated for an earlier request that this one continues. Conditions on it then neither deny
    /// the request nor prevent an Allow.
    fn is_already_evaluated(&self, _key: &Key) -> bool {
        false
    }
}

/// Why a document is not a policy. S3 calls all of it `MalformedPolicy`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct PolicyError(pub String);

fn fault(what: impl Into<String>) -> PolicyError {
    PolicyError(what.into())
}

/// A bucket's policy.
#[derive(Clone, Debug)]
pub struct Policy {
    statements: Vec<Statement>,
}

#[derive(Clone, Debug)]
struct Statement {
    allows: bool,
    principals: Negatable<Principal>,
    actions: Negatable<Pattern>,
    resources: Negatable<Pattern>,
    conditions: Vec<Condition>,
}

/// A list or its complement, such as `Action` or `NotAction`.
#[derive(Clone, Debug)]
struct Negatable<T> {
    not: bool,
    list: Vec<T>,
}

impl<T> Negatable<T> {
    /// Whether the set contains an item that matches `is`.
    fn includes(&self, is: impl Fn(&T) -> bool) -> bool {
        self.list.iter().any(is) != self.not
    }
}

impl Statement {
    fn names(&self, action: Action) -> bool {
        self.actions.includes(|pattern| pattern.matches(action.name(), &Nothing, true))
    }
}

/// A request that has no values.
struct Nothing;

impl Values for Nothing {
    fn get(&self, _: &Key) -> Option<Vec<String>> {
        None
    }
}

#[cfg(test)]
pub(crate) mod testing {
    use super::{Key, Values};
    use std::collections::HashMap;

    /// Values in a table.
    #[derive(Default)]
    pub(crate) struct Table(HashMap<String, Vec<String>>);

    impl Table {
        pub(crate) fn of(pairs: &[(&str, &str)]) -> Self {
            let mut table = Self::default();
            for (key, value) in pairs {
                table.0.entry((*key).to_owned()).or_default().push((*value).to_owned());
            }
            table
        }
    }

    impl Values for Table {
        fn get(&self, key: &Key) -> Option<Vec<String>> {
            let name = format!("{}{}", key.name, key.tag.as_deref().unwrap_or_default());
            self.0.get(&name).cloned()
        }
    }
}
