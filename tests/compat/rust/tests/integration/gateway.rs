//! Public names of `stead_gateway` at commit `3c48d1b`.

items! { stead_gateway:
    Caller Code Credentials Gateway Identity Limits ListenOptions Listener Metrics ObjectError Objects Peer
    ReadContext SecretBox Service TaskKind WriteContext access blocking codes context identity ipfs listen
    locks metrics objects protocol secrets sigv2 sigv4 tokens
}
fields! { stead_gateway::Caller: identity via }
methods! { stead_gateway::Caller: new }
methods! { stead_gateway::Credentials: find new }
fields! { stead_gateway::Identity: principal access_key canonical_id scope }
methods! { stead_gateway::Identity:
    anonymous check_administer check_administrator check_oversee check_read check_write is_administrator
    is_anonymous is_local is_restricted local may_administer may_oversee may_read may_write secret
}
fields! { stead_gateway::Limits: put_bytes object_bytes part_bytes parts metadata_bytes tags delete_many }
fields! { stead_gateway::ListenOptions:
    name max_connections head_timeout head_bytes idle_timeout body_stall body_rate drain
}
methods! { stead_gateway::ListenOptions: new }
methods! { stead_gateway::Listener: address bind unix }
methods! { stead_gateway::Metrics:
    answered appended connections lifecycle new peer_block power received refused sent set_mesh
    set_probe totals webhook_at webhook_delivered webhook_retried
}
items! { stead_gateway::ObjectError:
    NoSuchBucket NoSuchKey NoSuchVersion Forgotten Marker NoSuchUpload NoSuchAccessKey BucketExists
    BucketNotEmpty AccessKeyExists BucketName KeyTooLong KeyName VersionId TooLarge Invalid Length Md5 Sha256
    Checksum NoTrailer ChecksumText Body Range PartNumber NoSuchPart PartOrder PartTooSmall NoParts
    Precondition Denied ListsOff ListsInUse Policy BucketTaken Locked NotLocking BucketState KeyNeeded
    NotEncrypted WrongKey ConfigChanged LockTaken LockLost NoSuchLock TooManyLocks Full Busy Unavailable
    Behind Rebuilding State LogDamaged Diverged File Damaged Ipfs Internal
}
methods! { stead_gateway::ObjectError: code }
methods! { stead_gateway::Objects: export fenced new publish published_at unpin unpublish }
methods! { stead_gateway::Objects:
    abort_upload complete_upload configure_bucket configure_lock context copy copy_listed copy_part copy_with
    create_bucket create_bucket_with create_key delete delete_bucket delete_many expire grant grant_bucket
    hold put_policy reader retain revoke_key set_config set_keep set_ownership set_public_access_block
    set_quorum set_versioning start_upload start_upload_listed tag
}
fields! { stead_gateway::Peer: remote }
methods! { stead_gateway::Peer: is_local }
methods! { stead_gateway::ReadContext:
    access credentials event_id ipns_key new now peers published set_peers set_published
}
methods! { stead_gateway::SecretBox: new open read seal sign unseal }
methods! { stead_gateway::WriteContext: caught_up leads log new read_only }

