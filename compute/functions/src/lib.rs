//! WebAssembly functions: `wasi:http` components that run on requests, schedules and log events.
//!
//! Each call gets a new instance, so an idle function holds no memory. A function sees no files and no sockets. It can
//! send HTTP requests to the hosts that it was granted, and call the node's API with one access key.

mod api;
mod cli;
mod events;
mod outgoing;
mod resource;
mod runtime;
mod schedule;
mod server;
mod state;
mod triggers;

use std::sync::Arc;
use stead_module::accounts::PolicyActions;
use stead_module::codes::{Code, Page};
use stead_module::{
    ConsoleNeeds, ConsolePage, Failure, Host, Manifest, Module, Requirement, async_trait, net,
};

const NAME: &str = "functions";
const NOT_FOUND: Code = Code(840);
const FAILED: Code = Code(841);

const PAGES: [Page; 2] = [
    Page {
        code: NOT_FOUND,
        title: "Function not found",
        meaning: "No function has this name.",
        next: "run `stead fn ls`",
    },
    Page {
        code: FAILED,
        title: "A function has failed",
        meaning: "It trapped, exceeded a limit, or returned an error to a trigger.",
        next: "run `stead fn logs NAME`",
    },
];

/// The `functions` module.
pub struct FunctionsModule;

#[async_trait]
impl Module for FunctionsModule {
    fn manifest(&self) -> Manifest {
        let manifest = resource::declare(Manifest::new(NAME, "Runs WebAssembly functions"))
            .outbound()
            .listen("http", 7390)
            .declare(Requirement::ExecutableMemory)
            .state(state::schema())
            .declare(stead_module::log_archive::RoutineKinds(&["delivered", "scheduled"]))
            .declare(events::follows_keys())
            .declare(events::log_readers())
            .routes(api::routes())
            .declare(PolicyActions(&[server::INVOKE]))
            .declare(stead_cli::Commands::new(cli::run))
            .declare(ConsolePage { title: "Functions", icon: "file", script: include_str!("../console.js") })
            .declare(ConsoleNeeds("may_manage_cluster"));
        PAGES.into_iter().fold(manifest, Manifest::error_page)
    }

    async fn start(&self, host: &Host) -> Result<(), Failure> {
        let functions = Arc::new(runtime::Functions::new(host));
        api::serve_peers(&functions);
        triggers::start(&functions);
        host.provide(functions.clone());
        host.serve(
            NAME,
            net::serve(host.listener()?, server::Server(functions), host.listen_options(), host.runtime()),
        );
        Ok(())
    }
}

fn invalid(message: impl Into<String>) -> Failure {
    Failure::new(stead_module::codes::INVALID, message).next("see `stead fn deploy --help`")
}
