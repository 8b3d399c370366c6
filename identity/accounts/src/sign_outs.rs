//! Sign-outs of console sessions. A session is a sealed cookie, so only its end is stored.
//!
//! A sign-out is a [`Ticket`] in the log, which also reaches members that are offline. While the log refuses writes, the
//! reachable members keep the sign-out in a file, and retry.

use crate::tickets::Ticket;
use crate::{Accounts, Directory, Result, actor};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};
use stead_event::{Tenant, Timestamp, Via};
use stead_module::Failure;
use stead_module::files::write_private;
use tokio::sync::Notify;
use tokio::time::timeout;

const FILE: &str = "sign-outs.json";
const PURPOSE: &str = "sign-out";
/// In place of a session's id, it ends all sessions of a key that expire no later than the ticket.
const ALL: &str = "all";
/// Even a read-only key can sign in and out, so the events that one key causes are limited.
const MAX_TICKETS_PER_KEY: usize = 1000;
/// How long a key cannot sign in after it has exceeded that limit.
const BLOCK_SECONDS: i64 = 600;
const MAX_PENDING: usize = 10_000;
const COMMIT_TIMEOUT: Duration = Duration::from_secs(3);
const RPC_TIMEOUT: Duration = Duration::from_secs(1);
const RETRY: Duration = Duration::from_secs(1);

/// Identifies a console session. None of its fields is secret.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ConsoleSession {
    /// A random id.
    pub id: String,
    /// The access key that it acts with. Empty for a node's owner, if the root key is unusable.
    pub access_key: String,
    /// The end of its lifetime.
    pub expires: Timestamp,
}

impl ConsoleSession {
    /// The lifetime of a session.
    pub const SECONDS: i64 = 86_400;
}

stead_module::requests! {
    /// Ends a session whose sign-out is not in the log yet.
    ConsoleSignOut(ConsoleSession) -> ();
}

/// The sign-outs that are not in the log yet.
pub struct Pending {
    sessions: Mutex<BTreeSet<ConsoleSession>>,
    /// Serializes writes of the file, without blocking the readers of `sessions`.
    file: Mutex<()>,
    added: Notify,
}

impl Pending {
    pub fn load(data: &Path) -> Self {
        let path = data.join(FILE);
        let stored = match fs::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(BTreeSet::new()),
            bytes => bytes.and_then(|bytes| serde_json::from_slice(&bytes).map_err(io::Error::from)),
        };
        let sessions = stored.unwrap_or_else(|error| {
            tracing::error!(%error, path = %path.display(), "cannot read the pending sign-outs; their sessions are valid again");
            BTreeSet::new()
        });

        Self { sessions: Mutex::new(sessions), file: Mutex::default(), added: Notify::new() }
    }
}

pub fn start(accounts: &Arc<Accounts>) {
    accounts.host.handle(accounts, |this, ConsoleSignOut(session)| async move {
        this.queue_sign_out(&session).map_err(|error| error.to_string())
    });

    let this = accounts.clone();
    accounts.host.spawn("sign-outs", async move {
        loop {
            match this.commit_pending_sign_outs().await {
                Ok(()) => this.sign_outs.added.notified().await,
                Err(error) => {
                    tracing::debug!(%error, "cannot commit the pending sign-outs");
                    tokio::time::sleep(RETRY).await;
                }
            }
        }
    });
}

impl Accounts {
    /// Ends a session on all members. It fails only if neither the log nor any member's disk could store that.
    pub async fn sign_out(&self, session: &ConsoleSession) -> Result<()> {
        // This comes first, so that the sign-out completes even if the client disconnects.
        let queued = self.queue_sign_out(session);

        if self.host.cluster().leader_name().is_some() {
            match timeout(COMMIT_TIMEOUT, self.commit_sign_out(session)).await {
                Ok(Ok(())) => return Ok(()),
                Ok(Err(error)) => {
                    tracing::warn!(%error, "cannot commit a sign-out; retrying in the background")
                }
                Err(_) => tracing::warn!("a sign-out timed out; retrying in the background"),
            }
        }

        let responses = self.host.request_all(&ConsoleSignOut(session.clone()), RPC_TIMEOUT).await;
        if responses.iter().any(|(_, stored)| stored.is_ok()) {
            return Ok(());
        }

        queued.map_err(|error| {
            Failure::io("cannot store the sign-out, so a restart of this node would undo it", &error).into()
        })
    }

