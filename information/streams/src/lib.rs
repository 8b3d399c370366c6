//! The event store for applications: named streams, durable subscriptions, and the causes and links of events and objects.
//!
//! Each event is one entry of the tenant's log, so all streams and buckets share one order. A subscription is a stored
//! position in that order, and delivers each event at least once.

mod api;
mod append;
mod causes;
mod cli;
mod index;
mod links;
mod model;
mod read;
mod removal;
mod resource;
mod state;
mod subscriptions;

pub use cli::why::{caused_put, causes, is_event_id};

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use stead_event::Position;
use stead_metrics::prometheus_client::metrics::counter::Counter;
use stead_module::Appender;
use stead_module::accounts::PolicyActions;
use stead_module::api::{ApiError, StatusCode};
use stead_module::auth::{Caller, Identity};
use stead_module::codes::{Code, Page};
use stead_module::state::Reader;
use stead_module::{ConsolePage, Failure, Host, Manifest, Module, async_trait};
use stead_types::Types;

const NAME: &str = "streams";
const READ: &str = "streams:Read";
const WRITE: &str = "streams:Write";
const DELETE: &str = "streams:Delete";
const NOT_FOUND: Code = Code(865);
const WRONG_VERSION: Code = Code(866);
const KEY_REUSED: Code = Code(867);
const DELIVERY: Code = Code(868);

const PAGES: [Page; 4] = [
    Page {
        code: NOT_FOUND,
        title: "Stream, event or subscription not found",
        meaning: "Nothing has this name or id.",
        next: "run `stead stream list` or `stead subscription list`",
    },
    Page {
        code: WRONG_VERSION,
        title: "Unexpected stream version",
        meaning: "The stream is not at the version that the append expected. Nothing was appended.",
        next: "read the stream's new events, then append with its current version",
    },
    Page {
        code: KEY_REUSED,
        title: "Idempotency key reused",
        meaning: "An earlier append to this stream had the same key, but its events differ or have been removed. Nothing was appended.",
        next: "use a new key for new events",
    },
    Page {
        code: DELIVERY,
        title: "A subscription is failing",
        meaning: "Its webhook does not accept events, or it has dead letters. No event is dropped.",
        next: "run `stead subscription list`; repair the subscriber, then run `stead subscription retry NAME` for dead letters",
    },
];

stead_module::settings! {
    /// Settings of the event store.
    struct Settings in "streams" {
        /// Let every user's webhooks reach private addresses. Those of the cluster's administrators always can
        /// ([streams.md](streams.md#webhooks)).
        live allow_private_webhooks: bool = false;
    }
}

#[derive(Clone, Default)]
struct Counters {
    appended: Counter,
    delivered: Counter,
    failures: Counter,
}

/// The service of the `streams` module.
struct Streams {
    host: Host,
    types: Arc<Types>,
    system: Caller,
    appender: Appender,
    counters: Counters,
    /// The latest error of each webhook that this node is retrying.
    errors: Mutex<BTreeMap<String, String>>,
}

impl Streams {
    fn tables(&self) -> Result<Reader, ApiError> {
        Ok(self.host.state().read_local(&self.system)?)
    }

    fn log_head(&self) -> Position {
        self.host.context().tail.head(&self.host.context().tenant).seq
    }

    /// Waits until the log grows past `head`. Returns false after the timeout, or if the node is stopping.
    async fn wait_past(&self, head: Position, timeout: Duration) -> bool {
        let (context, mut stop) = (self.host.context(), self.host.tasks().shutdown_signal());
        tokio::select! {
            biased;
            () = stop.wait() => return false,
            () = tokio::time::sleep(timeout) => return false,
            _ = context.tail.wait_past(&context.tenant, head) => {}
        }
        // Limits the reads while other writes keep the log busy.
        tokio::time::sleep(Duration::from_millis(10)).await;
        !timeout.is_zero()
    }
}

fn not_found(what: impl std::fmt::Display) -> ApiError {
    ApiError::new(StatusCode::NOT_FOUND, NOT_FOUND, format!("{what} does not exist"))
}

/// The row of a stream that has not been deleted.
fn existing_stream(tables: &Reader, name: &str) -> Result<state::Stream, ApiError> {
    let stream = tables.get(&state::STREAMS, name)?.filter(state::Stream::exists);
    stream.ok_or_else(|| not_found(format_args!("stream {name:.200}")))
}

fn invalid(message: impl Into<String>) -> ApiError {
    ApiError::invalid(message).next("see `stead stream --help` and `stead subscription --help`")
}

/// The `streams` module. Register it after the `types` module.
pub struct StreamsModule;

#[async_trait]
impl Module for StreamsModule {
    fn manifest(&self) -> Manifest {
        let manifest = resource::declare(Manifest::new(NAME, "Event streams and subscriptions"))
            .outbound()
            .always_on()
            .per_tenant()
            .needs_keys()
            .settings::<Settings>()
            .state(state::schema())
            .declare(stead_module::log_archive::RoutineKinds(&["acknowledged", "appended", "trimmed"]))
            .routes(api::routes())
            .declare(PolicyActions(&[READ, WRITE, DELETE]))
            .declare(stead_module::FollowsKeys::new(|context, bucket| {
                let source = format!("bucket/{bucket}");
                let tables = context.views.module(NAME, &context.tenant);
                let all = tables.and_then(|tables| tables.scan(&state::SUBSCRIPTIONS, b"", None, usize::MAX));
                let all = all.map_err(|error| stead_objects::ObjectError::State(error.to_string()))?;
                Ok(all.iter().any(|(_, subscription)| subscription.definition.source == source))
            }))
            .declare(subscriptions::log_readers())
            .declare(stead_cli::Commands::new(cli::run).group(stead_cli::Group::Data))
            .declare(ConsolePage { title: "Streams", icon: "log", script: include_str!("../console.js") });
        PAGES.into_iter().fold(manifest, Manifest::error_page)
    }

    async fn start(&self, host: &Host) -> Result<(), Failure> {
        // All tenants add to the same counters.
        let main = host.registry().of_main().service::<Streams>().filter(|_| !host.context().is_main());
        let counters = main.map(|main| main.counters.clone()).unwrap_or_default();
        host.context().metrics.register(host.name(), |registry| {
            registry.register(
                "appended_events",
                "Events appended through this node",
                counters.appended.clone(),
            );
            registry.register(
                "delivered_events",
                "Events that webhooks accepted",
                counters.delivered.clone(),
            );
            registry.register("delivery_failures", "Failed webhook requests", counters.failures.clone());
        });
        let system = Caller::new(Identity::local(host.name()), Default::default());
        let streams = Arc::new(Streams {
            host: host.clone(),
            types: host.require()?,
            system,
            appender: Appender::default(),
            counters,
            errors: Mutex::default(),
        });
        host.context().count_streams(state::used_bytes);
        subscriptions::start(&streams);
        let this = streams.clone();
        host.spawn_on_leader("retention", move || removal::run(this.clone()));
        host.provide(streams);
        Ok(())
    }
}
