//! Finds the mounted disks of a pool, the newest register on them, and their copies. It changes nothing, and blocks.

use super::copies::copies_on;
use super::member::{Member, STALL_LIMIT};
use super::register::{Entry, Label, Register, newer_owner};
use super::replicas::{Replica, Role};
use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use stead_module::{Failure, codes};
use stead_runtime::owner::Owner;

pub(super) struct Survey {
    pub register: Register,
    /// The labels of the register's disks that are mounted, by their paths.
    pub mounted: BTreeMap<PathBuf, Label>,
    /// The generation of the register that the search began with.
    first_generation: u64,
}

/// An unreadable disk counts as missing. The node's probe reports the reason.
pub(super) fn label_at(path: &Path) -> Option<Label> {
    let disk = path.to_owned();
    Owner::new(STALL_LIMIT).run(move || Label::read(&disk)).ok().flatten()
}

impl Survey {
    /// Follows the labels to the newest register that `is_successor` accepts. `named` is a disk that may have a new path.
    pub fn search(
        mut register: Register,
        named: Option<(&Path, &Label)>,
        is_successor: impl Fn(&Register) -> bool,
    ) -> Self {
        let first_generation = register.generation;
        let mut labels = BTreeMap::new();
        loop {
            if let Some((path, label)) = named {
                register.move_disk(&label.id, path);
            }
            for entry in &register.disks {
                labels.entry(entry.path.clone()).or_insert_with(|| label_at(&entry.path));
            }
            let found = || labels.iter().filter_map(|(path, label)| Some((path, label.as_ref()?)));

            // Disks that are mounted by device name exchange their mount points.
            for (path, label) in found() {
                let is_in_place =
                    |entry: &Entry| found().any(|(path, label)| *path == entry.path && label.id == entry.id);
                if !register.entry(&label.id).is_some_and(is_in_place) {
                    register.move_disk(&label.id, path);
                }
            }

            let mounted: BTreeMap<_, _> = found()
                .filter(|(path, label)| register.entry(&label.id).is_some_and(|entry| entry.path == **path))
                .map(|(path, label)| (path.clone(), label.clone()))
                .collect();
            let mut registers = mounted.values().map(|label| &label.register);
            match registers.find(|other| other.is_newer_than(&register) && is_successor(other)) {
                Some(newer) => register = newer.clone(),
                None => return Self { register, mounted, first_generation },
            }
        }
    }

    /// Surveys the pool of a data directory, if it has one. Fails if another directory owns the disks.
    pub fn of_directory(data: &Path, read_only: bool) -> Result<Option<Self>, Failure> {
        let Some(own) = Register::read(data)? else {
            return Ok(None);
        };
        let survey = Self::search(own.clone(), None, |other| own.has_same_owner(other));
        if let Some(path) = survey.disk_beyond(survey.register.generation) {
            if !own.is_missed_by(&survey.mounted[path].register) {
                return Err(newer_owner(&path.display()));
            }

            let message = format!(
                "a recovery has taken over {}, but may have missed writes that are in {}",
                path.display(),
                data.display()
            );
            return Err(Failure::new(codes::DISK_OWNER, message).next(
                "keep this directory; `stead disk claim` continues with it, and leaves that disk unchanged and unused",
            ));
        }

        if survey.is_copy(data) && !read_only && !survey.register.disks.is_empty() {
            survey.require_current(data)?;
            let message = format!("{} is a copy of the data directory that owns the disks", data.display());
            return Err(Failure::new(codes::DISK_OWNER, message).next(
                "start the original; if you moved it while the node was stopped, run `stead disk claim`",
            ));
        }
        Ok(Some(survey))
    }

    fn disk_beyond(&self, generation: u64) -> Option<&PathBuf> {
        self.mounted.iter().find(|(_, label)| label.register.generation > generation).map(|(path, _)| path)
    }

    pub fn is_copy(&self, data: &Path) -> bool {
        data.metadata().is_ok_and(|metadata| metadata.ino() != self.register.inode)
    }

    /// Whether the disks are newer than the register that the search began with.
    pub fn is_rolled_back(&self) -> bool {
        self.register.generation > self.first_generation
    }

    /// Fails if the data directory was rolled back. Its GC would delete the newer blocks.
    pub fn require_current(&self, data: &Path) -> Result<(), Failure> {
        match self.is_rolled_back() {
            true => Err(newer_owner(
                &self.disk_beyond(self.first_generation).map_or(data, PathBuf::as_path).display(),
            )),
            false => Ok(()),
        }
    }

    /// The disks that are not mounted.
    pub fn missing(&self) -> impl Iterator<Item = &Entry> {
        self.register.disks.iter().filter(|entry| !self.mounted.contains_key(&entry.path))
    }

    /// The copies on the mounted disks, except those of another history.
    pub fn copies(&self) -> Vec<Replica> {
        let mut copies = Vec::new();
        for (path, label) in &self.mounted {
            let entry = self.register.entry(&label.id);
            let Some(entry) = entry.filter(|_| self.register.check_owner(path, label).is_ok()) else {
                continue;
            };

            for mut copy in copies_on(&Member::new(&label.id, path), entry.is_current.then_some(entry)) {
                if self.register.position.is_none() {
                    // An earlier release ran last, and has changed the files without their manifest.
                    copy.manifest = None;
                }
                if copy.manifest.as_ref().is_some_and(|manifest| manifest.position < entry.position) {
                    copy.role = Role::Outdated;
                }
                copies.push(copy);
            }
        }
        copies
    }
}
