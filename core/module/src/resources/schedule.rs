//! A schedule of snapshots or backups, as a file declares it.

use super::{Result, Value, decode, json};
use crate::api::ApiError;
use serde::{Deserialize, Serialize};
use std::num::NonZeroU16;
use stead_cron::{Calendar, Rule};
use stead_units::Period;

/// Its keys are named like the options of the schedule commands.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ScheduleDefinition {
    every: Option<Period>,
    cron: Option<String>,
    time_zone: Option<String>,
    keep: u32,
    keep_daily: Option<NonZeroU16>,
    keep_weekly: Option<NonZeroU16>,
    keep_monthly: Option<NonZeroU16>,
}

impl ScheduleDefinition {
    /// Describes a stored schedule.
    pub fn new(every_secs: u64, keep: u32, calendar: Option<Calendar>) -> Self {
        let calendar = calendar.unwrap_or_default();
        Self {
            every: (every_secs > 0 && calendar.cron.is_none()).then_some(Period(every_secs)),
            keep,
            keep_daily: NonZeroU16::new(calendar.keep_daily),
            keep_weekly: NonZeroU16::new(calendar.keep_weekly),
            keep_monthly: NonZeroU16::new(calendar.keep_monthly),
            cron: calendar.cron,
            time_zone: calendar.time_zone,
        }
    }

    /// The interval, the count to keep and the calendar of a request that inherits nothing.
    pub fn request(self) -> (u64, u32, Option<Calendar>) {
        let mut calendar = Calendar::default();
        (calendar.cron, calendar.time_zone) = (self.cron, self.time_zone);
        [calendar.keep_daily, calendar.keep_weekly, calendar.keep_monthly] =
            [self.keep_daily, self.keep_weekly, self.keep_monthly].map(|count| count.map_or(0, u16::from));
        (self.every.map_or(0, |period| period.0), self.keep, Some(calendar))
    }

    /// The rule that results from changing keys of a schedule, or `None` if `changes` is not a table. Null resets a key.
    pub fn changed_rule(current: &Rule, changes: &Value) -> Result<Option<Rule>> {
        let Some(changes) = changes.as_object() else {
            return Ok(None);
        };

        let calendar = Some(current.calendar.clone());
        let mut definition = json!(Self::new(current.every_secs, current.keep as u32, calendar));
        for (key, value) in changes {
            definition[key] = value.clone();
        }

        let (every_secs, keep, calendar) = decode::<Self>(&Self::normalize(definition)?)?.request();
        let timing = Calendar::resolve((every_secs, calendar), None, Default::default());
        let (every_secs, calendar) = timing.map_err(ApiError::invalid)?;
        Ok(Some(Rule { every_secs, keep: keep as usize, calendar: calendar.unwrap_or_default() }))
    }

    /// Adds a null for each omitted key, if the value is a schedule.
    pub fn reset_omitted_keys(value: &mut Value) {
        if let Ok(schedule) = Self::deserialize(&*value) {
            *value = json!(schedule);
        }
    }

    /// Validates the cron expression and the time zone.
    pub fn normalize(definition: Value) -> Result<Value> {
        let own: Self = decode(&definition)?;
        if own.every.is_some() && own.cron.is_some() {
            return Err(ApiError::invalid("a schedule has either `every` or `cron`"));
        }
        let (every_secs, keep, calendar) = own.request();
        let (every_secs, calendar) =
            Calendar::resolve((every_secs, calendar), None, Default::default()).map_err(ApiError::invalid)?;
        Ok(json!(Self::new(every_secs, keep, calendar)))
    }
}
