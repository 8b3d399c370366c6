//! Validates a change of disks before anything is written.

use super::Disks;
use super::member::{Member, STALL_LIMIT, domains};
use super::register::{BLOCKS, Label, ROOT};
use rustix::fs::{Access, access};
use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use stead_block::DirectoryState;
use stead_block::{MAX_PARITY, Pool};
use stead_client::wire::ChangeDisks;
use stead_module::{Failure, codes};
use stead_runtime::Rng;
use stead_runtime::device;
use stead_runtime::owner::Owner;

const MAX_DISKS: usize = 64;
const UNUSABLE_PATH: &str = "name a mounted directory that the node's user can write to; the systemd service \
                             needs it below /mnt/stead, or in --writable";
const UNKNOWN_FILES: &str = "if `stead doctor` finds no lost blocks and no other node needs the disk, delete \
                             stead-disk on it and repeat the command";

pub(super) struct Change {
    pub add: Vec<Addition>,
    pub remove: Option<Arc<Member>>,
    pub parity: u8,
}

/// A new disk, or one that is or was in the pool.
pub(super) struct Addition {
    pub id: String,
    pub path: PathBuf,
    pub is_new: bool,
    devices: BTreeSet<String>,
}

pub(super) fn random_id() -> String {
    hex::encode(Rng::system().bytes::<16>())
}

fn refuse(message: impl Into<String>) -> Failure {
    Failure::new(codes::INVALID, message).next("`stead disk status` shows the disks of this node")
}

impl Disks {
    pub(super) fn validate(&self, pool: &Pool, request: &ChangeDisks) -> Result<Change, Failure> {
        let members = self.members();
        let current_parity = if members.is_empty() { 1 } else { self.register.lock().parity };
        let parity = request.parity.unwrap_or(current_parity);
        if parity > MAX_PARITY {
            return Err(refuse(format!("the parity must be between 0 and {MAX_PARITY}")));
        }
        let remove = request.remove.as_deref().map(|path| self.member_at(path)).transpose()?.flatten();
        let mut kept = members;
        kept.retain(|member| remove.as_ref().is_none_or(|old| old.id != member.id));
        if kept.len() + request.add.len() > MAX_DISKS {
            return Err(refuse(format!("a node can have at most {MAX_DISKS} disks")));
        }
        if !self.is_active() && request.add.is_empty() {
            return Err(refuse("this node has no added disks").next("add one with `stead disk add PATH`"));
        }
        let add = self.additions(&request.add, &kept)?;
        // Repeating an interrupted `replace PATH PATH` finds the new disk there.
        let remove = remove.filter(|old| add.iter().all(|new| new.id != old.id));
        let mut devices = vec![self.system_devices()];
        kept.retain(|member| add.iter().all(|new| new.id != member.id));
        devices.extend(kept.iter().map(|member| member.live.lock().devices.clone()));
        let is_bare = |new: &&Addition| {
            remove.as_ref().is_some_and(|old| old.path == new.path)
                && new.is_new
                && !new.devices.is_disjoint(&devices[0])
        };
        if let Some(new) = add.iter().find(is_bare) {
            return Err(refuse(format!("{} is on the system disk", new.path.display()))
                .next("mount the new disk first"));
        }
        devices.extend(add.iter().map(|new| new.devices.clone()));
        let physical = BTreeSet::from_iter(domains(&devices)).len();
        if physical <= parity.into() && (request.parity.is_some() || remove.is_some()) {
            let message = format!(
                "parity {parity} needs {} physical disks, and this node would have {physical}",
                parity + 1
            );
            return Err(refuse(message).next("add a disk first, or choose a lower --parity"));
        }
        self.check_migration(pool, &devices)?;
        Ok(Change { add, remove, parity })
    }

    fn additions(&self, paths: &[String], kept: &[Arc<Member>]) -> Result<Vec<Addition>, Failure> {
        let mut additions: Vec<Addition> = Vec::new();
        for path in paths {
            let new = self.addition(Path::new(path))?;
            let is_repeated = additions.iter().any(|other| other.path == new.path || other.id == new.id);
            let known = kept.iter().find(|member| member.id == new.id);
            if is_repeated || known.is_some_and(|member| member.path != new.path && member.disk().is_some()) {
                return Err(refuse(format!("{path} is listed twice, or is a copy of another disk")));
            }
            if kept.iter().any(|member| member.path == new.path && member.id != new.id) {
                return Err(
                    refuse(format!("the disk that belongs at {path} is not mounted")).next(format!(
                        "mount it, or restart the node if two disks were swapped; for a new disk, run `stead disk replace {path} {path}`"
                    )),
                );
            }
            additions.push(new);
        }
        Ok(additions)
    }

