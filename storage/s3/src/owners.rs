//! The owners and initiators in response documents.

use crate::acl;
use crate::errors;
use crate::facts::ConditionValues;
use crate::service::S3Gateway;
use s3s::S3Result;
use s3s::dto::{Initiator, Owner};
use std::sync::Arc;
use stead_auth::access::{ANONYMOUS, ANONYMOUS_ID, AclSpec, BucketAccess, Users};
use stead_event::Principal;

/// Resolves the owners of a bucket's contents.
pub struct Owners {
    users: Arc<Users>,
    bucket: Arc<BucketAccess>,
}

impl Owners {
    /// The owner of an object, given the owner in its record.
    pub fn of(&self, owner: Option<&str>) -> Owner {
        acl::owner(self.bucket.owner_of(owner), &self.users)
    }

    /// The owner of a delete marker is its creator. As for objects, a key that is scoped to the bucket acts for the
    /// bucket's owner.
    pub fn of_marker(&self, actor: &Principal) -> Owner {
        let id = match actor.0.as_str() {
            ANONYMOUS => Some(ANONYMOUS_ID),
            name => self.users.id_of(name).filter(|id| self.users.has_unrestricted_key(id)),
        };
        self.of(id)
    }

    /// The initiator of an upload.
    pub fn initiator(&self, actor: &Principal) -> Initiator {
        let id = self.users.id_of(&actor.0).unwrap_or(&self.bucket.owner);
        Initiator { display_name: Some(actor.0.clone()), id: Some(id.to_owned()) }
    }
}

impl S3Gateway {
    /// The users of this node.
    pub(crate) fn users(&self) -> S3Result<Arc<Users>> {
        self.context().access().users().map_err(errors::from_object)
    }

    /// The access configuration of an existing bucket.
    pub(crate) fn access_of(&self, bucket: &str) -> S3Result<Arc<BucketAccess>> {
        self.context().access().existing(bucket).map_err(errors::from_object)
    }

    /// The owners in an existing bucket.
    pub(crate) fn owners(&self, bucket: &str) -> S3Result<Owners> {
        Ok(Owners { users: self.users()?, bucket: self.access_of(bucket)? })
    }

    /// The ACL that a request's headers specify.
    pub(crate) fn requested_acl(&self, facts: &ConditionValues<'_>) -> S3Result<AclSpec> {
        match acl::has_acl_headers(facts) {
            true => acl::in_headers(facts, &*self.users()?),
            false => Ok(AclSpec::Unspecified),
        }
    }
}
