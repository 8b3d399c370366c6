//! NFS version 3 and its mount protocol (RFC 1813) on one TCP port, over the filesystem layer.
//!
//! An export admits networks. Their requests act as the export's access key, and within its rights as the Unix user that
//! the client names.

mod api;
mod cli;
mod connection;
mod encode;
mod exports;
mod mount;
mod permissions;
mod procedures;
mod request;
mod resource;
mod xdr;

use std::sync::Arc;
use stead_files::Files;
use stead_module::net::{ListenOptions, serve_raw_tcp};
use stead_module::{Failure, Host, Manifest, Module, async_trait};
use tokio::sync::Semaphore;

const NAME: &str = "nfs";
const MAX_CONNECTIONS: usize = 1024;
/// Requests in progress from all clients. Each holds up to 2 MiB.
const MAX_REQUESTS: usize = 32;

struct Server {
    host: Host,
    files: Arc<Files>,
    requests: Arc<Semaphore>,
}

/// Serves exported buckets over NFSv3.
pub struct NfsModule;

#[async_trait]
impl Module for NfsModule {
    fn manifest(&self) -> Manifest {
        resource::declare(Manifest::new(NAME, "Exported buckets over NFSv3"))
            .listen_without_tls("nfs", 2049)
            .state(exports::schema())
            .routes(api::routes())
            .declare(stead_cli::Commands::new(cli::run).group(stead_cli::Group::Data))
    }

    async fn start(&self, host: &Host) -> Result<(), Failure> {
        let server = Arc::new(Server {
            host: host.clone(),
            files: host.require()?,
            requests: Arc::new(Semaphore::new(MAX_REQUESTS)),
        });
        host.provide(server.clone());
        let checked = server.clone();
        host.health_check(move || checked.health());
        let options = ListenOptions {
            max_connections: MAX_CONNECTIONS,
            ..host.listen_options()
        };
        let handler = move |stream, peer| connection::serve(server.clone(), stream, peer);
        host.serve(
            NAME,
            serve_raw_tcp(host.listener()?, options, host.runtime(), handler),
        );
        Ok(())
    }
}

/// Parses any bytes as a call, for the fuzz target.
#[doc(hidden)]
pub fn fuzz_call(bytes: &[u8]) {
    drop(request::parse(bytes::Bytes::copy_from_slice(bytes)));
}
