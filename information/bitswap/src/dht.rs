//! A Kademlia client. It queries the DHT, and stores no records for others.

use libp2p::kad::store::MemoryStore;
use libp2p::kad::{self, GetProvidersOk, QueryId, QueryResult, Quorum, Record, RecordKey};
use libp2p::{Multiaddr, PeerId, StreamProtocol};
use std::collections::HashMap;
use std::time::Duration;
use tokio::sync::oneshot;

pub type Kademlia = kad::Behaviour<MemoryStore>;

const QUERY_TIMEOUT: Duration = Duration::from_secs(60);

/// Which DHT to join, and how.
#[derive(Clone)]
pub struct Options {
    pub protocol: &'static str,
    pub bootstrap: Vec<(PeerId, Multiaddr)>,
}

pub enum Query {
    /// Announces this node as a provider of a multihash.
    Provide(Vec<u8>),
    Put {
        key: Vec<u8>,
        value: Vec<u8>,
    },
    FindProviders(Vec<u8>),
}

/// The providers that were found, or an empty list after an announcement. `None` if the query has failed.
pub type Reply = oneshot::Sender<Option<Vec<PeerId>>>;

pub fn behaviour(id: PeerId, options: &Options) -> Kademlia {
    let mut config = kad::Config::new(StreamProtocol::new(options.protocol));
    // The announcer repeats records for as long as their content is public.
    config
        .set_publication_interval(None)
        .set_replication_interval(None)
        .set_provider_publication_interval(None);
    config.set_query_timeout(QUERY_TIMEOUT);
    let mut kademlia = Kademlia::with_config(id, MemoryStore::new(id), config);
    kademlia.set_mode(Some(kad::Mode::Client));
    kademlia
}

/// The running queries.
pub struct Queries {
    bootstrap: Vec<(PeerId, Multiaddr)>,
    running: HashMap<QueryId, Reply>,
}

impl Queries {
    pub fn new(options: Option<Options>) -> Self {
        Self {
            bootstrap: options.map(|options| options.bootstrap).unwrap_or_default(),
            running: HashMap::new(),
        }
    }

    pub fn start(&mut self, kademlia: &mut Kademlia, query: Query, reply: Reply) {
        // An outage can evict every peer from the routing table.
        for (peer, address) in &self.bootstrap {
            kademlia.add_address(peer, address.clone());
        }
        let started = match query {
            Query::FindProviders(key) => Ok(kademlia.get_providers(key.into())),
            Query::Provide(key) => {
                let key = RecordKey::from(key);
                kademlia.start_providing(key.clone()).inspect(|_| kademlia.stop_providing(&key))
            }
            Query::Put { key, value } => {
                let key = RecordKey::from(key);
                kademlia
                    .put_record(Record::new(key.clone(), value), Quorum::One)
                    .inspect(|_| kademlia.remove_record(&key))
            }
        };
        self.running.extend(started.ok().map(|id| (id, reply)));
    }

    /// Completes a query. Returns providers to dial now, while Kademlia still knows their addresses.
    pub fn event(&mut self, event: kad::Event) -> Vec<PeerId> {
        let kad::Event::OutboundQueryProgressed { id, result, stats, step } = event else {
            return Vec::new();
        };
        let outcome = match result {
            QueryResult::GetProviders(Ok(GetProvidersOk::FoundProviders { providers, .. }))
                if !providers.is_empty() =>
            {
                Some(Vec::from_iter(providers.into_iter().take(8)))
            }
            _ if !step.last => return Vec::new(),
            QueryResult::StartProviding(Ok(_)) | QueryResult::PutRecord(Ok(_))
                if stats.num_successes() > 0 =>
            {
                Some(Vec::new())
            }
            _ => None,
        };
        let sent = self.running.remove(&id).map(|reply| reply.send(outcome.clone()));
        outcome.filter(|_| sent == Some(Ok(()))).unwrap_or_default()
    }
}