    /// The pool takes over all blocks in `storage.blocks`, so it needs those disks.
    fn check_migration(&self, pool: &Pool, devices: &[BTreeSet<String>]) -> Result<(), Failure> {
        let directories = pool.system_packs().directories();
        for (path, own) in self.own_devices.get().into_iter().flatten().filter(|_| !self.is_active()) {
            let is_in_use =
                directories.iter().any(|known| known.path == *path && known.state == DirectoryState::InUse);
            if is_in_use && devices.iter().all(|added| added.is_disjoint(own)) {
                return Err(refuse(format!(
                    "{} is in storage.blocks, but would not be protected",
                    path.display()
                ))
                .next("name all directories of storage.blocks in the same `stead disk add`"));
            }
        }
        Ok(())
    }

    /// Returns `None` for a disk that an earlier run of the command has forgotten.
    fn member_at(&self, path: &str) -> Result<Option<Arc<Member>>, Failure> {
        let find = |path: &Path| self.members().into_iter().find(|member| member.path == path);
        let given = PathBuf::from(path);
        let found =
            find(&given).or_else(|| find(&Owner::new(STALL_LIMIT).run(move || given.canonicalize()).ok()?));
        if found.is_none() && self.register.lock().forgotten.as_deref() != Some(Path::new(path)) {
            return Err(refuse(format!("{path} was not added with `stead disk add`")));
        }
        Ok(found)
    }

    fn addition(&self, given: &Path) -> Result<Addition, Failure> {
        let shown = given.display();
        let path = given.to_owned();
        let data = self.data.clone();
        let examined = Owner::new(STALL_LIMIT).run(move || examine(&path, &data));
        let (path, label, devices) = examined.map_err(|error| {
            let next = match error.kind() {
                io::ErrorKind::InvalidData => UNKNOWN_FILES,
                _ => UNUSABLE_PATH,
            };
            refuse(format!("cannot add {shown}: {error}")).next(next)
        })?;
        let register = self.register.lock().clone();
        // A label without a pool is from a first `disk add` that was interrupted before it stored anything.
        let label = label.filter(|label| !label.register.pool.is_empty());
        if let Some(label) = &label {
            if label.register.pool != register.pool {
                return Err(refuse(format!("{shown} holds the data of another node")).next(format!(
                    "recover that node with `stead up --from-disk {shown}`; to discard its data, delete {ROOT} on the disk"
                )));
            }
            register.check_owner(&path, label)?;
        }
        Ok(Addition {
            is_new: label.is_none(),
            id: label.map_or_else(random_id, |label| label.id),
            path,
            devices,
        })
    }
}

fn examine(path: &Path, data: &Path) -> io::Result<(PathBuf, Option<Label>, BTreeSet<String>)> {
    let require = |holds: bool, problem: &str| holds.then_some(()).ok_or_else(|| io::Error::other(problem));
    require(path.is_absolute(), "the path is not absolute")?;
    let path = path.canonicalize()?;
    require(path.is_dir(), "it is not a directory")?;
    require(path.to_str().is_some_and(|text| !text.contains(char::is_control)), "its name is not printable")?;
    let is_nested = path.starts_with(data.canonicalize()?) || path.iter().any(|part| part == ROOT);
    require(!is_nested, "it is inside the data directory or another disk's files")?;
    access(&path, Access::WRITE_OK)?;
    let label = Label::read(&path)?;
    let has_packs = path.join(ROOT).join(BLOCKS).read_dir().is_ok_and(|mut packs| packs.next().is_some());
    let is_labelled = label.as_ref().is_some_and(|label| !label.register.pool.is_empty());
    if has_packs && !is_labelled {
        return Err(io::Error::new(io::ErrorKind::InvalidData, "stead-disk has blocks, but no label"));
    }
    let devices = device::physical(&path)?;
    Ok((path, label, devices))
}
