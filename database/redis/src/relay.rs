//! Carries published messages to the other nodes.
//!
//! Delivery is at most once. If a node does not acknowledge a message, the sender reports the loss when that node is
//! reachable again. The node then disconnects the affected subscribers, so that their clients detect the gap.

use crate::args::integer;
use crate::broker::{Broker, Message, Origin};
use bytes::Bytes;
use futures::FutureExt;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;
use stead_module::cluster::RequestError;
use stead_module::{Host, MemberError};

const RPC_PREFIX: &[u8] = b"redis.publish\0";
const PEER_TIMEOUT: Duration = Duration::from_secs(2);
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// Follows a database id in a request. Older releases ignore `number`, and do not send it.
#[derive(Serialize, Deserialize)]
struct Envelope {
    channel: Bytes,
    payload: Bytes,
    /// See [`Origin::number`].
    #[serde(default)]
    number: Option<u8>,
}

stead_module::requests! {
    /// Reports that messages from these databases did not reach the node.
    RedisMessagesLost { origins: HashSet<Origin> } -> ();
}

fn encode(Origin { database, number }: Origin, Message { channel, payload }: Message) -> Bytes {
    let mut request = RPC_PREFIX.to_vec();
    let envelope = Envelope { channel, payload, number };
    rmp_serde::encode::write_named(&mut request, &(database, envelope)).expect("a message encodes");
    request.into()
}

fn decode(request: &[u8]) -> Result<(Origin, Message), rmp_serde::decode::Error> {
    let (database, Envelope { channel, payload, number }) = rmp_serde::from_slice(request)?;
    Ok((Origin { database, number }, Message { channel, payload }))
}

/// The losses that a node has yet to learn about.
#[derive(Default)]
struct Outage {
    lost: HashSet<Origin>,
    /// Publishers do not wait for a node that is offline.
    is_offline: bool,
}

pub struct Relay {
    host: Host,
    broker: Arc<Broker>,
    /// By node id. Each entry has one task that runs [`Self::report_losses`].
    outages: Mutex<HashMap<String, Outage>>,
}

impl Relay {
    pub fn start(host: &Host, broker: Arc<Broker>) -> Arc<Self> {
        let local = broker.clone();
        host.registry().add_binary_rpc(host.name(), RPC_PREFIX.to_vec(), move |request| {
            let response = match decode(request) {
                Ok((origin, message)) => Ok(Bytes::from(local.deliver(origin, &message).to_string())),
                Err(error) => Err(error.to_string()),
            };
            std::future::ready(response).boxed()
        });
        host.handle(&broker, |broker: Arc<Broker>, report: RedisMessagesLost| async move {
            report.origins.into_iter().for_each(|origin| broker.report_loss(origin));
            Ok(())
        });

        Arc::new(Self { host: host.clone(), broker, outages: Mutex::default() })
    }

    /// Returns the number of receivers on all online nodes.
    pub async fn publish(self: &Arc<Self>, origin: Origin, message: Message) -> i64 {
        let local = self.broker.deliver(origin, &message);
        let peers = self.host.cluster().peer_ids();
        if peers.is_empty() {
            return local;
        }

        let request = encode(origin, message);
        let mut responses = Vec::new();
        for (peer, _) in peers {
            if self.outages.lock().get(&peer.0).is_some_and(|outage| outage.is_offline) {
                self.record_loss(&peer.0, origin);
                continue;
            }

            let request = request.clone();
            responses.push(async move {
                match self.host.cluster().request_peer(&peer, request, PEER_TIMEOUT).await {
                    Ok(count) => return integer(&count).unwrap_or(0),
                    // This is normal for a node that does not run the module.
                    Err(RequestError::Refused(error)) => {
                        tracing::debug!(node = %peer, %error, "a node refused a Redis Pub/Sub message");
                    }
                    Err(error) => {
                        tracing::warn!(node = %peer, %error, "cannot deliver Redis Pub/Sub messages")
                    }
                }
                self.record_loss(&peer.0, origin);
                0
            });
        }
        local + futures::future::join_all(responses).await.into_iter().sum::<i64>()
    }

    fn record_loss(self: &Arc<Self>, node: &str, origin: Origin) {
        let mut outages = self.outages.lock();
        if !outages.contains_key(node) {
            self.host.spawn("redis-lost-messages", self.clone().report_losses(node.to_owned()));
        }

        let outage = outages.entry(node.to_owned()).or_default();
        outage.lost.insert(origin);
        outage.is_offline = true;
    }

    /// Runs until the node knows of every loss, including those during the last report.
    async fn report_losses(self: Arc<Self>, node: String) {
        while let Some(lost) = self.take_losses(&node) {
            let report = RedisMessagesLost { origins: lost };
            let is_offline = !self.send_report(&node, &report).await;
            if let Some(outage) = self.outages.lock().get_mut(&node) {
                outage.is_offline = is_offline;
                if is_offline {
                    outage.lost.extend(report.origins);
                }
            }

            if is_offline {
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
        }
    }

    /// Ends the outage if nothing is left to report.
    fn take_losses(&self, node: &str) -> Option<HashSet<Origin>> {
        let mut outages = self.outages.lock();
        let lost = std::mem::take(&mut outages.get_mut(node)?.lost);
        if lost.is_empty() {
            outages.remove(node);
            return None;
        }
        Some(lost)
    }

    /// Returns false if the report must be sent again. A node that was removed, or lacks the handler, needs none.
    async fn send_report(&self, node: &str, report: &RedisMessagesLost) -> bool {
        let Some((peer, _)) = self.host.cluster().peer_ids().into_iter().find(|(peer, _)| peer.0 == node)
        else {
            return true;
        };

        let response = self.host.request(&peer, report, PEER_TIMEOUT).await;
        matches!(response, Ok(()) | Err(MemberError::Unsupported))
    }
}
