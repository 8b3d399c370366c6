//! Content identifiers: CIDv1 with sha2-256, in the three codecs that Stead writes.
//!
//! Codes are from the multicodec table (<https://github.com/multiformats/multicodec>).

use cid::Cid;
use multihash::Multihash;

/// Multicodec `raw`: the block is the bytes themselves.
pub const RAW: u64 = 0x55;
/// Multicodec `dag-pb`: an inner node of a UnixFS tree.
pub const DAG_PB: u64 = 0x70;
/// Multicodec `dag-cbor`: IPLD data from elsewhere.
pub const DAG_CBOR: u64 = 0x71;
/// Multicodec `dag-json`: an event line.
pub const DAG_JSON: u64 = 0x0129;
/// Multihash code of identity: the digest is the block itself.
pub const IDENTITY: u64 = 0x00;
/// Multihash code of sha2-256.
pub const SHA2_256: u64 = 0x12;

/// The digest in a block's CID. Unlike `sha2`, `ring` has vector code for CPUs without SHA instructions.
pub fn sha256(bytes: &[u8]) -> [u8; 32] {
    let mut digest = [0; 32];
    digest.copy_from_slice(ring::digest::digest(&ring::digest::SHA256, bytes).as_ref());
    digest
}

/// CIDv1 of `codec` for a sha2-256 digest that is known already.
pub fn from_digest(codec: u64, digest: [u8; 32]) -> Cid {
    // A 32-byte digest always fits the 64-byte multihash.
    let hash = Multihash::wrap(SHA2_256, &digest).expect("32 bytes fit a multihash");
    Cid::new_v1(codec, hash)
}

/// CIDv1(raw, sha2-256(bytes)).
pub fn raw(bytes: &[u8]) -> Cid {
    from_digest(RAW, sha256(bytes))
}

/// CIDv1(dag-pb, sha2-256(bytes)).
pub fn dag_pb(bytes: &[u8]) -> Cid {
    from_digest(DAG_PB, sha256(bytes))
}

/// CIDv1(dag-cbor, sha2-256(bytes)).
pub fn dag_cbor(bytes: &[u8]) -> Cid {
    from_digest(DAG_CBOR, sha256(bytes))
}

/// CIDv1(dag-json, sha2-256(bytes)).
pub fn dag_json(bytes: &[u8]) -> Cid {
    from_digest(DAG_JSON, sha256(bytes))
}

/// Whether `bytes` hash to `cid`. Returns `false` for any hash function but sha2-256.
pub fn verify(cid: &Cid, bytes: &[u8]) -> bool {
    cid.hash().code() == SHA2_256 && cid.hash().digest() == sha256(bytes)
}

/// The sha2-256 digest in `cid`, or `None` for another hash function.
pub fn digest(cid: &Cid) -> Option<[u8; 32]> {
    (cid.hash().code() == SHA2_256).then(|| cid.hash().digest().try_into().ok()).flatten()
}
