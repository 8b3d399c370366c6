//! Opens the block store, the log with its views, and consensus. Each error names its cause and the next step.

use super::Ambient;
use crate::disks::migrate::Migration;
use crate::settings::Settings;
use std::path::Path;
use std::sync::Arc;
use stead_block::Pool;
use stead_block::{BlockError, BlockStore, LocalOptions, PackStore};
use stead_cluster::{ClusterError, ClusterOptions, PeerOptions, RaftLog, SnapshotPoll, StartHooks};
use stead_log::SegmentError;
use stead_module::failure::{self, Failure};
use stead_module::{Registry, codes};
use stead_runtime::{blocking, free_bytes};
use stead_view::{Engine, EngineOptions, ViewError};

/// Deletes, and applying the log at all, need this much free space.
const MIN_RESERVE: u64 = 16 << 20;

/// Free space that client writes may not use, in bytes. On a small file system a tenth of it will do.
pub(super) fn reserve(data: &Path, settings: &Settings) -> u64 {
    let wanted = settings.storage.reserve_mib << 20;
    let whole = rustix::fs::statvfs(data).map(|stat| stat.f_blocks.saturating_mul(stat.f_frsize));
    whole.map_or(wanted, |whole| wanted.min(whole / 10)).max(MIN_RESERVE)
}

pub(super) async fn open_store(
    data: &Path,
    settings: &Settings,
    ambient: &Ambient,
    read_only: bool,
) -> Result<BlockStore, Failure> {
    crate::backend::require_packs(data)?;
    let data = data.to_owned();
    let named = settings.storage.blocks.clone();
    let disks = ambient.disks.clone();
    let space = ambient.space.clone();
    let options = LocalOptions {
        clock: ambient.clock.clone(),
        tasks: ambient.tasks.clone(),
        read_only,
        ..LocalOptions::default()
    };

    blocking(move || {
        let mut migration = Migration::new(&data, &named)?;
        if !read_only {
            migration.migrate(&disks)?;
        }

        let clock = options.clock.clone();
        let packs = PackStore::open(&data.join("blocks"), &data.join("state"), options, space);
        let pool = Pool::new(packs.map_err(|error| match error {
            BlockError::Full => full(&data),
            error => Failure::new(codes::START, format!("cannot open the block store: {error}")),
        })?);
        disks.open(&pool, read_only)?;

        if read_only {
            migration.open_in_place(&pool)?;
        } else {
            migration.join(&disks)?;
        }
        Ok(BlockStore::new(pool, clock))
    })
    .await
}

type Opened = (Engine, stead_view::Views, stead_log::Tail);

pub(super) async fn open_engine(
    data: &Path,
    settings: &Settings,
    ambient: &Ambient,
    node: &stead_event::NodeId,
    store: BlockStore,
    registry: &Registry,
) -> Result<Opened, Failure> {
    let options = EngineOptions {
        data: data.to_owned(),
        node: node.clone(),
        cache_bytes: settings.storage.cache_mib << 20,
        rotate_bytes: settings.storage.segment_mib << 20,
        space: ambient.space.clone(),
        mirror: ambient.mirror.clone(),
        tasks: ambient.tasks.clone(),
    };
    let schemas = crate::module_state::writable_schemas(registry, data, &ambient.mirror)?;
    let disks = ambient.disks.clone();
    let open = move || {
        let open = || Engine::open(options.clone(), store.clone(), schemas.clone());
        // A start checks only the size of sealed segments, but a rebuild of the views reads them.
        open().or_else(|error| if disks.repair_all_files() { open() } else { Err(error) })
    };
    blocking(open).await.map_err(|error| engine_failure(data, &error))
}

/// The error for a log or views that cannot be opened.
pub(super) fn engine_failure(data: &Path, error: &ViewError) -> Failure {
    let failure = Failure::new(codes::START, format!("cannot open the log and its views: {error}"));
    match error {
        _ if error.is_full() => full(data),
        ViewError::Log { source, .. } if !matches!(**source, SegmentError::Io { .. }) => {
            failure.next(codes::next_step(codes::LOG_DAMAGED))
        }
        _ => failure,
    }
}

pub(super) async fn start_raft(
    data: &Path,
    ambient: &Ambient,
    node: &stead_event::NodeId,
    engine: Engine,
    (number, peers): (u64, PeerOptions),
    poll: SnapshotPoll,
) -> Result<Arc<RaftLog>, Failure> {
    let options = ClusterOptions {
        number,
        peers: Some(peers),
        ..ClusterOptions::new(
            data.join("raft"),
            node.clone(),
            ambient.clock.clone(),
            ambient.rng.clone(),
            ambient.tasks.clone(),
            ambient.space.clone(),
            ambient.mirror.clone(),
        )
    };
    let disks = ambient.disks.clone();
    let opened = Box::new(move || disks.start());
    let hooks = StartHooks { poll, opened, purged_events: stead_view::purged_events(&engine) };
    stead_cluster::start(options, Box::new(engine), Some(hooks)).await.map_err(|e| match e {
        ClusterError::Full => full(data),
        ClusterError::Refused(reason) => super::quarantine::failure(data, reason),
        ClusterError::Outdated(reason) => {
            Failure::new(codes::CLUSTER, reason).next(stead_cluster::UPGRADE_STEP)
        }
        ClusterError::JoinStalled { ref next, .. } => Failure::new(codes::CLUSTER, e.to_string()).next(next),
        // As it is asked for: nobody is to start it again.
        e @ ClusterError::Stopped => {
            Failure { exit: failure::OK, ..Failure::new(codes::START, e.to_string()) }
        }
        e => super::wal::start_failure(&e),
    })
}

/// The error for a disk that is too full to apply the last acknowledged writes.
fn full(data: &Path) -> Failure {
    let free = free_bytes(data).map_or_else(|_| "little".to_owned(), stead_module::text::size);
    let message = format!(
        "the disk of {} is full ({free} free): cannot apply the latest acknowledged writes",
        data.display()
    );
    Failure::new(codes::DISK_FULL, message).next(
        "free 16 MiB on that disk and start again; `stead ls`, `cat` and `cp` can still read the directory offline",
    )
}
