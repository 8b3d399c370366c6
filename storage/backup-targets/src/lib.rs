//! Scheduled, encrypted backups to external storage and to friends.
//!
//! A *target* is a place for backups with its schedule. Its *recovery kit* holds the address, the credentials and the
//! encryption key, which is all that a restore needs. A *friend* is another cluster that this one stores backups for.

// Backup errors carry a CID, which makes them large.
#![allow(clippy::result_large_err)]

mod api;
mod bucket;
pub mod cli;
mod connector;
mod friend;
mod jobs;
mod kit;
mod log_archive;
mod owner;
mod placement;
mod relay;
mod replay;
mod repository;
mod resource;
mod restore;
mod retention;
mod rotation;
mod same_disk;
mod schedule;
mod service;
mod sources;
mod state;

pub use cli::files::RestoreFilesArgs;
pub use cli::only_target::{only_target, or_only_target};
pub use kit::fuzz_kit;

use std::path::PathBuf;
use stead_module::codes::{Code, Page};
use stead_module::{ConsolePage, Failure, Host, Manifest, Module, async_trait};

const NAME: &str = "backups";

const TARGET_FAILED: Page = Page {
    code: Code(610),
    title: "Backup target failed",
    meaning: "A target is unreachable, refuses requests, or has lost or damaged data.",
    next: "run `stead backup target list`, fix the cause, then run `stead backup create --target NAME`",
};
const NOT_FOUND: Page = Page {
    code: Code(611),
    title: "Backup target or friend not found",
    meaning: "No target or friend has this name.",
    next: "run `stead backup target list` or `stead friend list`",
};
const BAD_KIT: Page = Page {
    code: Code(612),
    title: "Invalid recovery kit or invitation",
    meaning: "The text is incomplete or mistyped. Every line of a kit has its own checksum.",
    next: "compare it with the original",
};
const CANNOT_REPLACE: Page = Page {
    code: Code(931),
    title: "Recovery kits were not replaced",
    meaning: "The cluster has no backup target, or a target has too many old kits. No kit has changed.",
    next: "run `stead backup target list`, and `stead backup revoke-kit` for targets with old kits",
};
const CANNOT_REVOKE: Page = Page {
    code: Code(932),
    title: "Old recovery kit was not revoked",
    meaning: "Old snapshots are deleted only after a test restore with your copy of the new kit has passed.",
    next: "save the new kit, run `stead backup create --target NAME`, and repeat the command",
};

stead_module::settings! {
    /// Backups that this node stores for friends.
    struct Settings in "friends" {
        /// An existing directory for the backups of friends, instead of `friends` in the data directory
        /// ([backup.md](backup.md#friends)).
        local directory: Option<PathBuf> = None, format("path");
    }
}

/// Backup targets and friends.
pub struct BackupsModule;

#[async_trait]
impl Module for BackupsModule {
    fn manifest(&self) -> Manifest {
        resource::declare(Manifest::new(NAME, "Encrypted backups to external storage and friends"))
            .always_on()
            .settings::<Settings>()
            .state(state::schema())
            .declare(stead_module::log_archive::RoutineKinds(&["job"]))
            .routes(api::routes())
            .error_page(TARGET_FAILED)
            .error_page(stead_module::ADVICE)
            .error_page(NOT_FOUND)
            .error_page(BAD_KIT)
            .error_page(CANNOT_REPLACE)
            .error_page(CANNOT_REVOKE)
            .declare(stead_cli::Commands::new(friend::cli::run).group(stead_cli::Group::Maintenance))
            .declare(stead_module::ConsoleNeeds("may_monitor"))
            .declare(ConsolePage { title: "Backups", icon: "clock", script: include_str!("../console.js") })
    }

    async fn start(&self, host: &Host) -> Result<(), Failure> {
        service::Backups::start(host)
    }
}
