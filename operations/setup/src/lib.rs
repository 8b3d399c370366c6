//! The guided set-up of a cluster, and the restart of a node.
//!
//! The module stores nothing. It derives its status from users, settings, backup targets and alert receivers, and
//! changes them through their own routes with the caller's identity. `stead setup` and the console page are both
//! clients of `/api/v1/setup`.

mod apply;
mod calls;
mod cli;
mod request;
mod requirements;
mod restart;
mod services;
mod settings;
mod status;

pub use requirements::Requirements;
pub use restart::Restart;
pub use settings::may_use_standard_ports;
pub use status::has_users;

use std::path::PathBuf;
use std::sync::Arc;
use stead_module::api::{get, post};
use stead_module::{ConsoleNeeds, ConsolePage, Failure, Host, Manifest, Module, async_trait};

const PATH: &str = "/api/v1/setup";

/// The advice for a node that other machines cannot reach.
pub const LOOPBACK_ADVICE: &str = "Only this machine can connect. To serve your network, run\n\
    `stead setup --all-networks --tls auto`, or start the node with `--listen :7300`.";

type FindProgram = fn(&str) -> Option<PathBuf>;

/// `stead setup`, `stead restart` and the console's set-up page.
pub struct SetupModule {
    find_program: FindProgram,
    denies_executable_memory: fn() -> bool,
}

impl SetupModule {
    /// `find_program` returns the path of an installed program, so that the set-up can report missing packages.
    pub fn new(find_program: fn(&str) -> Option<PathBuf>) -> Self {
        Self { find_program, denies_executable_memory: || false }
    }

    /// Sets the test of whether the node's sandbox forbids compiling code. It runs once, when the module starts.
    #[must_use]
    pub fn sandbox(self, denies_executable_memory: fn() -> bool) -> Self {
        Self { denies_executable_memory, ..self }
    }
}

struct Setup {
    host: Host,
    find_program: FindProgram,
    denies_executable_memory: bool,
}

#[async_trait]
impl Module for SetupModule {
    fn manifest(&self) -> Manifest {
        let routes = [
            get(PATH, "config", "The state of each set-up step", status::route).json::<status::SetupStatus>(),
            post(PATH, "config", "Validates and applies set-up steps", apply::route)
                .takes::<request::SetupRequest>()
                .json::<apply::SetupResult>(),
        ];
        Manifest::new("setup", "Guided set-up and node restarts")
            .always_on()
            .routes(routes)
            .routes(restart::routes())
            .declare(stead_cli::Commands::new(cli::run).group(stead_cli::Group::Node))
            .declare(ConsoleNeeds("may_manage_cluster"))
            .declare(ConsolePage { title: "Set-up", icon: "settings", script: include_str!("../console.js") })
    }

    async fn start(&self, host: &Host) -> Result<(), Failure> {
        host.provide(Arc::new(Restart::default()));

        let setup = Arc::new(Setup {
            host: host.clone(),
            find_program: self.find_program,
            denies_executable_memory: (self.denies_executable_memory)(),
        });
        host.provide(setup.clone());
        host.health_check(move || Vec::from_iter(setup.check_requirements()));
        Ok(())
    }
}
