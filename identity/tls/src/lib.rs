//! Issues, shares and renews TLS certificates.
//!
//! The module provides a [`ServerTls`](stead_net::tls::ServerTls), which the node attaches to the listener of every
//! module that starts later. Whether a node uses TLS is fixed at startup; its certificates change while it runs.

mod acme;
mod api;
mod authority;
mod challenges;
mod cli;
mod constraints;
mod health;
mod issuer;
mod manager;
mod names;
mod optional_port;
mod settings;
mod store;

pub use challenges::SharedPort;
pub use cli::TlsArgs;
pub use issuer::Issuer;
pub use names::AnnouncedNames;
pub use optional_port::{OptionalPort, redirect_to_https};

use manager::Manager;
use settings::{AcmeSettings, Mode, Settings};
use std::sync::Arc;
use stead_module::{Failure, Host, Manifest, Module, async_trait, codes};
use store::Store;

/// TLS for all listeners. Register it before any module that listens.
pub struct TlsModule;

#[async_trait]
impl Module for TlsModule {
    fn manifest(&self) -> Manifest {
        let manifest = Manifest::new("tls", "TLS certificates for all listeners")
            .sentences(
                "",
                &[
                    ("changed", "updated the TLS record {subject}"),
                    ("ca-issued", "issued the certificate of the cluster CA"),
                ],
            )
            .always_on()
            .needs_keys()
            .settings::<Settings>()
            .settings::<AcmeSettings>()
            .state(store::schema())
            .routes(api::routes())
            .declare(stead_cli::Commands::new(cli::run).group(stead_cli::Group::Access));
        health::PAGES.into_iter().fold(manifest, Manifest::error_page)
    }

    async fn start(&self, host: &Host) -> Result<(), Failure> {
        let store = Store::new(host.clone());
        if !is_required(host, &store)? {
            store.delete_cache();
            let (node, has_files) = (host.clone(), host.settings::<Settings>()?.cert_file.is_some());
            host.health_check(move || match is_required(&node, &store) {
                Ok(true) => vec![health::restart_required()],
                _ if has_files => vec![health::unused_files()],
                _ => Vec::new(),
            });
            return Ok(());
        }
        if let Some(name) = host.registry().endpoints().keys().next() {
            return Err(Failure::new(codes::START, format!("module {name} would listen without TLS"))
                .next("register TlsModule first"));
        }
        let manager = Manager::start(host.clone(), store).await?;
        host.provide(Arc::new(manager.tls.clone()));
        host.provide(acme::Renewer::start(manager.clone())?);
        host.provide(Arc::new(Issuer(manager.clone())));
        challenges::serve_peers(host);
        health::register(manager.clone());
        host.provide(manager);
        Ok(())
    }
}

/// Once a cluster has used TLS, only an explicit `off` returns a node to plaintext.
fn is_required(host: &Host, store: &Store) -> Result<bool, Failure> {
    let settings = host.settings::<Settings>()?;
    Ok(match settings.mode {
        Some(mode) => mode == Mode::Auto,
        None => {
            settings.cert_file.is_some()
                || !AcmeSettings::resolve(host)?.domains.is_empty()
                || store.is_in_use()
        }
    })
}
