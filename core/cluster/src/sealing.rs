//! Encrypts the inline blocks of Raft entries for witnesses.
//!
//! An entry can commit on the leader and a witness alone, so the witness must be able to pass its blocks on. It must not
//! be able to read them. A storage member therefore seals whatever it sends to a witness, and opens whatever it receives
//! from one. A witness keeps sealed blocks only in its write-ahead log, because its state machine does not see them.

use crate::batch::Batch;
use crate::types::{Entry, Payload};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::io;
use stead_block::ipld;
use stead_event::{Cid, NodeId, Tenant};
use stead_log::{Draft, Precondition};
use stead_runtime::blocking;

/// The feature of a member that opens sealed blocks. Any other member would drop them.
pub const SEALING_FEATURE: &str = "witness.sealed-blocks";

/// Entries with more bytes are converted on a blocking thread.
const CONVERT_HERE: usize = 256 * 1024;

/// The key of sealed blocks. All members have it, except for witnesses.
#[derive(Clone, Copy)]
pub struct SealingKey(pub [u8; 32]);

/// A [`stead_log::Append`] with one more field, which that type ignores.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Envelope {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    node: Option<NodeId>,
    tenant: Tenant,
    require: Vec<Precondition>,
    events: Vec<Draft>,
    blocks: Vec<(Cid, Bytes)>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    sealed: Vec<(Cid, Bytes)>,
}

/// Changes an append, and returns whether it had to.
type Conversion = fn(&SealingKey, &mut Envelope) -> bool;

impl SealingKey {
    /// Seals the blocks of entries for a witness.
    pub(crate) async fn seal_entries(self, entries: Vec<Entry>) -> io::Result<Vec<Entry>> {
        self.convert(entries, Self::seal).await
    }

    /// Opens the blocks of entries from a witness.
    pub(crate) async fn open_entries(self, entries: Vec<Entry>) -> io::Result<Vec<Entry>> {
        self.convert(entries, Self::open).await
    }

    /// Seals the blocks of an encoded append, for a witness that is the leader.
    pub(crate) fn seal_append(&self, cbor: &[u8]) -> io::Result<Bytes> {
        let mut append = serde_ipld_dagcbor::from_slice(cbor).map_err(io::Error::other)?;
        self.seal(&mut append);
        encode(&append)
    }

    async fn convert(self, mut entries: Vec<Entry>, conversion: Conversion) -> io::Result<Vec<Entry>> {
        let size: usize = batches(&mut entries).map(|batch| batch.cbor().len()).sum();
        let run = move || -> io::Result<Vec<Entry>> {
            for batch in batches(&mut entries) {
                self.convert_batch(batch, conversion)?;
            }
            Ok(entries)
        };

        if size > CONVERT_HERE { blocking(run).await } else { run() }
    }

    fn convert_batch(&self, batch: &mut Batch, conversion: Conversion) -> io::Result<()> {
        let mut appends: Vec<Envelope> =
            serde_ipld_dagcbor::from_slice(batch.cbor()).map_err(io::Error::other)?;

        let mut is_changed = false;
        for append in &mut appends {
            is_changed |= conversion(self, append);
        }

        if is_changed {
            *batch = Batch::from_cbor(encode(&appends)?);
        }
        Ok(())
    }

    fn seal(&self, append: &mut Envelope) -> bool {
        let has_blocks = !append.blocks.is_empty();
        let sealed = append.blocks.drain(..).map(|(cid, bytes)| (cid, self.apply_cipher(&cid, bytes)));
        append.sealed.extend(sealed);
        has_blocks
    }

    fn open(&self, append: &mut Envelope) -> bool {
        let has_sealed = !append.sealed.is_empty();
        for (cid, sealed) in append.sealed.drain(..) {
            let bytes = self.apply_cipher(&cid, sealed);

            // Refusing the entry would stop the cluster. Repair fetches the block from the member that sealed it.
            match ipld::check(&cid, &bytes) {
                Ok(_) => append.blocks.push((cid, bytes)),
                Err(error) => {
                    tracing::error!(%cid, %error, "cannot decrypt a block; compare secret.key on the members");
                }
            }
        }
        has_sealed
    }

