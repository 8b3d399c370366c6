//! The manifest, the settings and the workers.

use crate::service::Mirror;
use crate::{api, cli, directory, errors, geo, health, metrics, monitor, peers, public, upgrade};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use stead_mirror_edge::{Hook, Site};
use stead_mirror_fleet::{Assignment, LOCAL_NODE};
use stead_module::{ConsolePage, Failure, Host, Manifest, Module, async_trait};
use stead_net::Listener;
use stead_net::client::TcpEndpoint;

const LOAD_TIMEOUT: Duration = Duration::from_secs(2);
const LOCAL_REPORT_INTERVAL: Duration = Duration::from_secs(2);

stead_module::settings! {
    /// Software mirrors.
    pub struct Settings in "mirror" {
        /// The URL at which edges reach this member's `mirror` endpoint ([mirrors.md](mirrors.md)).
        local url: Option<String> = None, format("`http[s]://HOST[:PORT]`");
        /// City, country and ASN databases for the redirector. They are reloaded when they change.
        local mmdb: Vec<PathBuf> = Vec::new(), format("list of paths");
        /// Where this node keeps its trees if the fleet lists no nodes. Relative to the data directory.
        local directory: PathBuf = directory::DEFAULT.into(), format("path");
        /// Also serves those trees over `rsync://` on this address.
        local rsync_listen: Option<SocketAddr> = None, format("`ADDRESS:PORT`");
        /// Seconds between reachability probes of each edge.
        shared probe_interval_secs: u64 = 10, range(1, 300);
        /// Seconds between downloads of one sampled file from each project on each edge.
        shared sample_interval_secs: u64 = 900, range(1, 86_400);
        /// Certificate authorities for HTTPS probes, instead of the system's.
        local probe_ca: Option<PathBuf> = None, format("path of a PEM file");
    }
    check Self::validate;
}

impl Settings {
    fn validate(&self) -> Result<(), String> {
        let endpoint = self.url.as_deref().map(TcpEndpoint::from_url).transpose();
        endpoint.map(drop).map_err(|error| format!("mirror.url: {error}"))
    }
}

/// The `mirror` module.
pub struct MirrorModule;

#[async_trait]
impl Module for MirrorModule {
    fn manifest(&self) -> Manifest {
        let manifest = Manifest::new("mirror", "Software mirrors and their redirector")
            .per_machine()
            .outbound()
            .sentences(
                "",
                &[
                    ("applied", "applied the mirror fleet's file and placement"),
                    ("key-created", "created the mirror fleet's signing key"),
                    ("edge-changed", "changed the credentials of mirror node {subject:name}"),
                    ("sync-requested", "requested a mirror sync of {subject:name}"),
                    ("deletion-confirmed", "confirmed the pending deletion on mirror {subject:name}"),
                    ("push-token-changed?sha256", "issued the push token of project {subject:name}"),
                    ("push-token-changed", "revoked the push token of project {subject:name}"),
                    ("manifest-confirmed", "confirmed a revision of mirror {subject:name}"),
                    ("rollout-changed", "updated the upgrade of the mirror fleet"),
                ],
            )
            .listen("http", 7306)
            .settings::<Settings>()
            .state(crate::state::schema())
            .routes(api::routes())
            .routes(upgrade::routes())
            .declare(stead_cli::Commands::new(cli::run))
            .declare(stead_module::ConsoleNeeds("may_monitor"))
            .declare(ConsolePage { title: "Mirrors", icon: "globe", script: include_str!("../console.js") });
        let pages = [
            stead_mirror_fleet::PAGES,
            errors::PAGES,
            stead_mirror_sync::PAGES,
            stead_mirror_appliance::PAGES,
            stead_mirror_edge::PAGES,
        ];
        pages.concat().into_iter().fold(manifest, Manifest::error_page)
    }

    async fn start(&self, host: &Host) -> Result<(), Failure> {
        let (settings, listener) = (host.settings::<Settings>()?, host.listener()?);
        let site = directory::open(host, &settings.directory)?;
        if let Some(address) = settings.rsync_listen {
            let listener = Listener::bind(address).await.map_err(|error| {
                Failure::new(stead_module::codes::LISTEN, format!("cannot listen on {address}: {error}"))
                    .next("change mirror.rsync_listen")
            })?;
            host.serve("mirror-rsync", site.clone().serve_rsync(listener));
        }

        let mirror = Arc::new(Mirror::new(host.clone(), settings, &listener));
        // Avoids 404 responses just after a restart. If this fails, `follow_log` retries and reports the error.
        _ = tokio::time::timeout(LOAD_TIMEOUT, mirror.refresh()).await;
        geo::start(&mirror).await?;
        host.provide(mirror.clone());
        peers::register(&mirror);
        health::register(&mirror);
        metrics::register(&mirror);
        crate::mqtt::start(&mirror);
        crate::disagreements::start(&mirror);
        host.spawn("mirror-monitor", monitor::run(mirror.clone()));
        host.spawn("mirror-state", mirror.clone().follow_log());
        let leader = mirror.clone();
        host.spawn_on_leader("mirror-upgrade", move || upgrade::run(leader.clone()));
        host.spawn("mirror-local", run_local(mirror.clone(), site.clone()));

        let local = site.clone();
        let hook: Hook = Arc::new(move |peer, request| {
            Box::pin(public::handle(mirror.clone(), local.clone(), peer, request))
        });
        host.serve("mirror", site.serve_http(listener, host.listen_options(), Some(hook)));
        Ok(())
    }
}

/// Mirrors every project on this member while the fleet lists no nodes.
async fn run_local(mirror: Arc<Mirror>, site: Site) {
    let mut snapshots = mirror.subscribe();
    loop {
        let snapshot = snapshots.borrow_and_update().clone();
        let assignment = snapshot.assignment(LOCAL_NODE).filter(|_| snapshot.is_local());
        let nothing = || Assignment { serial: snapshot.serial, ..Assignment::default() };
        site.configure(&snapshot.options.for_node(LOCAL_NODE));
        site.apply(&assignment.unwrap_or_else(nothing)).await;
        let report = async {
            while snapshot.is_local() {
                let report = site.report().await;
                mirror.record_details(LOCAL_NODE, site.details());
                mirror.record(LOCAL_NODE, report);
                _ = tokio::time::timeout(LOCAL_REPORT_INTERVAL, site.changed()).await;
            }
            std::future::pending::<()>().await;
        };
        tokio::select! {
            () = report => {}
            _ = snapshots.changed() => {}
        }
    }
}
