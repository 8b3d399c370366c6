//! The event and its canonical line.
//!
//! A line is DAG-JSON (<https://ipld.io/specs/codecs/dag-json/spec/>): sorted keys, no spaces, links as
//! `{"/":"…"}`. The event's CID is CIDv1(dag-json, sha2-256(line)), without the line feed.

use crate::{Body, Cid, EventId, NodeId, Position, Principal, Timestamp, cids};
use ipld_core::ipld::Ipld;
use serde::{Deserialize, Serialize, Serializer};

/// The version of the line format that this release writes.
pub const LINE_VERSION: u32 = 1;
const TYPICAL_LINE_BYTES: usize = 1024;

/// An entry of a tenant's log.
#[derive(Clone, Debug, PartialEq)]
pub struct Event {
    /// The principal that caused it.
    pub actor: Principal,
    /// The time at which it was accepted.
    pub at: Timestamp,
    /// The payload.
    pub body: Body,
    /// The event that caused this one. A root event names itself.
    pub cause: EventId,
    /// The root of the causal chain. A root event names itself.
    pub correlation: EventId,
    /// The unique id.
    pub id: EventId,
    /// The node that accepted it.
    pub node: NodeId,
    /// The CID of the previous line. `None` only at position 1.
    pub prev: Option<Cid>,
    /// The position.
    pub seq: Position,
    /// The stream, which identifies its subject.
    pub stream: String,
}

/// The reason why a line cannot be decoded or encoded.
#[derive(Debug, thiserror::Error)]
pub enum EventError {
    /// The line is not DAG-JSON, or a field is missing or has the wrong type.
    #[error("the line is not an event: {0}")]
    Malformed(String),
    /// The line is not in canonical form, so its CID cannot be trusted.
    #[error("the line is not canonical DAG-JSON")]
    NotCanonical,
    /// A newer release wrote it.
    #[error("the line has format version {0}, but this release supports up to {LINE_VERSION}")]
    TooNew(u32),
    /// This release does not know the event's kind.
    #[error("unknown kind of event {0:?}")]
    UnknownKind(String),
}

/// A body without its kind, which is a separate field of the line.
struct Bare<'a>(&'a Body);

impl Serialize for Bare<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.0 {
            Body::ObjectPut(fields) => InOrder { fields }.serialize(serializer),
            Body::Ext(fields) => InOrder { fields }.serialize(serializer),
            body => body.serialize_bare(serializer),
        }
    }
}

/// Writes a struct whose fields are declared in sorted order. The encoder streams a map, but it sorts a struct
/// by encoding and parsing each field again.
#[derive(Serialize)]
struct InOrder<'a, T> {
    #[serde(flatten)]
    fields: &'a T,
}

/// The fields of a line, in sorted order.
#[derive(Serialize)]
struct LineOf<'a> {
    actor: &'a Principal,
    at: Timestamp,
    body: Bare<'a>,
    cause: EventId,
    correlation: EventId,
    id: EventId,
    kind: &'static str,
    node: &'a NodeId,
    #[serde(skip_serializing_if = "Option::is_none")]
    prev: Option<Cid>,
    seq: Position,
    stream: &'a str,
    v: u32,
}

/// The decoded fields of a line.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Line {
    actor: Principal,
    at: Timestamp,
    body: Ipld,
    cause: EventId,
    correlation: EventId,
    id: EventId,
    kind: String,
    node: NodeId,
    #[serde(default)]
    prev: Option<Cid>,
    seq: Position,
    stream: String,
    v: u32,
}

impl Event {
    /// The canonical line, without a line feed.
    pub fn to_line(&self) -> Result<Vec<u8>, EventError> {
        let line = LineOf {
            actor: &self.actor,
            at: self.at,
            body: Bare(&self.body),
            cause: self.cause,
            correlation: self.correlation,
            id: self.id,
            kind: self.body.kind(),
            node: &self.node,
            prev: self.prev,
            seq: self.seq,
            stream: &self.stream,
            v: LINE_VERSION,
        };
        let mut bytes = Vec::with_capacity(TYPICAL_LINE_BYTES);
        serde_ipld_dagjson::to_writer(&mut bytes, &InOrder { fields: &line })
            .map_err(|e| EventError::Malformed(e.to_string()))?;
        Ok(bytes)
    }

    /// Reads a line, without its line feed.
    pub fn from_line(line: &[u8]) -> Result<Self, EventError> {
        let line: Line =
            serde_ipld_dagjson::from_slice(line).map_err(|e| EventError::Malformed(e.to_string()))?;
        if line.v > LINE_VERSION {
            return Err(EventError::TooNew(line.v));
        }
        let body = match Body::from_ipld(&line.kind, line.body) {
            Some(body) => body.map_err(|e| EventError::Malformed(format!("{}: {e}", line.kind)))?,
            None => return Err(EventError::UnknownKind(line.kind)),
        };
        Ok(Self {
            actor: line.actor,
            at: line.at,
            body,
            cause: line.cause,
            correlation: line.correlation,
            id: line.id,
            node: line.node,
            prev: line.prev,
            seq: line.seq,
            stream: line.stream,
        })
    }

    /// Like [`Self::from_line`], but refuses a line that is not canonical.
    pub fn from_canonical_line(line: &[u8]) -> Result<Self, EventError> {
        let event = Self::from_line(line)?;
        if event.to_line()? != line {
            return Err(EventError::NotCanonical);
        }
        Ok(event)
    }
}

/// The CID of a line (without its line feed).
pub fn line_cid(line: &[u8]) -> Cid {
    cids::dag_json(line)
}
