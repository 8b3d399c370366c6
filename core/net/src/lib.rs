//! Listeners and server loops for HTTP and plain TCP, with TLS, connection limits and graceful shutdown.
//! [`client`] sends outgoing HTTP requests.

mod boxed;
pub mod cidr;
pub mod client;
pub mod listen;
pub mod protocol;
pub mod range;
pub mod tls;
mod unix;

pub use client::Proxies;
pub use listen::{ListenOptions, Listener, Peer, Runtime, Service, Stream, serve, serve_raw_tcp, serve_tcp};
pub use protocol::Gateway;
