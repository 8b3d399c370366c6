//! Builds the data directory of a new single-node cluster from a backup.
//!
//! A backup has no node key, membership or consensus state, and the original's disks, addresses and webhooks are not
//! applied. The new node therefore cannot reach the original cluster or be mistaken for one of its members.

use super::opening::{open_engine, open_store};
use super::{Ambient, Builder};
use crate::config::{self, Live, Schema};
use crate::directory::binding::{self, Binding};
use crate::directory::{self, Directory, ROOT_FILE, SECRET_KEY, node_id};
use crate::settings::{self, Settings};
use std::collections::BTreeMap;
use std::path::Path;
use std::{fs, io};
use stead_auth::keyring;
use stead_backup::{Missing, Repository, Snapshot, Totals};
use stead_log::SegmentOptions;
use stead_module::codes;
use stead_module::text::count;
use stead_module::{Failure, Registry};
use stead_runtime::Mirror;
use tokio::task::block_in_place;
use toml_edit::{DocumentMut, Item};

/// Files that a backup includes, and their names after a restore.
const FILES: [(&str, &str); 5] = [
    (keyring::FILE, keyring::FILE),
    (SECRET_KEY, SECRET_KEY),
    (ROOT_FILE, ROOT_FILE),
    (config::COPY, config::COPY),
    (settings::FILE, "stead.toml.original"),
];

/// Reads the key and settings files for a backup.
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
        let (copied, _) =
            run(&repository, &snapshot, &self.data, &registry, Options::default(), &|_| {}).await?;
        Ok(copied)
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
#[derive(Clone, Copy, Default)]
pub struct Options {
    /// Finishes even if data is missing.
    pub allow_incomplete: bool,
    /// Makes the new cluster a [drill](stead_module::drill).
    pub drill: bool,
}

/// Restores `snapshot` into `data`. No node starts on the directory until this has succeeded.
///
/// The snapshot lists its own roots, so the data of modules that `registry` lacks is restored too.
pub async fn run(
    repository: &Repository,
    snapshot: &Snapshot,
    data: &Path,
    registry: &Registry,
    Options { allow_incomplete, drill }: Options,
    progress: &(dyn Fn(Totals) + Sync),
) -> Result<(Totals, Missing), Failure> {
    if !allow_incomplete {
        require_complete(&block_in_place(|| repository.find_missing(snapshot).map_err(Failure::from))?)?;
    }
    let schema = Schema::new(registry)?;
    let (prepared, prepared_text) = schema.read_file(data)?;
    let prepared = Settings::read(&prepared).map_err(|why| Failure::new(codes::SETTINGS, why))?;
    let original = snapshot.files.get(settings::FILE).map_or("", String::as_str);
    let merge = |shared: &str| {
        merge_settings(&schema, &prepared_text, original, shared).map_err(|error| {
            Failure::new(codes::SETTINGS, format!("cannot merge the settings: {}", error.message()))
        })
    };
    let write = |name: &str, text: &str| {
        let path = data.join(name);
        directory::write_private(&Mirror::NONE, &path, text.as_bytes())
            .map_err(|error| Failure::io(format_args!("cannot write {}", path.display()), &error))
    };
    let settings = merge("")?;
    binding::check(data, &prepared.storage.blocks).map_err(|failure| {
        failure.next("list only new, empty directories in storage.blocks; they may be on the same disks")
    })?;
    let directory = Directory::begin_restore(data)?;
    let mut binding = Binding::acquire(data, &prepared.storage.blocks)?;
    let saved = FILES.iter().filter_map(|(name, restored)| Some((*restored, snapshot.files.get(*name)?)));
    for (name, text) in saved.chain([(settings::FILE, &settings)]) {
        write(name, text)?;
    }

    write(stead_module::stores::REWOUND_FILE, "")?;
    write(stead_module::stores::RESTORED_FILE, &snapshot.position().to_string())?;
    for (tenant, position) in
        snapshot.positions().filter(|(tenant, _)| !matches!(tenant.as_str(), "main" | "system"))
    {
        let own = stead_module::tenants::directory(data, tenant);
        let position = position.to_string();
        fs::create_dir_all(&own)
            .and_then(|()| {
                directory::write_private(
                    &Mirror::NONE,
                    &own.join(stead_module::stores::RESTORED_FILE),
                    position.as_bytes(),
                )
            })
            .map_err(|error| Failure::io(own.display(), &error))?;
    }
    let live = Live::load(data, registry, &[])?;
    let settings = live.initial();
    let ambient = Ambient::new(&directory, settings);
    let store = open_store(data, settings, &ambient, false).await?;
    binding.advance(directory.mirror(), false)?;
    let rotate_bytes = settings.storage.segment_mib << 20;
    let (copied, missing) = block_in_place(|| {
        repository.restore_log(snapshot, &data.join("log"), SegmentOptions { rotate_bytes })?;
        repository.restore_blocks(snapshot, &store, progress)
    })?;
    if !allow_incomplete {
        require_complete(&missing)?;
    }
    // Building the views proves that this release understands the log.
    let node = node_id(&directory.node_key(&ambient.rng)?);
    let shared = {
        let (_engine, views, _) = open_engine(data, settings, &ambient, &node, store, registry).await?;
        let shared = views.config().and_then(|config| config.now());
        shared.map_err(|error| crate::opening::engine_failure(data, &error))?
    };
    if let Some(shared) = shared {
        write(settings::FILE, &merge(&shared.document)?)?;
    }
    if drill {
        write(stead_module::drill::FILE, "")?;
    }
    directory.finish_restore()?;
    Ok((copied, missing))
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
