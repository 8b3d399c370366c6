//! NFS version 3 with its mount and lock protocols (RFC 1813) on one TCP port, over the filesystem layer.
//!
//! An export admits networks. Their requests act as the export's access key, and within its rights as the Unix user that
//! the client names.

mod api;
mod cli;
mod connection;
mod encode;
mod exports;
mod mount;
mod nlm;
mod permissions;
mod portmapper;
mod procedures;
mod reply;
mod request;
mod resource;
mod xdr;

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use stead_files::{FileProtocol, Files, has_bucket_row};
use stead_module::net::{ListenOptions, serve_raw_tcp};
use stead_module::{Failure, Host, Manifest, Module, async_trait};
use tokio::sync::Semaphore;

const NAME: &str = "nfs";
const STANDARD_PORT: u16 = 2049;
const MAX_CONNECTIONS: usize = 1024;
/// Requests in progress from all clients. Each holds up to 2 MiB.
const MAX_REQUESTS: usize = 32;

stead_module::settings! {
    /// The NFS server.
    struct Settings in "nfs" {
        /// Serves a portmapper on TCP and UDP port 111, which clients need to lock files ([nfs.md](nfs.md#locks)).
        /// By default, it runs if NFS listens on port 2049.
        local portmapper: Option<bool> = None;
    }
}

struct Server {
    host: Host,
    files: Arc<Files>,
    requests: Arc<Semaphore>,
    holders: nlm::Holders,
    monitor: nlm::Monitor,
    /// Whether the portmapper runs, without which clients cannot find the lock manager.
    serves_locks: AtomicBool,
}

/// Serves exported buckets over NFSv3.
pub struct NfsModule;

#[async_trait]
impl Module for NfsModule {
    fn manifest(&self) -> Manifest {
        resource::declare(Manifest::new(NAME, "Exported buckets over NFSv3"))
            .listen_without_tls("nfs", STANDARD_PORT)
            .settings::<Settings>()
            .state(nlm::with_events(exports::schema()))
            .declare(stead_module::log_archive::RoutineKinds(&["monitored"]))
            .routes(api::routes())
            .declare(FileProtocol::Nfs(|context, bucket| {
                has_bucket_row(context, NAME, &exports::EXPORTS, bucket)
            }))
            .declare(stead_cli::Commands::new(cli::run).group(stead_cli::Group::Data))
    }

    async fn start(&self, host: &Host) -> Result<(), Failure> {
        let server = Arc::new(Server {
            host: host.clone(),
            files: host.require()?,
            requests: Arc::new(Semaphore::new(MAX_REQUESTS)),
            holders: nlm::Holders::default(),
            monitor: nlm::Monitor::new(u32::from_le_bytes(host.context().rng.bytes()).into()),
            serves_locks: AtomicBool::new(false),
        });
        host.provide(server.clone());
        let checked = server.clone();
        host.health_check(move || checked.health());
        host.spawn("nfs-lock-renewal", server.clone().renew_locks());
        let listener = host.listener()?;
        if let Some(address) = listener.address()
            && host.settings::<Settings>()?.portmapper.unwrap_or(address.port() == STANDARD_PORT)
        {
            portmapper::start(&server, address, listener.allow_list().clone()).await;
        }
        let options = ListenOptions { max_connections: MAX_CONNECTIONS, ..host.listen_options() };
        let handler = move |stream, peer| connection::serve(server.clone(), stream, peer);
        host.serve(NAME, serve_raw_tcp(listener, options, host.runtime(), handler));
        Ok(())
    }
}

/// Parses any bytes as a call, for the fuzz target.
#[doc(hidden)]
pub fn fuzz_call(bytes: &[u8]) {
    drop(request::parse(bytes::Bytes::copy_from_slice(bytes)));
}