items! { stead_gateway::access:
    ADMINISTRATOR ANONYMOUS ANONYMOUS_ID Access Action Ask Belongs BucketAccess Canned Effect Need Object On
    Ownership PublicAccessBlock Users Wanted document grants policy
}
methods! { stead_gateway::access::Access:
    belongs bucket check check_list check_new check_not_denied check_owner existing is_scoped list_of
    list_of_bucket lists new users
}
items! { stead_gateway::access::Action:
    AbortMultipartUpload BypassGovernanceRetention CreateBucket CreateBucketMetadataTableConfiguration
    DeleteBucket DeleteBucketMetadataTableConfiguration DeleteBucketOwnershipControls DeleteBucketPolicy
    DeleteBucketWebsite DeleteObject DeleteObjectTagging DeleteObjectVersion DeleteObjectVersionTagging
    GetAccelerateConfiguration GetAnalyticsConfiguration GetBucketAbac GetBucketAcl GetBucketCORS
    GetBucketLocation GetBucketLogging GetBucketMetadataTableConfiguration GetBucketNotification
    GetBucketObjectLockConfiguration GetBucketOwnershipControls GetBucketPolicy GetBucketPolicyStatus
    GetBucketPublicAccessBlock GetBucketRequestPayment GetBucketTagging GetBucketVersioning GetBucketWebsite
    GetEncryptionConfiguration GetIntelligentTieringConfiguration GetInventoryConfiguration
    GetLifecycleConfiguration GetMetricsConfiguration GetObject GetObjectAcl GetObjectAttributes
    GetObjectLegalHold GetObjectRetention GetObjectTagging GetObjectTorrent GetObjectVersion
    GetObjectVersionAcl GetObjectVersionAttributes GetObjectVersionForReplication GetObjectVersionTagging
    GetObjectVersionTorrent GetReplicationConfiguration InitiateReplication ListAllMyBuckets ListBucket
    ListBucketMultipartUploads ListBucketVersions ListMultipartUploadParts ListTagsForResource
    ObjectOwnerOverrideToBucketOwner PauseReplication PutAccelerateConfiguration PutAnalyticsConfiguration
    PutBucketAbac PutBucketAcl PutBucketCORS PutBucketLogging PutBucketNotification
    PutBucketObjectLockConfiguration PutBucketOwnershipControls PutBucketPolicy PutBucketPublicAccessBlock
    PutBucketRequestPayment PutBucketTagging PutBucketVersioning PutBucketWebsite PutEncryptionConfiguration
    PutIntelligentTieringConfiguration PutInventoryConfiguration PutLifecycleConfiguration
    PutMetricsConfiguration PutObject PutObjectAcl PutObjectLegalHold PutObjectRetention PutObjectTagging
    PutObjectVersionAcl PutObjectVersionTagging PutReplicationConfiguration ReplicateDelete ReplicateObject
    ReplicateTags RestoreObject TagResource UntagResource UpdateBucketMetadataAnnotationTableConfiguration
    UpdateBucketMetadataInventoryTableConfiguration UpdateBucketMetadataJournalTableConfiguration
    UpdateObjectEncryption
}
methods! { stead_gateway::access::Action: ALL effect name need of on versioned }
fields! { stead_gateway::access::Ask: who action bucket key version upload object values }
methods! { stead_gateway::access::Ask: bucket object values version }
fields! { stead_gateway::access::Belongs: owner acl }
fields! { stead_gateway::access::BucketAccess: record owner acl policy block ownership requester_pays }
methods! { stead_gateway::access::BucketAccess: blocks is_owned_by is_public owner_of owns }
items! { stead_gateway::access::Canned:
    Private PublicRead PublicReadWrite AuthenticatedRead BucketOwnerRead BucketOwnerFullControl
    LogDeliveryWrite AwsExecRead
}
methods! { stead_gateway::access::Canned: grants parse }
items! { stead_gateway::access::Effect: Reads Writes Permits Administers }
items! { stead_gateway::access::Need:
    Signed BucketOwner BucketRead BucketWrite BucketReadAcp BucketWriteAcp EitherOwner Upload ObjectRead
    ObjectReadAcp ObjectWriteAcp
}
items! { stead_gateway::access::Object: Unread There Missing }
items! { stead_gateway::access::On: Service Bucket Object }
items! { stead_gateway::access::Ownership: ObjectWriter BucketOwnerPreferred BucketOwnerEnforced }
methods! { stead_gateway::access::Ownership: has_lists name parse }
fields! { stead_gateway::access::PublicAccessBlock:
    block_public_acls ignore_public_acls block_public_policy restrict_public_buckets
}
methods! { stead_gateway::access::Users: administrator has_whole_key id_of knows name_of of }
items! { stead_gateway::access::Wanted: Unsaid Canned Grants }
methods! { stead_gateway::access::Wanted: grants is_idle }

items! { stead_gateway::access::document: ACL OWNERSHIP POLICY PUBLIC_ACCESS_BLOCK REQUEST_PAYMENT }

items! { stead_gateway::access::grants: Canned from_kept is_public permission permits to_kept }

