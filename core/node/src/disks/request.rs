//! Validates a change of disks before anything is written.

use super::Disks;
use super::member::{Member, STALL_LIMIT, domains};
use super::register::{BLOCKS, Label, ROOT};
use rustix::fs::{Access, access};
use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use stead_block::MAX_PARITY;
use stead_client::wire::ChangeDisks;
use stead_module::{Failure, codes};
use stead_runtime::Rng;
use stead_runtime::device;
use stead_runtime::owner::Owner;

/// The parity of a new pool.
pub(crate) const DEFAULT_PARITY: u8 = 1;
const MAX_DISKS: usize = 64;
const UNUSABLE_PATH: &str = "name a mounted directory that the node's user can write to; the systemd service \
                             needs it below /mnt/stead, or in --writable";
const UNKNOWN_FILES: &str = "if `stead doctor` finds no lost blocks and no other node needs the disk, delete \
                             stead-disk on it and repeat the command";

pub(super) struct Change {
    pub add: Vec<Addition>,
    pub remove: Option<Arc<Member>>,
    /// Whether the disk to remove could not be read when the change was validated. The checks rely on that answer.
    pub is_offline: bool,
    /// A directory on the system disk to remove, which has no blocks.
    pub remove_directory: Option<PathBuf>,
    pub parity: u8,
    pub previous_parity: u8,
    pub force: bool,
}

/// A new disk, or one that is or was in the pool.
pub(super) struct Addition {
    pub id: String,
    pub path: PathBuf,
    pub needs_label: bool,
    devices: BTreeSet<String>,
}

pub(super) fn random_id() -> String {
    hex::encode(Rng::system().bytes::<16>())
}

fn refuse(message: impl Into<String>) -> Failure {
    Failure::new(codes::INVALID, message).next("`stead disk status` shows the disks of this node")
}

impl Disks {
    pub(super) fn validate(&self, request: &ChangeDisks) -> Result<Change, Failure> {
        let members = self.members();
        let register = self.register.lock().clone();
        let is_new_pool = members.is_empty() && register.system_directories.is_empty();
        let current_parity = if is_new_pool { DEFAULT_PARITY } else { register.parity };
        let parity = request.parity.unwrap_or(current_parity);
        if parity > MAX_PARITY {
            return Err(refuse(format!("the parity must be between 0 and {MAX_PARITY}")));
        }

        let mut remove = None;
        let mut remove_directory = None;
        if let Some(given) = &request.remove {
            let path = self.registered_path(given);
            remove = members.iter().find(|member| member.path == path).cloned();
            remove_directory = Some(path).filter(|path| register.system_directories.contains(path));
            // An earlier run of the command may have forgotten the disk.
            let is_forgotten = register.forgotten.as_deref() == Some(Path::new(given));
            if remove.is_none() && remove_directory.is_none() && !is_forgotten {
                return Err(refuse(format!("{given} was not added with `stead disk add`")));
            }
        }

        let mut kept = members;
        kept.retain(|member| remove.as_ref().is_none_or(|old| old.id != member.id));
        if kept.len() + request.add.len() > MAX_DISKS {
            return Err(refuse(format!("a node can have at most {MAX_DISKS} disks")));
        }
        if !self.is_active() && request.add.is_empty() {
            return Err(refuse("this node has no added disks").next("add one with `stead disk add PATH`"));
        }

        let add = self.additions(request, &kept)?;
        // Repeating an interrupted `replace PATH PATH` finds the new disk there.
        let remove = remove.filter(|old| add.iter().all(|new| new.id != old.id));
        let mut devices = vec![self.system_devices()];
        kept.retain(|member| add.iter().all(|new| new.id != member.id));
        devices.extend(kept.iter().map(|member| member.live.lock().devices.clone()));
        let is_bare = |new: &&Addition| {
            remove.as_ref().is_some_and(|old| old.path == new.path)
                && new.needs_label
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

        Ok(Change {
            add,
            is_offline: remove.as_ref().is_some_and(|old| old.disk().is_none() || old.owner.is_stalled()),
            remove,
            remove_directory,
            parity,
            previous_parity: register.parity,
            force: request.force,
        })
    }

    fn additions(&self, request: &ChangeDisks, kept: &[Arc<Member>]) -> Result<Vec<Addition>, Failure> {
        let mut additions: Vec<Addition> = Vec::new();
        for path in &request.add {
            let new = self.addition(Path::new(path), request.force)?;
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

    /// Resolves links only in an unknown path, because the disk may be missing or stalled.
    fn registered_path(&self, given: &str) -> PathBuf {
        let given = PathBuf::from(given);
        let is_member = self.members().iter().any(|member| member.path == given);
        if is_member || self.register.lock().system_directories.contains(&given) {
            return given;
        }

        let path = given.clone();
        Owner::new(STALL_LIMIT).run(move || path.canonicalize()).unwrap_or(given)
    }

    fn addition(&self, given: &Path, force: bool) -> Result<Addition, Failure> {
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
        // A new label gives up the writes that a recovery has missed.
        let is_overruled = force && label.as_ref().is_some_and(|label| register.is_ahead(label));
        if let Some(label) = &label {
            if label.register.pool != register.pool {
                return Err(refuse(format!("{shown} holds the data of another node")).next(format!(
                    "recover that node with `stead up --from-disk {shown}`; to discard its data, delete {ROOT} on the disk"
                )));
            }
            if !is_overruled {
                register.check_owner(&path, label)?;
            }
        }
        Ok(Addition {
            needs_label: label.is_none() || is_overruled,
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
