//! The reverse proxy. On every node, it forwards requests by host name to ready instances anywhere in the cluster.

mod proxy;
mod routes;
mod sign_in;

use std::sync::Arc;
use stead_module::net::tls::ServerTls;
use stead_module::{Failure, Host, Manifest, Module, Requirement, async_trait, health, net};
use stead_scheduler::{NO_NODE, Scheduler};

const NAME: &str = "ingress";

/// The `ingress` module. Register it after `compute`.
pub struct IngressModule;

#[async_trait]
impl Module for IngressModule {
    fn manifest(&self) -> Manifest {
        Manifest::new(NAME, "Routes HTTP and HTTPS requests to apps")
            .outbound()
            .listen("http", 7380)
            .declare(Requirement::Root)
            .declare(stead_scheduler::required_programs(None))
    }

    async fn start(&self, host: &Host) -> Result<(), Failure> {
        let scheduler = host.require::<Scheduler>()?;
        scheduler.join_overlay()?;
        let proxy = proxy::Proxy(Arc::new(proxy::Inner {
            host: host.clone(),
            routes: Default::default(),
        }));
        host.spawn("ingress routes", routes::follow(proxy.clone(), scheduler));
        if let Some(tls) = host.registry().service::<ServerTls>() {
            let proxy = proxy.clone();
            host.health_check(move || {
                let routes = proxy.0.routes.load();
                let uncovered = routes.hosts.keys().filter(|name| {
                    !tls.certificate_for(name)
                        .is_some_and(|certificate| certificate.covers(name))
                });
                uncovered
                    .map(|name| {
                        (
                            NO_NODE,
                            health::warn(
                                NAME,
                                format!("no certificate covers {name}"),
                                "add it to acme.domains or tls.names",
                            ),
                        )
                    })
                    .collect()
            });
        }
        host.serve(
            NAME,
            net::serve(host.listener()?, proxy, host.listen_options(), host.runtime()),
        );
        Ok(())
    }
}
