//! Verifies blocks of every supported codec, and extracts their links.
//!
//! The codecs are raw, dag-pb, dag-cbor and dag-json, and cbor and json, which have no links. The hashes are sha2-256
//! and identity, whose CID contains the block.

use crate::unixfs::node::PbNode;
use crate::{BlockError, MAX_BLOCK_BYTES};
use bytes::Bytes;
use ipld_core::ipld::Ipld;
use std::collections::HashSet;
use stead_event::{Cid, cids};

/// Multicodec `cbor`: data without links.
pub const CBOR: u64 = 0x51;
/// Multicodec `json`: data without links.
pub const JSON: u64 = 0x0200;

/// The block that an identity CID contains.
pub fn inline(cid: &Cid) -> Option<Bytes> {
    (cid.hash().code() == cids::IDENTITY).then(|| Bytes::copy_from_slice(cid.hash().digest()))
}

/// Whether the codec is supported.
pub fn is_known(codec: u64) -> bool {
    matches!(codec, cids::RAW | cids::DAG_PB | cids::DAG_CBOR | cids::DAG_JSON | CBOR | JSON)
}

/// Checks that an imported block matches its CID, and has a supported type and size.
pub fn check(cid: &Cid, bytes: &[u8]) -> Result<(), BlockError> {
    if bytes.len() > MAX_BLOCK_BYTES {
        return Err(BlockError::TooLarge(bytes.len() as u64));
    }
    let same = match cid.hash().code() {
        cids::IDENTITY => cid.hash().digest() == bytes,
        cids::SHA2_256 if cids::digest(cid).is_some() => cids::verify(cid, bytes),
        _ => return Err(BlockError::Unsupported(*cid)),
    };
    if !same {
        return Err(BlockError::Mismatch(*cid));
    }
    Ok(())
}

/// The data of a dag-cbor or dag-json block.
pub fn data(cid: &Cid, bytes: &[u8]) -> Result<Ipld, BlockError> {
    let not = BlockError::NotAFile { cid: *cid, why: "the data does not match the codec of its CID" };
    match cid.codec() {
        cids::DAG_CBOR | CBOR => serde_ipld_dagcbor::from_slice(bytes).map_err(|_| not),
        cids::DAG_JSON | JSON => serde_ipld_dagjson::from_slice(bytes).map_err(|_| not),
        _ => Err(not),
    }
}

/// Encodes data as dag-cbor or dag-json. Returns `None` for another codec, or if encoding fails.
pub fn encode(codec: u64, data: &Ipld) -> Option<Bytes> {
    match codec {
        cids::DAG_CBOR => serde_ipld_dagcbor::to_vec(data).ok().map(Bytes::from),
        cids::DAG_JSON => serde_ipld_dagjson::to_vec(data).ok().map(Bytes::from),
        _ => None,
    }
}

/// A block's links in order, including duplicates.
pub fn all_links(cid: &Cid, bytes: &Bytes) -> Result<Vec<Cid>, BlockError> {
    let mut found = Vec::new();
    match cid.codec() {
        cids::DAG_PB => {
            let node = PbNode::decode(bytes)
                .ok_or(BlockError::NotAFile { cid: *cid, why: "it is not a dag-pb node" })?;
            found.extend(node.links.into_iter().map(|link| link.cid));
        }
        cids::DAG_CBOR | cids::DAG_JSON => data(cid, bytes)?.references(&mut found),
        _ => {}
    }
    Ok(found)
}

/// A block's distinct links, in order of first occurrence.
pub fn links(cid: &Cid, bytes: &Bytes) -> Result<Vec<Cid>, BlockError> {
    let mut found = all_links(cid, bytes)?;
    let mut seen = HashSet::new();
    found.retain(|cid| seen.insert(*cid));
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_of_each_codec_are_found_once() {
        let child = cids::raw(b"child");
        let text = format!("{{\"a\":{{\"/\":\"{child}\"}},\"b\":[{{\"/\":\"{child}\"}}]}}");
        let json = Bytes::from(text);
        let cid = cids::dag_json(&json);
        assert!(check(&cid, &json).is_ok());
        assert_eq!(links(&cid, &json).unwrap(), [child]);
        assert_eq!(links(&child, &json).unwrap(), []);
        let cbor = serde_ipld_dagcbor::to_vec(&data(&cid, &json).unwrap()).unwrap();
        let cid = cids::from_digest(cids::DAG_CBOR, cids::digest(&cids::raw(&cbor)).unwrap());
        assert_eq!(links(&cid, &cbor.into()).unwrap(), [child]);
    }

    #[test]
    fn what_does_not_match_its_name_is_refused() {
        let cid = cids::raw(b"a");
        assert!(matches!(check(&cid, b"b"), Err(BlockError::Mismatch(_))));
        let large = vec![0; MAX_BLOCK_BYTES + 1];
        assert!(matches!(check(&cid, &large), Err(BlockError::TooLarge(_))));
    }
}
