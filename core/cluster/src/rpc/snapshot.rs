//! Fetches the blocks and log lines of a snapshot from other members.

use super::{RpcHandler, peer_options};
use crate::machine::LineSource;
use crate::membership::Membership;
use crate::mesh::{Reply, Request};
use async_trait::async_trait;
use bytes::Bytes;
use std::convert::Infallible;
use std::io;
use std::time::Duration;
use stead_event::{NodeId, Position, Tenant};
use tokio::time::Instant;

/// Timeout of a request for log lines.
const LINES_WAIT: Duration = Duration::from_secs(30);
/// How long to retry without progress.
const RETRY_WINDOW: Duration = Duration::from_secs(60);
/// Longer than any request timeout, so a longer attempt has received replies.
const ANSWERED: Duration = Duration::from_secs(40);
const PAUSE: Duration = Duration::from_millis(500);
const POLL_INTERVAL: Duration = Duration::from_secs(2);
const POLL_TIMEOUT: Duration = Duration::from_secs(10);

#[async_trait]
impl LineSource for RpcHandler {
    async fn prepare(&self, from: &NodeId, has_views: bool) -> io::Result<()> {
        let came = || self.came();
        retry(came, |tries| async move {
            let membership = self.membership()?;
            let (peer_options, node) = (peer_options(&membership)?, one_of(&membership, from, tries));
            let fetch = crate::replication::fetch_all(
                &membership.replication,
                (&peer_options.store, &peer_options.repair),
                &node,
                None,
                has_views,
            );
            tokio::select! {
                fetched = fetch => fetched.map(drop),
                never = poll_source(&membership, &node) => match never {},
            }
        })
        .await
    }

    async fn views(&self, from: &NodeId, page: u64) -> io::Result<Bytes> {
        let mesh = self.membership()?.consensus.mesh().map_err(io::Error::other)?;
        match mesh.request(from, &Request::Views(page), LINES_WAIT).await.map_err(io::Error::other)? {
            Reply::Views(page) => Ok(page),
            other => Err(other.unexpected()),
        }
    }

    async fn lines(&self, from: &NodeId, tenant: &Tenant, after: Position) -> io::Result<Vec<Bytes>> {
        let came = || self.came();
        retry(came, |tries| async move {
            let membership = self.membership()?;
            let (mesh, node) =
                (membership.consensus.mesh().map_err(io::Error::other)?, one_of(&membership, from, tries));
            let request = Request::Lines(tenant.clone(), after);
            match mesh.request(&node, &request, LINES_WAIT).await {
                Ok(Reply::Lines(lines)) if lines.is_empty() => {
                    Err(io::Error::other(format!("{node} has no line of {tenant} after {after}")))
                }
                Ok(Reply::Lines(lines)) => Ok(lines),
                Ok(other) => Err(other.unexpected()),
                Err(error) => Err(io::Error::other(error)),
            }
        })
        .await
    }
}

/// Repeats the [`SnapshotPoll`](crate::options::SnapshotPoll), if there is one.
async fn poll_source(membership: &Membership, source: &NodeId) -> Infallible {
    let Some(poll) = membership.snapshot_poll.get() else {
        return std::future::pending().await;
    };
    let request = Request::Extension(poll.request.clone());
    loop {
        // A failure is ignored, because the block transfer reports an unreachable source.
        if let Some(mesh) = membership.consensus.link.get()
            && let Ok(Reply::Extension(reply)) = mesh.request(source, &request, POLL_TIMEOUT).await
        {
            (poll.on_reply)(reply);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// The peer for this attempt: `from` first, then the others in turn. All have the same lines.
fn one_of(membership: &Membership, from: &NodeId, tries: usize) -> NodeId {
    let others = crate::replication::others(&membership.replication).into_iter();
    let mut all = vec![from.clone()];
    all.extend(others.filter(|node| node != from));
    all.swap_remove(tries % all.len())
}

/// Retries until progress stalls, because a failure here is fatal to Raft. `came` returns a progress counter, or
/// `None` if the node is stopping. `once` receives the attempt number.
async fn retry<T, F>(came: impl Fn() -> Option<u64>, mut once: impl FnMut(usize) -> F) -> io::Result<T>
where
    F: Future<Output = io::Result<T>>,
{
    let (mut until, mut tries) = (Instant::now() + RETRY_WINDOW, 0);
    while let Some(before) = came() {
        let began = Instant::now();
        let error = match once(tries).await {
            Err(error) => error,
            done => return done,
        };
        if began.elapsed() > ANSWERED || came().is_some_and(|now| now != before) {
            until = Instant::now() + RETRY_WINDOW;
        }
        if Instant::now() >= until {
            return Err(error);
        }
        tracing::warn!(%error, "retrying the snapshot installation");
        tokio::time::sleep(PAUSE).await;
        tries += 1;
    }
    Err(io::Error::other("this node is stopping"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::Cell;

    fn lost<T>() -> io::Result<T> {
        Err(io::Error::other("connection lost"))
    }

    #[tokio::test(start_paused = true)]
    async fn a_connection_that_is_lost_ends_no_takeover_and_one_that_stays_away_does() {
        let third = retry(|| Some(0), |tries| std::future::ready(if tries < 2 { lost() } else { Ok(tries) }));
        assert_eq!(third.await.ok(), Some(2));
        let began = Instant::now();
        let never: io::Result<()> = retry(|| Some(0), |_| std::future::ready(lost())).await;
        assert!(never.is_err() && began.elapsed() >= RETRY_WINDOW);
        let stopping = retry(|| None, |tries| std::future::ready(Ok(tries))).await;
        assert!(stopping.is_err(), "it goes on while the node stops");
    }

    #[tokio::test(start_paused = true)]
    async fn only_the_time_counts_in_which_nothing_came() {
        // Names are compared for long before a block is missing.
        let compared = retry(
            || Some(0),
            |tries| async move {
                tokio::time::sleep(RETRY_WINDOW * 2).await;
                if tries < 3 { lost() } else { Ok(tries) }
            },
        );
        assert_eq!(compared.await.ok(), Some(3));
        // A few blocks come between two losses.
        let blocks = Cell::new(0);
        let fetched = retry(
            || Some(blocks.get()),
            |tries| {
                blocks.set(blocks.get() + 1);
                async move {
                    tokio::time::sleep(RETRY_WINDOW / 4).await;
                    if tries < 10 { lost() } else { Ok(tries) }
                }
            },
        );
        assert_eq!(fetched.await.ok(), Some(10));
    }
}
