//! Decides whether one authorization can stand for every key below a prefix.

use super::policy::{Key, Values};
use super::{Access, Ask};
use crate::ObjectError;
use std::cell::Cell;
use stead_event::TextMap;

/// Records whether a policy asked for a value that can differ between objects, such as a tag.
struct Watched<'a>(&'a dyn Values, Cell<bool>);

impl Values for Watched<'_> {
    fn get(&self, key: &Key) -> Option<Vec<String>> {
        self.1.set(self.1.get() || key.name.starts_with("s3:"));
        self.0.get(key)
    }
}

impl Access {
    /// Whether the policy and the roles allow the action on all keys that start with `ask.key`, if they allow it on that.
    pub fn applies_to_subtree(&self, ask: &Ask<'_>) -> Result<bool, ObjectError> {
        if ask.who.is_local() {
            return Ok(true);
        }
        let bucket = self.existing(ask.bucket)?;
        self.put_to(
            ask,
            &bucket.owner,
            Some(&TextMap::new()),
            |who, prefix, values| {
                let (values, mut splits) = (Watched(values, Cell::new(false)), false);
                if let Some(Ok(policy)) = &bucket.policy {
                    policy.judge(who, ask.action, prefix, &values);
                    splits |= policy.splits(ask.action, prefix, &values);
                }
                if let Some(rights) = ask.who.rights() {
                    rights.rule_on_s3(ask.action, prefix, &values);
                    splits |= rights.splits(ask.action, prefix, &values);
                }
                !splits && !values.1.into_inner()
            },
        )
    }
}
