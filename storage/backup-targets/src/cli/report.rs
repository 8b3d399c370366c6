//! The state of a snapshot, as text and as JSON.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use stead_backup::{BackupError, Missing, Repository, Snapshot, Totals, Verification};
use stead_cli::Global;
use stead_cli::output::{self, Align, Table, count, moment, size};
use stead_event::{Position, Timestamp};

/// Affected objects listed in text. JSON has all of them.
const SHOWN: usize = 20;

/// The state of a snapshot in a backup.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "BackupSnapshot")]
pub struct Report {
    snapshot: u64,
    #[schemars(with = "Option<String>")]
    created: Option<Timestamp>,
    position: Option<Position>,
    /// Whether the backup has all of its data.
    pub complete: bool,
    missing: BTreeSet<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none", skip_deserializing)]
    #[schemars(skip)]
    copied: Option<Totals>,
}

impl Report {
    /// Describes a snapshot that lacks `missing`.
    pub fn new(snapshot: &Snapshot, missing: Missing) -> Self {
        Self {
            snapshot: snapshot.number,
            created: Some(snapshot.created),
            position: Some(snapshot.position()),
            complete: missing.blocks.is_empty(),
            missing: missing.names,
            ..Self::default()
        }
    }

    pub(crate) fn number(&self) -> u64 {
        self.snapshot
    }

    /// Checks each snapshot. Damage to one does not hide the others.
    fn all(
        repository: &Repository,
        numbers: Vec<u64>,
        mut check: impl FnMut(&Snapshot) -> Result<Missing, BackupError>,
    ) -> Result<Vec<Self>, BackupError> {
        let report = |number| {
            let snapshot = repository.snapshot(number);
            match snapshot.and_then(|snapshot| Ok(Self::new(&snapshot, check(&snapshot)?))) {
                Err(BackupError::Damaged(reason)) => {
                    Ok(Self { snapshot: number, error: Some(reason), ..Self::default() })
                }
                other => other,
            }
        };
        numbers.into_iter().map(report).collect()
    }

    /// Lists the snapshots without verifying them. Blocking.
    pub fn list(repository: &Repository) -> Result<Vec<Self>, BackupError> {
        Self::all(repository, repository.numbers()?, |snapshot| {
            // A later backup may have supplied the blocks that an incomplete snapshot lacked.
            if snapshot.complete { Ok(Default::default()) } else { repository.find_missing(snapshot) }
        })
    }

    /// Prints a summary line, and the damaged objects.
    pub fn print(&self, prefix: &str) {
        let detail = match self.position.zip(self.created) {
            Some((position, created)) => format!("log position {position}, {}", moment(created)),
            None => self.error.clone().unwrap_or_default(),
        };
        output::line(format_args!("{prefix} snapshot {}: {detail}", self.snapshot));
        for name in self.missing.iter().take(SHOWN) {
            output::line(format_args!("  missing or damaged: {name:?}"));
        }
        if self.missing.len() > SHOWN {
            output::line(format_args!("  and {} more; --json lists all", self.missing.len() - SHOWN));
        }
    }

    /// Prints the result of a backup or restore.
    pub fn print_copied(mut self, action: &str, copied: Totals, global: &Global) {
        if global.json {
            self.copied = Some(copied);
            return output::json(&self);
        }
        self.print(action);
        output::line(format_args!("copied {}, {}", count(copied.blocks, "block"), size(copied.bytes)));
    }
}

/// The result of reading snapshots and checking every hash.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "BackupVerified")]
pub struct Verified {
    /// The number of blocks that were read.
    pub blocks: u64,
    /// Their size.
    pub bytes: u64,
    /// The state of each snapshot.
    pub snapshots: Vec<Report>,
}

impl Verified {
    /// Verifies the snapshot `only`, or else all up to number `last`. `progress` gets the bytes so far. Blocking.
    pub(crate) fn add(
        &mut self,
        repository: &Repository,
        only: Option<u64>,
        last: u64,
        progress: &dyn Fn(u64),
    ) -> Result<(), BackupError> {
        // A backup without a snapshot must not pass.
        repository.latest()?;
        let mut numbers = only.map_or_else(|| repository.numbers(), |number| Ok(vec![number]))?;
        numbers.retain(|number| *number <= last);

        let earlier = self.bytes;
        let report = |totals: Totals| progress(earlier + totals.bytes);
        let mut verification = Verification::new(repository, &report);
        self.snapshots.extend(Report::all(repository, numbers, |snapshot| verification.check(snapshot))?);

        self.blocks += verification.checked.blocks;
        self.bytes += verification.checked.bytes;
        Ok(())
    }
}

pub(super) fn table(reports: &[Report]) -> Table {
    let mut table = Table::new(&[
        ("SNAPSHOT", Align::Right),
        ("CREATED", Align::Left),
        ("POSITION", Align::Right),
        ("NOTE", Align::Left),
    ]);
    for report in reports {
        let note = if report.complete { "" } else { "incomplete" };
        table.row([
            report.snapshot.to_string(),
            report.created.map(moment).unwrap_or_default(),
            report.position.map(|position| position.to_string()).unwrap_or_default(),
            report.error.as_deref().unwrap_or(note).to_owned(),
        ]);
    }
    table.or("no snapshots")
}
