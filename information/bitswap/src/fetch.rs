//! The handle: who we are, and blocks from peers.

use crate::dht::Query;
use crate::node::{Command, Discovery, Node, Shared};
use crate::peer::Answer;
use crate::{Blocks, NAME};
use async_trait::async_trait;
use bytes::Bytes;
use libp2p::multiaddr::Protocol;
use libp2p::{Multiaddr, PeerId};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use stead_event::Cid;
use stead_ipfs::{IpfsError, Peers, ipld};
use stead_net::listen::Runtime;
use stead_runtime::TaskKind;
use tokio::sync::oneshot;
use tokio::time::timeout;

/// How long a peer may take to be reached, and to answer one question.
const CONNECT: Duration = Duration::from_secs(15);
const ANSWER: Duration = Duration::from_secs(30);
/// How long the node may take to bind its addresses.
const BIND: Duration = Duration::from_secs(10);
/// Peers that one block is asked of at most.
const PEERS_MAX: usize = 16;

/// Why there is no block, or no node.
#[derive(Clone, Debug, thiserror::Error)]
#[allow(missing_docs)] // the message says what each is
pub enum FetchError {
    #[error("cannot start: {0}")]
    Start(String),
    #[error(
        "invalid peer address {0:?}: expected a multiaddress such as /ip4/192.0.2.1/tcp/4001/p2p/12D3Koo…"
    )]
    Address(String),
    #[error("no peer was specified")]
    NoPeers,
    #[error("{0} is unreachable: {1}")]
    Unreachable(PeerId, String),
    #[error("{0} does not have the block")]
    Absent(PeerId),
    #[error("{0} sent data that does not match the requested CID")]
    Wrong(PeerId),
    #[error("{0} did not respond")]
    Silent(PeerId),
}

/// A running Bitswap node. Cheap to clone.
#[derive(Clone)]
pub struct Bitswap {
    shared: Arc<Shared>,
    id: PeerId,
    usual: Arc<[String]>,
    /// The provider that sent the latest block. `None` without a DHT.
    provider: Option<Arc<Mutex<Option<PeerId>>>>,
}

/// A peer's id and its address without that, from an address that ends with `/p2p/ID`.
pub(crate) fn parse(text: &str) -> Result<(PeerId, Multiaddr), FetchError> {
    let not = || FetchError::Address(text.to_owned());
    let mut address: Multiaddr = text.parse().map_err(|_| not())?;
    match address.pop() {
        Some(Protocol::P2p(id)) if !address.is_empty() => Ok((id, address)),
        _ => Err(not()),
    }
}

/// Whether a text is the address of a peer.
pub fn check_peer(text: &str) -> Result<(), FetchError> {
    parse(text).map(drop)
}

/// Whether a text is an address to listen on: TCP, or QUIC over UDP, on an IP address.
pub fn check_listen(text: &str) -> Result<(), FetchError> {
    let not = || {
        FetchError::Start(format!(
            "{text:?} is not a multiaddress such as /ip4/127.0.0.1/tcp/7304 or /ip4/127.0.0.1/udp/7304/quic-v1"
        ))
    };
    let address: Multiaddr = text.parse().map_err(|_| not())?;
    let parts: Vec<Protocol<'_>> = address.iter().collect();
    match parts.as_slice() {
        [Protocol::Ip4(_) | Protocol::Ip6(_), Protocol::Tcp(_)]
        | [Protocol::Ip4(_) | Protocol::Ip6(_), Protocol::Udp(_), Protocol::QuicV1] => Ok(()),
        _ => Err(not()),
    }
}

impl Bitswap {
    /// Starts a node with the Ed25519 key that has this seed; it runs until shutdown.
    pub async fn start(
        seed: [u8; 32],
        listen: &[String],
        blocks: Arc<dyn Blocks>,
        runtime: Runtime,
        discovery: Discovery,
    ) -> Result<Self, FetchError> {
        let provider = discovery.dht.as_ref().map(|_| Arc::default());
        let parsed: Result<Vec<Multiaddr>, _> = listen.iter().map(|text| text.parse()).collect();
        let listen = parsed.map_err(|why| FetchError::Start(format!("{listen:?}: {why}")))?;
        let tasks = runtime.tasks.clone();
        let started = timeout(BIND, Node::start(seed, &listen, blocks, runtime, discovery)).await;
        let (node, shared, id) =
            started.map_err(|_| FetchError::Start("timed out binding the listen addresses".into()))??;
        let running = node.run();
        tasks.spawn(TaskKind::Listener, NAME, running);
        Ok(Self { shared, id, usual: Arc::default(), provider })
    }

    /// Asks these peers where nobody names any.
    #[must_use]
    pub fn with_usual(mut self, peers: &[String]) -> Self {
        self.usual = peers.into();
        self
    }

    /// The peer id, which is the node's key.
    pub fn peer_id(&self) -> String {
        self.id.to_string()
    }

    /// Where peers find this node, with its peer id.
    pub fn addresses(&self) -> Vec<String> {
        let addresses = self.shared.addresses.lock();
        let whole = |address: &Multiaddr| address.clone().with(Protocol::P2p(self.id)).to_string();
        addresses.iter().map(whole).collect()
    }

