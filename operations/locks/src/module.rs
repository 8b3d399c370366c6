//! Declares the module, and starts its workers.

use crate::keeper::LeaseKeeper;
use std::sync::Arc;
use stead_module::{Failure, Host, Manifest, Module, async_trait};

/// Named locks with leases and fencing tokens.
pub struct LocksModule;

#[async_trait]
impl Module for LocksModule {
    fn manifest(&self) -> Manifest {
        Manifest::new("locks", "Named locks with leases and fencing tokens")
            .sentences(
                "",
                &[(
                    stead_view::Locks::TOKENS_RAISED,
                    "raised the fencing tokens after a restore or recovery",
                )],
            )
            .always_on()
            .state(crate::tokens::schema())
            .routes(crate::api::routes())
            .declare(stead_module::accounts::PolicyActions(&["locks:Read", "locks:Write"]))
            .declare(stead_cli::Commands::new(crate::cli::run))
            .declare(stead_module::ConsolePage {
                title: "Locks",
                icon: "lock",
                script: include_str!("../console.js"),
            })
    }

    async fn start(&self, host: &Host) -> Result<(), Failure> {
        let leases = LeaseKeeper::new(host.context().clone());
        // The keeper refers to the log, so a strong reference from the cluster would form a cycle.
        host.cluster().set_leases(Arc::downgrade(&leases) as _);
        host.spawn("leases", leases.run());

        crate::tokens::Tokens::start(host).await;
        Ok(())
    }
}
