//! The reverse proxy. On every node, it forwards requests by host name and path to instances and LAN hosts.

mod certificates;
mod hold;
mod proxy;
mod redirect;
mod routes;
mod sign_in;
mod standard_ports;

use std::sync::Arc;
use stead_module::standard_ports::AppProxy;
use stead_module::{Failure, Host, Manifest, Module, Requirement, async_trait, net};
use stead_scheduler::LanRoutes;
use stead_scheduler::Scheduler;

const NAME: &str = "ingress";

stead_module::settings! {
    /// The reverse proxy.
    struct Settings in "ingress" {
        /// The port that redirects HTTP to HTTPS, or 0 for none. The default is 80 if the ingress serves HTTPS on port
        /// 443 of an address other than loopback ([networking.md](networking.md#https)).
        local redirect_port: Option<u16> = None;
    }
}

/// The `ingress` module. Register it after `compute`.
pub struct IngressModule;

#[async_trait]
impl Module for IngressModule {
    fn manifest(&self) -> Manifest {
        Manifest::new(NAME, "Routes HTTP and HTTPS requests to apps")
            .outbound()
            .listen("http", 7380)
            .settings::<Settings>()
            .settings::<LanRoutes>()
            .declare(Requirement::Root)
            .declare(stead_scheduler::required_programs(None))
    }

    async fn start(&self, host: &Host) -> Result<(), Failure> {
        let scheduler = host.require::<Scheduler>()?;
        scheduler.join_overlay()?;
        let proxy = proxy::Proxy(Arc::new(proxy::Inner {
            host: host.clone(),
            scheduler: scheduler.clone(),
            routes: Default::default(),
            changed: Default::default(),
        }));
        let listener = certificates::attach(&proxy, host.listener()?);
        redirect::start(&proxy, &scheduler, &listener, host.settings::<Settings>()?.redirect_port);
        host.provide::<Box<dyn AppProxy>>(Arc::new(Box::new(standard_ports::SharedProxy {
            proxy: proxy.clone(),
            allowed: listener.allow_list().clone(),
        })));
        let this = proxy.clone();
        host.health_check(move || this.0.routes.load().warnings());
        let lan = host.watch_settings()?;
        host.spawn("ingress routes", routes::follow(proxy.clone(), scheduler, lan));
        host.serve(NAME, net::serve(listener, proxy, host.listen_options(), host.runtime()));
        Ok(())
    }
}
