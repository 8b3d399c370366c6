//! The sessions on this node. Clients exchange bytes by long polling, as with a virtual machine's screen.

use crate::shares::{Kind, Share, Shares};
use crate::{BUSY, ENDED, Media, Result, UNAVAILABLE, error};
use base64::prelude::{BASE64_STANDARD, Engine};
use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;
use stead_module::api::ApiError;
use stead_module::streams::{self, Outbox};
use stead_runtime::TaskKind;
use stead_scheduler::api::{SessionInput, SessionOutput};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

const MAX_SESSIONS: usize = 32;
pub const START_TIMEOUT: Duration = Duration::from_secs(20);
pub const POLL_TIMEOUT: Duration = Duration::from_secs(3);
const IDLE_TIMEOUT: Duration = Duration::from_secs(15);
/// The time that a new session waits for the previous one to release a speaker.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(2);
/// Poll interval for changes of the shares.
pub const CHECK_INTERVAL: Duration = Duration::from_millis(250);
const QUEUED_INPUTS: usize = 2;

/// The caller that a session belongs to.
#[derive(Clone, Serialize, Deserialize)]
pub struct Owner {
    /// Every request of the session must have the same text.
    pub binding: String,
    pub user: String,
    /// Empty on the control socket.
    pub access_key: String,
}

#[derive(Clone)]
enum Phase {
    Starting,
    Running,
    Ended(Result),
}

struct Session {
    owner: Owner,
    /// The subject of the share whose hardware it uses.
    uses: Option<String>,
    input: mpsc::Sender<Vec<u8>>,
    output: Outbox<Vec<u8>>,
    phase: watch::Sender<Phase>,
    closed: CancellationToken,
}

impl Session {
    fn outcome(&self) -> Option<Result> {
        match &*self.phase.borrow() {
            Phase::Ended(outcome) => Some(outcome.clone()),
            _ => None,
        }
    }
}

/// A worker's end of its session.
pub struct Channel {
    /// An empty chunk ends the input.
    pub input: mpsc::Receiver<Vec<u8>>,
    pub output: mpsc::Sender<Vec<u8>>,
    pub started: Started,
}

pub struct Started(watch::Sender<Phase>);

impl Started {
    /// Lets the request that opened the session return.
    pub fn report(self) {
        self.0.send_replace(Phase::Running);
    }
}

impl Channel {
    /// Reports the start, and copies in both directions until the stream ends.
    pub async fn relay(mut self, stream: impl AsyncRead + AsyncWrite) {
        self.started.report();
        let (reader, writer) = tokio::io::split(stream);
        // A viewer that ends its input still receives the output.
        let write = streams::write_from(&mut self.input, writer, |_| false);
        let result = tokio::select! {
            result = write => result,
            result = streams::read_into(reader, &self.output, |bytes| bytes) => result,
        };
        if let Err(error) = result {
            tracing::info!(%error, "a media session lost its engine");
        }
    }
}

#[derive(Default)]
pub struct Sessions(streams::Sessions<Session>);

impl Sessions {
    /// The users of a share on this node.
    pub fn users(&self, share: &Share) -> Vec<String> {
        let subject = Some(share.subject());
        let mut sessions = self.0.list();
        sessions.retain(|session| session.uses == subject && session.outcome().is_none());
        sessions.iter().map(|session| session.owner.user.clone()).collect()
    }

    fn insert(&self, id: &str, session: &Arc<Session>, uses: Option<&Share>) -> Result {
        self.0.try_insert(id, session.clone(), |mut running| {
            running.retain(|other| other.outcome().is_none());
            if let Some(speaker) = uses.filter(|share| share.kind() == Kind::Speaker)
                && let Some(other) = running.iter().find(|other| other.uses == session.uses)
            {
                let (name, user) = (&speaker.name, &other.owner.user);
                return Err(error(BUSY, format!("speaker {name} is in use by {user}")));
            }
            if running.len() >= MAX_SESSIONS {
                return Err(error(BUSY, format!("the node has {MAX_SESSIONS} media sessions")));
            }
            Ok(())
        })
    }
}

