//! Decides whether bucket policies, S3 ACLs or roles give an object more readers in one place than in another.

use super::policy::{Policy, Reader, Terms};
use super::{Access, AccessRequest, Action, PublicAccessBlock, Users, grants};
use crate::{Identity, ObjectError};
use stead_event::TextMap;
use stead_view::ObjectRecord;

/// A key, with the documents that its bucket has or had.
#[derive(Clone, PartialEq)]
pub struct Place {
    /// The bucket.
    pub bucket: String,
    /// The key.
    pub key: String,
    /// The bucket policy.
    pub policy: Option<String>,
    /// The Block Public Access settings.
    pub block: Option<String>,
}

/// The parsed form of a [`Place`].
struct Rules {
    resource: String,
    policy: Option<Policy>,
    block: PublicAccessBlock,
}

impl Place {
    /// Whether the other has the same bucket and key.
    pub fn has_path_of(&self, other: &Self) -> bool {
        self.bucket == other.bucket && self.key == other.key
    }

    /// `None` if a document does not parse. Nobody can read the object then.
    fn rules(&self, users: &Users) -> Option<Rules> {
        let policy = self.policy.as_deref().map(|text| Policy::parse(text, &self.bucket, users));
        let block = self.block.as_deref().map(serde_json::from_str::<PublicAccessBlock>);
        Some(Rules {
            resource: format!("{}/{}", self.bucket, self.key),
            policy: policy.transpose().ok()?,
            block: block.transpose().ok()?.unwrap_or_default(),
        })
    }
}

impl Rules {
    fn terms(&self, reader: &Reader<'_>) -> Terms<'_> {
        let Some(policy) = &self.policy else {
            return Terms::default();
        };

        let mut terms = policy.terms(reader, &self.resource);
        if self.block.restrict_public_buckets && policy.is_public() {
            terms.drop_grants();
        }
        terms
    }
}

impl Access {
    /// Whether the bucket policy, or an object's ACL, may let somebody read the object at `to` who could not at `from`.
    pub fn documents_add_readers(
        &self,
        from: &Place,
        to: &Place,
        record: &ObjectRecord,
    ) -> Result<bool, ObjectError> {
        if from == to {
            return Ok(false);
        }
        let users = self.users()?;
        let Some(after) = to.rules(&users) else {
            return Ok(false);
        };
        let Some(before) = from.rules(&users) else {
            return Ok(true);
        };

        if grants::is_public(&record.acl)
            && before.block.ignore_public_acls
            && !after.block.ignore_public_acls
        {
            return Ok(true);
        }
        if before.policy.is_none() && after.policy.is_none() {
            return Ok(false);
        }

        // Roles include the history of a key, so removing a denial has already given them the object at its own path.
        let has_roles = !from.has_path_of(to);
        Ok(users.all().map(Some).chain([None]).any(|user| {
            let reader = Reader { user, tags: &record.tags };
            after.terms(&reader).exceed(&before.terms(&reader), has_roles && user.is_some())
        }))
    }

    /// Whether a user's roles let it read an object at `to`, but not at `from`.
    pub fn roles_add_reader(&self, who: &Identity, from: &Place, to: &Place, tags: &TextMap) -> bool {
        let reads = |place: &Place| {
            let request = AccessRequest::object(who, Action::GetObject, &place.bucket, &place.key);
            self.role_decision(&request, "", Some(tags)).is_some_and(|ruling| ruling.allows)
        };
        who.rights().is_some_and(|rights| !rights.has_only_folders()) && reads(to) && !reads(from)
    }
}
