//! The reason for a decision, in words.

use super::policy::Decision;
use super::{Access, AccessRequest, AclRequirement, ObjectState, RoleDecision};
use crate::ObjectError;

impl std::fmt::Display for RoleDecision<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        if let Some(action) = self.lacks {
            return write!(f, "it belongs to a workload, on which no role allows {action}");
        }

        let verb = if self.allows { "allows" } else { "denies" };
        write!(f, "statement {} of role {} {verb} it", self.statement + 1, self.role)
    }
}

impl Access {
    fn describe_obstacle(&self, bucket: &str, key: &str) -> Result<String, ObjectError> {
        let reason = format!("the permissions of {bucket}/{key} deny it");
        let permissions = self.file_rules(bucket)?.map(|rules| rules.existing(key)).transpose()?.flatten();
        let Some(permissions) = permissions else {
            return Ok(reason);
        };

        let owner = match (permissions.owner(), permissions.uid()) {
            (Some(uid), _) => {
                let name = self.users()?.name_of_uid(uid).map_or_else(|| uid.to_string(), str::to_owned);
                if permissions.has_known_owner() { name } else { format!("unknown, closed by {name}") }
            }
            (None, Some(uid)) => format!("{uid}, which is not a user"),
            (None, None) => "unknown".to_owned(),
        };
        let acl = if permissions.has_acl() { " with an ACL" } else { "" };
        let unknown = if permissions.refuses_unknown() {
            "; they refuse an id that is not mapped to a user or group"
        } else {
            ""
        };
        Ok(format!("{reason} (mode {:04o}{acl}, owner {owner}{unknown})", permissions.mode()))
    }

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
        let object = if is_missing { ObjectState::Missing } else { request.object };
        if let Some(key) = self.file_obstacle(&AccessRequest { object, ..*request })? {
            let unbound = request.who.without_file_permissions();
            if self.explain(&AccessRequest { who: &unbound, ..*request })?.0 {
                return Ok((false, self.describe_obstacle(request.bucket, &key)?, None));
            }
        }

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
