//! Language models: GGUF files in the block store, served by llama.cpp behind an OpenAI-compatible API.
//!
//! The first request for a model deploys the app `MODEL-NAME`, and the leader removes it when it is idle.
//! The server has no network. It listens on a Unix socket, which only its node can open, and other nodes
//! relay their requests through that node. A model can also be on an external server.

mod access;
mod api;
mod cache;
mod chat;
mod cli;
mod consumers;
mod external;
pub mod gguf;
mod idle;
mod local;
mod monitor;
mod openai;
mod relay;
mod resource;
mod routing;
mod server;
mod service;
mod state;
mod upload;

use std::sync::Arc;
use stead_module::accounts::PolicyActions;
use stead_module::codes::{Code, Page};
use stead_module::{ConsoleNeeds, ConsolePage, Failure, Host, Manifest, Module, async_trait};
use stead_scheduler::model_servers::ModelServers;

const NOT_FOUND: Code = Code(950);
const INVALID_FILE: Code = Code(951);
const DOWNLOAD: Code = Code(952);
const UNAVAILABLE: Code = Code(953);
const REJECTED: Code = Code(954);

const PAGES: [Page; 5] = [
    Page {
        code: NOT_FOUND,
        title: "Model not found",
        meaning: "No language model has this name.",
        next: "run `stead model list`",
    },
    Page {
        code: INVALID_FILE,
        title: "Invalid model file",
        meaning: "The file is not a complete chat or embedding model in the GGUF format. Nothing was stored.",
        next: "download a .gguf file again, or convert the model with llama.cpp's convert_hf_to_gguf.py",
    },
    Page {
        code: DOWNLOAD,
        title: "Cannot download the model",
        meaning: "The model hub is unreachable, has no such file, or requires a token. Nothing was stored in the \
            cluster, and the next attempt continues the download.",
        next: "check the repository and the file name, HF_ENDPOINT and HF_TOKEN",
    },
    Page {
        code: UNAVAILABLE,
        title: "Model unavailable",
        meaning: "No node can run the model, its server has failed or is still starting, or its \
            external server does not respond.",
        next: "run `stead model show NAME`, and see docs/reference/language-models.md",
    },
    Page {
        code: REJECTED,
        title: "The model rejected the request",
        meaning: "The request is invalid, exceeds the model's context, or needs another kind of model.",
        next: "shorten or correct the request; `stead model set NAME --context-size` raises the limit",
    },
];

stead_module::settings! {
    /// Language models.
    pub(crate) struct Settings in "inference" {
        /// How long a request waits for a model to start or to move
        /// ([language-models.md](language-models.md#servers)).
        live start_timeout_seconds: u64 = 300, range(1, 86_400);
    }
}

/// The `inference` module. It is idle without models. Register it after `compute`.
pub struct InferenceModule;

#[async_trait]
impl Module for InferenceModule {
    fn manifest(&self) -> Manifest {
        let manifest = resource::declare(Manifest::new("inference", "Stores and serves language models"))
            .always_on()
            .outbound()
            .needs_keys()
            .settings::<Settings>()
            .state(state::schema())
            .routes(api::routes())
            .routes(openai::routes())
            .declare(PolicyActions(&[access::INVOKE]))
            .declare(stead_cli::Commands::new(cli::run))
            .declare(ConsolePage { title: "Models", icon: "file", script: include_str!("../console.js") })
            .declare(ConsoleNeeds("may_manage_cluster"));
        PAGES.into_iter().fold(manifest, Manifest::error_page)
    }

    async fn start(&self, host: &Host) -> Result<(), Failure> {
        let models = Arc::new(service::Models::new(host)?);
        access::register(&models);
        cache::start(&models);
        idle::start(&models);
        monitor::register(&models);
        relay::serve_peers(&models);
        host.provide::<Arc<dyn ModelServers>>(Arc::new(models.clone()));
        let consumers = Arc::new(consumers::Consumers(models.clone()));
        host.provide(Arc::new(stead_inference_api::Inference::new(consumers)));
        host.provide(models);
        Ok(())
    }
}

fn invalid(message: impl Into<String>) -> Failure {
    Failure::new(stead_module::codes::INVALID, message).next("see `stead model add --help`")
}
