//! Condition keys, and the actions that they apply to.

use super::principal;
use crate::access::{Action, ResourceType, Users};
use std::borrow::Cow;

/// Every key that some request here has. Those that end in `/` go on with a tag's name.
const KNOWN: &[&str] = &[
    "aws:CurrentTime",
    "aws:EpochTime",
    "aws:PrincipalAccount",
    "aws:PrincipalArn",
    "aws:PrincipalIsAWSService",
    "aws:PrincipalType",
    "aws:Referer",
    "aws:RequestedRegion",
    "aws:ResourceAccount",
    "aws:SecureTransport",
    "aws:SourceIp",
    "aws:UserAgent",
    "aws:ViaAWSService",
    "aws:userid",
    "aws:username",
    "s3:ExistingObjectTag/",
    "s3:LocationConstraint",
    "s3:ObjectCreationOperation",
    "s3:RequestObjectTag/",
    "s3:RequestObjectTagKeys",
    "s3:ResourceAccount",
    "s3:VersionId",
    "s3:authType",
    "s3:delimiter",
    "s3:if-match",
    "s3:if-none-match",
    "s3:max-keys",
    "s3:object-lock-legal-hold",
    "s3:object-lock-mode",
    "s3:object-lock-remaining-retention-days",
    "s3:object-lock-retain-until-date",
    "s3:prefix",
    "s3:signatureAge",
    "s3:signatureversion",
    "s3:x-amz-acl",
    "s3:x-amz-content-sha256",
    "s3:x-amz-copy-source",
    "s3:x-amz-grant-full-control",
    "s3:x-amz-grant-read",
    "s3:x-amz-grant-read-acp",
    "s3:x-amz-grant-write",
    "s3:x-amz-grant-write-acp",
    "s3:x-amz-metadata-directive",
    "s3:x-amz-object-ownership",
    "s3:x-amz-server-side-encryption",
    "s3:x-amz-server-side-encryption-aws-kms-key-id",
    "s3:x-amz-server-side-encryption-customer-algorithm",
    "s3:x-amz-storage-class",
    "s3:x-amz-website-redirect-location",
];

/// Documented keys that no request has, because they describe AWS features such as VPCs, organizations, access points
/// and IAM roles. As in AWS, conditions treat them as missing.
const ABSENT: &[&str] = &[
    "aws:AssumedRoot",
    "aws:CalledVia",
    "aws:CalledViaFirst",
    "aws:CalledViaLast",
    "aws:ChatbotSourceArn",
    "aws:Ec2InstanceSourcePrivateIPv4",
    "aws:Ec2InstanceSourceVpc",
    "aws:FederatedProvider",
    "aws:MultiFactorAuthAge",
    "aws:MultiFactorAuthPresent",
    "aws:PrincipalOrgID",
    "aws:PrincipalOrgPaths",
    "aws:PrincipalServiceName",
    "aws:PrincipalServiceNamesList",
    "aws:PrincipalTag/",
    "aws:RequestTag/",
    "aws:ResourceOrgID",
    "aws:ResourceOrgPaths",
    "aws:ResourceTag/",
    "aws:SourceAccount",
    "aws:SourceArn",
    "aws:SourceIdentity",
    "aws:SourceOrgID",
    "aws:SourceOrgPaths",
    "aws:SourceOwner",
    "aws:SourceVpc",
    "aws:SourceVpcArn",
    "aws:SourceVpce",
    "aws:TagKeys",
    "aws:TokenIssueTime",
    "aws:VpcSourceIp",
    "aws:VpceAccount",
    "aws:VpceOrgID",
    "aws:VpceOrgPaths",
    "s3:AccessGrantsInstanceArn",
    "s3:AccessPointNetworkOrigin",
    "s3:AccessPointTag/",
    "s3:BucketTag/",
    "s3:DataAccessPointAccount",
    "s3:DataAccessPointArn",
    "s3:InventoryAccessibleOptionalFields",
    "s3:TlsVersion",
    "s3:destinationRegion",
    "s3:isReplicationPauseRequest",
    "s3:x-amz-bucket-namespace",
];

/// One condition key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Key {
    /// The documented name, without the tag: `s3:prefix`, `s3:ExistingObjectTag/`.
    pub name: &'static str,
    /// The tag's name, of a key that ends in `/`.
    pub tag: Option<String>,
}

impl Key {
    /// Parses a key, ignoring case except in the tag name. Returns `None` for an unknown key.
    pub fn parse(text: &str) -> Option<Self> {
        let (name, tag) = match text.split_once('/') {
            Some((_, "")) => return None,
            Some((name, tag)) => (&text[..=name.len()], Some(tag.to_owned())),
            None => (text, None),
        };
        let mut all = KNOWN.iter().chain(ABSENT);
        let known = all.find(|known| known.eq_ignore_ascii_case(name))?;
        Some(Self { name: known, tag })
    }