items! { stead_gateway::access::policy: Key POLICY_MAX Policy PolicyError Subject Values Verdict }
fields! { stead_gateway::access::policy::Key: name tag }
methods! { stead_gateway::access::policy::Key: is_of parse }
methods! { stead_gateway::access::policy::Policy: check_keys is_public judge parse permits_lists }
fields! { stead_gateway::access::policy::Subject: id }
items! { stead_gateway::access::policy::Verdict: Deny Allow Silent }

items! { stead_gateway::codes:
    ACCESS_DENIED ADDRESS BAD_CHECKSUM_TEXT BAD_DIGEST BLOCK_DAMAGED BODY BUCKET_EXISTS BUCKET_NAME
    BUCKET_NOT_EMPTY BUCKET_STATE BUSY CLOCK_SKEW CONFIG CONFIG_CHANGED CONFLICT Code DELETE_MARKER DISK_FULL
    DIVERGED EXPIRED FILE FORGOTTEN FORMAT_FILE INTERNAL INTERRUPTED INVALID IPFS_CAR IPFS_CID IPFS_LIMIT
    IPFS_MISMATCH IPFS_MISSING IPFS_NOT_PUBLISHED IPFS_RECORD IPFS_SOURCE IPFS_UNSUPPORTED KEY_FILE KEY_NAME
    LENGTH LISTEN LOCAL_FILE LOCKED LOCK_LOST LOCK_TAKEN LOG_DAMAGED NEWER_FORMAT NOT_EMPTY NOT_RUNNING
    NO_DIRECTORY NO_SUCH_BUCKET NO_SUCH_KEY NO_SUCH_LOCK NO_SUCH_REVISION NO_SUCH_UPLOAD NO_SUCH_VERSION
    OBJECT_KEY OBJECT_LOCKED OWNER PART PART_ORDER PART_TOO_SMALL PRECONDITION Page RAFT_DAMAGED RANGE
    READ_ONLY REBUILDING SECRET_KEY SETTINGS SHUTTING_DOWN SIGNATURE SIGNATURE_FORM SOCKET STATE_DAMAGED TOKEN
    TOO_LARGE UNAVAILABLE UNKNOWN_KEY UNSIGNED USAGE VERSION_ID explain page pages
}
fields! { stead_gateway::codes::Page: code title meaning next }

items! { stead_gateway::context: Limits Parts ReadContext WriteContext }
fields! { stead_gateway::context::Parts:
    tenant node views tail store clock rng tasks space metrics secrets limits
}

items! { stead_gateway::identity: Caller CredentialError Credentials Identity }
items! { stead_gateway::identity::CredentialError: Unknown Sealed View }
methods! { stead_gateway::identity::CredentialError: code }

items! { stead_gateway::ipfs:
    BlockBody Found ImportDone ImportRequest IpfsError LISTING_MAX ListedEntry Node Peers Pieces PublishDone
    PublishedBlocks Walked absent car file follow ipld ipns prefix_of unixfs
}
methods! { stead_gateway::ipfs::BlockBody: ahead ahead_or_nothing first of unsized_empty whole }
fields! { stead_gateway::ipfs::Found: cid bytes node roots met within }
fields! { stead_gateway::ipfs::ImportDone: roots blocks bytes objects position }
fields! { stead_gateway::ipfs::ImportRequest: bucket key partial caller }
items! { stead_gateway::ipfs::IpfsError:
    NotPublished NotACid Unsupported Car Mismatch Missing Limit Source Record
}
methods! { stead_gateway::ipfs::IpfsError: code }
fields! { stead_gateway::ipfs::ListedEntry: name cid total_size }
items! { stead_gateway::ipfs::Node: File Directory Shard Symlink Data Other }
fields! { stead_gateway::ipfs::PublishDone: publication new }
methods! { stead_gateway::ipfs::PublishedBlocks: context entries file get is_public new read size tar walk }
items! { stead_gateway::ipfs::Walked: Found Absent NoEntry }

items! { stead_gateway::ipfs::car: CarPieces Scope Slice frame header }
methods! { stead_gateway::ipfs::car::CarPieces: new }
items! { stead_gateway::ipfs::car::Scope: Block Entity All }
fields! { stead_gateway::ipfs::car::Slice: from to }
methods! { stead_gateway::ipfs::car::Slice: of }