    /// Encrypts or decrypts. A CID has only one content, so no key stream is reused, and the CID authenticates it.
    fn apply_cipher(&self, cid: &Cid, bytes: Bytes) -> Bytes {
        let key: [u8; 32] = Sha256::new().chain_update(self.0).chain_update(cid.to_bytes()).finalize().into();
        let mut bytes = Vec::from(bytes);
        stead_cipher::apply(&key, 0, &mut bytes);
        bytes.into()
    }
}

fn batches(entries: &mut [Entry]) -> impl Iterator<Item = &mut Batch> {
    entries.iter_mut().filter_map(|entry| match &mut entry.payload {
        Payload::Normal(batch) => Some(batch),
        Payload::Blank | Payload::Membership(_) => None,
    })
}

fn encode(value: &impl Serialize) -> io::Result<Bytes> {
    serde_ipld_dagcbor::to_vec(value).map(Bytes::from).map_err(io::Error::other)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::Encoded;
    use crate::testing;
    use crate::types::log_id;
    use stead_event::cids;
    use stead_log::Append;

    const KEY: SealingKey = SealingKey([7; 32]);
    const CONTENT: &[u8] = b"a private letter";
    /// The stored form of `CONTENT` under `KEY`. A witness's write-ahead log outlasts an upgrade.
    const SEALED: &[u8] = b"\xd4\xcd\xd0\xb4\xb6\x68\xe1\x04\x1f\x8e\x34\x8c\x0b\x07\xd3\xc0";

    fn letter() -> Append {
        let blocks = vec![(cids::raw(CONTENT), Bytes::from_static(CONTENT))];
        Append { node: Some(NodeId("a".into())), blocks, ..testing::append(1, 0) }
    }

    fn entry(cbor: Bytes) -> Vec<Entry> {
        vec![Entry { log_id: log_id(1, 1), payload: Payload::Normal(Batch::from_cbor(cbor)) }]
    }

    fn batch(mut entries: Vec<Entry>) -> Batch {
        batches(&mut entries).next().unwrap().clone()
    }

    fn contains(cbor: &[u8], part: &[u8]) -> bool {
        cbor.windows(part.len()).any(|window| window == part)
    }

    #[tokio::test]
    async fn a_witness_applies_the_events_and_only_a_member_gets_the_blocks() {
        let plain = encode(&[letter(), testing::append(2, 0)].as_slice()).unwrap();
        let sealed = KEY.seal_entries(entry(plain.clone())).await.unwrap();

        let stored = batch(sealed.clone());
        assert!(!contains(stored.cbor(), CONTENT));
        assert!(contains(stored.cbor(), b"sealed") && contains(stored.cbor(), SEALED));
        assert_eq!(
            stored.take().unwrap(),
            [Append { blocks: Vec::new(), ..letter() }, testing::append(2, 0)]
        );

        assert_eq!(batch(KEY.open_entries(sealed).await.unwrap()).cbor(), &plain);
    }

    #[tokio::test]
    async fn a_forwarded_append_survives_a_witness_that_leads() {
        let forwarded = KEY.seal_append(&encode(&letter()).unwrap()).unwrap();
        let proposed = Batch::join(vec![Encoded::read(forwarded).unwrap()]);
        assert!(!contains(proposed.cbor(), CONTENT));

        let opened = KEY.open_entries(entry(proposed.cbor().clone())).await.unwrap();
        assert_eq!(batch(opened).take().unwrap(), [letter()]);
    }

    #[tokio::test]
    async fn a_wrong_key_yields_no_block() {
        let sealed = KEY.seal_entries(entry(encode(&[letter()].as_slice()).unwrap())).await.unwrap();
        let opened = SealingKey([8; 32]).open_entries(sealed).await.unwrap();
        assert_eq!(batch(opened).take().unwrap(), [Append { blocks: Vec::new(), ..letter() }]);
    }
}
