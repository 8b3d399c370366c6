//! Derives the retention periods in force from the history of the shared settings.
//!
//! A change and its delay come from the same event, so no member sees one without the other.

use super::{Live, overlay};
use stead_event::{Tenant, Timestamp};
use stead_module::Failure;
use stead_module::api::ApiError;
use stead_module::retention::{Period, Periods};
use stead_module::settings::{Scope, Values};
use stead_objects::ReadContext;
use stead_view::ViewError;

const HISTORY: &str = "gc.retention_days";
const TRASH: &str = "trash.keep_days";
const LOG_DAYS: &str = "log.keep_days";
const LOG_ARCHIVE: &str = "log.archive";

/// A cache of the revisions that have been parsed.
#[derive(Default)]
pub(super) struct Revisions {
    last: u64,
    changes: Vec<Change>,
}

struct Change {
    since: Timestamp,
    /// The periods of the history, the trash and the log.
    secs: [u64; 3],
}

impl Live {
    /// The periods as of the log that this node has applied. Catch up before destroying data.
    pub(crate) fn retention(&self, context: &ReadContext) -> Result<Periods, Failure> {
        let mut revisions = self.revisions.lock();
        self.read_revisions(&mut revisions, context).map_err(ApiError::from)?;
        let initial = |name: &str| Period {
            configured_secs: self.period_secs(name, &self.own),
            is_local: self.own.0.contains_key(name),
            ..Period::default()
        };
        let log = Period { configured_secs: self.log_secs(&self.own), ..initial(LOG_DAYS) };
        let mut periods = Periods { history: initial(HISTORY), trash: initial(TRASH), log };
        for change in &revisions.changes {
            periods.change(change.secs, change.since, context);
        }
        Ok(periods)
    }

    fn read_revisions(&self, revisions: &mut Revisions, context: &ReadContext) -> Result<(), ViewError> {
        let config = context.views.of(&Tenant::main()).config()?;
        while let Some(record) = config.at(revisions.last + 1)? {
            revisions.last = record.revision;
            // Only the periods matter, so the document need not be valid together with this node's settings.
            let values = match self.schema.parse(&record.document, Scope::Shared) {
                Ok(document) => overlay(document.values, &self.own),
                Err(why) => {
                    tracing::warn!(
                        revision = record.revision,
                        why,
                        "ignoring the retention in unreadable settings"
                    );
                    continue;
                }
            };
            revisions.changes.push(Change {
                since: record.since,
                secs: [
                    self.period_secs(HISTORY, &values),
                    self.period_secs(TRASH, &values),
                    self.log_secs(&values),
                ],
            });
        }
        Ok(())
    }

    /// Only `drop` deletes events. Other destinations keep them permanently.
    fn log_secs(&self, values: &Values) -> u64 {
        let drops =
            self.schema.get(LOG_ARCHIVE).is_some_and(|setting| values.of(setting).as_str() == Some("drop"));
        match self.period_secs(LOG_DAYS, values) {
            secs if drops && secs > 0 => secs,
            _ => u64::MAX,
        }
    }

    /// Zero if the program lacks the setting, as one without a trash does.
    fn period_secs(&self, name: &str, values: &Values) -> u64 {
        let days = self.schema.get(name).and_then(|setting| values.of(setting).as_u64());
        days.unwrap_or(0) * 86_400
    }
}
