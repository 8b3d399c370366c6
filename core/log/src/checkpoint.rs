//! Signed checkpoints. A node attests that a tenant's log had a given line at a given position. A copy that is kept
//! elsewhere proves later whether history was rewritten.
//!
//! # Text
//! One line of canonical DAG-JSON (keys sorted, no spaces), for example:
//! ```json
//! {"at":"2026-11-20T13:00:00.000000Z","head":{"/":"baguqee…"},"node":"0707…","position":42,"signature":"…","tenant":"main","v":1}
//! ```
//! `head` is the CID of the line at `position`; `node` is the signer's Ed25519 public key in hexadecimal;
//! `signature` is base64 (RFC 4648 §4, with padding) of 64 bytes.
//!
//! # What is signed
//! Ed25519 (RFC 8032) over the ASCII bytes `stead checkpoint` and a line feed, then the same line without
//! its `signature` field, without a line feed. The prefix keeps the signature from meaning anything else.

use crate::{SegmentError, Tail};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ed25519_dalek::{Signature, Signer, SigningKey, VerifyingKey};
use serde::{Deserialize, Serialize};
use stead_event::{ChainHead, Cid, NodeId, Position, Tenant, Timestamp};

const PREFIX: &[u8] = b"stead checkpoint\n";
const VERSION: u32 = 1;

/// A signed position and head.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Checkpoint {
    /// The time of signing.
    pub at: Timestamp,
    /// CID of the line at `position`.
    pub head: Cid,
    /// The signer.
    pub node: NodeId,
    /// The signed position.
    pub position: Position,
    /// Ed25519, 64 bytes, base64 with padding.
    pub signature: String,
    /// The tenant of the log.
    pub tenant: Tenant,
}

/// The text form.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Text {
    at: Timestamp,
    head: Cid,
    node: NodeId,
    position: Position,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    signature: Option<String>,
    tenant: Tenant,
    v: u32,
}

/// The reason why a checkpoint fails verification.
#[derive(Debug, thiserror::Error)]
pub enum CheckpointError {
    /// The text is not a checkpoint.
    #[error("not a checkpoint: {0}")]
    Malformed(String),
    /// The node id is not a public key.
    #[error("{0:?} is not a node's public key")]
    Node(String),
    /// The signature is invalid.
    #[error("the checkpoint has no valid signature from node {0}")]
    Signature(NodeId),
    /// The log is shorter than the checkpoint.
    #[error(
        "the log of {tenant} ends at position {found}, but the checkpoint is at {position}: lines are missing"
    )]
    Shorter {
        /// The tenant of the log.
        tenant: Tenant,
        /// The last position of the log.
        found: Position,
        /// The checkpoint's position.
        position: Position,
    },
    /// The line at that position differs, so history was rewritten.
    #[error(
        "position {position} of {tenant} is {found}, but the checkpoint has {expected}: history was rewritten"
    )]
    Rewritten {
        /// The tenant of the log.
        tenant: Tenant,
        /// The checkpoint's position.
        position: Position,
        /// The CID of the current line.
        found: Box<Cid>,
        /// The CID in the checkpoint.
        expected: Box<Cid>,
    },
    /// The log could not be read.
    #[error(transparent)]
    Log(#[from] SegmentError),
}

/// Checks a signature in base64 against a node's id, which is its public key.
pub(crate) fn verify_signature(
    node: &NodeId,
    message: &[u8],
    signature: &str,
) -> Result<(), CheckpointError> {
    let key = node.public_key().and_then(|key| VerifyingKey::from_bytes(&key).ok());
    let key = key.ok_or_else(|| CheckpointError::Node(node.0.clone()))?;
    let wrong = || CheckpointError::Signature(node.clone());
    let signature = STANDARD.decode(signature).map_err(|_| wrong())?;
    let signature = Signature::from_slice(&signature).map_err(|_| wrong())?;
    key.verify_strict(message, &signature).map_err(|_| wrong())
}

impl Checkpoint {
    /// Signs a head. Returns `None` for an empty log.
    pub fn sign(key: &SigningKey, tenant: &Tenant, head: ChainHead, at: Timestamp) -> Option<Self> {
        let node = NodeId::from_public_key(&key.verifying_key().to_bytes());
        let (position, tenant) = (head.seq, tenant.clone());
        let mut signed = Self { at, head: head.cid?, node, position, signature: String::new(), tenant };
        signed.signature = STANDARD.encode(key.sign(&signed.message()).to_bytes());
        Some(signed)
    }

    fn text(&self, signature: Option<String>) -> Vec<u8> {
        let text = Text {
            at: self.at,
            head: self.head,
            node: self.node.clone(),
            position: self.position,
            signature,
            tenant: self.tenant.clone(),
            v: VERSION,
        };
        // DAG-JSON can represent all strings, numbers and links.
        serde_ipld_dagjson::to_vec(&text).expect("a checkpoint is plain DAG-JSON")
    }

    /// The bytes that are signed.
    fn message(&self) -> Vec<u8> {
        [PREFIX, &self.text(None)].concat()
    }

    /// The text form: one line of canonical DAG-JSON, without a line feed.
    pub fn to_line(&self) -> String {
        String::from_utf8_lossy(&self.text(Some(self.signature.clone()))).into_owned()
    }

    /// Reads the text form; surrounding white space is allowed. Does not check the signature.
    pub fn from_line(text: &str) -> Result<Self, CheckpointError> {
        let malformed = CheckpointError::Malformed;
        let text: Text =
            serde_ipld_dagjson::from_slice(text.trim().as_bytes()).map_err(|e| malformed(e.to_string()))?;
        if text.v != VERSION {
            return Err(malformed(format!("unsupported version {}; expected {VERSION}", text.v)));
        }
        let Text { at, head, node, position, signature, tenant, .. } = text;
        let signature = signature.ok_or_else(|| malformed("it has no signature".into()))?;
        Ok(Self { at, head, node, position, signature, tenant })
    }

    /// Verifies the signature against the node id, which is its public key. The caller decides whether to trust that
    /// node.
    pub fn verify(&self) -> Result<(), CheckpointError> {
        verify_signature(&self.node, &self.message(), &self.signature)
    }

    /// Verifies the signature, and that the log still has the signed line. Together with [`crate::verify`], this
    /// proves that no earlier line was rewritten. Blocking.
    pub fn verify_against(&self, tail: &Tail) -> Result<(), CheckpointError> {
        self.verify()?;
        let found = tail.head(&self.tenant).seq;
        let (tenant, position) = (self.tenant.clone(), self.position);
        let line = match tail.read(&self.tenant, position, 1)?.into_iter().next() {
            Some(line) if position > 0 => line,
            _ => {
                return Err(CheckpointError::Shorter { tenant, found, position });
            }
        };
        if line.cid() != self.head {
            let (found, expected) = (Box::new(line.cid()), Box::new(self.head));
            return Err(CheckpointError::Rewritten { tenant, position, found, expected });
        }
        Ok(())
    }
}
