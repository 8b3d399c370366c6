//! Builds the data directory of a new single-node cluster from a backup.
//!
//! A backup has no node key, membership or consensus state, and the original's disks, addresses and webhooks are not
//! applied. The new node therefore cannot reach the original cluster or be mistaken for one of its members.

mod space;
mod undo;

use super::opening::{open_engine, open_store};
use super::{Ambient, Builder};
use crate::config::{self, Live, Schema};
use crate::directory::binding::Binding;
use crate::directory::{self, Directory, NODE_KEY, ROOT_FILE, SECRET_KEY, node_id};
use crate::disks::{self, DEFAULT_PARITY, recorded_parity};
use crate::settings::{self, Settings};
use space::Room;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};
use stead_auth::keyring;
use stead_backup::{BackupError, Missing, Repository, Snapshot, Totals};
use stead_block::BlockStore;
use stead_log::SegmentOptions;
use stead_module::codes;
use stead_module::stores::{RESTORED_FILE, REWOUND_FILE};
use stead_module::text::count;
use stead_module::{Failure, Registry};
use stead_runtime::durable;
use tokio::task::block_in_place;
use toml_edit::{DocumentMut, Item};
use undo::Undo;

/// Files that a backup includes, and their names after a restore.
const FILES: [(&str, &str); 5] = [
    (keyring::FILE, keyring::FILE),
    (SECRET_KEY, SECRET_KEY),
    (ROOT_FILE, ROOT_FILE),
    (config::COPY, config::COPY),
    (settings::FILE, "stead.toml.original"),
];

/// The entry in [`Snapshot::files`] with the parity of the node's pool. Nodes without a pool and older releases omit it.
const PARITY: &str = "pool-parity";

