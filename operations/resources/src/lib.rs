//! The features that every kind of resource shares: the trash, disk usage, history, `dump` and `apply`.
//!
//! They use only [`stead_module::resources`]. This crate also declares the two kinds of the core, buckets and settings.

mod api;
mod apply;
mod bucket;
mod cli;
mod document;
mod dump;
mod history;
mod losses;
mod settings;
mod trash;
mod usage;

pub use cli::history::{archived_history, history, why};
pub use cli::usage::summary;
pub use settings::edit::{set_setting, unset_setting};

use stead_cli::{Commands, Group};
use stead_module::codes::Page;
use stead_module::{ConsolePage, Failure, Host, Manifest, Module, async_trait};

/// The `resources` module.
#[derive(Default)]
#[non_exhaustive]
pub struct ResourcesModule;

/// The service of one tenant.
struct Resources {
    host: Host,
    usage: usage::Cache,
    /// Held while a file is applied through this node.
    applying: tokio::sync::Mutex<()>,
}

#[async_trait]
impl Module for ResourcesModule {
    fn manifest(&self) -> Manifest {
        bucket::declare(Manifest::new("resources", "The trash, disk usage, and definitions as files"))
            .always_on()
            .needs_keys()
            .per_tenant()
            .resource(settings::kind())
            .settings::<trash::Settings>()
            .declare(stead_module::loss::Assessor(trash::assess))
            .routes(api::routes())
            .routes([losses::route()])
            .routes(settings::api::routes())
            .error_page(Page {
                code: stead_module::resources::NOT_FOUND,
                title: "Resource not found",
                meaning: "No resource, trash entry or item of the backup has this kind and name.",
                next: "run `stead resource list` or `stead trash list`",
            })
            .declare(Commands::new(cli::run).group(Group::Data))
            .declare(stead_cli::Confirmation::assessed("trash purge", cli::trash::propose_purge))
            .declare(ConsolePage {
                title: "Usage and trash",
                icon: "trash",
                script: include_str!("../console.js"),
            })
    }

    async fn start(&self, host: &Host) -> Result<(), Failure> {
        host.provide(std::sync::Arc::new(Resources {
            host: host.clone(),
            usage: Default::default(),
            applying: Default::default(),
        }));
        if host.context().is_main() {
            trash::start(host)?;
        }
        Ok(())
    }
}
