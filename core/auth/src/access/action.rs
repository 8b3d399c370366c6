//! The actions of S3's service authorization reference, with the ACL permission that each requires.

/// The type of resource that an action applies to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ResourceType {
    /// The node as a whole.
    Service,
    /// A bucket.
    Bucket,
    /// An object, or one of its versions.
    Object,
}

/// The ownership or ACL permission that allows an action when no policy applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AclRequirement {
    /// Any authenticated caller.
    Signed,
    /// Ownership of the bucket.
    BucketOwner,
    /// `READ` on the bucket.
    BucketRead,
    /// `WRITE` on the bucket.
    BucketWrite,
    /// `READ_ACP` on the bucket.
    BucketReadAcp,
    /// `WRITE_ACP` on the bucket.
    BucketWriteAcp,
    /// Ownership of the object or of its bucket.
    EitherOwner,
    /// Being the upload's initiator, or `WRITE` on the bucket.
    Upload,
    /// `READ` on the object.
    ObjectRead,
    /// `READ_ACP` on the object.
    ObjectReadAcp,
    /// `WRITE_ACP` on the object.
    ObjectWriteAcp,
}

/// The access level of an action, which is compared with a key's scope.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AccessLevel {
    /// Reads.
    Read,
    /// Changes the contents of a bucket.
    Write,
    /// Changes permissions.
    ManagePermissions,
    /// Creates or deletes a bucket.
    Administer,
}

macro_rules! actions {
    ($($name:ident: $on:ident, $effect:ident, $need:ident;)*) => {
        /// An action.
        #[allow(missing_docs)] // each is what S3's reference says it is
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        pub enum Action { $($name,)* }

        impl Action {
            /// Every action.
            pub const ALL: &[Self] = &[$(Self::$name),*];

            /// The name in policies, such as `s3:GetObject`.
            pub fn name(self) -> &'static str {
                match self { $(Self::$name => concat!("s3:", stringify!($name)),)* }
            }

            /// The type of resource that an action applies to.
            pub fn resource_type(self) -> ResourceType {
                match self { $(Self::$name => ResourceType::$on,)* }
            }

            /// The access level of an action, which is compared with a key's scope.
            pub fn access_level(self) -> AccessLevel {
                match self { $(Self::$name => AccessLevel::$effect,)* }
            }

            /// The ownership or ACL permission that allows an action when no policy applies.
            pub fn acl_requirement(self) -> AclRequirement {
                match self { $(Self::$name => AclRequirement::$need,)* }
            }
        }
    };
}

