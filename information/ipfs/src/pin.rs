//! Fetching a DAG from the trustless gateways of others, and by Bitswap from peers, block by block.
//!
//! A source is not trusted: whatever it gives is compared with the CID that was asked for, and one that lies
//! is not asked again. Blocks that are stored already are not fetched, so a fetch that broke off goes on.

use super::car_in::check;
use super::import::{ImportDone, ImportRequest, Taken, may_see_all};
use super::{IpfsError, Peers};
use crate::IpfsService;
use bytes::Bytes;
use futures::stream::{FuturesUnordered, StreamExt};
use http::{Request, StatusCode, header};
use parking_lot::Mutex;
use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;
use stead_block::{MAX_BLOCK_BYTES, extents, ipld};
use stead_event::{Cid, cids};
use stead_net::client::{Endpoint, HttpClient, TcpEndpoint, read_body};
use stead_objects::ObjectError;
use stead_runtime::{Tasks, blocking};

/// Blocks that are asked for at the same time.
const AT_ONCE: usize = 8;
/// Blocks of one DAG at most.
const BLOCKS_MAX: usize = 1 << 20;
/// How long a source may take for a block.
const PATIENCE: Duration = Duration::from_secs(30);
/// Sources that are named at most.
const SOURCES_MAX: usize = 16;

/// One that is asked, until it lies.
struct Source {
    place: Place,
    lied: Mutex<Option<String>>,
}

enum Place {
    /// A gateway's host and port.
    Gateway(TcpEndpoint),
    /// A peer's multiaddress, and what speaks to it.
    Peer(String, Arc<dyn Peers>),
    /// The providers that the DHT lists.
    Providers(Arc<dyn Peers>),
}

impl Place {
    fn name(&self) -> &str {
        match self {
            Self::Gateway(server) => &server.authority,
            Self::Peer(address, _) => address,
            Self::Providers(_) => "the DHT",
        }
    }

    async fn fetch(&self, cid: &Cid, tasks: &Tasks) -> Result<Bytes, Why> {
        match self {
            Self::Gateway(server) => fetch(server, cid, tasks).await,
            Self::Providers(peers) => Ok(peers.fetch(cid, &[]).await?),
            Self::Peer(address, peers) => Ok(peers.fetch(cid, std::slice::from_ref(address)).await?),
        }
    }
}

impl IpfsService {
    /// Fetches a DAG and keeps it, as [`Self::import_car`] does. `told` is told how many blocks came.
    pub async fn pin_from(
        &self,
        request: ImportRequest,
        root: Cid,
        from: &[String],
        told: impl Fn(u64),
    ) -> Result<ImportDone, ObjectError> {
        self.may_import(&request)?;
        let sources = sources(from, self.context().peers().as_ref())?;
        let store = self.context().store.clone();
        let tasks = self.context().tasks.clone();
        let trusted = may_see_all(&request.caller);
        let mut taken = Taken::new(&store);
        let mut seen = HashSet::from([root]);
        let mut ahead = vec![root];
        let mut running = FuturesUnordered::new();
        loop {
            while running.len() < AT_ONCE
                && let Some(cid) = ahead.pop()
            {
                running.push(block((&store, trusted), &sources, cid, &tasks));
            }
            let Some(came) = running.next().await else { break };
            let (cid, bytes, new) = came?;
            if !new && extents::is_node(&cid, &bytes) {
                // A pin would publish bytes that the file no longer has, in a form that IPFS clients cannot read.
                let why = "it is a file with extents; run `stead ipfs export`, and import the CAR";
                return Err(IpfsError::Unsupported { cid: Box::new(cid), why }.into());
            }
            for link in links(&cid, &bytes)? {
                if seen.insert(link) {
                    ahead.push(link);
                }
            }
            if seen.len() > BLOCKS_MAX {
                return Err(IpfsError::Limit(format!("a DAG has more than {BLOCKS_MAX} blocks")).into());
            }
            if new {
                if !self.context().store.has_space_for(bytes.len() as u64) {
                    return Err(ObjectError::Full);
                }
                taken.push(cid, bytes).await?;
                told(taken.blocks);
            } else {
                taken.hold(cid, bytes).await?;
            }
        }
        drop(running);
        taken.flush().await?;
        self.keep(request, vec![root], taken).await
    }
}

