//! The OCI distribution API. It only translates; `stead-images` authorizes and stores.

mod server;
mod uploads;

use std::sync::Arc;
use stead_module::{Failure, Host, Manifest, Module, async_trait, net};

const NAME: &str = "registry";

/// The `registry` module. Register it after `images`.
pub struct RegistryModule;

#[async_trait]
impl Module for RegistryModule {
    fn manifest(&self) -> Manifest {
        Manifest::new(NAME, "An OCI registry for container images").listen("http", 5000)
    }

    async fn start(&self, host: &Host) -> Result<(), Failure> {
        stead_runtime::keep_large_buffers();
        let server = server::Server { host: host.clone(), images: host.require()?, uploads: Arc::default() };
        host.spawn("registry uploads", server.uploads.clone().expire());
        host.serve(NAME, net::serve(host.listener()?, server, host.listen_options(), host.runtime()));
        Ok(())
    }
}
