//! Thin-provisioned block volumes with snapshots.
//!
//! A volume is a tree of blocks. While it is attached, one node applies writes to an in-memory overlay and replicates
//! them through a journal. A checkpoint merges the overlay into the tree and commits the new root. A snapshot is a
//! retained root.
//!
//! The manual uses this crate as an example of journals and resources. Read it in this order:
//!
//! 1. `state` has the events and tables, and `service` commits conditional changes to them.
//! 2. `attach` creates a journal, `disk` appends writes to it, and `checkpoint` truncates it.
//! 3. `takeover` replays the journal of a node that has failed.
//! 4. `resource` lets `stead apply`, the trash and restores handle volumes.

// Block errors carry a CID, which makes them large.
#![allow(clippy::result_large_err)]

mod admin;
mod api;
mod attach;
mod checkpoint;
mod cli;
mod disk;
mod export;
mod group;
mod inventory;
mod monitor;
mod rbd;
mod reserved;
mod resource;
mod schedule;
mod service;
mod snapshots;
mod staged;
mod state;
mod takeover;
mod transfer;
mod undo;
mod worker;

pub use cli::image::upload;
pub use export::{Completion, Export, ExportInfo, ExportName};
pub use group::FrozenGroup;
pub use inventory::{VolumeSummary, volumes_in};
pub use overlay::fuzz_record;
pub use reserved::{Freezer, Reservations};
pub use service::Volumes;
pub use staged::{ROLLBACK_SNAPSHOT_PREFIX, StagedVolume};
pub use undo::is_temporary_snapshot;

use stead_module::codes::{Code, Page};
use stead_module::{ConsolePage, Failure, Host, Manifest, Module, async_trait};
use stead_sparse_image::{overlay, tree};

/// The volume or snapshot does not exist.
pub const NOT_FOUND: Code = Code(760);
/// Another client has attached the volume.
pub const IN_USE: Code = Code(761);
/// The attachment has ended. The client must reconnect.
pub const DETACHED: Code = Code(762);
/// A volume's journal or checkpoint needs attention.
const DEGRADED: Code = Code(763);

const PAGES: [Page; 4] = [
    Page {
        code: NOT_FOUND,
        title: "Volume or snapshot not found",
        meaning: "No volume or snapshot has this name.",
        next: "run `stead volume list` or `stead volume snapshot list NAME`",
    },
    Page {
        code: IN_USE,
        title: "The volume is in use",
        meaning: "A volume has one client at a time. It cannot be deleted, shrunk or restored while it is attached.",
        next: "stop its client; `stead volume detach` only disconnects it, and a client that reconnects would not notice a restore",
    },
    Page {
        code: DETACHED,
        title: "The volume was detached",
        meaning: "The node stopped serving the volume: it was detached, taken over by another node, or had no quorum.",
        next: "reconnect to any node",
    },
    Page {
        code: DEGRADED,
        title: "A volume is degraded",
        meaning: "A checkpoint is failing, or the volume's journal has too few replicas or cannot be recovered.",
        next: "bring offline nodes back, and free disk space",
    },
];

/// The `volumes` module. It runs on every node, because any member may store a journal replica.
pub struct VolumesModule;

#[async_trait]
impl Module for VolumesModule {
    fn manifest(&self) -> Manifest {
        let manifest = resource::declare(Manifest::new("volumes", "Block volumes and their snapshots"))
            .always_on()
            .state(state::schema())
            .declare(stead_module::log_archive::RoutineKinds(&["attached", "checkpointed", "detached"]))
            .declare(stead_module::log_archive::UnattendedKinds(&["snapshot-created", "snapshot-deleted"]))
            .declare(state::journal_owner())
            .routes(api::routes())
            .declare(stead_cli::Commands::new(cli::run).group(stead_cli::Group::Data))
            .declare(ConsolePage {
                title: "Volumes",
                icon: "buckets",
                script: include_str!("../console.js"),
            });
        PAGES.into_iter().fold(manifest, Manifest::error_page)
    }

    async fn start(&self, host: &Host) -> Result<(), Failure> {
        Volumes::start(host);
        Ok(())
    }
}