/// Reads the key and settings files for a backup, and the parity of the pool.
pub fn node_files(data: &Path, registry: &Registry) -> Result<BTreeMap<String, String>, Failure> {
    let mut files = BTreeMap::new();
    for (name, _) in FILES {
        let path = data.join(name);
        match fs::read_to_string(&path) {
            Ok(text) => drop(files.insert(name.to_owned(), text)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => {
                return Err(Failure::io(format_args!("cannot read {}", path.display()), &error));
            }
        }
    }
    files.extend(recorded_parity(data)?.map(|parity| (PARITY.to_owned(), parity.to_string())));

    // A snapshot with invalid settings would verify, but not restore. The node checks the keys.
    Schema::new(registry)?.read_file(data)?;
    Ok(files)
}

/// Reads the keyring for [`stead_backup::Source::growing_files`].
pub fn growing_files(data: &Path) -> Result<BTreeMap<String, String>, Failure> {
    Ok(directory::read_keyring(data)?.map(|text| (keyring::FILE.to_owned(), text)).into_iter().collect())
}

impl Builder {
    /// Restores a snapshot (by default the latest) into the data directory, which must not hold a node yet.
    /// [`Self::start`] then runs it as a new single-node cluster. Requires a multi-threaded Tokio runtime.
    pub async fn restore(&self, backup: impl AsRef<Path>, snapshot: Option<u64>) -> Result<Totals, Failure> {
        crate::startup::require_multi_thread()?;
        let registry = self.registry()?;
        let (repository, snapshot) = block_in_place(|| open(backup.as_ref(), snapshot, &self.data))?;
        let restored =
            run(&repository, &snapshot, &self.data, &registry, &Options::default(), &|_| {}).await?;
        Ok(restored.copied)
    }
}

/// Opens a backup and one of its snapshots (by default the latest) for a restore into `data`.
pub fn open(backup: &Path, number: Option<u64>, data: &Path) -> Result<(Repository, Snapshot), Failure> {
    let repository = Repository::open_read_only(backup)?;
    crate::backup::check_separate(data, backup)?;
    let snapshot = repository.snapshot(number.map_or_else(|| repository.latest(), Ok)?)?;
    Ok((repository, snapshot))
}

/// The options of [`run`].
#[derive(Clone, Default)]
pub struct Options {
    /// Finishes even if data is missing.
    pub allow_incomplete: bool,
    /// Makes the new cluster a [drill](stead_module::drill).
    pub drill: bool,
    /// Restores into a pool of these mounted disks. The paths are absolute.
    pub disks: Vec<PathBuf>,
    /// The parity of a pool of `disks`, in place of the one in the snapshot.
    pub parity: Option<u8>,
}

/// The result of [`run`].
pub struct Restored {
    /// The content that this attempt copied.
    pub copied: Totals,
    /// The content that the backup lacks.
    pub missing: Missing,
    /// The parity of the new node's pool, if it has one.
    pub parity: Option<u8>,
    /// Whether the original node had a pool, and the new one does not survive the failure of a disk.
    pub is_unprotected: bool,
}

/// Restores `snapshot` into `data`. No node starts on the directory until this has succeeded.
///
/// The snapshot lists its own roots, so the data of modules that `registry` lacks is restored too.
pub async fn run(
    repository: &Repository,
    snapshot: &Snapshot,
    data: &Path,
    registry: &Registry,
    options: &Options,
    progress: &(dyn Fn(Totals) + Sync),
) -> Result<Restored, Failure> {
    let schema = Schema::new(registry)?;
    let (prepared, prepared_text) = schema.read_file(data)?;
    let prepared = Settings::read(&prepared).map_err(|why| Failure::new(codes::SETTINGS, why))?;
    disks::migrate::check(data, &prepared.storage.blocks).map_err(|failure| {
        failure.next("list only new, empty directories in storage.blocks; they may be on the same disks")
    })?;

    let undo = Undo::record(data, &prepared_text, options.disks.iter().chain(&prepared.storage.blocks))?;
    let directory = Directory::begin_restore(data)?;
    let job = Job { repository, snapshot, registry, options, schema, prepared_text, directory };
    let target = match job.prepare().await {
        Ok(target) => target,
        Err(failure) => {
            if let Some(undo) = undo {
                block_in_place(|| undo.apply(job.directory));
            }
            return Err(failure);
        }
    };

    let parity = target.parity;
    let (copied, missing) = block_in_place(|| job.copy(&target, progress))?;
    job.finish(target).await?;

    let is_unprotected = snapshot.files.contains_key(PARITY) && parity.unwrap_or(0) == 0;
    Ok(Restored { copied, missing, parity, is_unprotected })
}

/// One attempt to restore a snapshot.
struct Job<'a> {
    repository: &'a Repository,
    snapshot: &'a Snapshot,
    registry: &'a Registry,
    options: &'a Options,
    schema: Schema,
    /// The settings that the operator prepared.
    prepared_text: String,
    directory: Directory,
}

/// The open storage of the new node.
struct Target {
    live: Arc<Live>,
    ambient: Ambient,
    store: BlockStore,
    parity: Option<u8>,
    _binding: Binding,
}

