//! Keeps provider records and IPNS records of published content in the DHT.

use crate::Bitswap;
use crate::dht::Query;
use futures::{StreamExt, stream};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use stead_event::Cid;
use stead_ipfs::{PublishedBlocks, ipns};
use stead_module::codes::Code;
use stead_module::{Host, health};
use stead_objects::ObjectError;
use stead_runtime::blocking;
use tokio::time::{Instant, sleep, timeout};

/// Announcements are failing.
pub const FAILING: Code = Code(870);
/// Peers keep records for 48 hours, but come and go.
const REFRESH: Duration = Duration::from_secs(12 * 3600);
const PAUSE: Duration = Duration::from_secs(2);
const IDLE: Duration = Duration::from_secs(60);
/// Records in one round. Changed names come first in the next.
const ROUND: usize = 128;
const CONCURRENCY: usize = 16;

/// A DHT key, and for a name the root that it points to.
type Entry = (Vec<u8>, Option<Cid>);

struct Announcer {
    peer: Bitswap,
    blocks: Arc<PublishedBlocks>,
    max_blocks: usize,
    announced: HashMap<Entry, Instant>,
    /// The number of announced records, and the latest error.
    status: Arc<Mutex<(usize, Option<String>)>>,
}

pub fn start(host: &Host, peer: Bitswap, blocks: Arc<PublishedBlocks>, max_blocks: usize) {
    let announcer = Announcer { peer, blocks, max_blocks, announced: HashMap::new(), status: Arc::default() };
    let status = announcer.status.clone();
    host.health_check(move || {
        let check = match &*status.lock() {
            (_, Some(error)) => health::warn(
                "ipfs-dht",
                format!("cannot announce to the DHT: {error}"),
                "check ipfs.dht and ipfs.dht_peers",
            ),
            (count, None) => health::ok("ipfs-dht", format!("{count} records announced")),
        };
        vec![(FAILING, check)]
    });
    host.spawn("dht-announcer", announcer.run());
}

/// Every record that should be in the DHT, the most important first.
fn wanted(blocks: &PublishedBlocks, max_blocks: usize) -> Result<Vec<(Entry, Query)>, ObjectError> {
    let (context, mut all) = (blocks.context(), Vec::new());
    let provide = |cid: &Cid| ((cid.hash().to_bytes(), None), Query::Provide(cid.hash().to_bytes()));
    let published = context.views.published()?;
    for publication in published.active()? {
        let is_allowed =
            context.access().bucket(&publication.bucket)?.is_some_and(|access| !access.blocks_publishing());
        let (Some(root), Some(name)) = (publication.root, ipns::parse_name(&publication.ipns)) else {
            continue;
        };
        if is_allowed && blocks.is_public(&root.cid)? {
            let value = ipns::sign(
                &context.ipns_key(&publication)?,
                &format!("/ipfs/{}", root.cid),
                publication.sequence,
                context.now(),
            )?;
            let key = [b"/ipns/", &name.hash().to_bytes()[..]].concat();
            all.extend([provide(&root.cid), ((key.clone(), Some(root.cid)), Query::Put { key, value })]);
        }
    }
    for pin in published.pins()? {
        all.extend(blocks.is_public(&pin.cid)?.then(|| provide(&pin.cid)));
    }
    let others = context.published().map(|index| index.list(max_blocks)).transpose()?;
    all.extend(others.iter().flatten().map(provide));
    Ok(all)
}

impl Announcer {
    async fn run(mut self) {
        let context = self.blocks.context().clone();
        loop {
            let head = context.tail.head(&context.tenant).seq;
            let is_indexed = context.published().is_some_and(|index| index.seen() >= head);
            let result = self.round().await;
            *self.status.lock() = (self.announced.len(), result.clone().err());
            if result == Ok(0) && is_indexed {
                let _ = timeout(IDLE, context.tail.wait_past(&context.tenant, head)).await;
            }
            sleep(PAUSE).await;
        }
    }

    /// Returns the number of records that it has announced.
    async fn round(&mut self) -> Result<usize, String> {
        self.blocks.wait_for_policy().await.map_err(|error| error.to_string())?;
        let (blocks, max_blocks) = (self.blocks.clone(), self.max_blocks);
        let all = blocking(move || wanted(&blocks, max_blocks)).await.map_err(|error| error.to_string())?;
        let (earlier, mut due) = (std::mem::take(&mut self.announced), Vec::new());
        for (entry, query) in all {
            match earlier.get(&entry).filter(|at| at.elapsed() < REFRESH) {
                Some(at) => drop(self.announced.insert(entry, *at)),
                None if due.len() < ROUND => due.push((entry, query)),
                None => {}
            }
        }
        let (count, peer) = (due.len(), self.peer.clone());
        let send = move |(entry, query)| {
            let peer = peer.clone();
            async move { peer.query(query).await.map(|_| (entry, Instant::now())) }
        };
        let accepted: Vec<_> = stream::iter(due).map(send).buffer_unordered(CONCURRENCY).collect().await;
        let failed = accepted.iter().filter(|result| result.is_none()).count();
        self.announced.extend(accepted.into_iter().flatten());
        if failed == 0 { Ok(count) } else { Err(format!("no peer accepted {failed} of {count} records")) }
    }
}
