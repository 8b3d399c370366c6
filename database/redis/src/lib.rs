//! Serves databases over the Redis protocol, RESP2 and RESP3.
//!
//! Keys are rows in the `stead_redis_*` tables of an ordinary database. Each node combines the commands of all its
//! connections into batches, and the database's primary runs each batch as one transaction. A write whose outcome is
//! unknown is reported as such, and never retried. Subscriptions and cached scripts live only in a node's memory.

mod args;
mod batch;
mod blocking;
mod commands;
mod connection;
mod control;
mod dispatcher;
mod glob;
mod introspection;
mod lua;
mod parser;
mod pubsub;
mod reply;
mod scripts;
mod store;
#[cfg(test)]
mod tests;

use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Instant;
use stead_database::{Databases, procedure};
use stead_metrics::prometheus_client::metrics::counter::Counter;
use stead_metrics::prometheus_client::metrics::gauge::Gauge;
use stead_module::{Failure, Host, Manifest, Module, async_trait, net};

const MAX_CONNECTIONS: usize = 10_000;
/// The size limit of a request, a transaction and a reply.
const MAX_MESSAGE_BYTES: usize = 16 << 20;

stead_module::settings! {
    /// The Redis server.
    struct Settings in "redis" {
        /// The time limit of a Lua script, up to 20 seconds ([redis.md](redis.md#scripts)).
        shared script_timeout_ms: u64 = 5000;
    }
}

/// The `redis` module.
pub struct RedisModule;

/// The state that a node's connections share.
struct Server {
    host: Host,
    databases: Arc<Databases>,
    dispatchers: dispatcher::Dispatchers,
    broker: Arc<pubsub::Broker>,
    scripts: Mutex<scripts::Scripts>,
    clients: Mutex<introspection::Clients>,
    metrics: Metrics,
    secure: bool,
    started: Instant,
}

#[derive(Clone, Default)]
struct Metrics {
    commands: Counter,
    errors: Counter,
    batches: Counter,
    unknown_outcomes: Counter,
    blocked_clients: Gauge,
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
        let server = Arc::new(Server {
            host: host.clone(),
            databases: host.require()?,
            dispatchers: Default::default(),
            broker: pubsub::Broker::start(host),
            scripts: Mutex::default(),
            clients: Mutex::default(),
            metrics: Metrics::register(host),
            secure: listener.tls().is_some(),
            started: host.context().clock.instant(),
        });
        let mut options = host.listen_options();
        options.max_connections = MAX_CONNECTIONS;
        let handler = move |stream, peer| connection::serve(server, stream, peer);
        host.serve(
            "redis",
            net::serve_tcp(listener, options, host.runtime(), handler),
        );
        Ok(())
    }
}

impl Metrics {
    fn register(host: &Host) -> Self {
        let metrics = Self::default();
        host.context().metrics.register(host.name(), |registry| {
            let Self {
                commands,
                errors,
                batches,
                unknown_outcomes,
                blocked_clients,
            } = metrics.clone();
            registry.register("commands", "Commands received", commands);
            registry.register("errors", "Error replies sent", errors);
            registry.register("batches", "Batches of commands sent to a primary", batches);
            registry.register(
                "unknown_outcomes",
                "Batches that may or may not have committed",
                unknown_outcomes,
            );
            registry.register(
                "blocked_clients",
                "Clients waiting in a blocking command",
                blocked_clients,
            );
        });
        metrics
    }
}

/// Checks that requests parse alike however they are split, and that no pattern makes a matcher panic.
#[doc(hidden)]
pub fn fuzz_requests(input: &[u8]) {
    assert_eq!(
        parser::parse_in_chunks(input, usize::MAX),
        parser::parse_in_chunks(input, 3)
    );
    let (pattern, text) = input.split_at(input.len() / 2);
    glob::matches(pattern, text);
    // Backtracking can be exponential. In a script, the timeout ends it.
    let checks = std::cell::Cell::new(0);
    _ = lua::pattern::search(text, pattern, 0, &|| checks.replace(checks.get() + 1) < 16);
}
