//! Errors of IPFS imports and publications.

use stead_codes as codes;
use stead_codes::Code;
use stead_event::Cid;

/// Why an IPFS operation failed. Nothing was stored.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs)] // the message says what each is
pub enum IpfsError {
    #[error("{bucket}/{prefix} is not published to IPFS")]
    NotPublished { bucket: String, prefix: String },
    #[error("{0:?} is not a CID")]
    NotACid(String),
    #[error("{cid}: {why}")]
    Unsupported { cid: Box<Cid>, why: &'static str },
    #[error("invalid or truncated CAR file: {0}")]
    Car(String),
    #[error("the data received for {0} does not match its CID")]
    Mismatch(Box<Cid>),
    #[error("block {0} is missing")]
    Missing(Box<Cid>),
    #[error("limit exceeded: {0}")]
    Limit(String),
    #[error("cannot fetch {cid} from any source: {why}")]
    Source { cid: Box<Cid>, why: String },
    #[error("invalid IPNS record: {0}")]
    Record(&'static str),
}

impl IpfsError {
    /// Its stable code.
    pub fn code(&self) -> Code {
        match self {
            Self::NotPublished { .. } => codes::IPFS_NOT_PUBLISHED,
            Self::NotACid(_) => codes::IPFS_CID,
            Self::Unsupported { .. } => codes::IPFS_UNSUPPORTED,
            Self::Car(_) => codes::IPFS_CAR,
            Self::Mismatch(_) => codes::IPFS_MISMATCH,
            Self::Missing(_) => codes::IPFS_MISSING,
            Self::Limit(_) => codes::IPFS_LIMIT,
            Self::Source { .. } => codes::IPFS_SOURCE,
            Self::Record(_) => codes::IPFS_RECORD,
        }
    }
}