impl Media {
    /// Runs a worker until it ends or loses its access. Returns the session's id once the worker has started.
    pub async fn open(
        self: &Arc<Self>,
        owner: Owner,
        uses: Option<Share>,
        worker: impl FnOnce(Channel) -> BoxFuture<'static, Result>,
    ) -> Result<String> {
        let (input, inputs) = mpsc::channel(QUEUED_INPUTS);
        let (outputs, output) = Outbox::channel();
        let session = Arc::new(Session {
            owner,
            uses: uses.as_ref().map(Share::subject),
            input,
            output,
            phase: watch::Sender::new(Phase::Starting),
            closed: CancellationToken::new(),
        });
        let id = hex::encode(self.host.context().rng.bytes::<16>());
        let until = Instant::now() + RELEASE_TIMEOUT;
        while let Err(busy) = self.sessions.insert(&id, &session, uses.as_ref()) {
            if Instant::now() > until {
                return Err(busy);
            }
            sleep(CHECK_INTERVAL).await;
        }
        let work = worker(Channel {
            input: inputs,
            output: outputs.clone(),
            started: Started(session.phase.clone()),
        });
        let (media, own, key) = (self.clone(), session.clone(), id.clone());
        self.host.tasks().spawn(TaskKind::Background, "media session", async move {
            let mut stop = media.host.tasks().shutdown_signal();
            media.metrics.sessions.inc();
            let outcome = tokio::select! {
                outcome = work => outcome,
                reason = media.watch(&key, &own, uses.as_ref()) => Err(reason),
                reason = media.revoked(&own.owner) => Err(reason),
                () = own.closed.cancelled() => Ok(()),
                () = stop.wait() => Err(error(ENDED, "the media module stopped")),
            };
            media.metrics.sessions.dec();
            own.phase.send_replace(Phase::Ended(outcome));
            // A waiting poll returns now, and finds the outcome. Later polls find it for a while.
            drop(outputs);
            let _ = timeout(IDLE_TIMEOUT, own.closed.run_until_cancelled(stop.wait())).await;
            media.sessions.0.remove(&key);
        });
        let mut phase = session.phase.subscribe();
        // The session holds the sender, so the wait cannot fail.
        let _ = phase.wait_for(|phase| !matches!(phase, Phase::Starting)).await;
        session.outcome().unwrap_or(Ok(())).map(|()| id)
    }

    /// Returns when the session times out, or its share changes.
    async fn watch(&self, id: &str, session: &Session, share: Option<&Share>) -> ApiError {
        let start_deadline = Instant::now() + START_TIMEOUT;
        loop {
            if let Some(share) = share {
                match Shares::read(&self.host).and_then(|all| all.is_outdated(share)) {
                    Ok(false) => {}
                    Err(error) => {
                        tracing::warn!(?error, "cannot check the share of a media session; retrying")
                    }
                    Ok(true) => {
                        let (kind, name) = (share.kind(), &share.name);
                        return error(ENDED, format!("the share of {kind} {name} was changed or removed"));
                    }
                }
            }
            if matches!(*session.phase.borrow(), Phase::Starting) {
                if Instant::now() > start_deadline {
                    return error(UNAVAILABLE, "the engine did not start in time");
                }
                // The client cannot poll before the engine has started.
                self.sessions.0.touch(id, |_| true);
            } else if self.sessions.0.idle_time(id) > Some(IDLE_TIMEOUT) {
                return error(ENDED, "the session was idle for too long");
            }
            sleep(CHECK_INTERVAL).await;
        }
    }

    /// Stops the engines of a revoked user, whose requests no longer arrive here.
    async fn revoked(&self, owner: &Owner) -> ApiError {
        let context = self.host.context();
        if owner.access_key.is_empty() {
            return std::future::pending().await;
        }
        let identity = context.credentials().find_in_any_tenant(&owner.access_key);
        match identity {
            Ok(identity) => context.revoked(&identity).await.into(),
            Err(cause) => cause.into(),
        }
    }

    pub async fn exchange(&self, binding: &str, id: &str, request: SessionInput) -> Result<SessionOutput> {
        let session = self.sessions.0.touch(id, |session| session.owner.binding == binding);
        let session = session.ok_or_else(|| error(ENDED, "the session has ended"))?;
        let mut response = SessionOutput::default();
        if request.close {
            session.closed.cancel();
            return Ok(response);
        }
        if let Some(input) = request.input {
            let bytes = BASE64_STANDARD.decode(input);
            let bytes = bytes.map_err(|_| ApiError::invalid("the input is not base64"))?;
            let length = bytes.len() as u64;
            match timeout(POLL_TIMEOUT, session.input.send(bytes)).await {
                Ok(_) => drop(self.metrics.received.inc_by(length)),
                Err(_) => response.busy = true,
            }
        } else {
            let chunks = session.output.poll(POLL_TIMEOUT, Vec::len).await;
            response.exit = chunks.is_none().then_some(0);
            let bytes = chunks.unwrap_or_default().concat();
            self.metrics.sent.inc_by(bytes.len() as u64);
            response.output[0] = BASE64_STANDARD.encode(bytes);
        }
        session.outcome().unwrap_or(Ok(())).map(|()| response)
    }
}
