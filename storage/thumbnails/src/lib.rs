//! Thumbnails, previews and dates of stored photos and videos.
//!
//! A thumbnail is created on request and cached only in memory, so none reaches a disk. Every request is
//! authorized as a download of the object, before the cache is consulted.

mod api;
mod cache;
mod dates;
mod decode;
mod external;
mod render;
mod service;
mod taken;

pub use taken::fuzz_date;

use std::sync::Arc;
use stead_module::space::Erasable;
use stead_module::{Failure, Host, Manifest, Module, async_trait};

/// Serves thumbnails through the HTTP API.
pub struct ThumbnailsModule;

#[async_trait]
impl Module for ThumbnailsModule {
    fn manifest(&self) -> Manifest {
        Manifest::new("thumbnails", "Small previews of stored photos and videos")
            .always_on()
            .routes([api::route(), dates::route()])
    }

    async fn start(&self, host: &Host) -> Result<(), Failure> {
        let thumbnails = Arc::new(service::Thumbnails::new(host));
        host.spawn("thumbnail-expiry", thumbnails.clone().expire());
        host.provide(thumbnails.clone());
        host.provide(Arc::new(thumbnails.clone() as Arc<dyn Erasable>));

        let dates = Arc::new(dates::Dates::new());
        host.provide(dates.clone());
        host.provide(Arc::new(dates as Arc<dyn Erasable>));

        host.health_check(move || thumbnails.checks());
        Ok(())
    }
}
