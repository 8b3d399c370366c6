//! The node's metrics, in the Prometheus text format.

mod audience;
mod clock;
mod health;
mod links;
mod mesh;
mod power;
mod source;
mod totals;
mod transfers;
mod webhooks;

pub use audience::{Audience, fuzz_filter};
pub use links::Link;
pub use mesh::Peer;
pub use power::{PowerSample, UpsReading};
pub use prometheus_client;
pub use source::{Sample, Source};
pub use totals::{Latency, Totals};
pub use transfers::TransferMetrics;

use parking_lot::Mutex;
use prometheus_client::encoding::text::{encode_eof, encode_registry};
use prometheus_client::encoding::{EncodeLabelSet, EncodeLabelValue};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::{Registry, Unit};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64};
use std::time::Duration;

/// The `Content-Type` of [`Metrics::render`].
pub const CONTENT_TYPE: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

/// A completed request.
#[derive(Clone, Copy, Debug)]
pub struct CompletedRequest {
    /// The gateway's name.
    pub gateway: &'static str,
    /// The operation: `PutObject`, `GET /api/v1/status`, …
    pub operation: &'static str,
    /// The HTTP status.
    pub status: u16,
    /// The time from the request headers to the response headers.
    pub took: Duration,
}

/// Consensus statistics, collected on each scrape.
#[derive(Clone, Copy, Debug, Default)]
pub struct RaftStats {
    /// Fsyncs of the write-ahead log.
    pub fsyncs: u64,
    /// Raft's term.
    pub term: u64,
    /// Entries in the write-ahead log that are not purged yet.
    pub wal_entries: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct RequestLabels {
    gateway: &'static str,
    operation: &'static str,
    status: u16,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct OperationLabels {
    gateway: &'static str,
    operation: &'static str,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct GatewayLabel {
    gateway: &'static str,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, EncodeLabelValue)]
#[allow(non_camel_case_types)] // the label's values as they are written
enum Mode {
    user,
    system,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ModeLabel {
    mode: Mode,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ActionLabel {
    action: &'static str,
}

type IntGauge = Gauge<i64, AtomicI64>;

#[derive(Default)]
struct Gauges {
    position: IntGauge,
    blocks: IntGauge,
    block_bytes: IntGauge,
    disk_free: IntGauge,
    resident: IntGauge,
    tasks: IntGauge,
    term: IntGauge,
    last_backup: IntGauge,
    wal_entries: IntGauge,
    fsyncs: IntGauge,
    cpu: Family<ModeLabel, Gauge<f64, AtomicU64>>,
}

struct Inner {
    registry: Registry,
    modules: Mutex<BTreeMap<&'static str, Registry>>,
    requests: Family<RequestLabels, Counter>,
    seconds: Family<OperationLabels, Histogram>,
    received: Family<GatewayLabel, Counter>,
    sent: Family<GatewayLabel, Counter>,
    connections: Family<GatewayLabel, Gauge>,
    refused: Family<GatewayLabel, Counter>,
    appends: Counter,
    events: Counter,
    lifecycle: Family<ActionLabel, Counter>,
    peer_blocks: Family<ActionLabel, Counter>,
    transfers: TransferMetrics,
    webhooks: webhooks::Webhooks,
    clock: clock::ClockGauges,
    power: power::Power,
    mesh: mesh::Mesh,
    health: health::Health,
    gauges: Gauges,
    live: totals::Live,
    probe: Mutex<Option<Box<dyn Fn() -> RaftStats + Send + Sync>>>,
}

/// Counters, gauges and histograms. Cheap to clone.
#[derive(Clone)]
pub struct Metrics(Arc<Inner>);

impl Default for Metrics {
    fn default() -> Self {
        Self::new()
    }
}

fn latency() -> Histogram {
    // 100 µs to 52 s, each bucket twice the one before.
    Histogram::new(exponential_buckets(0.0001, 2.0, 20))
}

impl Metrics {
    /// All at zero.
    pub fn new() -> Self {
        let mut registry = Registry::with_prefix("stead");
        let seconds = Family::<OperationLabels, Histogram>::new_with_constructor(latency);
        let mut inner = Inner {
            requests: Family::default(),
            seconds,
            received: Family::default(),
            sent: Family::default(),
            connections: Family::default(),
            refused: Family::default(),
            appends: Counter::default(),
            events: Counter::default(),
            lifecycle: Family::default(),
            peer_blocks: Family::default(),
            transfers: TransferMetrics::default(),
            webhooks: webhooks::Webhooks::default(),
            clock: clock::ClockGauges::default(),
            power: power::Power::default(),
            mesh: mesh::Mesh::default(),
            health: health::Health::default(),
            gauges: Gauges::default(),
            live: totals::Live::default(),
            probe: Mutex::default(),
            registry: Registry::default(),
            modules: Mutex::default(),
        };
        inner.register(&mut registry);
        inner.gauges.register(&mut registry);
        inner.transfers.register(&mut registry);
        inner.webhooks.register(&mut registry);
        inner.clock.register(&mut registry);
        inner.power.register(&mut registry);
        registry.register_collector(Box::new(inner.mesh.clone()));
        inner.registry = registry;
        Self(Arc::new(inner))
    }

    /// Asks `probe` whenever the metrics are read.
    pub fn set_probe(&self, probe: Box<dyn Fn() -> RaftStats + Send + Sync>) {
        *self.0.probe.lock() = Some(probe);
    }

    /// Registers a module's metrics under the prefix `stead_MODULE_`, replacing its earlier registration.
    pub fn register(&self, module: &'static str, register: impl FnOnce(&mut Registry)) {
        let mut registry = Registry::with_prefix(format!("stead_{}", module.replace('-', "_")));
        register(&mut registry);
        self.0.modules.lock().insert(module, registry);
    }

    /// Removes a module's metrics.
    pub fn unregister(&self, module: &str) {
        self.0.modules.lock().remove(module);
    }

    /// Counts a request.
    pub fn record_request(&self, request: CompletedRequest) {
        let CompletedRequest { gateway, operation, status, took } = request;
        self.0.requests.get_or_create(&RequestLabels { gateway, operation, status }).inc();
        self.0.seconds.get_or_create(&OperationLabels { gateway, operation }).observe(took.as_secs_f64());
        self.0.live.record_request(operation, status, took);
    }

    /// Counts bytes of bodies received.
    pub fn received(&self, gateway: &'static str, bytes: u64) {
        self.0.received.get_or_create(&GatewayLabel { gateway }).inc_by(bytes);
        self.0.live.received(bytes);
    }

    /// Counts bytes of bodies sent.
    pub fn sent(&self, gateway: &'static str, bytes: u64) {
        self.0.sent.get_or_create(&GatewayLabel { gateway }).inc_by(bytes);
        self.0.live.sent(bytes);
    }

    /// The totals over all gateways since startup.
    pub fn totals(&self) -> Totals {
        self.0.live.totals()
    }

    /// Counts an append and its events.
    pub fn appended(&self, events: u64) {
        self.0.appends.inc();
        self.0.events.inc_by(events);
    }

    /// Counts what lifecycle rules did: `delete`, `transition` or `abort`.
    pub fn lifecycle(&self, action: &'static str, count: u64) {
        if count > 0 {
            let label = ActionLabel { action };
            self.0.lifecycle.get_or_create(&label).inc_by(count);
        }
    }

    /// Counts blocks between this node and IPFS peers: `served`, `fetched`, `absent`, or `refused`.
    pub fn peer_block(&self, action: &'static str) {
        self.0.peer_blocks.get_or_create(&ActionLabel { action }).inc();
    }

    /// The gauge of open connections of a gateway.
    pub fn connections(&self, gateway: &'static str) -> Gauge {
        self.0.connections.get_or_create_owned(&GatewayLabel { gateway })
    }

    /// Sets the time of the last complete backup.
    pub fn set_last_backup(&self, at: stead_event::Timestamp) {
        self.0.gauges.last_backup.set(at.as_micros() / 1_000_000);
    }

    /// Counts a connection above the cap.
    pub fn refused(&self, gateway: &'static str) {
        self.0.refused.get_or_create(&GatewayLabel { gateway }).inc();
    }

    /// The series that `audience` may see, in the OpenMetrics text form. Reads a few small files of `/proc`.
    pub fn render(&self, context: &impl Source, audience: Audience) -> String {
        let sample = context.sample();
        self.0.clock.update(&sample.clock);
        let gauges = &self.0.gauges;
        gauges.read(&sample);
        self.0.webhooks.read(sample.position);
        if let Some(probe) = &*self.0.probe.lock() {
            let RaftStats { fsyncs, term, wal_entries } = probe();
            gauges.fsyncs.set(signed(fsyncs));
            gauges.term.set(signed(term));
            gauges.wal_entries.set(signed(wal_entries));
        }
        self.encode(audience)
    }

    fn encode(&self, audience: Audience) -> String {
        let mut health = Registry::with_prefix("stead");
        health.register_collector(Box::new(self.0.health.seen_by(audience)));

        let _whole_round = self.0.power.writing.lock();
        let mut text = String::with_capacity(16 << 10);
        for registry in [&self.0.registry, &health].into_iter().chain(self.0.modules.lock().values()) {
            let start = text.len();
            // One module's broken collector must not invalidate the whole response.
            if encode_registry(&mut text, registry).is_err() {
                text.truncate(start);
            }
        }
        // Writing to a string cannot fail.
        let _ = encode_eof(&mut text);
        text.split_inclusive('\n').filter(|line| audience.sees(line)).collect()
    }
}

impl Inner {
    fn register(&self, registry: &mut Registry) {
        registry.register("requests", "Completed requests", self.requests.clone());
        registry.register_with_unit(
            "request",
            "Time from request headers to response headers",
            Unit::Seconds,
            self.seconds.clone(),
        );
        registry.register_with_unit(
            "received",
            "Request body bytes received",
            Unit::Bytes,
            self.received.clone(),
        );
        registry.register_with_unit("sent", "Response body bytes sent", Unit::Bytes, self.sent.clone());
        registry.register("connections", "Open connections", self.connections.clone());
        registry.register(
            "connections_refused",
            "Connections rejected by the connection limit",
            self.refused.clone(),
        );
        registry.register("log_appends", "Accepted appends", self.appends.clone());
        registry.register("log_events", "Events in accepted appends", self.events.clone());
        registry.register(
            "lifecycle_actions",
            "Deletions, transitions and aborted uploads by lifecycle rules",
            self.lifecycle.clone(),
        );
        registry.register(
            "peer_blocks",
            "Blocks sent to, received from or refused to IPFS peers",
            self.peer_blocks.clone(),
        );
    }
}

impl Gauges {
    fn register(&self, registry: &mut Registry) {
        registry.register("log_position", "Last applied log position", self.position.clone());
        registry.register("blocks", "Blocks stored", self.blocks.clone());
        registry.register_with_unit("blocks", "Blocks stored", Unit::Bytes, self.block_bytes.clone());
        registry.register_with_unit("disk_free", "Free disk space", Unit::Bytes, self.disk_free.clone());
        registry.register_with_unit(
            "process_resident",
            "Resident memory",
            Unit::Bytes,
            self.resident.clone(),
        );
        registry.register_with_unit("process_cpu", "CPU time", Unit::Seconds, self.cpu.clone());
        registry.register("tasks", "Running tasks", self.tasks.clone());
        registry.register("raft_term", "Current Raft term", self.term.clone());
        registry.register(
            "backup_last_success_timestamp_seconds",
            "Start of the last complete backup through this node; 0 if there is none",
            self.last_backup.clone(),
        );
        registry.register("wal_entries", "Entries not purged yet", self.wal_entries.clone());
        registry.register("wal_fsyncs", "Fsyncs of the write-ahead log", self.fsyncs.clone());
    }

    fn read(&self, sample: &Sample) {
        self.position.set(signed(sample.position));
        self.blocks.set(signed(sample.blocks));
        self.block_bytes.set(signed(sample.block_bytes));
        if let Some(free) = sample.disk_free {
            self.disk_free.set(signed(free));
        }
        self.tasks.set(signed(sample.tasks as u64));
        if let Some(process) = process() {
            self.resident.set(signed(process.resident_bytes));
            self.cpu.get_or_create(&ModeLabel { mode: Mode::user }).set(process.user_seconds);
            self.cpu.get_or_create(&ModeLabel { mode: Mode::system }).set(process.system_seconds);
        }
    }
}

fn signed(value: u64) -> i64 {
    i64::try_from(value).unwrap_or(i64::MAX)
}

/// The resource usage of this process.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Process {
    /// Resident memory, in bytes.
    pub resident_bytes: u64,
    /// Processor time in the program, in seconds.
    pub user_seconds: f64,
    /// Processor time in the kernel, in seconds.
    pub system_seconds: f64,
}

/// Reads `/proc/self` (Linux); `None` elsewhere.
pub fn process() -> Option<Process> {
    let statm = std::fs::read_to_string("/proc/self/statm").ok()?;
    let pages: u64 = statm.split(' ').nth(1)?.parse().ok()?;
    let stat = std::fs::read_to_string("/proc/self/stat").ok()?;
    // The second field is the program's name in parentheses and may hold anything.
    let mut fields = stat.rsplit_once(')')?.1.split_ascii_whitespace().skip(11);
    let ticks = rustix::param::clock_ticks_per_second() as f64;
    let mut seconds = || Some(fields.next()?.parse::<u64>().ok()? as f64 / ticks);
    Some(Process {
        resident_bytes: pages * rustix::param::page_size() as u64,
        user_seconds: seconds()?,
        system_seconds: seconds()?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_come_out_as_text() {
        let metrics = Metrics::new();
        let took = Duration::from_millis(3);
        metrics.record_request(CompletedRequest { gateway: "s3", operation: "GetObject", status: 200, took });
        metrics.sent("s3", 4096);
        metrics.appended(2);
        metrics.connections("s3").inc();
        metrics.webhook_delivered("hook", 3);
        metrics.webhook_retried("hook");
        metrics.webhook_at("hook", 40);
        metrics.0.webhooks.read(42);
        let peer = |name: &str, round_trip: Option<Duration>| Peer {
            name: name.into(),
            connected: round_trip.is_some(),
            round_trip,
            sent_bytes: 7,
            ..Peer::default()
        };
        metrics.set_mesh(Box::new(move || {
            vec![peer("attic", None), peer("shed", Some(Duration::from_millis(2)))]
        }));
        let text = metrics.encode(Audience::Administrator);
        for line in [
            "stead_requests_total{gateway=\"s3\",operation=\"GetObject\",status=\"200\"} 1",
            "stead_sent_bytes_total{gateway=\"s3\"} 4096",
            "stead_log_events_total 2",
            "stead_webhook_records_total{webhook=\"hook\"} 3",
            "stead_webhook_retries_total{webhook=\"hook\"} 1",
            "stead_webhook_lag_positions{webhook=\"hook\"} 2",
            "stead_connections{gateway=\"s3\"} 1",
            "stead_mesh_connected{node=\"\",name=\"attic\"} 0",
            "stead_mesh_round_trip_seconds{node=\"\",name=\"shed\"} 0.002",
            "stead_mesh_sent_bytes_total{node=\"\",name=\"shed\"} 7",
            "stead_request_seconds_count{gateway=\"s3\",operation=\"GetObject\"} 1",
        ] {
            assert!(text.lines().any(|l| l == line), "{line}\n{text}");
        }
    }

    #[test]
    fn module_metrics_are_replaced_and_removed() {
        let metrics = Metrics::new();
        for count in [1, 2] {
            let gets = Counter::<u64>::default();
            gets.inc_by(count);
            metrics.register("my-kv", |registry| registry.register("gets", "Reads", gets));
        }
        let text = metrics.encode(Audience::Administrator);
        assert!(text.ends_with("stead_my_kv_gets_total 2\n# EOF\n"), "{text}");
        assert_eq!(text.matches("stead_my_kv_gets_total").count(), 1);
        metrics.unregister("my-kv");
        assert!(!metrics.encode(Audience::Administrator).contains("my_kv"));
    }

    #[test]
    fn hidden_checks_report_their_worst_level() {
        let metrics = Metrics::new();
        let checks = [("disk", 0), ("smart /dev/sda", 1), ("store-clinic", 2), ("snapshots-clinic", 1)];
        metrics.set_health(checks.map(|(name, level)| (name.to_owned(), level)).into(), BTreeMap::new());

        let text = metrics.encode(Audience::Public);
        for (check, level) in [("disk", 0), ("smart", 1), ("other", 2)] {
            assert!(text.contains(&format!("stead_health_check{{check=\"{check}\"}} {level}\n")), "{text}");
        }
        assert!(!text.contains("clinic") && text.ends_with("# EOF\n"), "{text}");
        assert!(metrics.encode(Audience::Administrator).contains("store-clinic"));
    }

    #[test]
    fn the_process_uses_memory() {
        let process = process().unwrap();
        assert!(process.resident_bytes > 1 << 20);
    }
}
