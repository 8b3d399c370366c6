//! One directory of `storage.blocks`: its content, and its conversion to a disk of the pool.

use super::record::read_json;
use super::slot_of;
use crate::directory::binding;
use crate::disks::member::STALL_LIMIT;
use crate::disks::register::{BLOCKS, COPIES, Entry, Label, ROOT, Register};
use serde::Deserialize;
use std::ffi::OsString;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use stead_module::{Failure, codes};
use stead_runtime::owner::Owner;
use stead_runtime::{Mirror, durable};

/// The file with the [`Marker`].
const MARKER: &str = "stead-blocks.json";

/// Identifies a directory of an earlier release, which has its packs at the top.
#[derive(Clone, Deserialize)]
pub(super) struct Marker {
    pub store: String,
    pub slot: u8,
}

/// The content of a directory. A bare mount point has neither a marker nor a label.
#[derive(Clone, Default)]
pub(super) struct Found {
    /// The path as the operator wrote it.
    pub named: PathBuf,
    /// The canonical path, if the directory exists.
    pub path: PathBuf,
    /// False after an I/O error or a stall. A directory that does not exist counts as empty.
    pub is_readable: bool,
    pub marker: Option<Marker>,
    pub label: Option<Label>,
    pub has_packs: bool,
}

impl Found {
    pub fn inspect(named: &Path) -> Self {
        let unknown = Self { named: named.to_owned(), path: named.to_owned(), ..Self::default() };
        let mut found = unknown.clone();
        let read = Owner::new(STALL_LIMIT).run(move || {
            if fs::exists(&found.named)? {
                found.path = found.named.canonicalize()?;
                found.marker = read_json(&found.path.join(MARKER))?;
                // A label without a pool is from a first `disk add` that was interrupted before it stored anything.
                found.label = Label::read(&found.path)?.filter(|label| !label.register.pool.is_empty());
                found.has_packs = !pack_files(&found.path)?.is_empty();
            }
            Ok(Self { is_readable: true, ..found })
        });

        read.unwrap_or_else(|error| {
            tracing::warn!(path = %named.display(), %error, "cannot read a block directory");
            unknown
        })
    }

    /// The register's entry for the disk that is mounted here, whatever its path there.
    pub fn entry<'a>(&self, register: &'a Register) -> Option<&'a Entry> {
        register.disks.iter().find(|entry| match (&self.label, &self.marker) {
            (Some(label), _) => label.id == entry.id,
            (None, Some(marker)) => slot_of(entry) == Some(marker.slot),
            (None, None) => false,
        })
    }

    /// Makes it the disk `id` of the pool. It copies no data, and can be repeated after an interruption.
    pub fn convert(&self, id: String, register: &Register) -> Result<(), Failure> {
        let label = Label { id, register: register.clone() };
        let converted = self.convert_to(&label).or_else(|error| {
            if error.kind() != io::ErrorKind::StorageFull {
                return Err(error);
            }

            // The label replaces the owner record, so it may take its space.
            binding::release(&self.path)?;
            self.convert_to(&label)
        });

        let path = self.path.display();
        converted.map_err(|error| {
            let failure = Failure::io(format_args!("cannot migrate {path} to the disk pool"), &error);
            match error.kind() {
                io::ErrorKind::ReadOnlyFilesystem => Failure::new(codes::READ_ONLY, failure.message),
                _ => failure,
            }
        })?;
        tracing::info!(%path, "migrated a directory of storage.blocks to the disk pool");
        Ok(())
    }

    fn convert_to(&self, label: &Label) -> io::Result<()> {
        // Earlier releases hold this lock while they run.
        let directory = File::open(&self.path)?;
        directory.try_lock()?;

        let root = self.path.join(ROOT);
        let packs = root.join(BLOCKS);
        durable::create_dir_all(&root.join(COPIES), 0o700, 2)?;
        durable::create_dir_all(&packs, 0o700, 1)?;

        for name in pack_files(&self.path)? {
            let target = packs.join(&name);
            if fs::exists(&target)? {
                return Err(io::Error::other(format!("{} already exists", target.display())));
            }
            fs::rename(self.path.join(&name), target)?;
        }
        durable::sync_dir(&packs)?;
        directory.sync_all()?;

        // The pool opens the disk as soon as it has a label, so that comes after the packs.
        if self.label.is_none() {
            label.write(&self.path)?;
        }
        binding::release(&self.path)?;
        durable::remove_if_present(&Mirror::NONE, &self.path.join(MARKER))?;
        directory.sync_all()
    }
}

/// The names of the packs and their dead lists, highest number first. A disk that is opened after only some were moved
/// then creates no pack with the number of one that is still to come.
fn pack_files(directory: &Path) -> io::Result<Vec<OsString>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(directory)? {
        let name = entry?.file_name();
        if let Some((number, "pack" | "dead" | "gone")) = name.to_str().and_then(|name| name.split_once('.'))
            && let Ok(number) = number.parse::<u32>()
        {
            files.push((number, name));
        }
    }

    files.sort_unstable();
    Ok(files.into_iter().rev().map(|(_, name)| name).collect())
}