    /// How many peers are connected.
    pub fn connected(&self) -> usize {
        self.shared.peers.lock().len()
    }

    /// A block from the first of these peers that gives it.
    pub async fn fetch(&self, cid: &Cid, from: &[String]) -> Result<Bytes, FetchError> {
        let mut peers: Vec<(PeerId, Vec<Multiaddr>)> = Vec::new();
        for text in from.iter().take(PEERS_MAX) {
            let (id, address) = parse(text)?;
            match peers.iter_mut().find(|(known, _)| *known == id) {
                Some((_, addresses)) => addresses.push(address),
                None => peers.push((id, vec![address])),
            }
        }
        let mut last = FetchError::NoPeers;
        for (id, addresses) in peers {
            match self.fetch_from(cid, id, addresses).await {
                Ok(bytes) => return Ok(bytes),
                Err(error) => last = error,
            }
        }
        Err(last)
    }

    pub(crate) async fn query(&self, query: Query) -> Option<Vec<PeerId>> {
        let (reply, outcome) = oneshot::channel();
        self.shared.commands.send(Command::Dht(query, reply)).await.ok()?;
        outcome.await.ok()?
    }

    /// Fetches a block from a provider in the DHT. Most blocks have no record, so the latest provider is tried first.
    async fn fetch_from_providers(&self, cid: &Cid, latest: &Mutex<Option<PeerId>>) -> Result<Bytes, String> {
        let known = *latest.lock();
        if let Some(id) = known
            && let Ok(Ok(bytes)) = timeout(CONNECT, self.fetch_from(cid, id, Vec::new())).await
        {
            return Ok(bytes);
        }
        let providers =
            self.query(Query::FindProviders(cid.hash().to_bytes())).await.ok_or("no provider was found")?;
        let attempts = providers.into_iter().map(|id| {
            Box::pin(async move { self.fetch_from(cid, id, Vec::new()).await.map(|bytes| (id, bytes)) })
        });
        let ((id, bytes), _) =
            futures::future::select_ok(attempts).await.map_err(|error| error.to_string())?;
        *latest.lock() = Some(id);
        Ok(bytes)
    }

    async fn fetch_from(&self, cid: &Cid, id: PeerId, at: Vec<Multiaddr>) -> Result<Bytes, FetchError> {
        self.connect(id, at).await?;
        let peer = self.shared.peers.lock().get(&id).cloned();
        let gone = || FetchError::Unreachable(id, "the connection is closed".into());
        let peer = peer.ok_or_else(gone)?;
        let answer = peer.ask(cid).ok_or(FetchError::Silent(id))?;
        match timeout(ANSWER, answer).await {
            Ok(Ok(Answer::Block(bytes))) => Ok(bytes),
            Ok(Ok(Answer::Absent)) => Err(FetchError::Absent(id)),
            Ok(Ok(Answer::Wrong)) => Err(FetchError::Wrong(id)),
            Ok(Err(_)) => Err(gone()),
            Err(_) => {
                peer.give_up(cid);
                Err(FetchError::Silent(id))
            }
        }
    }

    async fn connect(&self, id: PeerId, at: Vec<Multiaddr>) -> Result<(), FetchError> {
        if self.shared.peers.lock().contains_key(&id) {
            return Ok(());
        }
        let (reply, connected) = oneshot::channel();
        let command = Command::Connect(id, at, reply);
        let stopped = || FetchError::Unreachable(id, "the node is stopping".into());
        self.shared.commands.send(command).await.map_err(|_| stopped())?;
        match timeout(CONNECT, connected).await {
            Ok(Ok(Ok(()))) => Ok(()),
            Ok(Ok(Err(why))) => Err(FetchError::Unreachable(id, why)),
            Ok(Err(_)) => Err(stopped()),
            Err(_) => Err(FetchError::Unreachable(id, "no response".into())),
        }
    }
}

#[async_trait]
impl Peers for Bitswap {
    fn peer_id(&self) -> String {
        Bitswap::peer_id(self)
    }

    fn addresses(&self) -> Vec<String> {
        Bitswap::addresses(self)
    }

    fn connected(&self) -> usize {
        Bitswap::connected(self)
    }

    fn usual(&self) -> Vec<String> {
        self.usual.to_vec()
    }

    fn finds_providers(&self) -> bool {
        self.provider.is_some()
    }

    async fn fetch(&self, cid: &Cid, from: &[String]) -> Result<Bytes, IpfsError> {
        let source = |why: String| IpfsError::Source { cid: Box::new(*cid), why };
        let fetched = match &self.provider {
            Some(latest) if from.is_empty() => {
                Ok(self.fetch_from_providers(cid, latest).await.map_err(source)?)
            }
            _ => Bitswap::fetch(self, cid, from).await,
        };
        let bytes = match fetched {
            Ok(bytes) => bytes,
            Err(FetchError::Wrong(_)) => return Err(IpfsError::Mismatch(Box::new(*cid))),
            Err(error) => return Err(source(error.to_string())),
        };
        // Peers were held to the CID already; this also holds them to a size that can be kept.
        ipld::check(cid, &bytes).map_err(|error| source(error.to_string()))?;
        Ok(bytes)
    }
}
