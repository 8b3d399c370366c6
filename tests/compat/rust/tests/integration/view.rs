//! Public names of `stead_view` at commit `3c48d1b`.

items! { stead_view:
    BucketRecord Config ConfigRecord Counts Engine EngineOptions KeyRecord Keys ListQuery LockRecord Locks
    Names OBJECT_LOCK ObjectRecord Page PartRecord Pinned Projection Publication Published RebuildReport
    Segments UploadPage UploadQuery UploadRecord VersionEntry VersionPage VersionQuery ViewError Views engine
    error keys locks names projection published rebuild_offline segments tables views
}
fields! { stead_view::BucketRecord: id created owner owner_id versioning deleted }
methods! { stead_view::Config: at history now }
fields! { stead_view::ConfigRecord: revision document message actor since position }
fields! { stead_view::Counts: objects bytes versions version_bytes }
methods! { stead_view::Engine: open }
fields! { stead_view::EngineOptions: data node cache_bytes rotate_bytes space tasks }
fields! { stead_view::KeyRecord: access_key name canonical_id scope sealed_secret created revoked }
methods! { stead_view::Keys: key keys }
fields! { stead_view::ListQuery: prefix after delimiter max }
fields! { stead_view::LockRecord: name token owner actor user request ttl_s since }
methods! { stead_view::Locks: count held lock }
methods! { stead_view::Names:
    bucket bucket_at buckets config counts list list_at list_versions object object_at parts position
    position_at pruned_before reachable reachable_by_bucket upload uploads version versions
}
fields! { stead_view::ObjectRecord:
    event seq at version marker listed superseded actor via cid etag size headers metadata tags checksum parts
    source upload owner acl retention hold hold_said encryption stripes
}
methods! { stead_view::ObjectRecord: is_locked version_id }
fields! { stead_view::Page: objects prefixes next }
fields! { stead_view::PartRecord: number cid etag size checksum seq at salt stripes }
fields! { stead_view::Pinned: bucket key cid partial at }
fields! { stead_view::Publication: id bucket prefix active ipns sealed_seed at sequence root }
methods! { stead_view::Publication: covers }
methods! { stead_view::Published: active find named pins position }
fields! { stead_view::RebuildReport: equal different events tables }
methods! { stead_view::Segments: sealed }
fields! { stead_view::UploadPage: uploads prefixes next }
fields! { stead_view::UploadQuery: prefix key_marker upload_marker delimiter max }
fields! { stead_view::UploadRecord:
    id key seq started actor headers metadata tags checksum_algorithm checksum_type owner acl retention hold
    encryption
}
fields! { stead_view::VersionEntry: key latest record }
fields! { stead_view::VersionPage: versions prefixes next }
fields! { stead_view::VersionQuery: prefix key_marker version_marker delimiter max }
items! { stead_view::ViewError: Rebuilding Damaged Diverged Io Log Block Database Stored }
methods! { stead_view::ViewError: is_full }
methods! { stead_view::Views:
    applied at config configured dump_hash expected keys locks names offline position position_at published
    segments tenants
}

items! { stead_view::engine: Engine EngineOptions }

items! { stead_view::error: ViewError }

items! { stead_view::keys: KeyRecord Keys }

items! { stead_view::locks: LockRecord Locks }

items! { stead_view::names:
    BucketRecord Counts ListQuery Names OBJECT_LOCK ObjectRecord Page PartRecord UploadPage UploadQuery
    UploadRecord VersionEntry VersionPage VersionQuery prune_body
}

items! { stead_view::projection: Projection }

items! { stead_view::published: Applied Index Pinned Publication Published Root Update names tree }
fields! { stead_view::published::Applied: position root }
methods! { stead_view::published::Index:
    applied blocks clear directory is_public old_roots open path pins saw seen write
}
fields! { stead_view::published::Root: cid position at }
fields! { stead_view::published::Update: moved gone pinned unpinned now }

items! { stead_view::published::names: BESIDE is_entry name_of parent split }

items! { stead_view::published::tree: Directories Keys Out TreeError build update }
fields! { stead_view::published::tree::Keys: names store bucket prefix }
items! { stead_view::published::tree::TreeError: View Directory }

items! { stead_view::segments: Segments }

items! { stead_view::tables: TableId Tables }
items! { stead_view::tables::TableId:
    Meta Points Times Buckets GoneBuckets Configs Counts Current Versions VersionIds History Superseded
    Uploads Parts Retention Keys Locks ConfigRevisions Sealed Published IpnsNames Pins
}
methods! { stead_view::tables::TableId: ALL name }

items! { stead_view::views: RebuildReport Views rebuild_offline }
