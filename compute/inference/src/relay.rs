//! Relays a request to a server on another node, over the cluster's own encrypted connections.
//!
//! The requesting node polls for the parts of the response, so it needs neither root nor the overlay network.

use crate::local::{Call, Part, Parts};
use crate::service::Models;
use futures::{FutureExt, StreamExt, stream};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use stead_event::NodeId;
use stead_module::Host;
use tokio::time::{Instant, sleep_until, timeout};

/// A poll returns after this long without a part.
const POLL_TIMEOUT: Duration = Duration::from_secs(2);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);
/// A request is cancelled when its node has not polled for this long.
const SESSION_TIMEOUT: Duration = Duration::from_secs(60);
const MAX_POLL_BYTES: usize = 1 << 20;

stead_module::requests! {
    /// Returns the next parts of a response. The first poll of a session has the request.
    ModelPoll { session: String, call: Option<Call> } -> Vec<Part>;
    ModelCancel { session: String } -> ();
}

pub mod base64_bytes {
    use base64::prelude::{BASE64_STANDARD, Engine};
    use bytes::Bytes;
    use serde::{Deserialize, Deserializer, Serializer};

    pub fn serialize<S: Serializer>(bytes: &Bytes, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&BASE64_STANDARD.encode(bytes))
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Bytes, D::Error> {
        let bytes = BASE64_STANDARD.decode(String::deserialize(deserializer)?);
        bytes.map(Bytes::from).map_err(serde::de::Error::custom)
    }
}

#[derive(Clone)]
struct Session {
    parts: Arc<tokio::sync::Mutex<Parts>>,
    expires: Instant,
}

/// The requests of other nodes that this node's servers are answering.
#[derive(Default)]
pub struct Sessions(Mutex<HashMap<String, Session>>);

fn is_last(part: &Part) -> bool {
    !matches!(part, Part::Head(..) | Part::Data(_))
}

async fn expire(models: Arc<Models>, id: String) {
    let deadline = || models.sessions.0.lock().get(&id).map(|session| session.expires);
    while let Some(deadline) = deadline().filter(|deadline| *deadline > Instant::now()) {
        sleep_until(deadline).await;
    }
    models.sessions.0.lock().remove(&id);
}

async fn poll(models: Arc<Models>, ModelPoll { session: id, call }: ModelPoll) -> Result<Vec<Part>, String> {
    let (sessions, expires) = (&models.sessions.0, Instant::now() + SESSION_TIMEOUT);
    if let Some(call) = call {
        let parts = Arc::new(tokio::sync::Mutex::new(models.call_local(call)));
        sessions.lock().insert(id.clone(), Session { parts, expires });
        models
            .host
            .spawn("model session", expire(models.clone(), id.clone()));
    }
    let parts = sessions.lock().get_mut(&id).map(|session| {
        session.expires = expires;
        session.parts.clone()
    });
    let parts = parts.ok_or("the request has expired")?;
    let (mut parts, mut found, mut bytes) = (parts.lock().await, Vec::new(), 0);
    let mut next = timeout(POLL_TIMEOUT, parts.next()).await.ok().flatten();
    while let Some(part) = next.take() {
        bytes += if let Part::Data(data) = &part {
            data.len()
        } else {
            0
        };
        if is_last(&part) {
            sessions.lock().remove(&id);
        } else if bytes < MAX_POLL_BYTES {
            next = parts.next().now_or_never().flatten();
        }
        found.push(part);
    }
    Ok(found)
}

pub fn serve_peers(models: &Arc<Models>) {
    models.host.handle(models, poll);
    models
        .host
        .handle(models, |this, ModelCancel { session }| async move {
            this.sessions.0.lock().remove(&session);
            Ok(())
        });
}

/// The requesting node's end of a session.
struct Remote {
    host: Host,
    node: NodeId,
    session: String,
    call: Option<Call>,
    has_ended: bool,
}

impl Drop for Remote {
    fn drop(&mut self) {
        if !self.has_ended {
            let (host, node, session) = (self.host.clone(), self.node.clone(), self.session.clone());
            // If this fails, the session expires.
            let cancel = async move {
                drop(
                    host.request(&node, &ModelCancel { session }, REQUEST_TIMEOUT)
                        .await,
                )
            };
            self.host.spawn("model cancellation", cancel);
        }
    }
}

/// Sends a request to a server on another node.
pub fn call_remote(host: &Host, node: NodeId, call: Call) -> Parts {
    let remote = Remote {
        host: host.clone(),
        node,
        session: hex::encode(host.context().rng.bytes::<16>()),
        call: Some(call),
        has_ended: false,
    };
    let polls = stream::unfold(Some(remote), |remote| async move {
        let mut remote = remote?;
        let request = ModelPoll {
            session: remote.session.clone(),
            call: remote.call.take(),
        };
        match remote.host.request(&remote.node, &request, REQUEST_TIMEOUT).await {
            Ok(parts) => {
                remote.has_ended = parts.last().is_some_and(is_last);
                Some((parts, (!remote.has_ended).then_some(remote)))
            }
            Err(error) => Some((
                vec![Part::NotReady(format!("its node is unavailable: {error}"))],
                None,
            )),
        }
    });
    polls.flat_map(stream::iter).boxed()
}
