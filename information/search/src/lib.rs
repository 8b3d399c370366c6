//! Search and questions over the documents in buckets.
//!
//! Each node keeps its own index, which is derived data: it is in no log or backup, and a node rebuilds it
//! when it is missing or damaged. The index only proposes hits. Each is checked against the current object
//! and the caller's rights.

mod api;
mod ask;
mod cli;
mod config;
mod embedder;
mod extractor;
mod follower;
mod hits;
mod index;
mod language;
mod matching;
mod query;
mod ranking;
mod reading;
mod service;
mod settings;
mod snippet;
mod terms;
mod text;
mod tokens;
mod visibility;
mod wire;

pub use terms::fuzz_query;

use service::Search;
use std::sync::Arc;
use stead_cli::{Commands, Group};
use stead_module::codes::{Code, Page};
use stead_module::{ConsolePage, Failure, Host, Manifest, Module, async_trait};

const INDEX_UNAVAILABLE: Code = Code(940);
const NOT_INDEXED: Code = Code(941);
const NO_MODEL: Code = Code(942);

const ERRORS: [Page; 3] = [
    Page {
        code: INDEX_UNAVAILABLE,
        title: "The search index is incomplete or unavailable",
        meaning: "This node cannot read or update its index. The documents themselves are not affected.",
        next: "run `stead index list` and `stead doctor`; the node retries by itself",
    },
    Page {
        code: NOT_INDEXED,
        title: "The bucket is not indexed",
        meaning: "Only buckets that an administrator has added to the index can be searched.",
        next: "run `stead index add BUCKET`",
    },
    Page {
        code: NO_MODEL,
        title: "No suitable model",
        meaning: "Questions need a chat model, and search by meaning needs an embedding model.",
        next: "run `stead ai setup`, or add a model with `stead model add`",
    },
];

/// The `search` module. The program's `main` must first call [`stead_documents::child::run_if_requested`].
pub struct SearchModule;

#[async_trait]
impl Module for SearchModule {
    fn manifest(&self) -> Manifest {
        let manifest = Manifest::new("search", "Searches documents, and answers questions about them")
            .always_on()
            .per_tenant()
            .needs_keys()
            .settings::<settings::Settings>()
            .resource(config::kind())
            .routes(api::routes())
            .declare(Commands::new(cli::run).group(Group::Data))
            .declare(ConsolePage { title: "Search", icon: "search", script: include_str!("../console.js") });
        ERRORS.into_iter().fold(manifest, Manifest::error_page)
    }

    async fn start(&self, host: &Host) -> Result<(), Failure> {
        // The main tenant starts before all others, so no extraction is running yet.
        if host.context().is_main() {
            let host = host.clone();
            if let Err(error) = stead_runtime::blocking(move || extractor::remove_old_scratch(&host)).await {
                tracing::warn!(%error, "cannot remove the temporary copies of documents");
            }
        }

        let search = Arc::new(Search::new(host));
        let reporter = search.clone();
        host.health_check(move || reporter.health());
        host.handle(&search, embedder::serve_vectors);
        host.spawn("search-index", search.clone().run());
        host.provide(search);
        Ok(())
    }

    async fn stop(&self, host: &Host) {
        if let Ok(search) = host.require::<Search>() {
            search.close().await;
        }
    }
}