impl Job<'_> {
    /// Opens the new node's storage, and makes every check that precedes the copy.
    async fn prepare(&self) -> Result<Target, Failure> {
        let data = self.directory.path();
        let mut binding = Binding::acquire(data)?;
        self.write_files()?;

        let live = Live::load(data, self.registry, &[])?;
        let ambient = Ambient::new(&self.directory, live.initial());
        let store = open_store(data, live.initial(), &ambient, false).await?;
        binding.advance(self.directory.mirror(), false)?;
        let parity = block_in_place(|| self.add_disks(&ambient))?;

        let (needed, missing) =
            block_in_place(|| self.repository.measure_restore(self.snapshot, &store).map_err(Failure::from))?;
        if !self.options.allow_incomplete {
            require_complete(&missing)?;
        }
        block_in_place(|| Room::measure(&ambient, &store, parity)).require(needed, data)?;

        Ok(Target { live, ambient, store, parity, _binding: binding })
    }

    /// Writes the keys, the settings, and the markers of a restored node.
    fn write_files(&self) -> Result<(), Failure> {
        let data = self.directory.path();
        for (name, restored) in FILES {
            if let Some(text) = self.snapshot.files.get(name) {
                self.write(&data.join(restored), text)?;
            }
        }
        self.write_settings("")?;

        self.write(&data.join(REWOUND_FILE), "")?;
        self.write(&data.join(RESTORED_FILE), &self.snapshot.position().to_string())?;
        for (tenant, position) in self.snapshot.positions() {
            if matches!(tenant.as_str(), "main" | "system") {
                continue;
            }
            let own = stead_module::tenants::directory(data, tenant);
            fs::create_dir_all(&own).map_err(|error| Failure::io(own.display(), &error))?;
            self.write(&own.join(RESTORED_FILE), &position.to_string())?;
        }
        Ok(())
    }

    /// `shared` is the document with the cluster's shared settings, once it is known.
    fn write_settings(&self, shared: &str) -> Result<(), Failure> {
        let original = self.snapshot.files.get(settings::FILE).map_or("", String::as_str);
        let merged =
            merge_settings(&self.schema, &self.prepared_text, original, shared).map_err(|error| {
                Failure::new(codes::SETTINGS, format!("cannot merge the settings: {}", error.message()))
            })?;
        self.write(&self.directory.path().join(settings::FILE), &merged)
    }

    fn write(&self, path: &Path, text: &str) -> Result<(), Failure> {
        directory::write_private(self.directory.mirror(), path, text.as_bytes())
            .map_err(|error| Failure::io(format_args!("cannot write {}", path.display()), &error))
    }

    /// Returns the parity of the pool, which may also come from `storage.blocks` or from an earlier attempt. Blocking.
    fn add_disks(&self, ambient: &Ambient) -> Result<Option<u8>, Failure> {
        if !self.options.disks.is_empty() {
            ambient.disks.require_mounted(&self.options.disks)?;
            ambient.disks.add_offline(&self.options.disks, self.wanted_parity()?)?;
        }
        require_all_disks(ambient)?;

        // The blocks of an earlier attempt are stored with its parity, which is therefore never lowered.
        let data = self.directory.path();
        let parity = recorded_parity(data)?;
        if let Some((wanted, actual)) = self.options.parity.zip(parity)
            && wanted != actual
        {
            let message = format!("the unfinished restore uses parity {actual}, not {wanted}");
            let next = format!(
                "omit --parity; to start again, empty {} and delete stead-disk on each disk",
                data.display()
            );
            return Err(Failure::new(codes::CONFLICT, message).next(next));
        }
        Ok(parity)
    }

    fn wanted_parity(&self) -> Result<u8, Failure> {
        match (self.options.parity, self.snapshot.files.get(PARITY)) {
            (Some(parity), _) => Ok(parity),
            (None, None) => Ok(DEFAULT_PARITY),
            (None, Some(text)) => text.parse().map_err(|_| {
                Failure::new(codes::BACKUP_DAMAGED, format!("the snapshot has an invalid parity: {text:?}"))
                    .next("choose one with --parity")
            }),
        }
    }

    /// Copies the log and the blocks. Blocking.
    fn copy(
        &self,
        target: &Target,
        progress: &(dyn Fn(Totals) + Sync),
    ) -> Result<(Totals, Missing), Failure> {
        // The check of the space is an estimate, and other programs can fill a disk meanwhile.
        let failed = |error: BackupError| match error.is_full() {
            true => Failure::from(error).next(space::ADD_DISKS),
            false => Failure::from(error),
        };
        let log = self.directory.path().join("log");
        let rotate_bytes = target.live.initial().storage.segment_mib << 20;
        self.repository.restore_log(self.snapshot, &log, SegmentOptions { rotate_bytes }).map_err(failed)?;

        let (copied, missing) =
            self.repository.restore_blocks(self.snapshot, &target.store, progress).map_err(failed)?;
        require_all_disks(&target.ambient)?;
        if !self.options.allow_incomplete {
            require_complete(&missing)?;
        }
        Ok((copied, missing))
    }

    /// Builds the views, which proves that this release understands the log, and lets a node start.
    async fn finish(self, target: Target) -> Result<(), Failure> {
        let data = self.directory.path();
        // Another cluster may know the key of an abandoned join.
        let key_file = data.join(NODE_KEY);
        durable::remove_if_present(self.directory.mirror(), &key_file)
            .map_err(|error| Failure::io(format_args!("cannot remove {}", key_file.display()), &error))?;
        let node = node_id(&self.directory.node_key(&target.ambient.rng)?);

        let shared = {
            let settings = target.live.initial();
            let (_engine, views, _) =
                open_engine(data, settings, &target.ambient, &node, target.store, self.registry).await?;
            let shared = views.config().and_then(|config| config.now());
            shared.map_err(|error| crate::opening::engine_failure(data, &error))?
        };

        if let Some(shared) = shared {
            self.write_settings(&shared.document)?;
        }
        if self.options.drill {
            self.write(&data.join(stead_module::drill::FILE), "")?;
        }
        self.directory.finish_restore()
    }
}