items! { stead_gateway::ipfs::file: DEPTH_MAX FileNode FilePieces file_node node_of }
fields! { stead_gateway::ipfs::file::FileNode: inline children }
methods! { stead_gateway::ipfs::file::FileNode: size }
methods! { stead_gateway::ipfs::file::FilePieces: new }

items! { stead_gateway::ipfs::ipns:
    LIBP2P_KEY RECORD_MAX Record TTL_SECS VALIDITY_SECS key_of name_cid name_of_seed name_text parse_name
    peer_id sign verify
}
fields! { stead_gateway::ipfs::ipns::Record: value until sequence ttl_nanos }

items! { stead_gateway::listen:
    Body BodyError ListenOptions Listener Peer Runtime Service loopback raise_open_files serve
}
methods! { stead_gateway::listen::Body: received }
items! { stead_gateway::listen::BodyError: Stalled TooSlow Interrupted }
fields! { stead_gateway::listen::Runtime: clock tasks metrics }

items! { stead_gateway::locks:
    Fence LOCKS_MAX LeaseKeeper LockRequest LockService TTL_SECONDS WAIT_MAX may_see
}
fields! { stead_gateway::locks::Fence: name token }
methods! { stead_gateway::locks::Fence: parse }
methods! { stead_gateway::locks::LeaseKeeper: left new run }
fields! { stead_gateway::locks::LockRequest: name owner request ttl_s wait }
methods! { stead_gateway::locks::LockService: acquire break_lock held lock release renew }

items! { stead_gateway::metrics:
    Answered CONTENT_TYPE Latency Metrics Peer PowerRound Probe Process Totals UpsFigures process
}
fields! { stead_gateway::metrics::Answered: gateway operation status took }
methods! { stead_gateway::metrics::Latency: median_ms since }
fields! { stead_gateway::metrics::Peer:
    node name connected round_trip sent_bytes received_bytes sent_packets lost_packets
}
fields! { stead_gateway::metrics::PowerRound: watts month_watt_hours upses failed }
fields! { stead_gateway::metrics::Probe: fsyncs term wal_entries }
fields! { stead_gateway::metrics::Process: resident_bytes user_seconds system_seconds }
fields! { stead_gateway::metrics::Totals: requests errors received sent used puts gets }
fields! { stead_gateway::metrics::UpsFigures: source ups on_battery charge runtime }

