//! DNS for the cluster's name and its apps, a forwarder for other names, and multicast DNS.
//!
//! Each node builds the zone from its local state and from the reports of the members that it can reach, and
//! answers each client by its location. The module never waits for the log, so it works without a quorum, and takes no
//! lease. It stores nothing.

mod answer;
mod api;
mod cli;
mod forward;
mod listen;
mod location;
mod machine;
mod mdns;
mod members;
mod message;
mod monitor;
mod report;
mod settings;
mod zone;

pub use message::fuzz_query;

use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use stead_module::addresses::ClusterSettings;
use stead_module::codes::{Code, Page};
use stead_module::roles::Election;
use stead_module::{Failure, Host, Manifest, Module, async_trait};
use stead_scheduler::Scheduler;
use tokio::time::{Instant, sleep_until};

const NAME: &str = "dns";
const PROBLEM: Code = Code(853);
/// The poll interval for members, interfaces and settings.
const INTERVAL: Duration = Duration::from_secs(1);
/// The wait for the members' reports in each poll. Later ones count for the next poll.
const GRACE: Duration = Duration::from_millis(250);

/// The `dns` module. Register it after `compute`.
pub struct DnsModule;

#[async_trait]
impl Module for DnsModule {
    fn manifest(&self) -> Manifest {
        let page = Page {
            code: PROBLEM,
            title: "DNS is degraded",
            meaning: "The DNS port is unavailable, the cluster has no name, or an upstream server fails.",
            next: "run `stead dns list`, and see docs/reference/networking.md",
        };
        Manifest::new(NAME, "Answers DNS and mDNS for the cluster and its apps")
            .outbound()
            .needs_keys()
            .settings::<settings::Settings>()
            .routes([api::route()])
            .declare(stead_cli::Commands::new(cli::run))
            .error_page(page)
    }

    async fn start(&self, host: &Host) -> Result<(), Failure> {
        let server = Arc::new(Server {
            host: host.clone(),
            scheduler: host.require()?,
            network: settings::Network::read(host)?,
            access: Mutex::default(),
            zone: Mutex::new(Arc::new(zone::Zone::empty(&host.context().node))),
            findings: Mutex::default(),
            sockets: Mutex::default(),
            announced: Mutex::new(Ok(Vec::new())),
            certificate_names: Arc::default(),
            forwarder: forward::Forwarder::new(host),
            queries: Default::default(),
        });
        host.handle(
            &server,
            |server, report::DnsReport| async move { Ok(report::Report::of(&server).await) },
        );

        host.handle(
            &server,
            |server, report::DnsReportOf(id)| async move { members::relay(&server, &id).await },
        );

        let offering = server.clone();
        host.offer_roles(move || {
            let is_held = offering.findings.lock().claims.contains_key(report::CONSOLE);
            let name = offering.cluster_name();
            Vec::from_iter(name.map(|name| report::role(&name, report::CONSOLE).held(is_held)))
        });

        monitor::register(&server);
        host.provide(server.clone());
        host.provide(server.certificate_names.clone());
        let mut shutdown = host.tasks().shutdown_signal();
        // The first report needs the listeners of all other modules.
        host.serve(NAME, async move {
            tokio::select! {
                () = server.run() => {}
                () = shutdown.wait() => {}
            }
        });
        Ok(())
    }
}

struct Server {
    host: Host,
    scheduler: Arc<Scheduler>,
    network: settings::Network,
    access: Mutex<settings::Access>,
    zone: Mutex<Arc<zone::Zone>>,
    findings: Mutex<report::Findings>,
    sockets: Mutex<listen::Status>,
    /// The host names that this node announces with mDNS, or the reason why it cannot.
    announced: Mutex<Result<Vec<String>, String>>,
    certificate_names: Arc<stead_tls::AnnouncedNames>,
    forwarder: forward::Forwarder,
    queries: monitor::Queries,
}

impl Server {
    fn zone(&self) -> Arc<zone::Zone> {
        self.zone.lock().clone()
    }

    fn settings(&self) -> settings::Settings {
        // The node has validated them.
        self.host.settings().unwrap_or_default()
    }

    fn cluster_name(&self) -> Option<String> {
        self.host.settings::<ClusterSettings>().ok()?.name
    }

    fn app_hosts(&self) -> Vec<String> {
        // The scheduler's health check reports unreadable tables.
        let snapshot = self.scheduler.snapshot().unwrap_or_default();
        let services = snapshot.active().flat_map(|workload| workload.services());
        let routes = services.flat_map(|(_, service)| &service.routes);
        let hosts = routes.map(|route| route.location.host.as_str());
        // The node has validated the setting.
        let lan: stead_scheduler::LanRoutes = self.host.settings().unwrap_or_default();
        let hosts = hosts.chain(lan.routes.iter().map(|route| route.host.as_str()));
        Vec::from_iter(std::collections::BTreeSet::from_iter(hosts.map(str::to_ascii_lowercase)))
    }

    fn rebuild_zone(&self, members: &members::Members<'_>) {
        let own = &self.host.context().node;
        let zone = zone::Zone::build(self.cluster_name(), members.list(), own, self.app_hosts());
        *self.zone.lock() = Arc::new(zone);
        self.findings.lock().reached = members.reached();
    }

    /// Claims the names that lead to this node in its main network, so that they stay when another node starts.
    fn update_claims(&self, elections: &[Election; 3]) {
        let zone = self.zone();
        let location = location::Location::near(zone.own());
        let now = self.host.context().clock.now_micros();

        let mut findings = self.findings.lock();
        for (module, election) in report::MODULES.into_iter().zip(elections) {
            let candidates = location.candidates(&zone.members, module, zone.apex.as_deref());
            let holder = if candidates.is_empty() { None } else { election.elect(candidates) };

            if holder == Some(&zone.own().id) {
                findings.claims.entry(module).or_insert(now);
            } else {
                findings.claims.remove(module);
            }
        }
    }

    async fn run(self: &Arc<Self>) {
        let mut members = members::Members::new(self);
        let mut announcer = mdns::Announcer::default();
        let elections = report::MODULES.map(|module| Election::new(format!("DNS names of {module}")));

        // The sockets open afterwards, because clients would cache the negative answers of an empty zone.
        members.poll();
        members.receive(Instant::now() + members::TIMEOUT + INTERVAL).await;
        self.rebuild_zone(&members);

        let follow_members = async {
            loop {
                let next = Instant::now() + INTERVAL;
                self.update_claims(&elections);
                let announced = announcer.update(self).await;
                *self.announced.lock() = announced;

                members.receive(next).await;
                sleep_until(next).await;

                members.poll();
                members.receive(Instant::now() + GRACE).await;
                self.rebuild_zone(&members);
            }
        };

        let follow_machine = async {
            let mut sockets = listen::Sockets::new(self.network.listen.port());
            loop {
                let settings = self.settings();
                *self.access.lock() = settings::Access::new(&settings);
                let status = sockets.update(self).await;
                let own = [&status.listening[..], &self.zone().servers()[..]].concat();
                self.forwarder.configure(&settings, &own);
                *self.sockets.lock() = status;
                tokio::time::sleep(INTERVAL).await;
            }
        };
        tokio::join!(follow_members, follow_machine, self.forwarder.probe_upstreams());
    }
}
