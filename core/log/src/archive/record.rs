//! The events of checkpoints and archives.
//!
//! They are a module's events, so that a release that would ignore them cannot be a member.

use crate::checkpoint::verify_signature;
use crate::purge::MODULE;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ed25519_dalek::{Signer, SigningKey};
use memchr::memmem;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::{fmt, io};
use stead_event::body::Envelope;
use stead_event::{Body, ChainHead, Cid, Event, EventError, Ipld, NodeId, Position, Tenant, Via};

/// The kind of a [`Record`].
pub const CHECKPOINTED: &str = "log-checkpointed";
/// The kind of the event that begins a new segment.
pub const ROTATED: &str = "log-rotated";
/// The subject of both.
pub const SUBJECT: &str = "/log";
/// Keeps a signature from meaning anything else.
const SIGNATURE_PREFIX: &[u8] = b"stead state checkpoint\n";

/// The part of one log that a checkpoint covers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Span {
    /// The last line that the nodes do not keep in a segment. It is before `head`.
    pub archived: ChainHead,
    /// The last line that the state includes.
    pub head: ChainHead,
}

/// The span of every log.
pub type Spans = BTreeMap<Tenant, Span>;

/// The place of archived segments.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub enum Destination {
    /// They are deleted.
    Drop,
    /// An external store, by name.
    Store(String),
    /// A backup target, by name.
    Backup(String),
}

impl TryFrom<String> for Destination {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        match text.split_once(':') {
            None if text == "drop" => Ok(Self::Drop),
            Some(("store", name)) if !name.is_empty() => Ok(Self::Store(name.to_owned())),
            Some(("backup", name)) if !name.is_empty() => Ok(Self::Backup(name.to_owned())),
            _ => Err(format!("{text:.80?} is not store:NAME, backup:NAME or drop")),
        }
    }
}

impl From<Destination> for String {
    fn from(destination: Destination) -> Self {
        destination.to_string()
    }
}

impl fmt::Display for Destination {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Drop => f.write_str("drop"),
            Self::Store(name) => write!(f, "store:{name}"),
            Self::Backup(name) => write!(f, "backup:{name}"),
        }
    }
}

/// The segments that leave the nodes with a checkpoint.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Moved {
    /// The last position of each log that is affected.
    pub through: BTreeMap<Tenant, Position>,
    /// Their new place.
    pub to: Destination,
}

/// The event of the system log that announces a checkpoint.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Record {
    /// The positions and heads.
    pub logs: Spans,
    /// Absent if the checkpoint archives nothing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub moved: Option<Moved>,
    /// The signer.
    pub node: NodeId,
    /// The checkpoint's file, as UnixFS.
    pub root: Cid,
    /// Ed25519 in base64, over a fixed prefix and this record in DAG-JSON with an empty signature.
    pub signature: String,
    /// The file's size in bytes.
    pub size: u64,
}

fn body(kind: &str, data: Ipld, expect: Vec<(String, Position)>) -> Result<Body, EventError> {
    let envelope = Envelope {
        data,
        deletes: false,
        expect,
        kind: kind.to_owned(),
        subject: SUBJECT.to_owned(),
        via: Via::default(),
    };
    Ok(envelope.into_ext(MODULE)?.into())
}

fn payload(body: &Body, kind: &str) -> Option<Ipld> {
    match body {
        Body::Ext(ext) if ext.owner == MODULE => {
            let envelope = ext.envelope()?;
            (envelope.kind == kind).then_some(envelope.data)
        }
        _ => None,
    }
}

/// Like [`payload`], but parses only the few lines that can match.
fn payload_of_line(line: &[u8], kind: &str) -> Option<Ipld> {
    if !line.ends_with(b"\"stream\":\"ext/resources\",\"v\":1}") {
        return None;
    }
    memmem::find(line, kind.as_bytes())?;
    payload(&Event::from_line(line).ok()?.body, kind)
}

/// The event that becomes the first line of a new segment, so that the previous one can be sealed.
pub fn rotation_body() -> Result<Body, EventError> {
    body(ROTATED, Ipld::Map(BTreeMap::new()), Vec::new())
}

pub(crate) fn is_rotation(line: &[u8]) -> bool {
    payload_of_line(line, ROTATED).is_some()
}

impl Record {
    /// Signs a checkpoint, whose file has this root and size.
    pub fn sign(key: &SigningKey, logs: Spans, moved: Option<Moved>, root: Cid, size: u64) -> Self {
        let mut record = Self {
            logs,
            moved,
            node: NodeId::from_public_key(&key.verifying_key().to_bytes()),
            root,
            signature: String::new(),
            size,
        };
        record.signature = STANDARD.encode(key.sign(&record.message()).to_bytes());
        record
    }

    fn message(&self) -> Vec<u8> {
        let unsigned = Self { signature: String::new(), ..self.clone() };
        let json = serde_ipld_dagjson::to_vec(&unsigned).expect("a record is plain DAG-JSON");
        [SIGNATURE_PREFIX, &json].concat()
    }

    /// Checks the signature.
    pub fn verify(&self) -> io::Result<()> {
        verify_signature(&self.node, &self.message(), &self.signature)
            .map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error.to_string()))
    }

    /// The span of a log, which is empty if the log is newer than the checkpoint.
    pub fn span(&self, tenant: &Tenant) -> Span {
        self.logs.get(tenant).copied().unwrap_or_default()
    }

    /// The position of the system log, which identifies the checkpoint.
    pub fn position(&self) -> Position {
        self.span(&Tenant::system()).head.seq
    }

    /// The event's body. It is rejected unless `previous` is the position of the last such event, or 0 for none.
    pub fn body(&self, previous: Position) -> Result<Body, EventError> {
        let data =
            ipld_core::serde::to_ipld(self).map_err(|error| EventError::Malformed(error.to_string()))?;
        body(CHECKPOINTED, data, vec![(SUBJECT.to_owned(), previous)])
    }

    /// Decodes an event of the system log. Returns `None` for any other kind.
    pub fn decode(body: &Body) -> Option<Self> {
        ipld_core::serde::from_ipld(payload(body, CHECKPOINTED)?).ok()
    }

    /// Like [`Self::decode`], for a line.
    pub fn of_line(line: &[u8]) -> Option<Self> {
        ipld_core::serde::from_ipld(payload_of_line(line, CHECKPOINTED)?).ok()
    }
}
