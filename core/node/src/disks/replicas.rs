//! The data directory and its copies are replicas of equal rank. A start, a scrub and a recovery compare them, and take
//! each file from a replica that has it intact. All functions block.
//!
//! The manifest with the highest position says which files exist, and has their checksums. The WAL and the journals can
//! be ahead of it. Their records have checksums of their own, so the longest intact sequence counts.

mod compare;
mod fill;
mod replica;
#[cfg(test)]
mod tests;
mod versions;

pub(super) use compare::Comparison;
pub(super) use fill::fill;
pub(super) use replica::{Replica, Role};
pub(super) use versions::{KEYS, number_in_name};

use super::survey::Survey;
use replica::Content;
use std::path::{Path, PathBuf};
use std::{fs, io};
use stead_module::{Failure, codes};
use stead_runtime::mirror::{Growth, Listed};
use stead_runtime::{Mirror, Space};

/// Repairs a locked data directory from the copies on its pool, if it has one. The copies stay unchanged.
///
/// It fails, and changes nothing, if a key is damaged in every replica, or if a missing disk may have the only intact
/// copy of a file.
pub(crate) fn repair_directory(data: &Path, mirror: &Mirror) -> Result<(), Failure> {
    let Some(survey) = Survey::of_directory(data, false)? else {
        return Ok(());
    };
    repair(&survey, data, mirror, false)?;

    if survey.is_rolled_back() {
        tracing::warn!("the data directory was rolled back, and has been brought up to date from the pool");
        survey.register.write(data).map_err(|error| Failure::io(data.display(), &error))?;
    }
    Ok(())
}

/// Returns whether the directory is now known to be complete. With `accept_loss`, it need not be.
pub(super) fn repair(
    survey: &Survey,
    data: &Path,
    mirror: &Mirror,
    accept_loss: bool,
) -> Result<bool, Failure> {
    let failed = |error| Failure::io(format_args!("cannot repair {} from its pool", data.display()), &error);
    let mut replicas = vec![Replica::original(data)];
    replicas.extend(survey.copies());

    let copies = replicas.iter().filter(|replica| replica.role == Role::Current);
    let newest_copy = copies.filter_map(Replica::position).max();
    let original = &mut replicas[0];
    let had_manifest = original.manifest.is_some();
    // An outdated manifest must not be the newest one. An earlier release changes the files without updating it.
    let is_outdated = original.position() < survey.register.position;
    if survey.register.position.is_none() || is_outdated && original.position() >= newest_copy {
        original.manifest = None;
    }

    if newest_copy.is_none() && !accept_loss {
        survey.require_current(data)?;
    }
    if replicas.len() == 1 && !had_manifest {
        return Ok(survey.register.parity == 0);
    }

    let comparison = Comparison::new(&replicas, survey.is_rolled_back()).map_err(failed)?;
    if !accept_loss {
        check_repairable(survey, data, &comparison)?;
    }
    for name in &comparison.damaged {
        tracing::error!(file = %data.join(name).display(), "no replica has a verified copy of a file");
    }

    // Restoring a missing file takes space.
    crate::ballast::release_if_full(data, &Space::new(data, 0));
    let (mut manifest, repaired) = comparison.write_to(&replicas[0]).map_err(failed)?;
    if !accept_loss {
        comparison.keep_checksums(&mut manifest);
    }
    if !repaired.is_empty() {
        super::scrub::remember_repairs(data, &repaired);
    }
    manifest.position = manifest.position.max(survey.register.position.unwrap_or(0));
    mirror.pause().map_err(failed)?.resume(manifest, None);
    Ok(comparison.damaged.is_empty() && (newest_copy.is_some() || !survey.is_rolled_back()))
}

fn check_repairable(survey: &Survey, data: &Path, comparison: &Comparison) -> Result<(), Failure> {
    let accept = "if it is lost, `stead disk claim` accepts the damage";
    if let Some(error) = &comparison.read_error {
        let message = format!("a file in {} is damaged, and its copy is unreadable: {error}", data.display());
        return Err(
            Failure::new(codes::START, message).next(format!("check that disk and start again; {accept}"))
        );
    }

    let missing = survey.missing().find(|entry| entry.is_current);
    // The vote is overwritten before the manifest, and has checksums of its own.
    let damaged =
        || comparison.damaged.iter().map(PathBuf::as_path).filter(|name| !name.ends_with("raft/vote"));
    if let Some(disk) = missing
        && let Some(name) = damaged().next().or_else(|| comparison.may_lack_records())
    {
        let file = data.join(name);
        let message =
            format!("{} is damaged, and its copy on {} is not mounted", file.display(), disk.path.display());
        return Err(
            Failure::new(codes::START, message).next(format!("mount that disk and start again; {accept}"))
        );
    }

    match damaged().find(|name| versions::is_key(name)) {
        Some(name) => {
            let message =
                format!("{} is damaged, or differs from the pool's copy", data.join(name).display());
            Err(Failure::new(codes::KEY_FILE, message).next(
                "put the file back from stead-disk/data on a pool disk, from another member or from a restored \
                 backup; `stead disk claim` starts with this one, and keeps the other versions",
            ))
        }
        None => Ok(()),
    }
}

/// The state of one replica's file while the node runs.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Checked {
    Intact,
    Repaired,
    /// No replica has it intact.
    Lost,
}

/// Verifies a file in `replica`, and repairs it from any of `replicas`. Writers pause only if it looks damaged.
/// `is_current` tells whether the replica still receives changes.
pub(super) fn check_file(
    mirror: &Mirror,
    replicas: &[Replica],
    replica: &Replica,
    (name, listed): (&Path, Listed),
    is_current: impl Fn() -> bool,
) -> io::Result<Checked> {
    let is_original = replica.role == Role::Original;
    let is_whole = Growth::of(name) == Growth::None;
    let may_be_longer = !is_whole || is_original && versions::may_be_appended_to(name);
    let is_intact = |listed: Listed| match listed.sum() {
        None => replica.is_directory(name),
        Some(_) if is_original && versions::is_editable(name, Some(listed)) => true,
        Some(sum) => {
            (may_be_longer || replica.size(name) == Some(sum.length)) && replica.begins_with(name, sum)
        }
    };
    if is_intact(listed) {
        return Ok(Checked::Intact);
    }

    // The node may have changed the file since the caller read the manifest.
    let _paused = mirror.pause()?;
    let listed = mirror.manifest().and_then(|manifest| manifest.files.get(name).copied());
    let Some(listed) = listed.filter(|listed| is_current() && !is_intact(*listed)) else {
        return Ok(Checked::Intact);
    };

    match listed.sum().map(|sum| versions::intact(replicas, name, sum)) {
        None => replica.create_directory(name)?,
        Some(Some(content)) => overwrite(replica, name, &content, is_whole)?,
        // The operator has edited it since, and the next start copies it.
        Some(None) if versions::is_editable(name, Some(listed)) => return Ok(Checked::Intact),
        Some(None) => return Ok(Checked::Lost),
    }
    Ok(Checked::Repaired)
}

/// Repairs a file. The operator may have edited one at the top of the data directory, so its content is set aside.
fn overwrite(replica: &Replica, name: &Path, content: &Content, is_whole: bool) -> io::Result<()> {
    let path = replica.root.join(name);
    if replica.role == Role::Original
        && name.iter().count() == 1
        && path.exists()
        && let Err(error) = fs::copy(&path, path.with_added_extension("damaged"))
    {
        tracing::warn!(file = %path.display(), %error, "cannot set a damaged file aside");
    }
    replica.write(name, content, is_whole)
}
