//! The reason for a decision, in words.

use super::policy::Decision;
use super::{Access, AccessRequest, AclRequirement, RoleDecision};
use crate::ObjectError;

impl std::fmt::Display for RoleDecision<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let verb = if self.allows { "allows" } else { "denies" };
        write!(f, "statement {} of role {} {verb} it", self.statement + 1, self.role)
    }
}

impl Access {
    /// The result of [`Self::check`], its reason, and the role that decided it, if any.
    pub fn explain<'a>(
        &self,
        request: &AccessRequest<'a>,
    ) -> Result<(bool, String, Option<&'a str>), ObjectError> {
        // For a missing object, `check` only decides whether the caller may learn that.
        let is_missing = request.action.reveals_existence() && self.object(request)?.is_none();
        let allowed = match if is_missing { self.check_new(request) } else { self.check(request) } {
            Err(ObjectError::Denied { .. }) => false,
            result => result.map(|()| true)?,
        };
        let bucket = self
            .bucket(request.bucket)?
            .filter(|_| request.action.acl_requirement() != AclRequirement::Signed);
        let owner = bucket.as_ref().map_or("", |bucket| &bucket.owner);
        if let Some(ruling) =
            self.role_decision(request, owner, None).filter(|ruling| ruling.allows == allowed)
        {
            return Ok((allowed, ruling.to_string(), Some(ruling.role)));
        }
        let verdict =
            bucket.as_ref().map_or(Decision::NotApplicable, |bucket| self.policy_decision(request, bucket));
        let reason = match (allowed, verdict) {
            (false, _) if !request.who.may_read(request.bucket) => "the bucket is outside the key's scope",
            (false, Decision::Deny) => "the bucket policy denies it",
            (false, _) if request.who.scope.read_only => "the key is read-only, or nothing allows it",
            (false, _) => "no role, bucket policy or ACL allows it",
            (true, Decision::Allow) => "the bucket policy allows it",
            (true, _) if request.who.is_administrator() => "the user is an administrator",
            (true, _) if self.is_scoped(request.who)? => "the key's scope grants it",
            (true, _) if bucket.as_ref().is_some_and(|bucket| bucket.is_owned_by(request.who)) => {
                "the user owns the bucket"
            }
            (true, _) if bucket.is_none() => "any such key may do it",
            (true, _) => "an ACL or the ownership of the object allows it",
        };
        Ok((allowed, reason.to_owned(), None))
    }
}
