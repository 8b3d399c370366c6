//! Schedules across clock changes, and retention over long periods.

use super::*;
use stead_event::Timestamp;

fn utc(text: &str) -> Timestamp {
    format!("{text}:00Z").parse().unwrap()
}

fn in_berlin(cron: &str) -> Calendar {
    Calendar { cron: Some(cron.into()), time_zone: Some("Europe/Berlin".into()), ..Calendar::default() }
}

#[test]
fn a_nightly_job_runs_once_on_the_days_of_a_clock_change() {
    for runs in [
        ["2027-03-27T01:30", "2027-03-28T01:00", "2027-03-29T00:30"],
        ["2027-10-30T00:30", "2027-10-31T00:30", "2027-11-01T01:30"],
    ] {
        for pair in runs.map(utc).windows(2) {
            let started = pair[0].plus_secs(2);
            assert_eq!(in_berlin("30 2 * * *").next_run(1, Some(started), started), pair[1]);
        }
    }
}

#[test]
fn days_and_weekdays_combine_as_in_a_crontab() {
    let now = utc("2026-12-29T00:00");
    for (cron, next) in [
        ("0 1 1-7 * */7", "2027-01-03T00:00"),
        ("0 1 */2 * 1", "2027-01-11T00:00"),
        ("0 1 31 * 1", "2026-12-31T00:00"),
    ] {
        assert_eq!(in_berlin(cron).next_run(1, Some(now), now), utc(next), "{cron}");
    }
}

#[test]
fn a_weekend_is_not_overdue_and_a_wrong_clock_does_not_postpone() {
    let (weekdays, friday) = (in_berlin("0 9 * * mon-fri"), utc("2027-01-08T08:00"));
    assert_eq!(
        ["2027-01-11T20:00", "2027-01-12T09:00"].map(|now| weekdays.is_overdue(86_400, friday, 60, utc(now))),
        [false, true]
    );
    assert_eq!(weekdays.next_run(86_400, Some(utc("2037-01-01T00:00")), friday), friday);
}

#[test]
fn requests_are_validated_and_older_programs_keep_the_rules() {
    let now = utc("2027-01-01T00:00");
    for cron in
        ["", "* * * *", "* * * * * *", "61 * * * *", "*/0 * * * *", "0 0 30 2 *", "@reboot", "é * * * *"]
    {
        assert!(Calendar::resolve((0, Some(in_berlin(cron))), None, now).is_err(), "{cron}");
    }
    let stored =
        Calendar::resolve((0, Some(Calendar { keep_monthly: 6, ..in_berlin("@daily") })), None, now).unwrap();
    assert_eq!(Calendar::resolve((86_400, None), Some(stored.clone()), now).unwrap(), stored);
    let (interval, hourly) = Calendar::resolve((3600, None), Some(stored), now).unwrap();
    assert_eq!((interval, hourly.map(|hourly| (hourly.cron, hourly.keep_monthly))), (3600, Some((None, 6))));
}

#[test]
fn a_period_with_a_shorter_interval_displaces_no_snapshot() {
    let daily = Rule { every_secs: 86_400, keep: 30, ..Rule::default() };
    let start = utc("2026-09-01T03:00");
    let days = Vec::from_iter((0..40).map(|day| start.plus_secs(day * 86_400 + day % 3)));
    assert_eq!(Vec::from_iter(daily.kept(&days)), days[10..]);

    let mut created = days.clone();
    for minute in 1..=600 {
        created.push(days[39].plus_secs(minute * 60));
        created = Vec::from_iter(daily.kept(&created));
    }
    assert_eq!(created[..29], days[11..]);
    assert_eq!(created.len(), 59);
}

#[test]
fn lower_counts_and_more_frequent_runs_shorten_a_rule() {
    let rule = |every_secs, keep, keep_monthly| Rule {
        every_secs,
        keep,
        calendar: Calendar { keep_monthly, ..Calendar::default() },
    };
    let old = rule(3600, 24, 6);
    for shorter in [rule(3600, 23, 6), rule(3600, 24, 5), rule(60, 24, 6)] {
        assert!(shorter.shortens(&old), "{shorter:?}");
    }
    for longer in [old.clone(), rule(3600, 25, 7), rule(7200, 24, 6), rule(0, 24, 6)] {
        assert!(!longer.shortens(&old), "{longer:?}");
    }
}

#[test]
fn pruning_after_every_run_leaves_the_last_snapshot_of_each_period() {
    let calendar = Calendar { keep_daily: 3, keep_weekly: 3, keep_monthly: 4, ..in_berlin("@hourly") };
    let (mut kept, mut now) = (Vec::new(), utc("2026-09-01T00:00"));
    while now <= utc("2027-01-06T12:00") {
        let mut retention = calendar.retention(2);
        kept.insert(0, now);
        kept.retain(|created| retention.keep(*created));
        now = now.plus_secs(3600);
    }
    let days =
        ["2027-01-05", "2027-01-04", "2027-01-03", "2026-12-31", "2026-12-27", "2026-11-30", "2026-10-31"];
    assert_eq!(kept[..2], ["2027-01-06T12:00", "2027-01-06T11:00"].map(utc));
    assert_eq!(kept[2..], days.map(|day| utc(&format!("{day}T22:00"))));
}
