//! The protocol between an edge and the cluster: one signed long poll, `POST` [`PATH`] on the `mirror` endpoint.
//!
//! A request carries the edge's report, and the response carries its assignment. Neither side needs TLS or a clock
//! to authenticate the other:
//!
//! - A member expects consecutive sequence numbers from each edge, starting at a random one. A replayed request has
//!   the wrong number, also on another member or after a restart.
//! - A response repeats the request's nonce. It is therefore current, and the edge accepts it even if the cluster
//!   was restored to an older state.
//! - Every request includes the enrolment proof, so enrolment is safe to retry and repeats itself after a restore.
//!
//! Each side refuses a release that predates manifests. Such an edge sends no claims, and such a cluster sends no
//! verdicts. The cluster still lets that edge enrol and receive an upgrade, because it may be out of the operator's reach.

mod keys;
#[cfg(test)]
mod tests;
mod token;

pub(crate) use keys::Signed;
pub use keys::{PublicKey, SecretKey};
pub use token::{Contact, Token};

use keys::Message;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::collections::{BTreeMap, HashMap};
use std::time::Duration;
use stead_mirror_fleet::options::Options;
use stead_mirror_fleet::turns::{Details, Turn};
use stead_mirror_fleet::{Assignment, Claims, Report, Verdicts};
use stead_runtime::Rng;

/// The path of the poll.
pub const PATH: &str = "/_stead/edge";
/// The longest time that a member may hold a poll while the assignment is unchanged.
pub const MAX_WAIT: Duration = Duration::from_secs(10);
/// The refusal of an outdated edge, which logs only the first 200 characters.
pub const OUTDATED_EDGE: &str = "this edge runs a release that the cluster no longer supports; upgrade it with \
    `stead mirror upgrade start FILE`, or replace its executable and restart it";

/// The reason that a message was rejected.
#[derive(Debug, thiserror::Error)]
pub enum ProtocolError {
    /// The message is not the expected JSON.
    #[error("malformed message: {0}")]
    Malformed(#[from] serde_json::Error),
    /// The message was modified or signed with another key.
    #[error("invalid signature")]
    Signature,
    /// The message belongs to another cluster, edge or request.
    #[error("the message belongs to another {0}")]
    Mismatch(&'static str),
    /// The text is not a complete token.
    #[error("the enrolment token is incomplete or damaged")]
    Token,
    /// The cluster runs a release that this edge does not support.
    #[error(
        "the cluster runs a release that this edge no longer supports; stop all its nodes, upgrade them, and start them again"
    )]
    OutdatedCluster,
}

/// The cluster's decision on a request. All variants are sent with status 200.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Reply {
    /// The edge must apply this assignment.
    Update(Box<Update>),
    /// The edge has the current assignment.
    Unchanged,
    /// The edge must repeat the request with this sequence number.
    Retry(u64),
    /// The cluster does not accept the key or token, for this reason. An enrolled edge keeps serving.
    Refused(String),
    /// The operator revoked this key. The edge stops syncing and serving, and keeps its files.
    Revoked,
}

/// Everything that the cluster tells an edge.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Update {
    /// Identifies the other fields; see [`Request::revision`].
    pub revision: String,
    /// What to sync and serve.
    pub assignment: Assignment,
    /// The current members. The edge also keeps the URLs of its token.
    pub contact: Contact,
    /// The result of [`Options::for_node`].
    #[serde(skip)]
    pub options: Options,
    /// The turns for the projects that the edge is waiting to sync.
    #[serde(skip)]
    pub turns: BTreeMap<String, Turn>,
    /// The repairs to make, and the manifests that fills must reproduce.
    #[serde(skip)]
    pub verdicts: Verdicts,
}

