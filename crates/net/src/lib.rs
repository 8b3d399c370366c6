//! Listeners and server loops for HTTP and plain TCP, with connection limits and graceful shutdown.

pub mod cidr;
pub mod listen;
pub mod protocol;

pub use listen::{ListenOptions, Listener, Peer, Runtime, Service, serve, serve_tcp};
pub use protocol::Gateway;
