//! Re-exports that keep released import paths working. New code imports from the crates named here.

/// Authorization: see [`stead_auth::access`].
pub mod access {
    pub use stead_auth::access::*;
    pub use stead_objects::Guarded;
}

/// The object service: see [`stead_objects`]. `Objects` here also has the IPFS methods.
pub mod objects {
    pub use stead_ipfs::IpfsService as Objects;
    pub use stead_objects::*;
}

pub use objects::Objects;
pub use stead_auth::{Caller, Credentials, Identity, SecretBox, identity, secrets, sigv2, sigv4};
pub use stead_codes::{self as codes, Code};
pub use stead_ipfs as ipfs;
pub use stead_locks as locks;
pub use stead_metrics::{self as metrics, Metrics};
pub use stead_net::{Gateway, ListenOptions, Listener, Peer, Service, listen, protocol};
pub use stead_objects::{Limits, ObjectError, ReadContext, WriteContext, context, tokens, transfer};
pub use stead_runtime::{TaskKind, blocking};
