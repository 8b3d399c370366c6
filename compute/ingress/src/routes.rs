//! The routing table, which follows the log and `ingress.routes`.

use crate::hold::Hold;
use crate::proxy::Proxy;
use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::time::Duration;
use stead_module::api::Body;
use stead_module::net::client::{Endpoint, HttpClient, TcpEndpoint};
use stead_module::settings::Watch;
use stead_module::state::Position;
use stead_module::{codes::Code, health};
use stead_scheduler::LanRoutes;
use stead_scheduler::{FAILED, Scheduler, Snapshot};
use stead_workload::{Instance, Route, Workload};
use stead_workload::{Location, fold_path};
use tokio_util::sync::CancellationToken;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// One port of an instance or a LAN host, with its pooled connections.
pub struct Backend {
    pub client: HttpClient<Body>,
    /// Fires when the instance is gone. On a dead node, nothing else would end its connections.
    pub gone: CancellationToken,
    /// Why the last request could not connect.
    pub failure: parking_lot::Mutex<Option<String>>,
}

pub struct Target {
    pub location: Location,
    pub is_lan: bool,
    pub backends: Vec<Arc<Backend>>,
    pub sign_in: Option<String>,
    pub hold: Option<Hold>,
    pub next: AtomicUsize,
}

impl Target {
    pub fn hold_id(&self) -> Option<Position> {
        self.hold.as_ref().map(|hold| hold.id)
    }
}

#[derive(Default)]
pub struct Routes {
    /// The targets of each host name, longest path first.
    pub hosts: HashMap<String, Vec<Target>>,
    /// By instance id and port, including instances that are draining, or by a LAN route's settings.
    backends: HashMap<String, Arc<Backend>>,
}

/// Whether a server might read the path as being outside `target`, or under a route with another sign-in or hold.
pub fn is_ambiguous(targets: &[Target], target: &Target, path: &str) -> bool {
    let Some(folded) = fold_path(path) else {
        return true;
    };
    targets.iter().any(|other| {
        let is_longer = other.location.path.len() > target.location.path.len();
        let has_other_sign_in = other.sign_in.is_some() && other.sign_in != target.sign_in;
        let has_other_hold = other.hold.is_some() && other.hold_id() != target.hold_id();
        is_longer && (has_other_sign_in || has_other_hold) && other.location.may_match(&folded)
    })
}

impl Routes {
    /// Keeps the connections of a backend that the previous table has.
    fn backend(&mut self, proxy: &Proxy, key: String, mut endpoint: TcpEndpoint) -> Arc<Backend> {
        endpoint.connect_timeout = CONNECT_TIMEOUT;
        let old = proxy.0.routes.load().backends.get(&key).cloned();
        let create = || Backend {
            client: HttpClient::new(Endpoint::Tcp(endpoint), proxy.0.host.tasks().clone()),
            gone: CancellationToken::new(),
            failure: Default::default(),
        };
        let backend = old.unwrap_or_else(|| Arc::new(create()));
        self.backends.entry(key).or_insert(backend).clone()
    }

    fn add(
        &mut self,
        location: Location,
        sign_in: Option<String>,
        hold: Option<Hold>,
        backends: Vec<Arc<Backend>>,
        is_lan: bool,
    ) {
        let targets = self.hosts.entry(location.host.clone()).or_default();
        // An app that was deployed earlier must not capture a part of a LAN host.
        let overrides = |one: &Target| one.is_lan && location.is_within(&one.location);
        if !is_lan && targets.iter().any(overrides) {
            tracing::warn!(route = %location, "ingress.routes overrides the route of an app");
            return;
        }
        targets.push(Target { location, is_lan, backends, sign_in, hold, next: AtomicUsize::new(0) });
        targets.sort_by_key(|target| std::cmp::Reverse(target.location.path.len()));
    }

    /// The LAN hosts that the last request could not reach.
    pub fn warnings(&self) -> Vec<(Code, health::Check)> {
        let warning = |target: &Target| {
            let failure = target.backends.first()?.failure.lock().clone()?;
            let message = format!("the last request for {} failed: {failure}", target.location.host);
            let check = health::warn(crate::NAME, message, "check the server and ingress.routes");
            target.is_lan.then_some((FAILED, check))
        };
        self.hosts.values().flatten().filter_map(warning).collect()
    }
}

/// During an update, an old instance still listens on the port of its own revision.
fn port(workload: &Workload, instance: &Instance, route: &Route) -> u16 {
    let own = workload
        .service_of(instance)
        .and_then(|service| service.routes.iter().find(|own| own.location == route.location));
    own.unwrap_or(route).port
}

fn hold(scheduler: &Scheduler, snapshot: &Snapshot, app: &Workload) -> Option<Hold> {
    let id = snapshot.hold_id(app)?;
    let live = app.instances.iter().filter(|instance| instance.is_live());
    let instances = live.map(|instance| IpAddr::V4(scheduler.addresses.instance(app, instance))).collect();
    Some(Hold { id, instances })
}

fn build(proxy: &Proxy, scheduler: &Scheduler, snapshot: &Snapshot, lan: &LanRoutes) -> Routes {
    let mut routes = Routes::default();
    for route in &lan.routes {
        // The node has validated the setting. Any change of a route ends its WebSockets.
        if let Ok((location, endpoint)) = route.resolve() {
            let backend = routes.backend(proxy, format!("{route:?}"), endpoint);
            routes.add(location, route.sign_in.clone(), None, vec![backend], true);
        }
    }
    for (workload, (name, service)) in
        snapshot.active().flat_map(|workload| workload.services().map(move |service| (workload, service)))
    {
        for route in &service.routes {
            let mut backends = Vec::new();
            for instance in
                workload.instances.iter().filter(|instance| instance.service == *name && instance.is_live())
            {
                let port = port(workload, instance, route);
                let key = format!("{}:{port}", workload.instance_id(instance));
                let address = SocketAddr::from((scheduler.addresses.instance(workload, instance), port));
                let backend = routes.backend(proxy, key, TcpEndpoint::new(&address.to_string()));
                backends.extend(instance.ready.then_some(backend));
            }
            routes.add(
                route.location.clone(),
                route.sign_in.clone(),
                hold(scheduler, snapshot, workload),
                backends,
                false,
            );
        }
    }
    routes
}

pub async fn follow(proxy: Proxy, scheduler: Arc<Scheduler>, mut lan: Watch<LanRoutes>) {
    loop {
        let Ok(snapshot) = scheduler.snapshot() else {
            tokio::time::sleep(Duration::from_secs(1)).await;
            continue;
        };
        let old = proxy.0.routes.load_full();
        let new = Arc::new(build(&proxy, &scheduler, &snapshot, lan.current()));
        proxy.0.routes.store(new.clone());
        proxy.0.changed.send_replace(());
        old.backends
            .iter()
            .filter(|(key, _)| !new.backends.contains_key(*key))
            .for_each(|(_, backend)| backend.gone.cancel());
        drop((old, new));
        tokio::select! {
            _ = scheduler.changed(snapshot.revision) => {}
            _ = lan.changed() => {}
        }
    }
}
