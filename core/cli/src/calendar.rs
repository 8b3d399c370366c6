//! The options for cron schedules and retention rules. An option that is not given keeps its current value.

use crate::Proposed;
use crate::confirm::argument;
use clap::{ArgMatches, Args};
use serde_json::{Value, json};
use stead_cron::Calendar;
use stead_module::loss::Proposal;

/// The change that a schedule command makes to the table `key` of a resource, for its confirmation.
pub fn propose<'a>(arguments: &ArgMatches, kind: &str, name: String, key: &str) -> Proposed<'a> {
    let given = |id: &str| Some(argument(arguments, id)).filter(|text| !text.is_empty());
    let mut changes = Value::Null;

    for id in ["keep", "keep_daily", "keep_weekly", "keep_monthly"] {
        if let Some(text) = given(id) {
            // Zero ends a rule, as null does in a definition.
            changes[id] = json!(text.parse::<u32>().ok().filter(|count| *count > 0));
        }
    }
    if let Some(zone) = given("time_zone") {
        changes["time_zone"] = zone.into();
    }
    if given("every").or(given("cron")).is_some() {
        changes["every"] = json!(given("every").filter(|interval| interval != "off"));
        changes["cron"] = json!(given("cron"));
    }

    // The command itself explains why it refuses a count of zero.
    let is_valid = changes.is_object() && changes.get("keep") != Some(&Value::Null);
    let proposal =
        is_valid.then(|| Proposal::Define { kind: kind.to_owned(), name, values: json!({ key: changes }) });
    Box::pin(async move { Ok(proposal) })
}

/// When a job runs. The command must also have `--every`.
#[derive(Clone, Debug, Args)]
pub struct CronArgs {
    /// Run at the times of a cron expression, such as '30 2 * * *'
    #[arg(long, value_name = "EXPRESSION", conflicts_with = "every", global = true)]
    cron: Option<String>,
    /// The schedule's time zone, such as Europe/Berlin [default: UTC]
    #[arg(long, value_name = "ZONE", global = true)]
    time_zone: Option<String>,
}

impl CronArgs {
    /// Applies the options. `has_interval` says that `--every` was given, which ends a cron schedule.
    pub fn over(&self, mut calendar: Option<Calendar>, has_interval: bool) -> Option<Calendar> {
        if self.cron.is_some() || has_interval && calendar.is_some() {
            calendar.get_or_insert_default().cron = self.cron.clone();
        }
        if self.time_zone.is_some() {
            calendar.get_or_insert_default().time_zone = self.time_zone.clone();
        }
        calendar
    }
}

/// The snapshots that are kept besides the newest.
#[derive(Clone, Debug, Args)]
pub struct RetentionArgs {
    /// Also keep the last snapshot of this many days
    #[arg(long, value_name = "DAYS", global = true)]
    keep_daily: Option<u16>,
    /// Also keep the last snapshot of this many weeks
    #[arg(long, value_name = "WEEKS", global = true)]
    keep_weekly: Option<u16>,
    /// Also keep the last snapshot of this many months
    #[arg(long, value_name = "MONTHS", global = true)]
    keep_monthly: Option<u16>,
}

impl RetentionArgs {
    /// Applies the options.
    pub fn over(&self, mut calendar: Option<Calendar>) -> Option<Calendar> {
        if self.keep_daily.or(self.keep_weekly).or(self.keep_monthly).is_some() {
            let rules = calendar.get_or_insert_default();
            rules.keep_daily = self.keep_daily.unwrap_or(rules.keep_daily);
            rules.keep_weekly = self.keep_weekly.unwrap_or(rules.keep_weekly);
            rules.keep_monthly = self.keep_monthly.unwrap_or(rules.keep_monthly);
        }
        calendar
    }
}