    /// Whether this node knows of a sign-out of the session.
    pub fn is_signed_out(&self, session: &ConsoleSession) -> Result<bool> {
        // A sign-out leaves the queue only after it is in the view, so the queue is read first.
        if self.sign_outs.sessions.lock().contains(session) {
            return Ok(true);
        }

        self.has_sign_out_ticket(&self.rows()?, session)
    }

    fn sign_out_prefix(&self, session: &ConsoleSession) -> String {
        format!("{}/", self.ticket_id(PURPOSE, &session.access_key))
    }

    fn has_sign_out_ticket(&self, rows: &Directory, session: &ConsoleSession) -> Result<bool> {
        let prefix = self.sign_out_prefix(session);
        for id in [session.id.as_str(), ALL] {
            let ticket = rows.get::<Ticket>(&format!("{prefix}{id}"))?;
            if ticket.is_some_and(|ticket| session.expires <= ticket.expires) {
                return Ok(true);
            }
        }

        Ok(false)
    }

    async fn commit_sign_out(&self, session: &ConsoleSession) -> Result<()> {
        self.store
            .change(&actor("node", &Via::default()), |change| {
                if self.has_sign_out_ticket(&change.rows, session)? {
                    return Ok(());
                }

                let prefix = self.sign_out_prefix(session);
                let mut ticket = Ticket {
                    id: format!("{prefix}{}", session.id),
                    tenant: Tenant::main(),
                    // Without a user, no change to an account removes the ticket.
                    user: String::new(),
                    expires: session.expires,
                };
                if change.rows.list::<Ticket>(&prefix)?.len() >= MAX_TICKETS_PER_KEY {
                    let latest = self.context().now().plus_secs(ConsoleSession::SECONDS).max(session.expires);
                    ticket.id = format!("{prefix}{ALL}");
                    ticket.expires = latest.plus_secs(BLOCK_SECONDS);
                }

                change.put("", "", &ticket)
            })
            .await
    }

    async fn commit_pending_sign_outs(&self) -> Result<()> {
        let pending = self.sign_outs.sessions.lock().clone();
        if pending.is_empty() {
            return Ok(());
        }

        for session in &pending {
            self.commit_sign_out(session).await?;
            self.sign_outs.sessions.lock().remove(session);
        }

        self.save_sign_outs().map_err(|error| Failure::io(FILE, &error).into())
    }

    /// Ends the session on this node, even if the file cannot be written.
    fn queue_sign_out(&self, session: &ConsoleSession) -> io::Result<()> {
        {
            let mut pending = self.sign_outs.sessions.lock();
            let now = self.context().retention_now();
            pending.retain(|earlier| now < earlier.expires);
            if pending.len() >= MAX_PENDING {
                return Err(io::Error::other("too many sign-outs are waiting for a quorum"));
            }
            pending.insert(session.clone());
        }

        self.sign_outs.added.notify_one();
        self.save_sign_outs()
    }

    fn save_sign_outs(&self) -> io::Result<()> {
        let path = self.host.data().join(FILE);
        tokio::task::block_in_place(|| {
            let _writing = self.sign_outs.file.lock();
            let pending = self.sign_outs.sessions.lock().clone();
            match pending.is_empty() {
                true => stead_runtime::durable::remove_if_present(self.host.mirror(), &path),
                false => write_private(self.host.mirror(), &path, &serde_json::to_vec(&pending)?),
            }
        })
    }
}
