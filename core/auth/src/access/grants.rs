//! Access control lists: canned ACLs, their stored form and their evaluation.

use super::{AclRequirement, Identity};
use stead_event::body::{Grant, Grantee, Permission};

/// A canned access control list, as S3 names it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)] // each is what S3's documentation says it is
pub enum CannedAcl {
    Private,
    PublicRead,
    PublicReadWrite,
    AuthenticatedRead,
    BucketOwnerRead,
    BucketOwnerFullControl,
    LogDeliveryWrite,
    /// Grants read access to EC2. Stead has no such grantee.
    AwsExecRead,
}

impl CannedAcl {
    /// Parses the name that S3 uses.
    pub fn parse(name: &str) -> Option<Self> {
        Some(match name {
            "private" => Self::Private,
            "public-read" => Self::PublicRead,
            "public-read-write" => Self::PublicReadWrite,
            "authenticated-read" => Self::AuthenticatedRead,
            "bucket-owner-read" => Self::BucketOwnerRead,
            "bucket-owner-full-control" => Self::BucketOwnerFullControl,
            "log-delivery-write" => Self::LogDeliveryWrite,
            "aws-exec-read" => Self::AwsExecRead,
            _ => return None,
        })
    }

    /// Expands the ACL for a resource of `owner` in a bucket of `bucket_owner`. S3 ignores the two `bucket-owner` ACLs
    /// on a bucket, and `log-delivery-write` on an object.
    pub fn grants(self, owner: &str, bucket_owner: &str, of_bucket: bool) -> Vec<Grant> {
        let grant = |to, permission| Grant { to, permission };
        let mut grants = vec![grant(Grantee::Canonical(owner.to_owned()), Permission::FullControl)];
        let other = !of_bucket && owner != bucket_owner;
        let to_bucket_owner = || Grantee::Canonical(bucket_owner.to_owned());
        match self {
            Self::PublicRead => grants.push(grant(Grantee::Everyone, Permission::Read)),
            Self::PublicReadWrite => {
                grants.push(grant(Grantee::Everyone, Permission::Read));
                grants.push(grant(Grantee::Everyone, Permission::Write));
            }
            Self::AuthenticatedRead => grants.push(grant(Grantee::Authenticated, Permission::Read)),
            Self::BucketOwnerRead if other => grants.push(grant(to_bucket_owner(), Permission::Read)),
            Self::BucketOwnerFullControl if other => {
                grants.push(grant(to_bucket_owner(), Permission::FullControl));
            }
            Self::LogDeliveryWrite if of_bucket => {
                grants.push(grant(Grantee::LogDelivery, Permission::Write));
                grants.push(grant(Grantee::LogDelivery, Permission::ReadAcp));
            }
            _ => {}
        }
        grants
    }
}

/// The placeholder that stores an empty ACL, because an empty stored list means the default ACL.
fn nobody() -> Grant {
    Grant { to: Grantee::Canonical(String::new()), permission: Permission::ReadAcp }
}

/// Converts an ACL to its stored form. The default, full control for the owner, is stored as an empty list.
pub fn to_stored(grants: Vec<Grant>, owner: &str) -> Vec<Grant> {
    match &grants[..] {
        [] => vec![nobody()],
        [only] if *only == full(owner) => Vec::new(),
        _ => grants,
    }
}

/// The inverse of [`to_stored`].
pub fn from_stored(kept: &[Grant], owner: &str) -> Vec<Grant> {
    match kept {
        [] => vec![full(owner)],
        [only] if *only == nobody() => Vec::new(),
        kept => kept.to_vec(),
    }
}

fn full(owner: &str) -> Grant {
    Grant { to: Grantee::Canonical(owner.to_owned()), permission: Permission::FullControl }
}

/// Whether an ACL grants access to a group of all users or all authenticated users.
pub fn is_public(grants: &[Grant]) -> bool {
    grants.iter().any(is_to_all)
}

fn is_to_all(grant: &Grant) -> bool {
    matches!(grant.to, Grantee::Everyone | Grantee::Authenticated)
}

/// The ACL permission that satisfies a requirement, or `None` if no ACL can.
pub fn permission(need: AclRequirement) -> Option<Permission> {
    Some(match need {
        AclRequirement::BucketRead | AclRequirement::ObjectRead => Permission::Read,
        AclRequirement::BucketWrite | AclRequirement::Upload => Permission::Write,
        AclRequirement::BucketReadAcp | AclRequirement::ObjectReadAcp => Permission::ReadAcp,
        AclRequirement::BucketWriteAcp | AclRequirement::ObjectWriteAcp => Permission::WriteAcp,
        AclRequirement::Signed | AclRequirement::BucketOwner | AclRequirement::EitherOwner => return None,
    })
}

