//! Gives the disks of a stopped node to another data directory.

use super::member::{Member, STALL_LIMIT};
use super::register::{BLOCKS, Label, ROOT, Register};
use super::replicas::{self, Comparison, Replica, Role, number_in_name};
use super::survey::{Survey, label_at};
use crate::directory::{self, Directory};
use std::fs::{self, File};
use std::io;
use std::ops::ControlFlow;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use stead_event::{Position, Timestamp};
use stead_module::{Failure, codes};
use stead_runtime::owner::Owner;

/// The most directories beside the named disk that are searched for other disks.
const MAX_NEIGHBOURS: usize = 1000;

/// The result of [`recover`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Recovered {
    /// The disk with the newest copy.
    pub disk: PathBuf,
    /// The time of the last event. `None` if no event is readable.
    pub last_event: Option<Timestamp>,
    /// The reason why later writes may be missing, which `force` has overridden.
    pub doubt: Option<String>,
}

/// Rebuilds a lost data directory from the disks that were added with `stead disk add`. `disk` is any one of them, and
/// `data` must be new or empty. Blocking.
///
/// With `force`, it accepts a copy that may be outdated or damaged.
pub fn recover(data: &Path, disk: &Path, force: bool) -> Result<Recovered, Failure> {
    let path = disk.to_owned();
    let read = Owner::new(STALL_LIMIT).run(move || Ok((Label::read(&path)?, path.canonicalize()?)));
    let (label, disk) =
        read.map_err(|error| Failure::io(format_args!("cannot read {}", disk.display()), &error))?;
    let label = label.ok_or_else(|| {
        Failure::new(codes::NO_DIRECTORY, format!("{} is not a disk of a Stead node", disk.display()))
            .next("mount the node's disks at their previous paths, and name one of them")
    })?;

    // If the named disk has writes that an earlier recovery missed, the operator is asking for those.
    let is_successor = |other: &Register| other.pool == label.register.pool && !other.is_ahead(&label);
    let first = neighbours(&disk).filter(is_successor).fold(label.register.clone(), |newest, other| {
        if other.is_newer_than(&newest) { other } else { newest }
    });
    let mut survey = Survey::search(first, Some((&disk, &label)), is_successor);
    let _locks = lock(&survey)?;

    let missing: Vec<_> = survey.missing().map(|entry| entry.path.display().to_string()).collect();
    let not_mounted = (!missing.is_empty()).then(|| format!("not mounted: {}", missing.join(", ")));
    let (copies, is_current) = newest_first(survey.copies());
    let Some(newest) = copies.first() else {
        let message = ["no disk has a copy of the log".to_owned()].into_iter().chain(not_mounted);
        let next = match survey.register.parity {
            0 => "restore a backup; a pool without parity keeps the log only in the data directory",
            _ => "mount all disks at their previous paths, or restore a backup",
        };
        return Err(Failure::new(codes::CONFLICT, message.collect::<Vec<_>>().join("; ")).next(next));
    };

    let failed = |error| Failure::io(format_args!("cannot recover {}", newest.root.display()), &error);
    let comparison = Comparison::new(&copies, true).map_err(failed)?;
    let defect = match is_current {
        true => defect(&survey, newest, &comparison),
        false => Some("the node stopped updating it".to_owned()),
    };
    let is_forked = survey.mounted.values().any(|other| other.register.is_ahead(&label));
    let fork = is_forked.then(|| {
        "an earlier recovery continued without this disk, and its disks will stay unchanged and unused"
            .to_owned()
    });
    let doubts: Vec<_> = defect.iter().cloned().chain(fork).chain(not_mounted).collect();
    let doubt = (!doubts.is_empty()).then(|| doubts.join("; "));
    if let Some(doubt) = doubt.as_ref().filter(|_| !force) {
        return Err(refusal(doubt, last_event(&newest.root), missing.is_empty()));
    }

    let directory = Directory::begin_restore(data)?;
    write(&survey, &comparison, &directory, doubt.is_some()).map_err(failed)?;
    if defect.is_some() {
        survey.register.disks.iter_mut().for_each(|entry| entry.is_current = false);
    }
    give_to(&mut survey, data, defect.is_none()).map_err(failed)?;
    directory.finish_restore()?;

    let source = survey.mounted.keys().find(|path| newest.root.starts_with(path.join(ROOT)));
    Ok(Recovered { disk: source.cloned().unwrap_or(disk), last_event: last_event(data), doubt })
}

