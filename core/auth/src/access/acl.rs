//! The owner and the ACL of new objects and buckets.

use super::{Access, BucketAccess, CannedAcl, Ownership, grants};
use crate::{Identity, ObjectError};
use stead_event::body::{Grant, Grantee, Permission};

/// The ACL that a request specifies.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum AclSpec {
    /// The request has no ACL, so the owner gets full control.
    #[default]
    Unspecified,
    /// A canned list.
    Canned(CannedAcl),
    /// These grants, and no others.
    Grants(Vec<Grant>),
}

impl AclSpec {
    /// Expands it into grants.
    pub fn grants(&self, owner: &str, bucket_owner: &str, of_bucket: bool) -> Vec<Grant> {
        match self {
            Self::Unspecified => CannedAcl::Private.grants(owner, bucket_owner, of_bucket),
            Self::Canned(canned) => canned.grants(owner, bucket_owner, of_bucket),
            Self::Grants(grants) => grants.clone(),
        }
    }

    /// Whether it gives the bucket's owner full control.
    fn is_for_owner(&self, bucket_owner: &str) -> bool {
        match self {
            Self::Unspecified => false,
            Self::Canned(canned) => *canned == CannedAcl::BucketOwnerFullControl,
            Self::Grants(grants) => grants.iter().any(|grant| {
                grant.permission == Permission::FullControl
                    && matches!(&grant.to, Grantee::Canonical(id) if id == bucket_owner)
            }),
        }
    }

    /// Whether it grants access to anyone besides the owners of the object and the bucket.
    pub(super) fn opens(&self, owner: &str, bucket_owner: &str) -> bool {
        let grants = self.grants(owner, bucket_owner, false);
        let own = |to: &Grantee| matches!(to, Grantee::Canonical(id) if id == owner || id == bucket_owner);
        !grants.iter().all(|grant| own(&grant.to))
    }

    /// Whether a bucket with ACLs disabled accepts it, because it changes nothing there.
    pub fn is_valid_without_acls(&self, bucket_owner: &str) -> bool {
        match self {
            Self::Unspecified => true,
            Self::Canned(_) => self.is_for_owner(bucket_owner),
            Self::Grants(grants) => grants.len() == 1 && self.is_for_owner(bucket_owner),
        }
    }
}

/// An object's owner and ACL, in the form that events record.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ObjectAcl {
    /// The owner's canonical id, or `None` for the bucket's owner.
    pub owner: Option<String>,
    /// The ACL in its stored form.
    pub acl: Vec<Grant>,
}

impl Access {
    /// The owner and the ACL of an object that `who` creates.
    ///
    /// # Errors
    /// [`ObjectError::NoSuchBucket`], [`ObjectError::AclsDisabled`], or [`ObjectError::Denied`] if the ACL is public
    /// and Block Public Access forbids that.
    pub fn new_object_acl(
        &self,
        who: &Identity,
        bucket: &str,
        spec: &AclSpec,
    ) -> Result<ObjectAcl, ObjectError> {
        if who.is_local() && *spec == AclSpec::Unspecified {
            return Ok(ObjectAcl::default());
        }
        let known = self.existing(bucket)?;
        let owner = self.owner_of_new(who, &known, spec)?;
        let acl = self.object_acl(who, bucket, &known, owner.as_deref(), spec)?;
        Ok(ObjectAcl { owner, acl })
    }

    /// The stored ACL for an object of `owner`, where `None` is the bucket's owner. Fails like
    /// [`Self::new_object_acl`].
    pub fn object_acl(
        &self,
        who: &Identity,
        name: &str,
        bucket: &BucketAccess,
        owner: Option<&str>,
        spec: &AclSpec,
    ) -> Result<Vec<Grant>, ObjectError> {
        if !bucket.effective_ownership().has_acls() {
            return match spec.is_valid_without_acls(&bucket.owner) {
                true => Ok(Vec::new()),
                false => Err(ObjectError::AclsDisabled(name.to_owned())),
            };
        }
        let owner = owner.unwrap_or(&bucket.owner);
        let grants = spec.grants(owner, &bucket.owner, false);
        refuse_public(who, name, bucket, &grants)?;
        Ok(grants::to_stored(grants, owner))
    }

    /// The stored ACL for a bucket. Fails like [`Self::new_object_acl`].
    pub fn bucket_acl(
        &self,
        who: &Identity,
        name: &str,
        bucket: &BucketAccess,
        spec: &AclSpec,
    ) -> Result<Vec<Grant>, ObjectError> {
        if !bucket.effective_ownership().has_acls() {
            return match spec.is_valid_without_acls(&bucket.owner) {
                true => Ok(Vec::new()),
                false => Err(ObjectError::AclsDisabled(name.to_owned())),
            };
        }
        let grants = spec.grants(&bucket.owner, &bucket.owner, true);
        refuse_public(who, name, bucket, &grants)?;
        Ok(grants::to_stored(grants, &bucket.owner))
    }

    fn owner_of_new(
        &self,
        who: &Identity,
        bucket: &BucketAccess,
        spec: &AclSpec,
    ) -> Result<Option<String>, ObjectError> {
        let of_bucket = who.is_local() || who.rights().is_some()
            || bucket.is_owned_by(who)
            || match bucket.effective_ownership() {
                Ownership::BucketOwnerEnforced => true,
                // Only the canned ACL transfers ownership. The equivalent explicit grants do not.
                Ownership::BucketOwnerPreferred => {
                    *spec == AclSpec::Canned(CannedAcl::BucketOwnerFullControl)
                }
                Ownership::ObjectWriter => false,
            }
            // A key that is scoped to this bucket writes on behalf of the bucket's owner.
            || (who.is_restricted() && self.is_scoped_in(who, &*self.users()?));
        Ok((!of_bucket).then(|| who.canonical_id.clone()))
    }
}

fn refuse_public(
    who: &Identity,
    name: &str,
    bucket: &BucketAccess,
    acl: &[Grant],
) -> Result<(), ObjectError> {
    if bucket.public_access_block().block_public_acls && grants::is_public(acl) {
        return Err(ObjectError::Denied {
            who: who.principal.0.clone(),
            what: "grant public access in".into(),
            on: name.to_owned(),
        });
    }
    Ok(())
}
