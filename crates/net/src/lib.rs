//! Listeners and server loops for HTTP and plain TCP, with connection limits and graceful shutdown.
//! [`client`] sends outgoing HTTP requests.

pub mod cidr;
pub mod client;
pub mod listen;
pub mod protocol;

pub use listen::{ListenOptions, Listener, Peer, Runtime, Service, serve, serve_tcp};
pub use protocol::Gateway;
