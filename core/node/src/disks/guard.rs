//! Verifies what remains before a disk leaves or the parity is lowered, and checks the result. All methods block.

use super::Disks;
use super::member::Member;
use super::request::Change;
use std::path::PathBuf;
use stead_block::{Pass, Pool};
use stead_client::wire::{Availability, ReferenceReport};
use stead_module::health::with_names;
use stead_module::text::count;
use stead_module::{Failure, codes};

/// The number of objects that a refusal names.
const NAMED: usize = 20;

/// Looks up the blocks of every reference, on this node and on its peers.
pub(crate) type CheckReferences<'a> = &'a dyn Fn() -> Result<ReferenceReport, Failure>;

impl Disks {
    /// Fails if the change could make data unreadable. It only repairs, so a refusal changes nothing.
    pub(super) fn verify_remaining(
        &self,
        pool: &Pool,
        change: &Change,
        check_references: CheckReferences<'_>,
        proceed: &mut dyn FnMut(u64, u64) -> bool,
    ) -> Result<(), Failure> {
        // The disk is unused, but it may have the only copy of another history.
        if let Some(old) = &change.remove
            && let Ok(Some((label, _))) = old.inspect()
        {
            self.register.lock().check_owner(&old.path, &label)?;
        }

        let offline = offline_disks(pool);
        let leaving = change.remove.as_ref().map(|old| old.path.as_path());
        // The change would forget that disk without moving its blocks.
        if change.is_offline && !offline.iter().any(|path| Some(path.as_path()) == leaving) {
            return Err(disks_changed());
        }

        if !self.with_progress(proceed, |proceed| pool.verify(leaving, proceed))? {
            return Err(super::change::stopping());
        }
        let files = self
            .scrub_replicas()
            .map_err(|error| Failure::io("cannot verify the copies of the log", &error))?;

        // With every disk online, the move keeps all that is readable, and no disk can bring the rest back.
        if offline.is_empty() && offline_disks(pool).is_empty() {
            return Ok(());
        }

        if let Some(file) = files.lost.first() {
            let message = format!(
                "nothing was changed, because no online disk has an intact copy of {}",
                file.display()
            );
            return Err(Failure::new(codes::BLOCK_DAMAGED, message)
                .next("mount the offline disks; --force gives the file up"));
        }

        let version = pool.version();
        let report = check_references()?;
        if pool.version() != version || offline_disks(pool) != offline {
            return Err(disks_changed());
        }
        require_readable(&report, &offline)
    }

    /// Fails unless every block and the log have the redundancy that the parity asks for.
    pub(super) fn require_protection(&self, pool: &Pool, pass: Pass) -> Result<(), Failure> {
        // Directories on the system disk are added for their space, and cannot protect anything.
        let has_one_disk = pool.layout().is_some_and(|layout| {
            layout.missing.is_empty() && layout.domains.iter().all(|domain| *domain == layout.domains[0])
        });
        let parity = self.register.lock().parity;
        if parity == 0 || has_one_disk {
            return Ok(());
        }

        let log_copies = self.members().iter().filter(|member| member.has_copy()).count();
        let unprotected = if pass.unprotected > 0 {
            count(pass.unprotected, "block")
        } else if log_copies < parity.into() {
            "the log".to_owned()
        } else {
            return Ok(());
        };
        let failures = count(parity.into(), "disk failure");
        let message = format!("the disks were changed, but {unprotected} would not survive {failures}");
        Err(Failure::new(codes::REDUCED_REDUNDANCY, message).next(
            "see `stead disk status`; replace any failed disk, add a disk, or free space and run `stead gc`",
        ))
    }
}

fn disks_changed() -> Failure {
    Failure::new(
        codes::UNAVAILABLE,
        "nothing was changed, because a disk failed or returned during the check",
    )
    .next("repeat the command")
}

fn offline_disks(pool: &Pool) -> Vec<PathBuf> {
    let layout = pool.layout().unwrap_or_default();
    layout.offline_disks().into_iter().map(PathBuf::from).collect()
}

fn require_readable(report: &ReferenceReport, offline: &[PathBuf]) -> Result<(), Failure> {
    let total = report.lost + report.unverified;
    if total == 0 {
        return Ok(());
    }

    let paths: Vec<_> = offline.iter().map(|path| path.display().to_string()).collect();
    let summary = format!(
        "nothing was changed, because {} cannot be read without {}",
        count(total, "object"),
        paths.join(" or ")
    );
    let unreadable = report.affected.iter().filter(|object| object.state >= Availability::Unverified);
    let names = unreadable.take(NAMED).map(ToString::to_string);
    let next = match report.unverified {
        0 => {
            "mount the offline disks, or run `stead scrub` to repair from backups; --force gives the objects up"
        }
        _ => "mount the offline disks, or start the offline nodes; --force gives the objects up",
    };
    Err(Failure::new(codes::BLOCK_DAMAGED, with_names(summary, names, total)).next(next))
}

/// Fails unless the other disks have everything that `old` has.
pub(super) fn require_drained(pool: &Pool, old: &Member, pass: Pass) -> Result<(), Failure> {
    // A disk that was opened again during the pass is no longer draining, and the pass counted its pieces.
    let was_draining = old.disk().is_some_and(|disk| disk.is_draining());
    let reason = if pool.protection().is_none() || !was_draining {
        "a disk failed or returned during the move".to_owned()
    } else if pass.stranded > 0 {
        format!("the other disks cannot protect {}", count(pass.stranded, "block"))
    } else if pass.unreadable > 0 && pool.layout().is_some_and(|layout| layout.is_degraded()) {
        format!("{} cannot be moved until the missing disks return", count(pass.unreadable, "block"))
    } else if old.has_copy() {
        "no other disk can take its copy of the log".to_owned()
    } else {
        return Ok(());
    };
    Err(Failure::new(codes::CONFLICT, format!("{} stays in use: {reason}", old.path.display()))
        .next("replace any failed disk, add a disk or free space, then repeat the command; --force removes it anyway"))
}