/// Whether a stored ACL grants a permission. The owner may always read and replace the ACL. `private` ignores public
/// grants.
pub fn permits(kept: &[Grant], owner: &str, who: &Identity, wanted: Permission, private: bool) -> bool {
    let signed = |id: &str| !who.is_anonymous() && !id.is_empty() && who.canonical_id == id;
    let owns = signed(owner);
    if owns && (kept.is_empty() || matches!(wanted, Permission::ReadAcp | Permission::WriteAcp)) {
        return true;
    }
    kept.iter().any(|grant| {
        let to = match &grant.to {
            Grantee::Everyone => true,
            Grantee::Authenticated => !who.is_anonymous(),
            Grantee::Canonical(id) => signed(id),
            Grantee::LogDelivery => false,
        };
        to && (grant.permission == Permission::FullControl || grant.permission == wanted)
            && !(private && is_to_all(grant))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(grants: &[Grant]) -> Vec<(String, Permission)> {
        let one = |grant: &Grant| (String::from(grant.to.clone()), grant.permission);
        grants.iter().map(one).collect()
    }

    #[test]
    fn canned_lists_are_those_of_s3() {
        use Permission as P;
        let all = "everyone";
        for (name, of_bucket, more) in [
            ("private", false, &[][..]),
            ("public-read", true, &[(all, P::Read)]),
            ("public-read-write", true, &[(all, P::Read), (all, P::Write)]),
            ("authenticated-read", false, &[("authenticated", P::Read)]),
            ("bucket-owner-read", false, &[("bo", P::Read)]),
            ("bucket-owner-full-control", false, &[("bo", P::FullControl)]),
            ("bucket-owner-full-control", true, &[]),
            ("log-delivery-write", true, &[("log-delivery", P::Write), ("log-delivery", P::ReadAcp)]),
            ("log-delivery-write", false, &[]),
        ] {
            let grants = CannedAcl::parse(name).unwrap().grants("o", "bo", of_bucket);
            let mut expected = vec![("o".to_owned(), P::FullControl)];
            expected.extend(more.iter().map(|(to, p)| ((*to).to_owned(), *p)));
            assert_eq!(shown(&grants), expected, "{name}");
        }
        let own = CannedAcl::BucketOwnerRead.grants("o", "o", false);
        assert_eq!(own.len(), 1, "the owner has it already");
        assert_eq!(CannedAcl::parse("Private"), None);
    }

    #[test]
    fn lists_are_kept_short_and_shown_whole() {
        for grants in [
            Vec::new(),
            CannedAcl::Private.grants("o", "o", false),
            CannedAcl::PublicRead.grants("o", "o", false),
        ] {
            assert_eq!(from_stored(&to_stored(grants.clone(), "o"), "o"), grants);
        }
        assert!(to_stored(CannedAcl::Private.grants("o", "o", false), "o").is_empty());
    }

    #[test]
    fn what_a_list_permits() {
        use Permission as P;
        let (owner, other, nobody) = (Identity::test("o"), Identity::test("x"), Identity::anonymous());
        let grant = |to: &str, permission| Grant { to: Grantee::from(to.to_owned()), permission };
        let only_x = to_stored(vec![grant("x", P::Read)], "o");
        let none = to_stored(Vec::new(), "o");
        let public = CannedAcl::PublicRead.grants("o", "o", false);
        let known = CannedAcl::AuthenticatedRead.grants("o", "o", false);
        let full = vec![grant("x", P::FullControl)];
        for (list, who, wanted, private, expected) in [
            (&Vec::new(), &owner, P::Write, false, true),
            (&Vec::new(), &other, P::Read, false, false),
            (&only_x, &other, P::Read, false, true),
            (&only_x, &other, P::ReadAcp, false, false),
            (&only_x, &owner, P::Read, false, false),
            (&only_x, &owner, P::WriteAcp, false, true),
            (&none, &owner, P::Read, false, false),
            (&none, &owner, P::ReadAcp, false, true),
            (&none, &nobody, P::ReadAcp, false, false),
            (&public, &nobody, P::Read, false, true),
            (&public, &nobody, P::Read, true, false),
            (&public, &nobody, P::Write, false, false),
            (&known, &nobody, P::Read, false, false),
            (&known, &other, P::Read, false, true),
            (&known, &other, P::Read, true, false),
            (&full, &other, P::WriteAcp, true, true),
        ] {
            assert_eq!(permits(list, "o", who, wanted, private), expected, "{list:?} {who:?} {wanted:?}");
        }
    }
}
