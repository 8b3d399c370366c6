//! The module's settings, and those of others that Samba's configuration depends on.

use std::net::Ipv4Addr;

/// The limit of a NetBIOS name.
const MAX_NAME_BYTES: usize = 15;

stead_module::settings! {
    /// The SMB server.
    pub struct Settings in "smb" {
        /// Announces the server on the local network, unless it listens on loopback.
        live discovery: bool = true;
        /// The server's name in Finder and Explorer.
        live name: String = "stead".to_owned();
        /// The name or id of the node that serves SMB while it is online, unless there is a floating address ([smb.md](smb.md#several-nodes)).
        live node: Option<String> = None, format("string");
        /// Makes byte-range locks conflict with those of mounts and NFS. A handle with a lock then cannot survive a reconnect.
        live posix_locking: bool = true;
        /// Refuses clients that do not encrypt their connection.
        live require_encryption: bool = false;
    }
    check check_name;
}

stead_module::settings! {
    /// The node declares this setting for every listener.
    pub struct Listener in "smb" {
        /// The networks that may connect. Empty allows all.
        live allow: Vec<String> = Vec::new();
    }
}

stead_module::settings! {
    /// The `floating-ip` module declares this setting.
    pub struct Floating in "floating-ip" {
        /// The address that moves between nodes.
        live address: Option<Ipv4Addr> = None;
    }
}

fn check_name(Settings { name, .. }: &Settings) -> Result<(), String> {
    let is_valid = name.len() <= MAX_NAME_BYTES
        && name.starts_with(|c: char| c.is_ascii_alphanumeric())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '-');
    is_valid.then_some(()).ok_or_else(|| {
        format!(
            "smb.name must be 1 to {MAX_NAME_BYTES} letters, digits and hyphens, and not start with a hyphen"
        )
    })
}