impl Update {
    /// Computes the revision from the contents, so all members agree on it.
    pub fn new(
        assignment: Assignment,
        contact: Contact,
        options: Options,
        turns: BTreeMap<String, Turn>,
        verdicts: Verdicts,
    ) -> Self {
        let mut update = Self {
            revision: revision(&(&assignment, &contact)),
            assignment,
            contact,
            options,
            turns,
            verdicts,
        };
        update.revision = revision(&(&update.revision, update.instructions()));
        update
    }

    fn instructions(&self) -> Instructions {
        Instructions {
            options: self.options.clone(),
            turns: self.turns.clone(),
            verdicts: Some(self.verdicts.clone()),
        }
    }
}

fn revision(contents: &impl Serialize) -> String {
    let json = serde_json::to_vec(contents).expect("messages have only string keys");
    hex::encode(&Sha256::digest(json)[..16])
}

/// The fields of an [`Update`] that a response carries beside its reply.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Instructions {
    options: Options,
    turns: BTreeMap<String, Turn>,
    /// An outdated cluster omits it.
    verdicts: Option<Verdicts>,
}

/// A token's signature of an edge's key.
#[derive(Serialize, Deserialize)]
struct Proof(PublicKey);

#[derive(Serialize, Deserialize)]
struct RequestBody {
    cluster: PublicKey,
    node: String,
    proof: Signed,
    poll: Poll,
}

/// The part of a request that changes between polls.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Poll {
    pub nonce: [u8; 16],
    pub sequence: u64,
    pub revision: Option<String>,
    pub report: Option<Report>,
    #[serde(default)]
    pub details: Details,
    /// An outdated edge omits it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub claims: Option<Claims>,
}

impl Default for Poll {
    fn default() -> Self {
        Self {
            nonce: [0; 16],
            sequence: 0,
            revision: None,
            report: None,
            details: Details::new(),
            claims: Some(Claims::new()),
        }
    }
}

#[derive(Serialize, Deserialize)]
struct ResponseBody {
    edge: PublicKey,
    nonce: [u8; 16],
    reply: Reply,
    instructions: Option<Instructions>,
}

impl Message for Proof {
    const DOMAIN: &'static str = "proof";
}

impl Message for RequestBody {
    const DOMAIN: &'static str = "request";
}

impl Message for ResponseBody {
    const DOMAIN: &'static str = "response";
}

/// A request with valid signatures. The caller must still check that `key` or `token` belongs to `node`.
#[derive(Debug)]
pub struct Request {
    /// The node that the sender claims to be.
    pub node: String,
    /// The key that signed the request.
    pub key: PublicKey,
    /// The [id](Token::id) of the token that signed `key`.
    pub token: PublicKey,
    /// The revision of the edge's last [`Update`].
    pub revision: Option<String>,
    /// The edge's status; `None` before its first assignment.
    pub report: Option<Report>,
    /// The dates, warnings and turns of its copies.
    pub details: Details,
    /// The manifests of its copies.
    pub claims: Claims,
    is_outdated: bool,
    nonce: [u8; 16],
    sequence: u64,
}

impl Request {
    /// Whether to respond with [`OUTDATED_EDGE`] instead of the assignment. Record the report first: a rollout needs it.
    pub fn must_refuse(&self, assignment: &Assignment) -> bool {
        self.is_outdated && assignment.upgrade.is_none()
    }
}

/// The cluster's side of the protocol. Each member keeps one in memory.
pub struct Verifier {
    key: SecretKey,
    rng: Rng,
    sequences: Mutex<HashMap<PublicKey, u64>>,
}

impl Verifier {
    /// `key` must be the same on all members, and must survive a restore.
    pub fn new(key: SecretKey, rng: Rng) -> Self {
        Self { key, rng, sequences: Mutex::default() }
    }

    /// The key for [`Token::generate`].
    pub fn public_key(&self) -> PublicKey {
        self.key.public()
    }

