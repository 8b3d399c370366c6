//! The handshake identifies a peer's process. A copy of a data directory has the same key, and must not vote as that
//! node.
//!
//! Each connection begins with the directory's start count and a random run id. A new process is refused while the
//! previous one responds. Peer verification detects rollbacks; start counts are compared here only for processes that
//! it cannot verify.

use super::version::PROTOCOL_VERSION;
use super::wire::{Reply, Request};
use super::{Mesh, PROBE_TIMEOUT, frame};
use iroh::endpoint::Connection;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::HashMap;
use std::fs;
use std::io;
use std::path::Path;
use stead_event::NodeId;
use stead_runtime::{Mirror, durable};

/// The file that counts the starts, in the Raft directory.
const FILE: &str = "starts";

/// A process of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Incarnation {
    /// The start count of its data directory.
    pub start: u64,
    /// Random run id.
    #[serde(rename = "lot")]
    pub run_id: u64,
    /// Protocol version.
    #[serde(default, rename = "speaks")]
    pub version: u16,
}

/// One handshake with a peer. A VM resumed from a snapshot keeps its process, but needs a new connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Session {
    pub process: Incarnation,
    connection: usize,
    /// The number of link connections since the handshake.
    links: u64,
}

impl Incarnation {
    /// Increments the directory's start count.
    ///
    /// # Errors
    /// If the count cannot be read or stored.
    pub fn of_start(dir: &Path, mirror: &Mirror, run_id: u64) -> io::Result<Self> {
        let path = dir.join(FILE);
        let before = match fs::read_to_string(&path) {
            Ok(text) => text.trim().parse().map_err(io::Error::other)?,
            Err(error) if error.kind() == io::ErrorKind::NotFound => 0,
            Err(error) => return Err(error),
        };
        let start = before + 1;
        durable::replace(mirror, &path, durable::DEFAULT, format!("{start}\n").as_bytes())?;
        Ok(Self { start, run_id, version: PROTOCOL_VERSION })
    }

    /// The identity of a joining process, which has no stored state yet.
    pub fn new(run_id: u64) -> Self {
        Self { start: 0, run_id, version: PROTOCOL_VERSION }
    }
}

/// The last handshake with each node, and the number of link connections since then.
#[derive(Default)]
pub(super) struct Sessions(Mutex<HashMap<NodeId, (Incarnation, Connection, u64)>>);

impl Mesh {
    /// This process.
    pub fn incarnation(&self) -> Incarnation {
        self.incarnation
    }

    /// The latest handshake with a node.
    pub fn session(&self, node: &NodeId) -> Option<Session> {
        let sessions = self.sessions.0.lock();
        sessions.get(node).map(|(process, connection, links)| Session {
            process: *process,
            connection: connection.stable_id(),
            links: *links,
        })
    }

    /// Starts a new session for a new link connection, so that the peer is verified again.
    pub(super) fn renew_session(&self, node: &NodeId) {
        if let Some((_, _, links)) = self.sessions.0.lock().get_mut(node) {
            *links += 1;
        }
    }

    /// The nodes that have completed a handshake.
    pub(super) fn known_peers(&self) -> Vec<NodeId> {
        self.sessions.0.lock().keys().cloned().collect()
    }

    /// Whether this is the node's accepted process.
    pub(super) fn is_current(&self, node: &NodeId, process: Incarnation) -> bool {
        let sessions = self.sessions.0.lock();
        sessions.get(node).is_none_or(|(known, ..)| *known == process)
    }

    /// The node's process, if it is connected.
    pub fn process(&self, node: &NodeId) -> Option<Incarnation> {
        if !self.links.is_connected(node) {
            self.open(node)?;
        }
        let sessions = self.sessions.0.lock();
        sessions.get(node).map(|(process, ..)| *process)
    }

    /// Accepts a process as the node, or returns the reason for refusing it.
    pub(super) async fn accept_process(
        &self,
        node: &NodeId,
        process: Incarnation,
        connection: &Connection,
    ) -> Result<(), String> {
        let known = self.sessions.0.lock().get(node).cloned();
        let previous = known.filter(|(known, ..)| *known != process);
        let verified = self.service.get().and_then(|service| service.last_verified_run(node));
        // An unverified copy must not lock out the verified process.
        if verified.is_none_or(|(_, run)| run != process.run_id) {
            // A process that has just joined has no start count, so verification cannot detect its rollback.
            if let Some((known, ..)) = &previous
                && process.start == 0
            {
                return Err(format!(
                    "this is an older copy of the data directory (start 0, but start {} was already seen)",
                    known.start
                ));
            }
            if let Some((known, old, _)) = &previous
                && tokio::join!(self.answers(old, *known), self.links.responds(node, self.incarnation))
                    != (false, false)
            {
                return Err("another process is running with a copy of this node's data directory".into());
            }
        }
        if previous.is_some() {
            // Requests must reach the new process without waiting for the old connection to time out.
            self.connections.lock().remove(node);
            self.links.disconnect(node);
        }
        let mut sessions = self.sessions.0.lock();
        sessions.insert(node.clone(), (process, connection.clone(), 0));
        Ok(())
    }

    /// Whether a known process still responds.
    async fn answers(&self, connection: &Connection, process: Incarnation) -> bool {
        let asked = self.send_handshake(connection);
        matches!(tokio::time::timeout(PROBE_TIMEOUT, asked).await, Ok(Ok(Reply::Handshake(now))) if now == process)
    }

    async fn send_handshake(&self, connection: &Connection) -> Result<Reply, String> {
        let (mut send, mut receive) = connection.open_bi().await.map_err(|e| e.to_string())?;
        let request = Request::Handshake(self.incarnation);
        frame::write(&mut send, &request).await.map_err(|e| e.to_string())?;
        // The peer may have closed the stream already.
        let _ = send.finish();
        frame::read(&mut receive, frame::STRANGERS_MAX).await.map_err(|e| e.to_string())
    }

    /// Performs the handshake on a new connection.
    pub(super) async fn handshake(
        &self,
        node: &NodeId,
        connection: &Connection,
    ) -> Result<Incarnation, String> {
        match self.send_handshake(connection).await? {
            Reply::Handshake(process) => {
                self.check_version(node, process)?;
                self.accept_process(node, process, connection).await?;
                Ok(process)
            }
            Reply::Superseded(why) => {
                if let Some(service) = self.service.get() {
                    service.superseded(node, &why);
                }
                Err(why)
            }
            Reply::Refused(why) => Err(why),
            other => Err(other.unexpected().to_string()),
        }
    }
}
