//! Public names of `stead_event` at commit `3c48d1b`.

items! { stead_event:
    Body ChainError ChainHead Cid Event EventError EventId IdentError Ipld Migrate MigrateError NodeId
    Position Principal Tenant TextMap Timestamp Via body chain cids event ident migrate timestamp
}
items! { stead_event::Body:
    BucketCreated BucketDeleted BucketVersioned BucketConfigured ObjectPut ObjectDeleted ObjectTagged
    ObjectGranted ObjectRetained ObjectHeld ObjectStriped UploadStarted UploadPart UploadAborted KeyCreated
    KeyRevoked LockAcquired LockReleased ConfigSet NodeStarted LogSealed IpfsPublished IpfsUnpublished
    IpfsRooted IpfsPinned IpfsUnpinned Ext
}
methods! { stead_event::Body: KINDS check kind stream }
items! { stead_event::ChainError: Line Position Broken }
fields! { stead_event::ChainHead: seq cid }
methods! { stead_event::ChainHead: follow }
fields! { stead_event::Event: actor at body cause correlation id node prev seq stream }
methods! { stead_event::Event: from_canonical_line from_line to_line }
items! { stead_event::EventError: Malformed NotCanonical TooNew UnknownKind }
methods! { stead_event::EventId: as_bytes new }
items! { stead_event::MigrateError: TooNew Malformed }
methods! { stead_event::NodeId: from_public_key public_key short short_of }
methods! { stead_event::Principal: node }
methods! { stead_event::Tenant: as_str main system }
methods! { stead_event::Timestamp: as_micros as_secs from_micros plus_secs to_datetime }
fields! { stead_event::Via: protocol remote agent request }

items! { stead_event::body:
    Body BucketConfigured BucketCreated BucketDeleted BucketVersioned Checksum ConfigSet Encryption Ext Grant
    Grantee IpfsPinned IpfsPublished IpfsRooted IpfsUnpinned IpfsUnpublished KeyCreated KeyHolder KeyRevoked
    LockAcquired LockEnd LockMode LockReleased LogSealed NodeStarted ObjectDeleted ObjectGranted ObjectHeld
    ObjectPut ObjectRetained ObjectStriped ObjectTagged Part Permission Retention Scope UploadAborted
    UploadPart UploadStarted Versioning Via
}
fields! { stead_event::body::BucketConfigured: bucket name document via }
fields! { stead_event::body::BucketCreated: bucket owner via }
fields! { stead_event::body::BucketDeleted: bucket via }
fields! { stead_event::body::BucketVersioned: bucket state via }
fields! { stead_event::body::Checksum: algorithm composite value }
fields! { stead_event::body::ConfigSet: document message revision via }
fields! { stead_event::body::Encryption: check holder salt }
fields! { stead_event::body::Ext: body owner version }
fields! { stead_event::body::Grant: permission to }
items! { stead_event::body::Grantee: Canonical Everyone Authenticated LogDelivery }
fields! { stead_event::body::IpfsPinned: bucket cid key partial via }
fields! { stead_event::body::IpfsPublished: bucket ipns prefix sealed_seed via }
fields! { stead_event::body::IpfsRooted: bucket cid position prefix sequence }
fields! { stead_event::body::IpfsUnpinned: bucket cid key via }
fields! { stead_event::body::IpfsUnpublished: bucket prefix via }
fields! { stead_event::body::KeyCreated: access_key canonical_id name scope sealed_secret via }
items! { stead_event::body::KeyHolder: Node Customer }
fields! { stead_event::body::KeyRevoked: access_key via }
fields! { stead_event::body::LockAcquired: name owner user request ttl_s via }
items! { stead_event::body::LockEnd: Released Expired Broken }
items! { stead_event::body::LockMode: Governance Compliance }
fields! { stead_event::body::LockReleased: name token why via }
fields! { stead_event::body::LogSealed: cid first head last node signature signed_at size tenant }
fields! { stead_event::body::NodeStarted: node release }
fields! { stead_event::body::ObjectDeleted: bucket bypass key version via }
fields! { stead_event::body::ObjectGranted: acl bucket key version via }
fields! { stead_event::body::ObjectHeld: bucket hold key version via }
fields! { stead_event::body::ObjectPut:
    acl bucket checksum cid encryption etag headers hold key metadata owner parts retention size stripes
    source tags upload via
}
fields! { stead_event::body::ObjectRetained: bucket bypass key retention version via }
fields! { stead_event::body::ObjectStriped: bucket cid key stripes version via }
fields! { stead_event::body::ObjectTagged: bucket key tags version via }
fields! { stead_event::body::Part: number salt size checksum }
items! { stead_event::body::Permission: FullControl Read Write ReadAcp WriteAcp }
fields! { stead_event::body::Retention: mode until }
methods! { stead_event::body::Retention: binds }
fields! { stead_event::body::Scope: read_only buckets }
fields! { stead_event::body::UploadAborted: bucket key upload via }
fields! { stead_event::body::UploadPart: bucket checksum cid etag key number salt size stripes upload via }
fields! { stead_event::body::UploadStarted:
    acl bucket checksum_algorithm checksum_type encryption headers hold key metadata owner retention tags via
}
items! { stead_event::body::Versioning: Off Enabled Suspended }

items! { stead_event::chain: ChainError ChainHead }

items! { stead_event::cids:
    DAG_CBOR DAG_JSON DAG_PB IDENTITY RAW SHA2_256 dag_cbor dag_json dag_pb digest from_digest raw verify
}

items! { stead_event::event: Event EventError LINE_VERSION line_cid }

items! { stead_event::ident: EventId IdentError NodeId Principal Tenant }

items! { stead_event::migrate: Migrate MigrateError }

items! { stead_event::timestamp: Timestamp }
