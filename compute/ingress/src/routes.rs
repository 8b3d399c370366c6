//! The routing table, which follows the log.

use crate::proxy::Proxy;
use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::time::Duration;
use stead_module::api::Body;
use stead_module::net::client::{Endpoint, HttpClient, TcpEndpoint};
use stead_scheduler::{Scheduler, Snapshot};
use stead_workload::{Instance, Route, Workload};
use tokio_util::sync::CancellationToken;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// One port of one instance, with its pooled connections.
pub struct Backend {
    pub client: HttpClient<Body>,
    /// Fires when the instance is gone. On a dead node, nothing else would end its connections.
    pub gone: CancellationToken,
}

pub struct Target {
    pub backends: Vec<Arc<Backend>>,
    pub sign_in: Option<String>,
    pub next: AtomicUsize,
}

#[derive(Default)]
pub struct Routes {
    pub hosts: HashMap<String, Target>,
    /// By instance id and port, including instances that are draining.
    backends: HashMap<(String, u16), Arc<Backend>>,
}

/// During an update, an old instance still listens on the port of its own revision.
fn port(workload: &Workload, instance: &Instance, route: &Route) -> u16 {
    let own = workload
        .service_of(instance)
        .and_then(|service| service.routes.iter().find(|own| own.host == route.host));
    own.unwrap_or(route).port
}

fn build(proxy: &Proxy, scheduler: &Scheduler, snapshot: &Snapshot, old: &Routes) -> Routes {
    let mut routes = Routes::default();
    for (workload, (name, service)) in snapshot
        .active()
        .flat_map(|workload| workload.services().map(move |service| (workload, service)))
    {
        for route in &service.routes {
            let mut target = Target {
                backends: Vec::new(),
                sign_in: route.sign_in.clone(),
                next: AtomicUsize::new(0),
            };
            for instance in workload
                .instances
                .iter()
                .filter(|instance| instance.service == *name && instance.is_live())
            {
                let key = (workload.instance_id(instance), port(workload, instance, route));
                let backend = routes
                    .backends
                    .get(&key)
                    .or(old.backends.get(&key))
                    .cloned()
                    .unwrap_or_else(|| {
                        let mut endpoint = TcpEndpoint::new(
                            &SocketAddr::from((scheduler.addresses.instance(workload, instance), key.1))
                                .to_string(),
                        );
                        endpoint.connect_timeout = CONNECT_TIMEOUT;
                        Arc::new(Backend {
                            client: HttpClient::new(Endpoint::Tcp(endpoint), proxy.0.host.tasks().clone()),
                            gone: CancellationToken::new(),
                        })
                    });
                target.backends.extend(instance.ready.then(|| backend.clone()));
                routes.backends.insert(key, backend);
            }
            routes.hosts.insert(route.host.clone(), target);
        }
    }
    routes
}

pub async fn follow(proxy: Proxy, scheduler: Arc<Scheduler>) {
    loop {
        let Ok(snapshot) = scheduler.snapshot() else {
            tokio::time::sleep(Duration::from_secs(1)).await;
            continue;
        };
        let old = proxy.0.routes.load_full();
        let new = Arc::new(build(&proxy, &scheduler, &snapshot, &old));
        proxy.0.routes.store(new.clone());
        proxy.0.changed.send_replace(());
        old.backends
            .iter()
            .filter(|(key, _)| !new.backends.contains_key(key))
            .for_each(|(_, backend)| backend.gone.cancel());
        drop((old, new));
        scheduler.changed(snapshot.revision).await;
    }
}