fn refusal(doubt: &str, last_event: Option<Timestamp>, are_all_mounted: bool) -> Failure {
    let time = last_event.map_or_else(|| "an unknown time".to_owned(), |time| time.to_string());
    let message =
        format!("the copy of the log may lack the latest writes: {doubt}; its last event is from {time}");
    let mount = if are_all_mounted { "" } else { "mount all disks at their previous paths; " };
    Failure::new(codes::CONFLICT, message)
        .next(format!("{mount}to accept this copy, run `stead disk recover --force DISK`"))
}

/// The registers on the disks beside `disk`. A disk that was offline does not know those that were added meanwhile.
fn neighbours(disk: &Path) -> impl Iterator<Item = Register> {
    let entries = disk.parent().and_then(|parent| fs::read_dir(parent).ok()).into_iter().flatten().flatten();
    entries.take(MAX_NEIGHBOURS).filter_map(|entry| {
        let label = label_at(&entry.path())?;
        // An image of a disk is not at the path that it has recorded.
        (label.register.entry(&label.id)?.path == entry.path()).then_some(label.register)
    })
}

fn lock(survey: &Survey) -> Result<Vec<File>, Failure> {
    let mut locks = Vec::new();
    for (path, label) in &survey.mounted {
        // No node can be using a disk whose packs cannot be opened.
        let Ok(packs) = Member::new(&label.id, path).run(|disk| File::open(disk.join(ROOT).join(BLOCKS)))
        else {
            continue;
        };
        packs.try_lock().map_err(|error| {
            Failure::new(codes::LOCKED, format!("{} is in use: {error}", path.display()))
                .next("stop the node that uses it")
        })?;
        locks.push(packs);
    }
    Ok(locks)
}

/// Sorts the copies, and returns whether one is current. Otherwise the newest takes that role.
fn newest_first(mut copies: Vec<Replica>) -> (Vec<Replica>, bool) {
    copies.sort_by_key(|copy| {
        std::cmp::Reverse((copy.role == Role::Current, copy.position(), number_in_name(&copy.root)))
    });
    let is_current = copies.first().is_some_and(|copy| copy.role == Role::Current);
    if let Some(newest) = copies.first_mut() {
        newest.role = Role::Current;
    }
    (copies, is_current)
}

/// The reason why the current copies may not be complete.
fn defect(survey: &Survey, newest: &Replica, comparison: &Comparison) -> Option<String> {
    let had_manifest = survey.register.disks.iter().any(|entry| entry.is_current && entry.position > 0);
    if had_manifest && newest.manifest.is_none() {
        return Some("its checksums are damaged or missing".to_owned());
    }

    let name = comparison.damaged.first().map(PathBuf::as_path).or_else(|| comparison.may_lack_records())?;
    Some(format!("its {} is damaged or missing", name.display()))
}

fn write(
    survey: &Survey,
    comparison: &Comparison,
    directory: &Directory,
    may_be_rewound: bool,
) -> io::Result<()> {
    let data = directory.path();
    let new = Replica::open(data.to_owned(), Owner::new(STALL_LIMIT), Role::New);
    let (mut manifest, _) = comparison.write_to(&new)?;
    manifest.position = manifest.position.max(survey.register.position.unwrap_or(0));
    directory.mirror().pause()?.resume(manifest, None);

    if may_be_rewound {
        directory::write_private(directory.mirror(), &data.join(stead_module::stores::REWOUND_FILE), b"")?;
    }
    Ok(())
}

