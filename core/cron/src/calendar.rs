//! The parts of a schedule that depend on dates.

use croner::parser::{CronParser, FixedTimeRule, Seconds, Year};
use jiff::ZonedDateTime;
use jiff::tz::{TimeZone, TimeZoneDatabase};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use stead_event::Timestamp;

const MAX_CRON_BYTES: usize = 256;
/// A last run that lies further in the future came from a wrong clock, and must not postpone the job.
const CLOCK_TOLERANCE_SECS: i64 = 60;

/// Times of day and retention by date. The default has neither.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct Calendar {
    /// A five-field cron expression, which replaces the interval.
    pub cron: Option<String>,
    /// An IANA name, such as `Europe/Berlin`. The default is UTC.
    pub time_zone: Option<String>,
    /// Also keeps the last snapshot of this many days.
    pub keep_daily: u16,
    /// Also keeps the last snapshot of this many weeks, which start on Monday.
    pub keep_weekly: u16,
    /// Also keeps the last snapshot of this many months.
    pub keep_monthly: u16,
}

pub(crate) fn zoned(time: Timestamp, zone: &TimeZone) -> ZonedDateTime {
    jiff::Timestamp::from_second(time.as_secs()).unwrap_or_default().to_zoned_datetime(zone.clone())
}

impl Calendar {
    /// Uses the bundled database, so that the nodes agree whatever their systems have.
    pub(crate) fn zone(&self) -> Result<TimeZone, String> {
        let Some(name) = &self.time_zone else {
            return Ok(TimeZone::UTC);
        };
        let zone = TimeZoneDatabase::bundled().get(name).ok().filter(|zone| !zone.is_unknown());
        zone.ok_or_else(|| {
            format!("unknown time zone {:?}; use a name such as Europe/Berlin", format!("{name:.64}"))
        })
    }

    fn occurrence(&self, cron: &str, after: Timestamp) -> Result<Timestamp, String> {
        if cron.len() > MAX_CRON_BYTES || !cron.chars().all(|c| c.is_ascii_graphic() || c == ' ') {
            return Err(format!(
                "a cron expression is one line of at most {MAX_CRON_BYTES} ASCII characters"
            ));
        }
        // In a crontab, a day or weekday that starts with `*` makes both fields apply.
        let needs_both = cron.split(' ').skip(2).step_by(2).any(|field| field.starts_with("*/"));
        let parser = CronParser::builder()
            .dom_and_dow(needs_both)
            .seconds(Seconds::Disallowed)
            .year(Year::Disallowed)
            .sloppy_ranges(true)
            .fixed_time_rule(FixedTimeRule::NoWildcard);
        let parsed = parser.build().parse(if cron == "@midnight" { "@daily" } else { cron }).map_err(|error| {
            format!("invalid cron expression {cron:?} ({error}); expected minute, hour, day, month and weekday")
        })?;
        let next = parsed.find_next_occurrence(&zoned(after, &self.zone()?), false);
        let next = next.map_err(|_| format!("the cron expression {cron:?} matches no future date"))?;
        Ok(Timestamp::from_micros(next.timestamp().as_microsecond()))
    }

    /// The first run after `last`, by the cron expression or else by the interval. Without a last run, it is `now`.
    pub fn next_run(&self, every_secs: u64, last: Option<Timestamp>, now: Timestamp) -> Timestamp {
        let Some(last) = last.filter(|last| *last <= now.plus_secs(CLOCK_TOLERANCE_SECS)) else {
            return now;
        };
        let by_cron = self.cron.as_ref().and_then(|cron| self.occurrence(cron, last).ok());
        by_cron.unwrap_or_else(|| last.plus_secs(every_secs.min(u32::MAX.into()) as i64))
    }

    /// Whether two runs after `last` were missed, the second by more than `grace_secs`.
    pub fn is_overdue(&self, every_secs: u64, last: Timestamp, grace_secs: i64, now: Timestamp) -> bool {
        let after = |time| self.next_run(every_secs, Some(time), time);
        after(after(last)).plus_secs(grace_secs) < now
    }

    /// The most snapshots that the rules add.
    pub fn extra_snapshots(&self) -> usize {
        [self.keep_daily, self.keep_weekly, self.keep_monthly].map(usize::from).iter().sum()
    }

    /// Validates a requested interval and calendar, and returns those to store. With a cron expression, the interval
    /// becomes the time between the next two runs, for programs that know only intervals.
    ///
    /// Such programs send no calendar. The current one then stays, without its expression if the interval has changed.
    pub fn resolve(
        (mut every_secs, requested): (u64, Option<Self>),
        current: Option<(u64, Option<Self>)>,
        now: Timestamp,
    ) -> Result<(u64, Option<Self>), String> {
        let inherited = current.and_then(|(interval, calendar)| {
            let mut calendar = calendar?;
            calendar.cron.take_if(|_| interval != every_secs);
            Some(calendar)
        });
        let mut calendar = requested.or(inherited).unwrap_or_default();
        let zone = calendar.zone()?;
        calendar.time_zone = zone.iana_name().filter(|name| *name != "UTC").map(str::to_owned);
        if let Some(cron) = calendar.cron.take() {
            let cron = Vec::from_iter(cron.split_whitespace()).join(" ");
            let first = calendar.occurrence(&cron, now)?;
            let gap = calendar.occurrence(&cron, first)?.as_secs().abs_diff(first.as_secs());
            (every_secs, calendar.cron) = (gap.min(366 * 86_400), Some(cron));
        }
        Ok((every_secs, Some(calendar).filter(|calendar| *calendar != Self::default())))
    }

    /// The rules in words, such as `24, 7 daily, 6 monthly`.
    pub fn describe_retention(&self, keep: usize) -> String {
        let rules =
            [(self.keep_daily, "daily"), (self.keep_weekly, "weekly"), (self.keep_monthly, "monthly")];
        rules
            .iter()
            .filter(|(count, _)| *count > 0)
            .fold(keep.to_string(), |text, (count, rule)| format!("{text}, {count} {rule}"))
    }
}
