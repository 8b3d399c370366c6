//! Serves databases over the PostgreSQL wire protocol. The SQL dialect is SQLite's.
//!
//! `pgwire` provides the message codecs and SCRAM. The gateway adds PostgreSQL's types and transaction states, and
//! the database service authorizes and runs every statement.

mod connection;
mod copy;
mod extended;
mod fuzz;
mod options;
mod pipeline;
mod relay;
mod results;
mod sql;
mod startup;
mod statement;
mod transaction;
mod types;
mod variables;
mod wire;
mod zone;

pub use fuzz::fuzz_input;
pub use relay::{Listening, Upstream, Upstreams};

use std::sync::Arc;
use stead_database::{Databases, procedure};
use stead_module::net::tls::Acceptor;
use stead_module::net::{self, Peer};
use stead_module::{Failure, Host, Manifest, Module, async_trait};

const NAME: &str = "postgres";
/// Sockets beyond the connection limit, for logins in progress and cancel requests.
const SPARE_SOCKETS: usize = 256;

stead_module::settings! {
    /// The PostgreSQL protocol server.
    struct Settings in "postgres" {
        /// Maximum number of authenticated connections to one node
        /// ([database-protocols.md](database-protocols.md#postgresql-limits)).
        shared max_connections: u64 = 256, range(1, 500);
    }
}

/// The `postgres` module.
pub struct PostgresModule;

struct Server {
    host: Host,
    databases: Arc<Databases>,
    tls: Option<Acceptor>,
    backends: startup::Backends,
    relays: relay::Relays,
    max_connections: usize,
}

#[async_trait]
impl Module for PostgresModule {
    fn manifest(&self) -> Manifest {
        Manifest::new(NAME, "Serves databases over the PostgreSQL protocol")
            .listen(NAME, 5432)
            .settings::<Settings>()
            .declare(procedure::<copy::InsertRows>())
            .declare(procedure::<pipeline::Writes>())
            .declare(procedure::<results::Returning>())
    }

    async fn start(&self, host: &Host) -> Result<(), Failure> {
        let listener = host.listener()?;
        let server = Arc::new(Server {
            host: host.clone(),
            databases: host.require()?,
            tls: listener.tls().map(|tls| tls.acceptor(&["postgresql"])),
            backends: Default::default(),
            relays: Default::default(),
            max_connections: host.settings::<Settings>()?.max_connections as usize,
        });
        if let Some(address) = listener.address() {
            let has_tls = server.tls.is_some();
            host.provide(Arc::new(Listening { address, has_tls }));
        }
        let mut options = host.listen_options();
        options.max_connections = server.max_connections + SPARE_SOCKETS;
        let handler = move |stream, peer: Peer| {
            let server = server.clone();
            async move {
                // Only the code is logged, because a message can quote the client's data.
                if let Err(error) = startup::serve(server, stream, peer).await {
                    tracing::debug!(error.sqlstate, remote = ?peer.remote, "a PostgreSQL connection failed");
                }
            }
        };
        host.serve(NAME, net::serve_raw_tcp(listener, options, host.runtime(), handler));
        Ok(())
    }
}