actions! {
    AbortMultipartUpload: Object, Write, Upload;
    BypassGovernanceRetention: Object, Write, BucketOwner;
    CreateBucket: Bucket, Administer, Signed;
    CreateBucketMetadataTableConfiguration: Bucket, Write, BucketOwner;
    DeleteBucket: Bucket, Administer, BucketOwner;
    DeleteBucketMetadataTableConfiguration: Bucket, Write, BucketOwner;
    DeleteBucketOwnershipControls: Bucket, ManagePermissions, BucketOwner;
    DeleteBucketPolicy: Bucket, ManagePermissions, BucketOwner;
    DeleteBucketWebsite: Bucket, Write, BucketOwner;
    DeleteObject: Object, Write, BucketWrite;
    DeleteObjectTagging: Object, Write, EitherOwner;
    DeleteObjectVersion: Object, Write, BucketOwner;
    DeleteObjectVersionTagging: Object, Write, EitherOwner;
    GetAccelerateConfiguration: Bucket, Read, BucketOwner;
    GetAnalyticsConfiguration: Bucket, Read, BucketOwner;
    GetBucketAbac: Bucket, Read, BucketOwner;
    GetBucketAcl: Bucket, Read, BucketReadAcp;
    GetBucketCORS: Bucket, Read, BucketOwner;
    GetBucketLocation: Bucket, Read, BucketOwner;
    GetBucketLogging: Bucket, Read, BucketOwner;
    GetBucketMetadataTableConfiguration: Bucket, Read, BucketOwner;
    GetBucketNotification: Bucket, Read, BucketOwner;
    GetBucketObjectLockConfiguration: Bucket, Read, BucketOwner;
    GetBucketOwnershipControls: Bucket, Read, BucketOwner;
    GetBucketPolicy: Bucket, Read, BucketOwner;
    GetBucketPolicyStatus: Bucket, Read, BucketOwner;
    GetBucketPublicAccessBlock: Bucket, Read, BucketOwner;
    GetBucketRequestPayment: Bucket, Read, BucketOwner;
    GetBucketTagging: Bucket, Read, BucketOwner;
    GetBucketVersioning: Bucket, Read, BucketOwner;
    GetBucketWebsite: Bucket, Read, BucketOwner;
    GetEncryptionConfiguration: Bucket, Read, BucketOwner;
    GetIntelligentTieringConfiguration: Bucket, Read, BucketOwner;
    GetInventoryConfiguration: Bucket, Read, BucketOwner;
    GetLifecycleConfiguration: Bucket, Read, BucketOwner;
    GetMetricsConfiguration: Bucket, Read, BucketOwner;
    GetObject: Object, Read, ObjectRead;
    GetObjectAcl: Object, Read, ObjectReadAcp;
    GetObjectAttributes: Object, Read, ObjectRead;
    GetObjectLegalHold: Object, Read, EitherOwner;
    GetObjectRetention: Object, Read, EitherOwner;
    GetObjectTagging: Object, Read, EitherOwner;
    GetObjectTorrent: Object, Read, ObjectRead;
    GetObjectVersion: Object, Read, ObjectRead;
    GetObjectVersionAcl: Object, Read, ObjectReadAcp;
    GetObjectVersionAttributes: Object, Read, ObjectRead;
    GetObjectVersionForReplication: Object, Read, BucketOwner;
    GetObjectVersionTagging: Object, Read, EitherOwner;
    GetObjectVersionTorrent: Object, Read, ObjectRead;
    GetReplicationConfiguration: Bucket, Read, BucketOwner;
    InitiateReplication: Object, Write, BucketOwner;
    ListAllMyBuckets: Service, Read, Signed;
    ListBucket: Bucket, Read, BucketRead;
    ListBucketMultipartUploads: Bucket, Read, BucketRead;
    ListBucketVersions: Bucket, Read, BucketRead;
    ListMultipartUploadParts: Object, Read, Upload;
    ListTagsForResource: Bucket, Read, BucketOwner;
    ObjectOwnerOverrideToBucketOwner: Object, Write, BucketOwner;
    PauseReplication: Bucket, Write, BucketOwner;
    PutAccelerateConfiguration: Bucket, Write, BucketOwner;
    PutAnalyticsConfiguration: Bucket, Write, BucketOwner;
    PutBucketAbac: Bucket, ManagePermissions, BucketOwner;
    PutBucketAcl: Bucket, ManagePermissions, BucketWriteAcp;
    PutBucketCORS: Bucket, Write, BucketOwner;
    PutBucketLogging: Bucket, Write, BucketOwner;
    PutBucketNotification: Bucket, ManagePermissions, BucketOwner;
    PutBucketObjectLockConfiguration: Bucket, ManagePermissions, BucketOwner;
    PutBucketOwnershipControls: Bucket, ManagePermissions, BucketOwner;
    PutBucketPolicy: Bucket, ManagePermissions, BucketOwner;
    PutBucketPublicAccessBlock: Bucket, ManagePermissions, BucketOwner;
    PutBucketRequestPayment: Bucket, Write, BucketOwner;
    PutBucketTagging: Bucket, Write, BucketOwner;
    PutBucketVersioning: Bucket, Write, BucketOwner;
    PutBucketWebsite: Bucket, Write, BucketOwner;
    PutEncryptionConfiguration: Bucket, Write, BucketOwner;
    PutIntelligentTieringConfiguration: Bucket, Write, BucketOwner;
    PutInventoryConfiguration: Bucket, Write, BucketOwner;
    PutLifecycleConfiguration: Bucket, Write, BucketOwner;
    PutMetricsConfiguration: Bucket, Write, BucketOwner;
    PutObject: Object, Write, BucketWrite;
    PutObjectAcl: Object, ManagePermissions, ObjectWriteAcp;
    PutObjectLegalHold: Object, Write, EitherOwner;
    PutObjectRetention: Object, Write, EitherOwner;
    PutObjectTagging: Object, Write, EitherOwner;
    PutObjectVersionAcl: Object, ManagePermissions, ObjectWriteAcp;
    PutObjectVersionTagging: Object, Write, EitherOwner;
    PutReplicationConfiguration: Bucket, Write, BucketOwner;
    ReplicateDelete: Object, Write, BucketOwner;
    ReplicateObject: Object, Write, BucketOwner;
    ReplicateTags: Object, Write, BucketOwner;
    RestoreObject: Object, Write, EitherOwner;
    TagResource: Bucket, Write, BucketOwner;
    UntagResource: Bucket, Write, BucketOwner;
    UpdateBucketMetadataAnnotationTableConfiguration: Bucket, Write, BucketOwner;
    UpdateBucketMetadataInventoryTableConfiguration: Bucket, Write, BucketOwner;
    UpdateBucketMetadataJournalTableConfiguration: Bucket, Write, BucketOwner;
    UpdateObjectEncryption: Object, Write, BucketOwner;
}

impl Action {
    /// The action that applies when a request names a version.
    pub fn versioned(self) -> Self {
        match self {
            Self::GetObject => Self::GetObjectVersion,
            Self::GetObjectAcl => Self::GetObjectVersionAcl,
            Self::GetObjectAttributes => Self::GetObjectVersionAttributes,
            Self::GetObjectTagging => Self::GetObjectVersionTagging,
            Self::GetObjectTorrent => Self::GetObjectVersionTorrent,
            Self::PutObjectAcl => Self::PutObjectVersionAcl,
            Self::PutObjectTagging => Self::PutObjectVersionTagging,
            Self::DeleteObject => Self::DeleteObjectVersion,
            Self::DeleteObjectTagging => Self::DeleteObjectVersionTagging,
            other => other,
        }
    }

    /// [`Self::versioned`] if `version` is given.
    pub fn of(self, version: Option<&str>) -> Self {
        match version {
            Some(_) => self.versioned(),
            None => self,
        }
    }

    /// Whether the result reveals that an object exists. Only callers that may list the bucket may learn that.
    pub fn reveals_existence(self) -> bool {
        self.resource_type() == ResourceType::Object
            && matches!(
                self.acl_requirement(),
                AclRequirement::ObjectRead
                    | AclRequirement::ObjectReadAcp
                    | AclRequirement::ObjectWriteAcp
                    | AclRequirement::EitherOwner
            )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_those_of_s3() {
        assert_eq!(Action::GetObject.name(), "s3:GetObject");
        assert_eq!(Action::GetObject.of(Some("v")), Action::GetObjectVersion);
        assert_eq!(Action::PutObject.of(Some("v")), Action::PutObject);
        let mut names: Vec<_> = Action::ALL.iter().map(|action| action.name()).collect();
        names.dedup();
        assert_eq!(names.len(), Action::ALL.len());
    }
}