items! { stead_gateway::objects:
    Algorithm BodyError ByteRange ChecksumSpec CompleteRequest CompletedPart CopyRequest CustomerKey
    DefaultRetention DeleteDone DeleteRequest DeleteTarget ENCRYPTION Expect Expiry GetRequest GrantRequest
    HoldRequest Keep KeyDone KeyRequest Lock LockConfig NewBucket ObjectBody ObjectError Objects Opened
    PartCopyRequest PartDone PartRequest Period Protect PutDone PutRequest Quorum Reader Restriping
    RetainRequest StartRequest TagRequest TrailerValue Verify check_kept checksum keep_wanted quorum_wanted
    rules
}
items! { stead_gateway::objects::Algorithm:
    Crc32 Crc32c Crc64Nvme Sha1 Sha256 Sha512 Md5 XxHash64 XxHash3 XxHash128
}
methods! { stead_gateway::objects::Algorithm: ALL from_header header joins name of width }
items! { stead_gateway::objects::BodyError: TooSlow Interrupted Signature Malformed }
items! { stead_gateway::objects::ByteRange: From Last }
methods! { stead_gateway::objects::ByteRange: resolve }
items! { stead_gateway::objects::ChecksumSpec: Default Compute Expect Trailer }
methods! { stead_gateway::objects::ChecksumSpec: algorithm }
fields! { stead_gateway::objects::CompleteRequest: bucket key upload parts checksum size expect caller }
fields! { stead_gateway::objects::CompletedPart: number etag checksum }
fields! { stead_gateway::objects::CopyRequest:
    source_bucket source_key source_version source_at source_etag bucket key metadata tags lock protect
    source_customer_key as_one expect caller
}
methods! { stead_gateway::objects::CustomerKey: new }
fields! { stead_gateway::objects::DefaultRetention: mode period }
methods! { stead_gateway::objects::DefaultRetention: from }
fields! { stead_gateway::objects::DeleteDone: key version marker position }
fields! { stead_gateway::objects::DeleteRequest: bucket target caller }
fields! { stead_gateway::objects::DeleteTarget: key version expect bypass }
fields! { stead_gateway::objects::Expiry: key version current rule }
fields! { stead_gateway::objects::GetRequest: who bucket key version at range }
fields! { stead_gateway::objects::GrantRequest: bucket key version list caller }
fields! { stead_gateway::objects::HoldRequest: bucket key version hold caller }
fields! { stead_gateway::objects::KeyDone: access_key secret_key canonical_id name position }
fields! { stead_gateway::objects::KeyRequest: name scope given }
fields! { stead_gateway::objects::Lock: retention hold }
fields! { stead_gateway::objects::LockConfig: default }
fields! { stead_gateway::objects::NewBucket: locks list ownership documents }
methods! { stead_gateway::objects::ObjectBody: remaining take_small }
fields! { stead_gateway::objects::Opened: range size body }
fields! { stead_gateway::objects::PartCopyRequest:
    part source_bucket source_key source_version source_etag source_customer_key range
}
fields! { stead_gateway::objects::PartDone: cid etag size position at checksum encrypted }
fields! { stead_gateway::objects::PartRequest: bucket key upload number customer_key caller }
items! { stead_gateway::objects::Period: Days Years }
items! { stead_gateway::objects::Protect: AsBucket Node Customer }
fields! { stead_gateway::objects::PutDone: cid etag size position event at version checksum encrypted }
fields! { stead_gateway::objects::PutRequest: bucket key headers metadata tags lock protect expect caller }
methods! { stead_gateway::objects::Reader:
    body body_with check_key context get head lock_config new require_lock
}
methods! { stead_gateway::objects::Restriping: pass run }
fields! { stead_gateway::objects::RetainRequest: bucket key version retention bypass caller }
fields! { stead_gateway::objects::StartRequest:
    bucket key headers metadata tags lock protect checksum_algorithm checksum_composite caller
}
fields! { stead_gateway::objects::TagRequest: bucket key version tags caller }
fields! { stead_gateway::objects::Verify: content_length md5 sha256 checksum }

items! { stead_gateway::objects::checksum: Algorithm ChecksumSpec TrailerValue UnknownAlgorithm Verify }

items! { stead_gateway::objects::rules: KEY_MAX bucket key }

items! { stead_gateway::protocol: Gateway }

items! { stead_gateway::secrets: SecretBox SecretError }
items! { stead_gateway::secrets::SecretError: File Malformed Unopened }

items! { stead_gateway::sigv2:
    Claim MAX_AHEAD PresignError header_name is_own is_presigned parse query_pairs verify verify_text
}
fields! { stead_gateway::sigv2::Claim: access_key }
items! { stead_gateway::sigv2::PresignError:
    Incomplete NotATime TooFarAhead Expired Repeated Unsigned Mismatch
}

items! { stead_gateway::sigv4:
    AuthError Claim MAX_SKEW Signable Signer SigningKeys UNSIGNED_PAYLOAD parse verify verify_text
}
items! { stead_gateway::sigv4::AuthError: Missing Malformed Skewed Expired UnknownKey Mismatch }
methods! { stead_gateway::sigv4::AuthError: code }
fields! { stead_gateway::sigv4::Claim:
    access_key date region service signed_headers signature at expires_secs payload
}
fields! { stead_gateway::sigv4::Signable: method path query headers }
methods! { stead_gateway::sigv4::Signer: for_service new presign sign }
methods! { stead_gateway::sigv4::SigningKeys: new }

items! { stead_gateway::tokens: TokenError holder issue }
items! { stead_gateway::tokens::TokenError: Forged Expired Key Scope }
methods! { stead_gateway::tokens::TokenError: code }

// Generic methods that must accept their released argument types.
const _: fn(&stead_gateway::Metrics, &stead_gateway::ReadContext) -> String = stead_gateway::Metrics::render;
const _: fn(stead_gateway::Objects) -> stead_gateway::locks::LockService =
    stead_gateway::locks::LockService::new;
