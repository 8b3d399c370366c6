//! Opens a snapshot as views, by loading its state checkpoint and folding the later lines in a temporary directory.

use std::sync::Arc;
use stead_auth::SecretBox;
use stead_auth::keyring::{self, Keyring};
use stead_backup::{Repository, Snapshot, StateRestore};
use stead_block::{BlockStore, MemoryBackend};
use stead_event::Tenant;
use stead_log::SegmentOptions;
use stead_module::resources::{Result, View, not_found};
use stead_module::state::Schema;
use stead_module::stores::AttachStores;
use stead_module::{Failure, Host, codes};
use stead_objects::context::Parts;
use stead_objects::{ObjectError, ReadContext};
use stead_runtime::Mirror;
use stead_view::modules::Modules;
use stead_view::{Engine, EngineOptions, is_sufficient};

/// The directory of temporary logs and views, in the data directory.
pub const SCRATCH: &str = "backup-scratch";
/// An estimate of the disk space for an event and its rows.
const EVENT_BYTES: u64 = 2048;
const ROTATE_BYTES: u64 = 64 << 20;

pub struct Replayed {
    pub number: u64,
    pub created: stead_event::Timestamp,
    /// The main tenant, with the backup's blocks and keys.
    pub main: View,
    /// Whether the snapshot has this cluster's key.
    pub has_same_key: bool,
    _engine: Engine,
    _directory: tempfile::TempDir,
}

impl Replayed {
    /// Blocking.
    pub fn new(
        host: &Host,
        repository: &Repository,
        snapshot: &Snapshot,
    ) -> std::result::Result<Self, Failure> {
        let (context, parent) = (host.context(), host.data().join(SCRATCH));
        let directory = std::fs::create_dir_all(&parent).and_then(|()| tempfile::tempdir_in(&parent));
        let directory = directory
            .map_err(|error| Failure::io(format_args!("cannot write to {}", parent.display()), &error))?;
        let modules =
            Modules::new(host.registry().declared::<Schema>().map(|(name, schema)| (name, schema.clone())))?;
        let log = directory.path().join("log");
        let restore = StateRestore::begin(repository, snapshot, &log, |file| is_sufficient(file, &modules))?;
        let needed = restore.events() * EVENT_BYTES + restore.state_bytes();
        if !context.space.admits(needed) {
            let message = format!(
                "replaying the snapshot's log needs {} in the data directory",
                stead_module::text::size(needed)
            );
            return Err(Failure::new(codes::DISK_FULL, message));
        }
        restore.finish(SegmentOptions { rotate_bytes: ROTATE_BYTES })?;
        let options = EngineOptions {
            data: directory.path().to_owned(),
            node: context.node.clone(),
            cache_bytes: 16 << 20,
            rotate_bytes: ROTATE_BYTES,
            space: context.space.clone(),
            tasks: context.tasks.clone(),
            mirror: Mirror::NONE,
        };
        let store = BlockStore::new(Arc::new(MemoryBackend::new(0)), context.clock.clone());
        let (engine, views, tail) = Engine::open(options, store, modules).map_err(ObjectError::from)?;
        let keys = |file| snapshot.files.get(file).into_iter().flat_map(|text| Keyring::parse(text));
        // Without its key, the snapshot's unencrypted data can still be restored.
        let secrets = SecretBox::new(keys("secret.key").next().unwrap_or_else(|| context.rng.bytes()));
        let has_same_key = secrets.sign("fingerprint", b"") == context.secrets.sign("fingerprint", b"");
        let backup = ReadContext::new(Parts {
            tenant: Tenant::main(),
            node: context.node.clone(),
            views,
            tail,
            store: repository.blocks().clone(),
            clock: context.clock.clone(),
            rng: context.rng.clone(),
            tasks: context.tasks.clone(),
            space: context.space.clone(),
            metrics: context.metrics.clone(),
            secrets,
            limits: context.limits,
            mirror: Mirror::NONE,
        });
        backup.keyring().apply(keys(keyring::FILE), &[]);
        let mut main = View::new(backup.clone(), backup);
        main.stores = host
            .registry()
            .declared::<AttachStores>()
            .next()
            .map(|(_, attach)| attach.0(&main.context, directory.path()));
        Ok(Self {
            number: snapshot.number,
            created: snapshot.created,
            main,
            has_same_key,
            _engine: engine,
            _directory: directory,
        })
    }

    pub fn tenant(&self, tenant: &Tenant) -> Result<View> {
        let main = &self.main.context;
        match main.for_tenant(tenant) {
            _ if *tenant == main.tenant => Ok(self.main.clone()),
            Err(ObjectError::Invalid(_)) => {
                Err(not_found(format!("snapshot {} has no tenant {tenant}", self.number)))
            }
            context => Ok(View::new(context?, main.clone())),
        }
    }
}
