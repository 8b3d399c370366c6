//! Console sessions, which are valid on every member and survive restarts.
//!
//! A session is a cookie that is sealed under the cluster's newest key. The cookie also carries the time of its last use,
//! so neither a sign-in nor a request writes anything. [`Accounts`] stores sign-outs.

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use stead_accounts::{Accounts, ConsoleSession};
use stead_auth::Identity;
use stead_event::{NodeId, Timestamp};
use stead_module::api::ApiError;
use stead_module::{Failure, Host};
use subtle::ConstantTimeEq;

const PURPOSE: &str = "console session";
/// A session ends after this long without a request.
const IDLE_SECONDS: i64 = 2 * 3600;
/// The age at which a response replaces the cookie.
const RENEW_SECONDS: i64 = 60;
const MAX_TRACKED_SESSIONS: usize = 4096;
/// How long a request waits for the current view, before it is checked against the local one.
const SYNC_TIMEOUT: Duration = Duration::from_secs(1);
/// The same after a start, when the local view is not trusted yet. It allows for an election.
const FIRST_SYNC_TIMEOUT: Duration = Duration::from_secs(5);
const SYNC_RETRY: Duration = Duration::from_secs(1);

/// The contents of a cookie.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Session {
    handle: ConsoleSession,
    /// See [`Sessions::binding`].
    binding: String,
    /// A request that changes something must repeat this in a header.
    pub(crate) csrf: String,
    /// Whether the cookie is `Secure`. Behind an untrusted TLS proxy, later requests do not reveal that.
    pub(crate) secure: bool,
    /// The last request, to within [`RENEW_SECONDS`].
    used: Timestamp,
    /// The member that sealed the cookie. A restored cluster has the same keys, but other members.
    node: NodeId,
}

impl Session {
    /// The end of the session, unless it is used again.
    pub(crate) fn expires(&self) -> Timestamp {
        self.handle.expires.min(self.used.plus_secs(IDLE_SECONDS))
    }
}

/// Why a request has no user.
#[derive(Clone, Copy)]
pub(crate) enum Refusal {
    /// There is no session, or it has ended.
    SignedOut,
    /// This node cannot tell yet whether the session ended while the node was offline.
    Unverified,
}

/// The user of a request.
pub(crate) struct SignedIn {
    pub(crate) identity: Arc<Identity>,
    pub(crate) session: Session,
    /// Whether the session was checked against the cluster's current state.
    pub(crate) is_current: bool,
}

/// This process's record of a session. A running download cannot renew its cookie.
struct Activity {
    used: Timestamp,
    began_here: bool,
}

/// Opens, verifies and ends sessions.
pub(crate) struct Sessions {
    host: Host,
    accounts: Arc<Accounts>,
    activity: Mutex<HashMap<String, Activity>>,
    /// Whether this node has caught up with a quorum since it started.
    has_synced: AtomicBool,
}

impl Sessions {
    pub(crate) fn start(host: &Host) -> Result<Arc<Self>, Failure> {
        let sessions = Arc::new(Self {
            host: host.clone(),
            accounts: host.require()?,
            activity: Mutex::default(),
            has_synced: AtomicBool::new(false),
        });

        let this = sessions.clone();
        host.spawn("session-sync", async move {
            while !this.sync_within(FIRST_SYNC_TIMEOUT).await {
                tokio::time::sleep(SYNC_RETRY).await;
            }
        });

        Ok(sessions)
    }

    /// Applies the changes that other nodes have acknowledged, and returns whether that was possible.
    pub(crate) async fn sync(&self) -> bool {
        self.host.cluster().leader_name().is_some() && self.sync_within(SYNC_TIMEOUT).await
    }

    async fn sync_within(&self, limit: Duration) -> bool {
        let outcome = tokio::time::timeout(limit, self.host.context().caught_up()).await;
        let is_current = matches!(outcome, Ok(Ok(())));

        self.has_synced.fetch_or(is_current, Ordering::AcqRel);
        is_current
    }

