//! Relays a request to a server on another node, over the cluster's own encrypted connections.
//!
//! The requesting node polls for the parts of the response, so it needs neither root nor the overlay network.

use crate::local::{Call, Part, Parts};
use crate::service::Models;
use futures::{StreamExt, stream};
use std::sync::Arc;
use std::time::Duration;
use stead_event::NodeId;
use stead_module::Host;
use stead_module::streams::{self, Outbox};
use tokio::time::sleep;

/// A poll returns after this long without a part.
const POLL_TIMEOUT: Duration = Duration::from_secs(2);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);
/// A request is cancelled when its node has not polled for this long.
const SESSION_TIMEOUT: Duration = Duration::from_secs(60);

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

/// The requests of other nodes that this node's servers are answering.
pub type Sessions = streams::Sessions<Outbox<Part>>;

fn is_last(part: &Part) -> bool {
    !matches!(part, Part::Head(..) | Part::Data(_))
}

fn size(part: &Part) -> usize {
    match part {
        Part::Data(data) => data.len(),
        _ => 0,
    }
}

async fn expire(models: Arc<Models>, id: String) {
    while let Some(idle) = models.sessions.idle_time(&id) {
        sleep(SESSION_TIMEOUT.saturating_sub(idle)).await;
        models.sessions.expire("model", SESSION_TIMEOUT);
    }
}

async fn poll(models: Arc<Models>, ModelPoll { session: id, call }: ModelPoll) -> Result<Vec<Part>, String> {
    if let Some(call) = call {
        models.sessions.insert(&id, Arc::new(Outbox::new(models.call_local(call))));
        models.host.spawn("model session", expire(models.clone(), id.clone()));
    }
    let outbox = models.sessions.touch(&id, |_| true).ok_or("the request has expired")?;
    let mut parts = outbox.poll(POLL_TIMEOUT, size).await.ok_or("the response is incomplete")?;
    if let Some(last) = parts.iter().position(is_last) {
        parts.truncate(last + 1);
        models.sessions.remove(&id);
    }
    Ok(parts)
}

pub fn serve_peers(models: &Arc<Models>) {
    models.host.handle(models, poll);
    models.host.handle(models, |this, ModelCancel { session }| async move {
        this.sessions.remove(&session);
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
            let cancel =
                async move { drop(host.request(&node, &ModelCancel { session }, REQUEST_TIMEOUT).await) };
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
        let request = ModelPoll { session: remote.session.clone(), call: remote.call.take() };
        match remote.host.request(&remote.node, &request, REQUEST_TIMEOUT).await {
            Ok(parts) => {
                remote.has_ended = parts.last().is_some_and(is_last);
                Some((parts, (!remote.has_ended).then_some(remote)))
            }
            Err(error) => Some((vec![Part::NotReady(format!("its node is unavailable: {error}"))], None)),
        }
    });
    polls.flat_map(stream::iter).boxed()
}
