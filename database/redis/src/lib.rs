//! Serves databases over the Redis protocol, RESP2 and RESP3.
//!
//! Keys are rows in the `stead_redis_*` tables of an ordinary database. Each node combines the commands of all its
//! connections into batches, and the database's primary runs each batch as one transaction. A write whose outcome is
//! unknown is reported as such, and never retried. Subscriptions and cached scripts live only in a node's memory.

mod accesses;
mod args;
mod batch;
mod blocking;
mod broker;
mod cache;
mod commands;
mod connection;
mod control;
mod dispatcher;
mod eviction;
mod geohash;
mod glob;
mod introspection;
mod limit;
mod lua;
mod memtable;
mod metrics;
mod missing_keys;
mod numbered;
mod parser;
mod primary;
mod pubsub;
mod ranks;
mod rdb;
mod relay;
mod reply;
mod scripts;
mod store;
#[cfg(test)]
mod tests;
mod transfer;
mod waiters;
mod watch;

use metrics::Metrics;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Instant;
use stead_database::{Databases, procedure};
use stead_module::{Failure, Host, Manifest, Module, async_trait, net};

const MAX_CONNECTIONS: usize = 10_000;
/// The size limit of a request, a transaction and a reply.
const MAX_MESSAGE_BYTES: usize = 16 << 20;

stead_module::settings! {
    /// The Redis server.
    struct Settings in "redis" {
        /// The time limit of a Lua script, up to 20 seconds
        /// ([database-protocols.md](database-protocols.md#scripts)).
        shared script_timeout_ms: u64 = 5000;
        /// Exports memory metrics for tenants other than `main`. Only the cluster's administrators see them.
        shared tenant_metrics: bool = true;
    }
}

/// The `redis` module.
pub struct RedisModule;

/// The state that a node's connections share.
struct Server {
    host: Host,
    databases: Arc<Databases>,
    dispatchers: dispatcher::Dispatchers,
    broker: Arc<broker::Broker>,
    relay: Arc<relay::Relay>,
    scripts: Mutex<scripts::Scripts>,
    clients: Mutex<introspection::Clients>,
    metrics: Metrics,
    secure: bool,
    started: Instant,
}

#[async_trait]
impl Module for RedisModule {
    fn manifest(&self) -> Manifest {
        Manifest::new("redis", "Serves databases over the Redis protocol")
            .listen("redis", 6379)
            .settings::<Settings>()
            .declare(procedure::<batch::Batch>())
            .declare(procedure::<batch::Sweep>())
    }

    async fn start(&self, host: &Host) -> Result<(), Failure> {
        let listener = host.listener()?;
        let broker = broker::Broker::start();
        let server = Arc::new(Server {
            host: host.clone(),
            databases: host.require()?,
            dispatchers: Default::default(),
            relay: relay::Relay::start(host, broker.clone()),
            broker,
            scripts: Mutex::default(),
            clients: Mutex::default(),
            metrics: Metrics::register(host),
            secure: listener.tls().is_some(),
            started: host.context().clock.instant(),
        });
        let mut options = host.listen_options();
        options.max_connections = MAX_CONNECTIONS;
        let handler = move |stream, peer| connection::serve(server, stream, peer);
        host.serve("redis", net::serve_tcp(listener, options, host.runtime(), handler));
        Ok(())
    }
}

/// Checks that no RESTORE payload or HyperLogLog string causes a panic, and that valid ones survive a round
/// trip.
pub fn fuzz_payloads(input: &[u8]) {
    rdb::fuzz(input);
    commands::hyperloglog::fuzz(input);
}

/// Checks that requests parse alike however they are split, and that no pattern makes a matcher panic.
pub fn fuzz_requests(input: &[u8]) {
    assert_eq!(parser::parse_in_chunks(input, usize::MAX), parser::parse_in_chunks(input, 3));
    let (pattern, text) = input.split_at(input.len() / 2);
    glob::matches(pattern, text);
    // Backtracking can be exponential. In a script, the timeout ends it.
    let checks = std::cell::Cell::new(0);
    _ = lua::pattern::search(text, pattern, 0, &|| checks.replace(checks.get() + 1) < 16);
}