    /// Opens a session for an access key, or for the node's owner if the key is empty. Returns `None` while the key is
    /// blocked for too many sign-outs.
    pub(crate) fn open(&self, access_key: &str, secure: bool) -> Option<Session> {
        let context = self.host.context();
        let now = context.now();

        // The owner's session ends when the root key is revoked.
        let access_key = match access_key {
            "" => self.root().map(|root| root.access_key.clone()).unwrap_or_default(),
            key => key.to_owned(),
        };
        let handle = ConsoleSession {
            id: hex::encode(context.rng.bytes::<16>()),
            access_key,
            expires: now.plus_secs(ConsoleSession::SECONDS),
        };
        // Unreadable views must not lock the owner out.
        if matches!(self.accounts.is_signed_out(&handle), Ok(true)) {
            return None;
        }

        let csrf = hex::encode(context.rng.bytes::<32>());
        let identity = context.credentials().find_in_any_tenant(&handle.access_key).ok();
        let binding = self.binding(identity.as_deref());
        let session = Session { handle, binding, csrf, secure, used: now, node: context.node.clone() };
        self.record_use(&session, true);
        Some(session)
    }

    /// The cookie's value.
    pub(crate) fn seal(&self, session: &Session) -> String {
        self.accounts.seal_token(PURPOSE, session, ConsoleSession::SECONDS)
    }

    /// The session in a cookie, unless it is forged, has expired, or belongs to another cluster.
    pub(crate) fn unseal(&self, cookie: &str) -> Option<Session> {
        let session: Session = self.accounts.open_token(PURPOSE, cookie)?;
        let is_member = session.node == self.host.context().node
            || self.host.cluster().peer_ids().iter().any(|(peer, _)| *peer == session.node);

        (is_member && !self.has_expired(&session)).then_some(session)
    }

    /// Verifies a session for a request, which counts as a use.
    pub(crate) async fn authenticate(&self, session: Session) -> Result<SignedIn, Refusal> {
        let is_current = match self.can_verify(&session) {
            true => self.sync().await,
            false => self.sync_within(FIRST_SYNC_TIMEOUT).await,
        };

        let identity = self.verify(&session)?;
        self.record_use(&session, false);
        Ok(SignedIn { identity, session, is_current })
    }

    /// The session's user, according to the local view.
    pub(crate) fn verify(&self, session: &Session) -> Result<Arc<Identity>, Refusal> {
        self.check_open(session)?;

        let identity = match session.handle.access_key.as_str() {
            // Without a root key, no secret backs the cookie, so only the process that made it trusts it.
            "" if self.began_here(session) => None,
            "" => return Err(Refusal::SignedOut),
            key => Some(self.host.context().credentials().find_in_any_tenant(key).map_err(
                |error| match error {
                    stead_auth::identity::CredentialError::Unknown(_) => Refusal::SignedOut,
                    // The views are rebuilding, or the user's encryption key has not arrived yet.
                    _ => Refusal::Unverified,
                },
            )?),
        };

        if !bool::from(self.binding(identity.as_deref()).as_bytes().ct_eq(session.binding.as_bytes())) {
            return Err(Refusal::SignedOut);
        }
        Ok(identity.or_else(|| self.root()).unwrap_or_else(|| Identity::local("root")))
    }

    /// Ties a session to the cluster's newest key and to its access key's secret. A rotation then also ends a session
    /// with a running request, and the cluster's key from an old backup cannot make one for a newer access key.
    fn binding(&self, identity: Option<&Identity>) -> String {
        let secret = identity.map(Identity::secret).unwrap_or_default();
        hex::encode(self.host.context().secrets.newest().sign(PURPOSE, secret.as_bytes()))
    }

    /// Whether a response may continue. With `is_active`, this counts as a use.
    pub(crate) fn keep_alive(&self, session: &Session, is_active: bool) -> bool {
        let is_open = match self.verify(session) {
            Ok(_) => true,
            // A rebuild of the views must not end a download.
            Err(Refusal::Unverified) => self.check_open(session).is_ok(),
            Err(Refusal::SignedOut) => false,
        };
        if is_open && is_active {
            self.record_use(session, false);
        }

        is_open
    }