/// A degraded pool accepts blocks without their parity, and a restore must not report those as protected.
fn require_all_disks(ambient: &Ambient) -> Result<(), Failure> {
    let layout = ambient.disks.pool().and_then(|pool| pool.layout());
    let Some(layout) = layout.filter(|layout| layout.is_degraded()) else {
        return Ok(());
    };

    let message = match layout.missing.first() {
        Some(path) => format!("{}, a disk of the unfinished restore, is not mounted", path.display()),
        None => "a disk of the pool has failed or does not respond".to_owned(),
    };
    let next = "mount or check the disk, and repeat the command; if it is lost, empty the data directory, delete \
                stead-disk on the other disks, and start again";
    Err(Failure::new(codes::UNAVAILABLE, message).next(next))
}

fn require_complete(missing: &Missing) -> Result<(), Failure> {
    let Some(first) = missing.names.first() else {
        return Ok(());
    };
    let objects = count(missing.names.len() as u64, "object");
    let message = format!("the snapshot lacks data of {objects}");
    let message =
        stead_module::health::with_names(message, [format!("{first:?}")], missing.names.len() as u64);
    Err(Failure::new(codes::BACKUP_DAMAGED, message).next(
        "`stead backup verify` lists them; choose an intact snapshot with --snapshot, or restore the rest \
         with --allow-incomplete",
    ))
}

/// Adds the original's machine-independent settings, such as history retention, to those that the operator prepared.
fn merge_settings(
    schema: &Schema,
    prepared: &str,
    original: &str,
    shared: &str,
) -> Result<String, toml_edit::TomlError> {
    let used_bitswap = original.contains("bitswap") || shared.contains("bitswap");
    let (mut merged, original): (DocumentMut, DocumentMut) = (prepared.parse()?, original.parse()?);
    let mut add = |table: &str, key: &str, value: Item| {
        if let Some(table) = merged.entry(table).or_insert_with(toml_edit::table).as_table_like_mut() {
            table.entry(key).or_insert(value);
        }
    };
    // The original's Bitswap peers may be its own nodes. A program without Bitswap would reject these settings.
    if used_bitswap && schema.get("ipfs.bitswap").is_some() {
        add("ipfs", "bitswap", toml_edit::value(false));
        // `modules.enable` in the shared document can still start Bitswap.
        add("ipfs", "bitswap_peers", toml_edit::value(toml_edit::Array::new()));
    }
    // The original's `modules.enable` may name modules that this program lacks.
    for (table, item) in original.iter() {
        for (key, value) in item.as_table_like().iter().flat_map(|table| table.iter()) {
            if !["mesh", "modules"].contains(&table) && schema.is_shared(&format!("{table}.{key}")) {
                add(table, key, value.clone());
            }
        }
    }
    Ok(merged.to_string())
}
