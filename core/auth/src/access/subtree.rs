//! Decides whether one authorization can stand for every key below a prefix.

use super::policy::{Key, Values};
use super::{Access, AccessRequest};
use crate::ObjectError;
use std::cell::Cell;
use stead_event::TextMap;

/// Records whether a policy asked for a value that can differ between objects, such as a tag.
struct TrackedValues<'a>(&'a dyn Values, Cell<bool>);

impl Values for TrackedValues<'_> {
    fn get(&self, key: &Key) -> Option<Vec<String>> {
        self.1.set(self.1.get() || key.name.starts_with("s3:"));
        self.0.get(key)
    }
}

impl Access {
    /// Whether the policy and the roles allow the action on all keys that start with `request.key`, if they allow it on that.
    pub fn applies_to_subtree(&self, request: &AccessRequest<'_>) -> Result<bool, ObjectError> {
        if request.who.is_local() {
            return Ok(true);
        }
        let bucket = self.existing(request.bucket)?;
        self.with_policy_inputs(request, &bucket.owner, Some(&TextMap::new()), |who, prefix, values| {
            let (values, mut splits) = (TrackedValues(values, Cell::new(false)), false);
            if let Some(Ok(policy)) = &bucket.policy {
                policy.evaluate(who, request.action, prefix, &values);
                splits |= policy.splits(request.action, prefix, &values);
            }
            if let Some(rights) = request.who.rights() {
                rights.decide_s3(request.action, prefix, &values);
                splits |= rights.splits(request.action, prefix, &values);
            }
            !splits && !values.1.into_inner()
        })
    }
}
