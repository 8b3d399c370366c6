//! Limits the history of a database by age and size, and gives it up when a disk is nearly full.

use crate::admin::committed;
use crate::history::checkpoints;
use crate::service::Current;
use crate::state::{Checkpoint, Configured, Database};
use crate::{Databases, Error};
use stead_module::space::{Discard, Discardable};
use stead_module::state::Position;
use stead_module::{Failure, codes};

const MAX_CHECKPOINTS: usize = 500;
/// The default budget for each day, in addition to the database's size.
const DAILY_BYTES: u64 = 64 << 20;
/// A smaller history is not worth discarding for space.
const MIN_BYTES: u64 = 1 << 20;
const DAY_SECS: u64 = 86_400;

/// The default allows undoing a statement that rewrote or removed everything.
pub fn budget(database: &Database, all: &[Checkpoint]) -> u64 {
    let size = all.iter().map(|checkpoint| checkpoint.image.size).max().unwrap_or(0);
    let days = database.history_secs.div_ceil(DAY_SECS).max(1);
    database.history_max_bytes.unwrap_or((size + DAILY_BYTES).saturating_mul(days))
}

/// The space that dropping all but the last checkpoint would free.
pub fn used_bytes(all: &[Checkpoint]) -> u64 {
    all.iter().skip(1).map(|checkpoint| checkpoint.history_bytes).sum()
}

/// The index of the oldest checkpoint that fits. The last one always does.
fn first_within(all: &[Checkpoint], budget: u64) -> usize {
    let mut total = 0;
    let exceeds = |checkpoint: &Checkpoint| {
        total += checkpoint.history_bytes;
        total > budget
    };
    all.iter().rposition(exceeds).unwrap_or(0)
}

impl Databases {
    /// The longest history period that is in force for any database.
    pub fn longest_history_secs(&self) -> Result<u64, Error> {
        let all = self.all()?;
        let periods = all.iter().map(|(_, database)| self.history_secs_in_force(database));
        Ok(periods.max().unwrap_or(0))
    }

    pub(crate) fn history_secs_in_force(&self, database: &Database) -> u64 {
        database.holds.secs_in_force(database.history_secs, self.host.context())
    }

    /// The position of the oldest checkpoint to keep when the history grows by `added` bytes. The latest one always stays.
    pub(crate) fn keep_from(&self, current: &Current, added: u64) -> Result<Position, Error> {
        let context = self.host.context();
        let database = &Database {
            history_secs: self.history_secs_in_force(&current.database),
            ..current.database.clone()
        };
        let cutoff = context.retention_now().plus_secs(-(database.history_secs as i64));
        let all = checkpoints(&current.tables, &current.name, usize::MAX)?;
        let expired =
            all.iter().take_while(|checkpoint| context.corrected(checkpoint.time) <= cutoff).count();
        let first = expired
            .saturating_sub(1)
            .max(all.len().saturating_sub(MAX_CHECKPOINTS - 1))
            .max(first_within(&all, budget(database, &all).saturating_sub(added)));
        Ok(all.get(first).map_or(0, |checkpoint| checkpoint.position))
    }

    /// Returns whether any checkpoint was dropped.
    async fn shorten_history(&self, name: &str, reason: Discard) -> Result<bool, Error> {
        loop {
            let current = match self.current(name).await {
                Err(error) if error.is("3D000") => return Ok(false),
                current => current?,
            };
            let all = checkpoints(&current.tables, name, usize::MAX)?;
            if all.len() < 2 {
                return Ok(false);
            }
            let first = &all[if reason == Discard::LowSpace { all.len() / 2 } else { all.len() - 1 }];
            let event = Configured {
                history_secs: current.database.history_secs,
                history_max_bytes: None,
                keep_from: first.position,
            };
            let mut transaction = self.host.state().transaction(&self.system);
            transaction.expect(name, current.revision);
            transaction.append(name, &event)?;
            if committed(transaction).await? {
                return Ok(true);
            }
        }
    }

    fn history_sizes(&self) -> Result<Vec<(u64, String)>, Error> {
        let mut sizes = Vec::new();
        for (name, _) in self.all()? {
            let all = checkpoints(&self.host.state().read_local(&self.system)?, &name, usize::MAX)?;
            // The checkpoints of older releases have no recorded size.
            let size = |checkpoint: &Checkpoint| match checkpoint.history_bytes {
                0 => checkpoint.records.map_or(MIN_BYTES, |records| records.size),
                bytes => bytes,
            };
            sizes.push((all.iter().skip(1).map(size).sum::<u64>(), name));
        }
        Ok(sizes)
    }

    /// A disk that is low on space shortens only the largest history at a time.
    async fn discard_history(&self, reason: Discard) -> Result<bool, Error> {
        for (name, database) in self.all()?.iter().filter(|_| reason == Discard::Requested) {
            // Freeing space matters more, and may let the next run succeed.
            if let Err(error) = Box::pin(self.host.require::<Self>()?.erase(name, database)).await {
                tracing::warn!(database = name, %error, "deleted rows remain in the journal or in free pages");
            }
        }
        let mut sizes = self.history_sizes()?;
        if reason == Discard::LowSpace {
            sizes = Vec::from_iter(sizes.into_iter().max().filter(|(bytes, _)| *bytes >= MIN_BYTES));
        }
        let mut dropped = false;
        for (_, name) in sizes {
            dropped |= self.shorten_history(&name, reason).await?;
            if dropped && reason == Discard::LowSpace {
                tracing::warn!(
                    database = name,
                    "the disk is nearly full; dropped the older half of the history"
                );
                self.monitor.shortened.lock().insert(name, tokio::time::Instant::now());
            }
        }
        Ok(dropped)
    }
}

#[stead_module::async_trait]
impl Discardable for Databases {
    fn discardable_bytes(&self) -> Result<u64, Failure> {
        let sizes = self.history_sizes().map_err(|error| Failure::new(codes::UNAVAILABLE, error.message))?;
        Ok(sizes.iter().map(|(bytes, _)| bytes).sum())
    }

    async fn discard(&self, reason: Discard) -> Result<bool, Failure> {
        self.discard_history(reason).await.map_err(|error| Failure::new(codes::UNAVAILABLE, error.message))
    }
}
