//! IPFS publishing, pins, import and export.

use crate::{PublishedBlocks, follow};
use std::sync::Arc;
use stead_module::codes;
use stead_module::{Failure, Host, Manifest, Module, async_trait};
use stead_runtime::{TaskKind, blocking};
use stead_view::published::Index;

/// How long a replaced root is still served, so that downloads in progress can finish.
const OLD_ROOTS_SECS: u32 = 600;

/// IPFS publishing, pins, import and export.
pub struct IpfsModule;

#[async_trait]
impl Module for IpfsModule {
    fn manifest(&self) -> Manifest {
        Manifest::new("ipfs-publish", "IPFS publishing, pins, import and export")
            .always_on()
            .routes(crate::routes())
            .declare(stead_module::space::FindPins(crate::erasure::find_pins))
            .declare(stead_cli::Commands::new(crate::cli::run))
    }

    async fn start(&self, host: &Host) -> Result<(), Failure> {
        let (context, state) = (host.context(), host.data().join("state"));
        let index = blocking(move || Index::open(&state, OLD_ROOTS_SECS))
            .await
            .map_err(|error| Failure::new(codes::START, format!("cannot open the IPFS index: {error}")))?;
        context.set_published(index.clone());
        let blocks = PublishedBlocks::new(context.read_only().clone(), index.clone());
        host.provide(Arc::new(blocks));
        host.tasks().spawn(TaskKind::Background, "ipfs-follower", follow(context.clone(), index));
        Ok(())
    }
}
