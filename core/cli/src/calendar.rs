//! The options for cron schedules and retention rules. An option that is not given keeps its current value.

use clap::Args;
use stead_cron::Calendar;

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
