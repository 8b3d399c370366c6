//! Gives the disks of a stopped node to another data directory.

use super::member::{Member, STALL_LIMIT};
use super::register::{BLOCKS, Entry, Label, OUTDATED, ROOT, Register, copy_path};
use crate::directory::{self, Directory};
use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use stead_module::{Failure, codes};
use stead_runtime::Mirror;
use stead_runtime::owner::Owner;
use stead_runtime::{durable, mirror};

/// The mounted disks of a pool, locked, and the latest register on them.
struct Found {
    register: Register,
    locked: Vec<(String, File)>,
}

impl Found {
    /// `moved` is the id of a disk that may have a new path.
    fn search(mut register: Register, moved: Option<(&str, &Path)>) -> Result<Self, Failure> {
        let locate = |register: &mut Register| {
            if let Some((id, path)) = moved {
                register.move_disk(id, path);
            }
            register.follow_swaps();
        };
        locate(&mut register);
        let mut locked = Vec::new();
        let mut tried = Vec::new();
        loop {
            let Some(entry) = register.disks.iter().find(|entry| !tried.contains(&entry.id)) else {
                return Ok(Self { register, locked });
            };
            tried.push(entry.id.clone());
            let member = Member::new(&entry.id, &entry.path);
            let opened = member.run(|disk| File::open(disk.join(ROOT).join(BLOCKS)));
            // An unreadable disk counts as missing.
            let (Ok(Some((label, _))), Ok(packs)) = (member.inspect(), opened) else {
                continue;
            };
            packs.try_lock().map_err(|error| {
                Failure::new(codes::LOCKED, format!("{} is in use: {error}", member.path.display()))
                    .next("stop the node that uses it")
            })?;
            locked.push((label.id, packs));
            if label.register.revision > register.revision {
                register = label.register;
                locate(&mut register);
            }
        }
    }

    fn disks(&self, mounted: bool) -> impl Iterator<Item = &Entry> {
        let disks = self.register.disks.iter();
        disks.filter(move |entry| self.locked.iter().any(|(id, _)| *id == entry.id) == mounted)
    }

    /// The disk with the latest copy of the data directory, that copy, and whether it has every acknowledged write.
    fn latest_copy(&self) -> Option<(PathBuf, PathBuf, bool)> {
        // The disks that are missing could have outlived these, and then only they would know of later writes.
        let is_certain = self.disks(false).count() < self.register.parity.into();
        let copies = self.disks(true).flat_map(|entry| {
            let copy = copy_path(&entry.path, entry.copy);
            [(false, entry, copy.with_extension(OUTDATED)), (entry.is_current, entry, copy)]
        });
        let existing = copies.filter(|(.., copy)| copy.is_dir());
        let (is_current, entry, copy) =
            existing.max_by_key(|(is_current, entry, _)| (*is_current, entry.copy))?;
        Some((entry.path.clone(), copy, is_current && is_certain))
    }

    fn give_to(&mut self, data: &Path) -> io::Result<()> {
        self.register.take_over(data)?;
        for entry in self.disks(true) {
            let label = Label { id: entry.id.clone(), register: self.register.clone() };
            if let Err(error) = label.write(&entry.path) {
                tracing::warn!(path = %entry.path.display(), %error, "cannot update the label of a disk");
            }
        }
        Ok(())
    }
}

/// Rebuilds a lost data directory from the disks that were added with `stead disk add`, and returns the disk that it
/// was copied from. `disk` is any one of them, and `data` must be new or empty. Blocking.
///
/// With `force`, it accepts a copy that may lack the latest writes.
pub fn recover(data: &Path, disk: &Path, force: bool) -> Result<PathBuf, Failure> {
    let path = disk.to_owned();
    let read = Owner::new(STALL_LIMIT).run(move || Ok((Label::read(&path)?, path.canonicalize()?)));
    let (label, disk) =
        read.map_err(|error| Failure::io(format_args!("cannot read {}", disk.display()), &error))?;
    let label = label.ok_or_else(|| {
        Failure::new(codes::NO_DIRECTORY, format!("{} is not a disk of a Stead node", disk.display()))
            .next("mount the node's disks at their previous paths, and name one of them")
    })?;
    let mut found = Found::search(label.register, Some((&label.id, &disk)))?;
    let missing: Vec<_> = found.disks(false).map(|entry| entry.path.display().to_string()).collect();
    let refuse = |problem: &str| match missing.is_empty() {
        true => Failure::new(codes::CONFLICT, problem),
        false => Failure::new(codes::CONFLICT, format!("{problem}; not mounted: {}", missing.join(", "))),
    };
    let (source, copy, is_current) = found.latest_copy().ok_or_else(|| {
        refuse("no disk has a copy of the log")
            .next("mount all disks at their previous paths, or restore a backup")
    })?;
    if !is_current && !force {
        return Err(refuse("the copy of the log may lack the latest writes")
            .next("mount all disks at their previous paths; if they are lost, run `stead disk recover --force DISK`"));
    }
    let directory = Directory::begin_restore(data)?;
    let mut fill = || {
        copy_files(&copy, data)?;
        if !is_current {
            directory::write_private(&Mirror::NONE, &data.join(stead_module::stores::REWOUND_FILE), b"")?;
        }
        found.give_to(data)
    };
    fill().map_err(|error| {
        Failure::io(format_args!("cannot copy {} to {}", copy.display(), data.display()), &error)
    })?;
    directory.finish_restore()?;
    Ok(source)
}

fn copy_files(from: &Path, data: &Path) -> io::Result<()> {
    for name in mirror::essential_files(from)? {
        let source = from.join(&name);
        let target = data.join(&name);
        if source.is_dir() {
            DirBuilder::new().recursive(true).mode(0o700).create(&target)?;
            durable::sync_parent(&target)?;
            continue;
        }
        // The operator has prepared settings for the new system.
        if name == Path::new(crate::settings::FILE) && fs::exists(&target)? {
            continue;
        }
        durable::replace_with(&Mirror::NONE, &target, durable::PRIVATE, |file| {
            io::copy(&mut File::open(source)?, file).map(drop)
        })?;
    }
    Ok(())
}

/// Makes a moved or copied data directory the owner of its pool, and returns the disks.
pub(super) fn claim(data: &Path) -> Result<Vec<PathBuf>, Failure> {
    let Some(register) = Register::read(data)? else {
        return Ok(Vec::new());
    };
    let generation = register.generation;
    let mut found = Found::search(register, None)?;
    // A copy that was made while the node ran has the current generation, but not the latest writes.
    let may_be_older = found.register.running || found.register.generation > generation;
    if may_be_older && found.latest_copy().is_some_and(|(.., is_current)| is_current) {
        return Err(Failure::new(
            codes::DISK_OWNER,
            "the disks may have a newer copy of this data directory",
        )
        .next("run `stead up --from-disk DISK` with an empty data directory, which loses no writes"));
    }
    found.give_to(data).map_err(|error| Failure::io(data.display(), &error))?;
    Ok(found.disks(true).map(|entry| entry.path.clone()).collect())
}
