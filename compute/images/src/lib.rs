//! Container images in the block store: repositories, the pull-through cache, and garbage collection.
//!
//! The `registry` module serves them over the OCI distribution API. Nodes read layers from the block store directly.

mod api;
mod build;
mod built;
mod cli;
pub mod client;
mod collect;
mod manifest;
mod public_names;
mod reference;
mod resolve;
mod resource;
mod state;
mod store;
mod tag;
mod upstream;
mod versions;

pub use built::{BUILD_KEY, BaseImage, local_name};
pub use manifest::{Descriptor, INDEX, MAX_MANIFEST_BYTES};
pub use reference::{check_digest, check_repository};
pub use resolve::Summary;
pub use state::Content;
pub use store::{Images, Upload};
pub use tag::fuzz_tags;

use stead_module::accounts::PolicyActions;
use stead_module::codes::{Code, Page};
use stead_module::{Failure, Host, Manifest, Module, async_trait};

/// The image, tag or blob does not exist.
pub const NOT_FOUND: Code = Code(820);
/// The content does not match its digest.
pub const DIGEST_MISMATCH: Code = Code(821);
/// An upstream registry failed.
pub const UPSTREAM: Code = Code(822);

const PAGES: [Page; 3] = [
    Page {
        code: NOT_FOUND,
        title: "Image not found",
        meaning: "The cluster has no such image, tag or blob.",
        next: "run `stead image ls`, and push the image if it is missing",
    },
    Page {
        code: DIGEST_MISMATCH,
        title: "The content does not match its digest",
        meaning: "A blob or manifest was damaged on its way. It was not stored.",
        next: "push or pull it again",
    },
    Page {
        code: UPSTREAM,
        title: "An upstream registry failed",
        meaning: "The image's registry is unreachable, or refused the request.",
        next: "check the image's name, the network and images.upstreams",
    },
];

stead_module::settings! {
    /// Container images.
    pub(crate) struct Settings in "images" {
        /// The registries that the cluster may pull from and cache
        /// ([containers.md](containers.md#pull-through-cache)).
        live upstreams: Vec<String> = upstream::DEFAULTS.map(str::to_owned).into(), format("list of `HOST` or `HOST=URL`");
        /// Image GC never harms a push that takes less than this.
        live gc_grace_seconds: u64 = 3600, range(1, 604_800);
    }
    check |settings: &Self| settings.upstreams.iter().try_for_each(|entry| upstream::Upstream::parse(entry).map(drop));
}

/// The `images` module. It runs on every node, because any of them may deploy an app.
pub struct ImagesModule;

#[async_trait]
impl Module for ImagesModule {
    fn manifest(&self) -> Manifest {
        let manifest = resource::declare(Manifest::new("images", "Container images"))
            .always_on()
            .needs_keys()
            .settings::<Settings>()
            .state(state::schema())
            .declare(stead_module::log_archive::RoutineKinds(&["condemned"]))
            .declare(stead_module::log_archive::UnattendedKinds(&["removed"]))
            .routes(api::routes())
            .declare(PolicyActions(&[store::READ, store::WRITE]))
            .declare(stead_cli::Commands::new(cli::run));
        PAGES.into_iter().fold(manifest, Manifest::error_page)
    }

    async fn start(&self, host: &Host) -> Result<(), Failure> {
        let images = Images::new(host);
        host.provide(images.clone());
        host.spawn_on_leader("image gc", move || collect::run(images.clone()));
        Ok(())
    }
}

fn invalid(message: impl Into<String>) -> Failure {
    Failure::new(stead_module::codes::INVALID, message).next("see `stead image --help`")
}