    /// Normalizes an operand to the form of the request's value. A copy source loses its leading slash, and a principal
    /// becomes its ARN.
    pub(super) fn plain<'a>(&self, operand: &'a str, users: &Users) -> Cow<'a, str> {
        match self.name {
            "s3:x-amz-copy-source" => operand.strip_prefix('/').unwrap_or(operand).into(),
            "aws:PrincipalArn" => principal::arn(operand, users).map_or(operand.into(), Cow::from),
            _ => operand.into(),
        }
    }

    /// Whether the key refers to an ACL header.
    fn is_acl_header(&self) -> bool {
        self.name == "s3:x-amz-acl" || self.name.starts_with("s3:x-amz-grant-")
    }

    /// The keys of all ACL headers.
    pub(super) fn acl_headers() -> impl Iterator<Item = Self> {
        let all = KNOWN.iter().copied().map(|name| Self { name, tag: None });
        all.filter(Self::is_acl_header)
    }

    /// Whether requests for an action have it, by S3's service authorization reference. A key that is not named
    /// here belongs to every action.
    pub fn is_of(&self, action: Action) -> bool {
        use Action as A;
        let puts = matches!(action, A::PutObject | A::BypassGovernanceRetention);
        let of_object =
            |end: &str| action.resource_type() == ResourceType::Object && action.name().ends_with(end);
        match self.name {
            "s3:prefix" | "s3:delimiter" | "s3:max-keys" => {
                matches!(action, A::ListBucket | A::ListBucketVersions)
            }
            "s3:VersionId" => action.name().contains("ObjectVersion"),
            "s3:ExistingObjectTag/" => {
                matches!(action, A::GetObject | A::GetObjectVersion)
                    || ["Acl", "Attributes", "Tagging"].into_iter().any(of_object)
            }
            "s3:RequestObjectTag/" | "s3:RequestObjectTagKeys" => {
                puts || matches!(action, A::PutObjectTagging | A::PutObjectVersionTagging)
            }
            _ if self.is_acl_header() => {
                let lists = [A::PutObjectAcl, A::PutObjectVersionAcl, A::PutBucketAcl, A::CreateBucket];
                puts || lists.contains(&action)
            }
            "s3:x-amz-storage-class" => puts || matches!(action, A::PutObjectAcl | A::PutObjectVersionAcl),
            "s3:x-amz-copy-source" | "s3:x-amz-metadata-directive" | "s3:x-amz-website-redirect-location" => {
                puts
            }
            "s3:x-amz-server-side-encryption"
            | "s3:x-amz-server-side-encryption-aws-kms-key-id"
            | "s3:x-amz-server-side-encryption-customer-algorithm" => puts || action == A::ReplicateObject,
            "s3:object-lock-legal-hold" => matches!(action, A::PutObject | A::PutObjectLegalHold),
            "s3:object-lock-mode"
            | "s3:object-lock-remaining-retention-days"
            | "s3:object-lock-retain-until-date" => matches!(action, A::PutObject | A::PutObjectRetention),
            "s3:if-match" => matches!(action, A::PutObject | A::DeleteObject),
            "s3:if-none-match" | "s3:ObjectCreationOperation" => action == A::PutObject,
            "s3:LocationConstraint" | "s3:x-amz-object-ownership" => action == A::CreateBucket,
            _ => true,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_known_in_any_case() {
        let key = Key::parse("AWS:sourceip").unwrap();
        assert_eq!((key.name, key.tag), ("aws:SourceIp", None));
        let key = Key::parse("s3:existingobjecttag/Team/A").unwrap();
        assert_eq!((key.name, key.tag.as_deref()), ("s3:ExistingObjectTag/", Some("Team/A")));
        for unknown in [
            "",
            "s3:",
            "s3:ExistingObjectTag",
            "s3:ExistingObjectTag/",
            "s3:prefix/x",
            "aws:PrincipalTag",
            "aws:NobodyKnowsThis",
        ] {
            assert_eq!(Key::parse(unknown), None, "{unknown}");
        }
    }

    #[test]
    fn what_is_written_in_several_ways_is_the_same() {
        let users = Users::table(&[("ana", "a1")]);
        for (key, operand, plain) in [
            ("s3:x-amz-copy-source", "/photos/a", "photos/a"),
            ("s3:x-amz-copy-source", "photos/a", "photos/a"),
            ("s3:prefix", "/a", "/a"),
            ("aws:PrincipalArn", "arn:aws:iam::123456789012:user/ana", "arn:aws:iam:::user/ana"),
            ("aws:PrincipalArn", "arn:aws:iam::a1:root", "arn:aws:iam:::user/ana"),
            ("aws:PrincipalArn", "arn:aws:iam::123456789012:user/a*", "arn:aws:iam:::user/a*"),
            ("aws:PrincipalArn", "arn:aws:iam::*:user/ana", "arn:aws:iam::*:user/ana"),
            ("aws:PrincipalArn", "arn:aws:iam:::user/${aws:username}", "arn:aws:iam:::user/${aws:username}"),
            ("aws:PrincipalArn", "ana", "ana"),
        ] {
            assert_eq!(Key::parse(key).unwrap().plain(operand, &users), plain, "{key}");
        }
    }

    #[test]
    fn actions_have_their_own_keys() {
        use Action as A;
        for (key, has, lacks) in [
            ("s3:prefix", A::ListBucketVersions, A::ListBucketMultipartUploads),
            ("s3:VersionId", A::GetObjectVersionAcl, A::GetObjectAcl),
            ("s3:ExistingObjectTag/a", A::DeleteObjectVersionTagging, A::DeleteObject),
            ("s3:RequestObjectTag/a", A::PutObjectTagging, A::GetObject),
            ("s3:x-amz-acl", A::PutBucketAcl, A::GetObject),
            ("s3:x-amz-server-side-encryption", A::PutObject, A::DeleteObject),
            ("s3:object-lock-mode", A::PutObjectRetention, A::PutObjectLegalHold),
            ("s3:if-match", A::DeleteObject, A::DeleteObjectVersion),
            ("s3:if-none-match", A::PutObject, A::DeleteObject),
        ] {
            let key = Key::parse(key).unwrap();
            assert!(key.is_of(has) && !key.is_of(lacks), "{key:?}");
        }
        for every in ["aws:SourceIp", "s3:authType", "s3:signatureAge"] {
            let key = Key::parse(every).unwrap();
            assert!(A::ALL.iter().all(|action| key.is_of(*action)), "{every}");
        }
    }
}
