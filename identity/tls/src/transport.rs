//! Decides whether a node uses TLS, and which clients may send it passwords in plain text.

use crate::health;
use crate::settings::{AcmeSettings, Mode, Settings};
use crate::store::{CA, Store};
use stead_module::addresses::is_internal_client;
use stead_module::{Failure, Host};

/// Whether the operator has asked for TLS on this node.
pub(crate) fn is_requested(host: &Host) -> Result<bool, Failure> {
    let settings = host.settings::<Settings>()?;

    Ok(match settings.mode {
        Some(mode) => mode == Mode::Auto,
        None => settings.cert_file.is_some() || !AcmeSettings::resolve(host)?.domains.is_empty(),
    })
}

fn is_turned_off(host: &Host) -> Result<bool, Failure> {
    Ok(host.settings::<Settings>()?.mode == Some(Mode::Off))
}

/// Once a node or its cluster has used TLS, only an explicit `off` returns the node to plaintext.
fn is_required(host: &Host, store: &Store) -> Result<bool, Failure> {
    Ok(is_requested(host)? || (!is_turned_off(host)? && store.is_in_use()))
}

/// Whether this start uses TLS.
pub(crate) async fn uses_tls(host: &Host, store: &Store) -> Result<bool, Failure> {
    if !is_required(host, store)? {
        return Ok(false);
    }
    if is_requested(host)? || store.read_cache().records.contains_key(CA) || store.supports_optional().await {
        return Ok(true);
    }

    // A member of an earlier release turns TLS on at its next start once a CA exists, which would cut off its clients.
    // A node that joins such a cluster therefore does not create one. Without a quorum, it keeps TLS.
    Ok(!store.read().await.is_ok_and(|snapshot| !snapshot.records.contains_key(CA)))
}

/// Sets the clients that may send passwords without TLS. A node with TLS needs this too, for requests from a proxy.
pub(crate) fn set_plaintext_policy(host: &Host) -> Result<(), Failure> {
    let policy = host.context().plaintext();
    match is_turned_off(host)? {
        true => policy.allow(|_| true),
        false => policy.allow(is_internal_client),
    }

    Ok(())
}

/// Adds the health check of a node without TLS.
pub(crate) fn watch_plaintext(host: &Host, store: Store) -> Result<(), Failure> {
    let has_files = host.settings::<Settings>()?.cert_file.is_some();
    // A trusted proxy may provide the TLS.
    let refuses_passwords = !is_turned_off(host)? && !host.is_set("proxy.trusted");

    let node = host.clone();
    host.health_check(move || {
        let console = node.registry().listener_address("web");
        let is_reachable = console.is_some_and(|address| !address.ip().is_loopback());
        match is_required(&node, &store) {
            Ok(true) => vec![health::restart_required()],
            _ if has_files => vec![health::unused_files()],
            _ if refuses_passwords && is_reachable => vec![health::passwords_refused()],
            _ => Vec::new(),
        }
    });

    Ok(())
}
