//! Public names of `stead_block` at commit `3c48d1b`.

items! { stead_block:
    Block BlockError BlockWriter CheckedFile CollectOptions CollectReport Copying Damage Directory
    DirectoryState Durability Elsewhere Emptied Fetched GivenUp Keep LocalOptions LocalStore Lot
    MAX_BLOCK_BYTES Overlay Pin Quorum ScrubOptions ScrubProgress ScrubReport Stat Store Written checked_file
    conformance error ipld local pack store store_conformance stripe unixfs
}
fields! { stead_block::Block: cid bytes }
methods! { stead_block::Block: dag_pb raw }
items! { stead_block::BlockError:
    NotFound Damaged Mismatch Unsupported TooLarge Range Full Elsewhere IndexRebuilding NotAFile Stripe
    Directory Io
}
methods! { stead_block::BlockWriter: finish finish_blocking keep_pace set_age write write_blocking }
methods! { stead_block::CheckedFile: open open_read remove rename }
fields! { stead_block::CollectOptions: grace dry_run absent compact_percent }
fields! { stead_block::CollectReport:
    reachable protected deleted deleted_bytes packs_removed freed_bytes unreadable
}
fields! { stead_block::Damage: cid pack offset why }
fields! { stead_block::Directory: path state packs bytes free total }
items! { stead_block::DirectoryState: InUse Leaving Away Failed }
fields! { stead_block::Durability: keep quorum }
fields! { stead_block::Emptied: moved bytes stuck }
fields! { stead_block::Fetched: bytes keep }
methods! { stead_block::GivenUp: settle }
items! { stead_block::Keep: Copies Stripes }
methods! { stead_block::Keep: copies }
fields! { stead_block::LocalOptions: more pack_bytes cache_bytes clock rng tasks read_only }
methods! { stead_block::LocalStore:
    ages append_unsynced capacity checkpoint close contains directories give_up has_collected has_file
    has_here names older_than open or_elsewhere pin read read_here room set_elsewhere size_of stat sync
    uploading writer writer_here writer_of
}
fields! { stead_block::Lot: names copies quorum stripes }
methods! { stead_block::Lot: is_empty }
methods! { stead_block::Overlay: empty over }
methods! { stead_block::Pin: is_empty len }
items! { stead_block::Quorum: Majority Local AcrossSites }
fields! { stead_block::ScrubOptions: bytes_per_second shutdown one_from }
fields! { stead_block::ScrubProgress: blocks bytes total_bytes }
fields! { stead_block::ScrubReport: blocks bytes damaged complete next }
fields! { stead_block::Stat: blocks bytes disk_bytes packs }
fields! { stead_block::Written: pin stripes }

items! { stead_block::checked_file: CheckedFile }

items! { stead_block::conformance: store_conformance }

items! { stead_block::error: BlockError }

items! { stead_block::ipld: CBOR IDENTITY_MAX JSON all_links check data encode inline is_known links }

items! { stead_block::local:
    BlockWriter CollectOptions CollectReport Damage Directory DirectoryState Emptied GivenUp LocalOptions
    LocalStore Pin ScrubOptions ScrubProgress ScrubReport Written
}

items! { stead_block::pack: record }

items! { stead_block::pack::record:
    DEAD_BYTES PACK_HEADER_BYTES PACK_VERSION PackHeader RECORD_HEADER_BYTES Record RecordError filler
}
fields! { stead_block::pack::record::PackHeader: number salt }
methods! { stead_block::pack::record::PackHeader: encode encode_dead parse parse_dead }
fields! { stead_block::pack::record::Record: cid len seconds data_crc synced }
methods! { stead_block::pack::record::Record: bytes encode parse parse_whole }
items! { stead_block::pack::record::RecordError: Short Header Data TooNew }

items! { stead_block::store: Block MAX_BLOCK_BYTES Stat Store }

items! { stead_block::stripe:
    Durability Keep KeepError MAX_COPIES MAX_DATA MAX_PARITY Quorum QuorumError Scheme Stripe each list
    read_list
}
fields! { stead_block::stripe::Scheme: k m }
methods! { stead_block::stripe::Scheme: new pieces }
fields! { stead_block::stripe::Stripe: scheme data parity bytes }
methods! { stead_block::stripe::Stripe: block code needed pieces read restore }

items! { stead_block::unixfs:
    DagBuilder Finished LEAF_BYTES Leaf Leaves NODE_LINKS directory file_size hamt links node pb pb_message
}
methods! { stead_block::unixfs::DagBuilder: finish new push with_links }
fields! { stead_block::unixfs::Finished: root size blocks }
fields! { stead_block::unixfs::Leaf: cid size offset slice }

items! { stead_block::unixfs::directory: BASIC_MAX Change DirError Directory Entry }
items! { stead_block::unixfs::directory::Change: Set Remove }
items! { stead_block::unixfs::directory::DirError: Block Malformed Deep Stopped }
fields! { stead_block::unixfs::directory::Directory: cid total_size entries basic_bytes left_out }
methods! { stead_block::unixfs::directory::Directory: build change is_sharded }
fields! { stead_block::unixfs::directory::Entry: name cid total_size }

items! { stead_block::unixfs::hamt: Collision FANOUT MURMUR3 Read Shard path_of split }
methods! { stead_block::unixfs::hamt::Shard: decode encode entries find remove set }

items! { stead_block::unixfs::node: Kind NamedLink PbNode UnixFs link_bytes }
items! { stead_block::unixfs::node::Kind: Raw Directory File Metadata Symlink Shard }
fields! { stead_block::unixfs::node::NamedLink: name cid total_size }
fields! { stead_block::unixfs::node::PbNode: links data }
methods! { stead_block::unixfs::node::PbNode: decode encode unixfs }
fields! { stead_block::unixfs::node::UnixFs: kind data size block_sizes hash fanout }
methods! { stead_block::unixfs::node::UnixFs: decode file_size }

items! { stead_block::unixfs::pb: FileNode Link Node decode_file decode_node encode_file }
fields! { stead_block::unixfs::pb::FileNode: size block_sizes inline }
fields! { stead_block::unixfs::pb::Link: cid total_size }
fields! { stead_block::unixfs::pb::Node: links data }

items! { stead_block::unixfs::pb_message: Field fields fields_up_to put_bytes put_number put_varint }
items! { stead_block::unixfs::pb_message::Field: Number Bytes }
methods! { stead_block::unixfs::pb_message::Field: bytes number }