    /// Parses a request body and verifies its signatures.
    pub fn open(&self, body: &[u8]) -> Result<Request, ProtocolError> {
        let signed: Signed = serde_json::from_slice(body)?;
        let body: RequestBody = signed.verify(signed.key)?;
        if body.cluster != self.public_key() {
            return Err(ProtocolError::Mismatch("cluster"));
        }
        if body.proof.verify::<Proof>(body.proof.key)?.0 != signed.key {
            return Err(ProtocolError::Mismatch("edge"));
        }

        // The first poll has no report. It must succeed, because an edge accepts upgrades only after its enrolment.
        let mut poll = body.poll;
        let mut is_outdated = false;
        if let (None, Some(report)) = (&poll.claims, &mut poll.report) {
            // Copies without claims cannot be checked, so they stay out of rotation.
            is_outdated = true;
            report.projects.clear();
            report.errors.insert(0, OUTDATED_EDGE.into());
            poll.details.clear();
        }

        Ok(Request {
            node: body.node,
            key: signed.key,
            token: body.proof.key,
            revision: poll.revision,
            report: poll.report,
            details: poll.details,
            claims: poll.claims.unwrap_or_default(),
            is_outdated,
            nonce: poll.nonce,
            sequence: poll.sequence,
        })
    }

    /// Accepts each request at most once. Call it only for enrolled keys, because it keeps a number for each.
    ///
    /// # Errors
    /// The reply to send instead of processing the request.
    pub fn check_sequence(&self, request: &Request) -> Result<(), Reply> {
        let mut sequences = self.sequences.lock();
        let first = || u64::from_le_bytes(self.rng.bytes());
        let expected = sequences.entry(request.key).or_insert_with(first);
        if request.sequence != *expected {
            return Err(Reply::Retry(*expected));
        }
        *expected = expected.wrapping_add(1);
        Ok(())
    }

    /// Returns the signed response body.
    pub fn reply(&self, request: &Request, reply: Reply) -> Vec<u8> {
        let instructions = match &reply {
            Reply::Update(update) => Some(update.instructions()),
            _ => None,
        };
        let body = ResponseBody { edge: request.key, nonce: request.nonce, reply, instructions };
        self.key.sign(&body).to_bytes()
    }
}

/// The edge's side of the protocol. It does not include the token's secret.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Identity {
    pub node: String,
    pub cluster: PublicKey,
    pub contact: Contact,
    key: SecretKey,
    proof: Signed,
}

impl Identity {
    pub fn generate(token: &Token, rng: &Rng) -> Self {
        let key = SecretKey::generate(rng);
        Self {
            node: token.node.clone(),
            cluster: token.cluster,
            contact: token.contact.clone(),
            proof: token.secret.sign(&Proof(key.public())),
            key,
        }
    }

    pub fn token_id(&self) -> PublicKey {
        self.proof.key
    }

    pub fn public_key(&self) -> PublicKey {
        self.key.public()
    }

    /// Returns the signed request body.
    pub fn request(&self, poll: Poll) -> Vec<u8> {
        let body =
            RequestBody { cluster: self.cluster, node: self.node.clone(), proof: self.proof.clone(), poll };
        self.key.sign(&body).to_bytes()
    }

    /// Verifies a response. `nonce` is `None` only for a response that was saved on disk.
    pub fn open(&self, body: &[u8], nonce: Option<[u8; 16]>) -> Result<Reply, ProtocolError> {
        let mut body: ResponseBody = serde_json::from_slice::<Signed>(body)?.verify(self.cluster)?;
        if body.edge != self.public_key() || nonce.is_some_and(|nonce| nonce != body.nonce) {
            return Err(ProtocolError::Mismatch("request"));
        }

        if let Reply::Update(update) = &mut body.reply {
            let instructions = body.instructions.unwrap_or_default();
            // A saved response may come from any release.
            if instructions.verdicts.is_none() && nonce.is_some() {
                return Err(ProtocolError::OutdatedCluster);
            }
            update.options = instructions.options;
            update.turns = instructions.turns;
            update.verdicts = instructions.verdicts.unwrap_or_default();
        }
        Ok(body.reply)
    }
}
