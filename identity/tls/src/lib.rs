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
mod replacement;
mod settings;
mod store;
mod transport;

pub use challenges::SharedPort;
pub use cli::TlsArgs;
pub use issuer::Issuer;
pub use names::AnnouncedNames;
pub use optional_port::{OptionalPort, redirect_to_https};

use manager::Manager;
use settings::{AcmeSettings, Settings};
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
                    ("ca-prepared", "prepared the replacement of the cluster CA"),
                    ("optional-set", "changed whether all nodes turn TLS on"),
                ],
            )
            .always_on()
            .needs_keys()
            .settings::<Settings>()
            .settings::<AcmeSettings>()
            .state(store::schema())
            .declare(stead_module::log_archive::UnattendedKinds(&["changed"]))
            .routes(api::routes())
            .declare(stead_cli::Commands::new(cli::run).group(stead_cli::Group::Access));
        health::PAGES.into_iter().fold(manifest, Manifest::error_page)
    }

    async fn start(&self, host: &Host) -> Result<(), Failure> {
        let store = Store::new(host.clone());
        transport::set_plaintext_policy(host)?;
        if !transport::uses_tls(host, &store).await? {
            store.delete_cache();
            return transport::watch_plaintext(host, store);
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
