//! The IPFS parts of a context: the peer interface and IPNS keys.

use crate::{IpfsError, ObjectError, ReadContext};
use async_trait::async_trait;
use bytes::Bytes;
use ed25519_dalek::SigningKey;
use stead_event::Cid;
use stead_view::Publication;

/// A node that exchanges blocks with peers.
#[async_trait]
pub trait Peers: Send + Sync {
    /// This node's peer id.
    fn peer_id(&self) -> String;

    /// This node's multiaddresses, which end with its peer id.
    fn addresses(&self) -> Vec<String>;

    /// The number of connected peers.
    fn connected(&self) -> usize;

    /// The peers to query if a request names none.
    fn usual(&self) -> Vec<String>;

    /// Whether [`Self::fetch`] looks up providers when it is given no peers.
    fn finds_providers(&self) -> bool {
        false
    }
    /// Fetches a block from the first of these multiaddresses that has it. Verifies its CID and its size limit.
    async fn fetch(&self, cid: &Cid, from: &[String]) -> Result<Bytes, IpfsError>;
}

impl ReadContext {
    /// The key that signs a publication's records.
    pub fn ipns_key(&self, publication: &Publication) -> Result<SigningKey, ObjectError> {
        let unopened =
            || ObjectError::Internal("cannot decrypt an IPNS key with this node's secret.key".into());
        let seed =
            self.secrets.unseal(&publication.ipns, &publication.sealed_seed).map_err(|_| unopened())?;
        let mut bytes = [0; 32];
        hex::decode_to_slice(&seed, &mut bytes).map_err(|_| unopened())?;
        Ok(SigningKey::from_bytes(&bytes))
    }
}