fn links(cid: &Cid, bytes: &Bytes) -> Result<Vec<Cid>, ObjectError> {
    let malformed = || IpfsError::Unsupported {
        cid: Box::new(*cid),
        why: "the data does not match the codec of its CID",
    };
    Ok(ipld::links(cid, bytes).map_err(|_| malformed())?)
}

/// The named sources, or else the configured peers and then the DHT.
fn sources(from: &[String], peers: Option<&Arc<dyn Peers>>) -> Result<Vec<Source>, ObjectError> {
    let usual = peers.map(|peers| peers.usual()).unwrap_or_default();
    let dht = peers.filter(|peers| from.is_empty() && peers.finds_providers());
    let dht = dht.map(|peers| Source { place: Place::Providers(peers.clone()), lied: Mutex::new(None) });
    let from = if from.is_empty() { &usual } else { from };
    if (from.is_empty() && dht.is_none()) || from.len() > SOURCES_MAX {
        let why = format!(
            "specify 1 to {SOURCES_MAX} sources: --from http://HOST:PORT, or a peer multiaddress that ends \
             with /p2p/ID"
        );
        return Err(ObjectError::Invalid(why));
    }
    let each = from.iter().map(|url| {
        if url.starts_with('/') {
            let peers = peers.ok_or_else(|| {
                let why =
                    format!("{url} is a peer address, but Bitswap is disabled: set ipfs.bitswap = true");
                ObjectError::Invalid(why)
            })?;
            return Ok(Source { place: Place::Peer(url.clone(), peers.clone()), lied: Mutex::new(None) });
        }
        let server = TcpEndpoint::from_url(url)
            .map_err(|error| ObjectError::Invalid(format!("invalid gateway address {url:?}: {error}")))?;
        Ok(Source { place: Place::Gateway(server), lied: Mutex::new(None) })
    });
    each.chain(dht.map(Ok)).collect()
}

/// A block: the one that is stored (for whoever may see every block), or from the first source that gives it. Answers whether it is new.
async fn block(
    (store, trusted): (&stead_block::BlockStore, bool),
    sources: &[Source],
    cid: Cid,
    tasks: &Tasks,
) -> Result<(Cid, Bytes, bool), ObjectError> {
    if let Some(bytes) = ipld::inline(&cid) {
        return Ok((cid, bytes, false));
    }
    if !ipld::is_known(cid.codec()) || cids::digest(&cid).is_none() {
        check(&cid, b"")?;
    }
    if trusted && store.contains(&cid) {
        let store = store.clone();
        return Ok((cid, blocking(move || store.read(&cid)).await?, false));
    }
    let mut why = String::from("no sources remain");
    for source in sources {
        if let Some(lie) = &*source.lied.lock() {
            why.clone_from(lie);
            continue;
        }
        let fetched = tokio::time::timeout(PATIENCE, source.place.fetch(&cid, tasks)).await;
        match fetched.unwrap_or_else(|_| Err("timed out after 30 s".into())) {
            Ok(bytes) if check(&cid, &bytes).is_ok() => return Ok((cid, bytes, true)),
            Ok(_) => {
                why = format!(
                    "{} returned data that does not match {cid}; skipping this source",
                    source.place.name()
                );
                *source.lied.lock() = Some(why.clone());
            }
            Err(error) => why = format!("{}: {error}", source.place.name()),
        }
    }
    Err(IpfsError::Source { cid: Box::new(cid), why }.into())
}

type Why = Box<dyn std::error::Error + Send + Sync>;

/// One block from one gateway.
async fn fetch(server: &TcpEndpoint, cid: &Cid, tasks: &Tasks) -> Result<Bytes, Why> {
    let client: HttpClient = HttpClient::new(Endpoint::Tcp(server.clone()), tasks.clone());
    let request = Request::get(format!("/ipfs/{cid}?format=raw"))
        .header(header::ACCEPT, "application/vnd.ipld.raw")
        .header(header::CONNECTION, "close")
        .body(Bytes::new().into())?;
    let response = client.send(request).await?;
    if response.status() != StatusCode::OK {
        return Err(format!("the gateway returned {}", response.status()).into());
    }
    Ok(read_body(response, MAX_BLOCK_BYTES).await?)
}