    /// The session as of now, if its cookie is due for renewal.
    pub(crate) fn renewed(&self, session: &Session) -> Option<Session> {
        let context = self.host.context();
        let is_due = session.used.plus_secs(RENEW_SECONDS) <= context.now() || session.node != context.node;

        // A slow response of a session that has ended must not replace the cookie of the next one.
        (is_due && self.verify(session).is_ok()).then(|| self.used_now(session))
    }

    /// The session as this node would seal it now.
    pub(crate) fn used_now(&self, session: &Session) -> Session {
        let context = self.host.context();
        Session { used: context.now(), node: context.node.clone(), ..session.clone() }
    }

    /// Ends a session on all members.
    pub(crate) async fn end(&self, session: &Session) -> Result<(), ApiError> {
        let ended = self.accounts.sign_out(&session.handle).await;
        self.activity.lock().remove(&session.handle.id);
        ended
    }

    fn root(&self) -> Option<Arc<Identity>> {
        let credentials = self.host.context().credentials();
        credentials.find(&credentials.successor(self.host.root_access_key())).ok()
    }

    fn check_open(&self, session: &Session) -> Result<(), Refusal> {
        if self.has_expired(session) {
            return Err(Refusal::SignedOut);
        }

        // The owner needs the console most on a node that has no quorum or no readable views.
        match self.accounts.is_signed_out(&session.handle) {
            Ok(true) => Err(Refusal::SignedOut),
            Ok(false) if self.can_verify(session) => Ok(()),
            Err(_) if self.began_here(session) => Ok(()),
            _ => Err(Refusal::Unverified),
        }
    }

    fn can_verify(&self, session: &Session) -> bool {
        self.has_synced.load(Ordering::Acquire) || self.began_here(session)
    }

    fn began_here(&self, session: &Session) -> bool {
        self.activity.lock().get(&session.handle.id).is_some_and(|activity| activity.began_here)
    }

    fn has_expired(&self, session: &Session) -> bool {
        let used_here = self.activity.lock().get(&session.handle.id).map(|activity| activity.used);
        has_expired(session, used_here, self.host.context().now())
    }

    fn record_use(&self, session: &Session, began_here: bool) {
        let used = self.host.context().now();
        let mut activity = self.activity.lock();
        if let Some(known) = activity.get_mut(&session.handle.id) {
            known.used = used;
            return;
        }

        if activity.len() >= MAX_TRACKED_SESSIONS
            && let Some(oldest) = activity.iter().min_by_key(|(_, one)| one.used).map(|(id, _)| id.clone())
        {
            activity.remove(&oldest);
        }
        activity.insert(session.handle.id.clone(), Activity { used, began_here });
    }
}

fn has_expired(session: &Session, used_here: Option<Timestamp>, now: Timestamp) -> bool {
    let used = used_here.map_or(session.used, |used| used.max(session.used));
    now >= session.handle.expires || now >= used.plus_secs(IDLE_SECONDS)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: i64) -> Timestamp {
        Timestamp::from_micros(0).plus_secs(seconds)
    }

    fn session(used: Timestamp) -> Session {
        let handle = ConsoleSession {
            id: "id".into(),
            access_key: "KEY".into(),
            expires: at(ConsoleSession::SECONDS),
        };
        Session {
            handle,
            binding: String::new(),
            csrf: String::new(),
            secure: true,
            used,
            node: NodeId::from_public_key(&[1; 32]),
        }
    }

    #[test]
    fn the_idle_timeout_follows_the_latest_use_in_the_cookie_or_on_this_node() {
        assert!(!has_expired(&session(at(0)), None, at(IDLE_SECONDS - 1)));
        assert!(has_expired(&session(at(0)), None, at(IDLE_SECONDS)));
        assert!(!has_expired(&session(at(0)), Some(at(1)), at(IDLE_SECONDS)));
        assert!(!has_expired(&session(at(1)), Some(at(0)), at(IDLE_SECONDS)));
    }

    #[test]
    fn use_does_not_extend_the_lifetime() {
        let end = at(ConsoleSession::SECONDS);
        let busy = session(end.plus_secs(-1));

        assert_eq!(busy.expires(), end);
        assert!(has_expired(&busy, Some(end), end));
    }
}
