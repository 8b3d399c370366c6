//! Peer requests. Their JSON form must stay compatible between releases.

use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use stead_client::wire::WakeCaller;
use stead_event::NodeId;
use stead_module::Host;
use stead_module::machine::PowerReadings;
use stead_power::wake::{CardAddress, wake};
use tokio::sync::mpsc;

const TIMEOUT: Duration = Duration::from_secs(3);
/// Outage notices kept between two polls. The nodes on one UPS all send the same.
const MAX_NOTICES: usize = 64;

stead_module::requests! {
    /// Sends Wake-on-LAN packets for these MAC addresses, and returns their destinations.
    Wake(Vec<String>) -> Vec<String>;
    GetUsage as "Power" -> Option<Usage>;
    /// The sender is about to stop.
    Outage(OutageNotice) -> bool;
}

/// The nodes that stop because a UPS is critical.
#[derive(Serialize, Deserialize)]
pub(crate) struct OutageNotice {
    pub ups: String,
    pub nodes: BTreeSet<String>,
}

/// A member's latest measurement.
#[derive(Serialize, Deserialize)]
pub(crate) struct Usage {
    pub watts: Option<f64>,
    pub month_watt_hours: f64,
}

/// Handles members' requests, and lets the cluster wake sleeping members. Returns the members' outage notices.
pub(crate) fn serve(
    waker: &Arc<crate::Waker>,
    wake_to: Vec<SocketAddr>,
    readings: PowerReadings,
) -> mpsc::Receiver<OutageNotice> {
    let (host, (notices, received)) = (&waker.host, mpsc::channel(MAX_NOTICES));
    host.handle(&wake_to, |wake_to, Wake(cards)| async move { send(&cards, &wake_to).await });
    host.handle(&readings, |readings, GetUsage| async move {
        Ok(readings.get().map(|power| Usage { watts: power.watts, month_watt_hours: power.month_watt_hours }))
    });
    host.handle(&notices, |notices, Outage(notice)| async move { Ok(notices.try_send(notice).is_ok()) });
    // The host owns the cluster, so a strong reference would be a cycle.
    let waker = Arc::downgrade(waker);
    host.cluster().on_wake(Box::new(move |cards| {
        let waker = waker.upgrade();
        Box::pin(async move {
            if let Some(waker) = waker
                && let Err(why) = wake_from_all(&waker.host, &cards).await
            {
                tracing::warn!(why, "cannot wake sleeping nodes");
            }
        })
    }));
    received
}

/// Tells the reachable members about an outage, which may end before their next poll of the UPS.
pub(crate) async fn announce_outage(host: &Host, notice: OutageNotice) {
    for (node, response) in host.request_all(&Outage(notice), TIMEOUT).await {
        if let Err(error) = response {
            tracing::warn!(%node, %error, "cannot notify a member of the outage");
        }
    }
}

async fn send(cards: &[String], wake_to: &[SocketAddr]) -> Result<Vec<String>, String> {
    let cards: Result<Vec<CardAddress>, String> = cards.iter().map(|card| card.parse()).collect();
    let destinations = wake(&cards?, wake_to).await.map_err(|error| error.to_string())?;
    Ok(destinations.iter().map(ToString::to_string).collect())
}

/// Asks all online members to send Wake-on-LAN packets. Fails if none did.
pub(crate) async fn wake_from_all(host: &Host, cards: &[String]) -> Result<Vec<WakeCaller>, String> {
    let (mut senders, mut errors) = (Vec::new(), Vec::new());
    for (node, response) in host.request_all(&Wake(cards.to_vec()), TIMEOUT).await {
        match response {
            Ok(to) => senders.push(WakeCaller { node: node.0, to }),
            Err(why) => errors.push(format!("{}: {why}", node.short())),
        }
    }
    match senders.is_empty() {
        true => Err(errors.join("; ")),
        false => Ok(senders),
    }
}

/// The measurements of the online members that have a meter.
pub(crate) async fn usage(host: &Host) -> BTreeMap<NodeId, Usage> {
    let responses = host.request_all(&GetUsage, TIMEOUT).await;
    responses.into_iter().filter_map(|(node, response)| Some((node, response.ok()??))).collect()
}
