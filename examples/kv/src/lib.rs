//! A replicated key-value store as a Stead module. The README describes its protocol.

mod protocol;
mod store;

use std::sync::Arc;
use stead_node::module::{Failure, Host, Manifest, Module, accounts, async_trait, codes, health, net};
use store::Store;

/// Each connection buffers a whole value, so this limit bounds memory.
const MAX_CONNECTIONS: usize = 64;

stead_node::module::settings! {
    /// Settings of the key-value store.
    pub struct Settings in "kv" {
        /// Maximum size of a value, in KiB.
        shared max_value_kib: u64 = 4096, range(1, 16_384);
    }
}

/// The `kv` module.
pub struct KvModule;

#[async_trait]
impl Module for KvModule {
    fn manifest(&self) -> Manifest {
        Manifest::new("kv", "A key-value store with a line-based protocol")
            .declare(accounts::PolicyActions(&["kv:Get", "kv:Set", "kv:Delete"]))
            .listen("tcp", 7379)
            .settings::<Settings>()
            .state(store::schema())
    }

    async fn start(&self, host: &Host) -> Result<(), Failure> {
        let connections = host.context().metrics.connections(host.name());
        host.health_check(move || {
            let open = connections.get() as usize;
            let message = format!("{open}/{MAX_CONNECTIONS} connections");
            let check = match open < MAX_CONNECTIONS {
                true => health::ok("kv", message),
                false => health::warn("kv", message, "close idle connections, or use another node"),
            };
            vec![(codes::BUSY, check)]
        });

        let store = Arc::new(Store {
            host: host.clone(),
            max_value_bytes: host.settings::<Settings>()?.max_value_kib as usize * 1024,
        });
        let mut options = host.listen_options();
        options.max_connections = MAX_CONNECTIONS;
        let server = net::serve_tcp(host.listener()?, options, host.runtime(), move |stream, peer| {
            let store = store.clone();
            // An I/O error or a timeout only ends the connection.
            async move { _ = protocol::serve(&store, stream, peer).await }
        });
        host.serve("kv", server);
        Ok(())
    }
}