/// Labels the mounted disks for `data`, except those that may have further writes. Returns the labelled disks.
fn give_to(survey: &mut Survey, data: &Path, was_complete: bool) -> io::Result<Vec<PathBuf>> {
    let newest = survey.mounted.values().map(|label| label.register.revision).max().unwrap_or(0);
    let register = &survey.register;
    survey.mounted.retain(|path, label| register.check_owner(path, label).is_ok());
    for entry in &mut survey.register.disks {
        entry.is_current &= survey.mounted.contains_key(&entry.path);
    }
    let compared = survey.mounted.values().map(|label| label.id.clone()).collect();
    survey.register.take_over(data, compared, newest, was_complete)?;

    for (path, label) in &survey.mounted {
        let label = Label { id: label.id.clone(), register: survey.register.clone() };
        if let Err(error) = label.write(path) {
            tracing::warn!(path = %path.display(), %error, "cannot update the label of a disk");
        }
    }
    Ok(survey.mounted.keys().cloned().collect())
}

/// The time of the last event in a replica.
fn last_event(root: &Path) -> Option<Timestamp> {
    match stead_cluster::last_wal_event(&root.join("raft")) {
        Ok(Some(time)) => return Some(time),
        Ok(None) => {}
        Err(error) => tracing::warn!(%error, "cannot read the last event of the write-ahead log"),
    }

    let log = root.join("log");
    let last = |entry: fs::DirEntry| {
        let tenant = entry.file_name().to_str()?.parse().ok()?;
        let head =
            stead_log::scan(&log, &tenant, Position::MAX, &mut |_, _| ControlFlow::Continue(())).ok()?;
        let mut time = None;
        let mut remember = |event: &stead_event::Event, _: &[u8]| {
            time = Some(event.at);
            ControlFlow::Continue(())
        };
        stead_log::scan(&log, &tenant, head.seq, &mut remember).ok()?;
        time
    };
    fs::read_dir(&log).ok()?.flatten().filter_map(last).max()
}

/// Makes a moved, copied or damaged data directory the owner of its pool, and returns the disks.
///
/// With `force`, it accepts a directory that may lack the latest writes.
pub(super) fn claim(directory: &Directory, force: bool) -> Result<Vec<PathBuf>, Failure> {
    let data = directory.path();
    let Some(own) = Register::read(data)? else {
        return Ok(Vec::new());
    };
    // If a recovery has missed writes of this directory, the operator is asking for those.
    let is_successor = |other: &Register| other.pool == own.pool && !own.is_missed_by(other);
    let mut survey = Survey::search(own.clone(), None, is_successor);
    let _locks = lock(&survey)?;

    // A copy that was made while the node ran has the current generation, but not the latest writes.
    let is_foreign = survey.is_copy(data) || !own.has_same_owner(&survey.register);
    let may_be_older = is_foreign && (survey.register.running || survey.is_rolled_back());
    let has_current_copy = survey.copies().iter().any(|copy| copy.role == Role::Current);
    if may_be_older && has_current_copy {
        return Err(Failure::new(
            codes::DISK_OWNER,
            "the disks may have a newer copy of this data directory",
        )
        .next("run `stead up --from-disk DISK` with an empty data directory, which loses no writes"));
    }

    // Without parity, the original is the only replica of the log.
    let is_owner = |path: &&PathBuf| {
        super::has_register(path) && path.metadata().is_ok_and(|found| found.ino() == survey.register.inode)
    };
    if let Some(original) = survey.register.data.as_ref().filter(is_owner)
        && survey.is_copy(data)
        && survey.register.parity == 0
    {
        let message = format!("{} still exists and owns the disks", original.display());
        return Err(Failure::new(codes::DISK_OWNER, message)
            .next("start that directory instead; if it is unusable, rename it and repeat the command"));
    }

    // Nothing can bring the directory up to date, and its GC would delete the newer blocks.
    if (may_be_older || survey.is_rolled_back()) && !has_current_copy && !force {
        let message =
            format!("{} may be older than its disks, so later objects would be lost", data.display());
        return Err(Failure::new(codes::DISK_OWNER, message).next(
            "use the newest copy of the data directory; to accept the loss, run `stead disk claim --force`",
        ));
    }

    let is_complete = replicas::repair(&survey, data, directory.mirror(), true)?;
    give_to(&mut survey, data, is_complete).map_err(|error| Failure::io(data.display(), &error))
}
