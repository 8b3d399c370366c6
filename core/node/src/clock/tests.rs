//! Clock rules under jumps, restarts and downtime.

use super::log::rebuild;
use super::state::{DAY, EARLIEST, SECOND, Sample, State};
use super::{ClusterClock, FILE};
use std::time::Duration;
use stead_client::wire::ClockSource;
use stead_runtime::{Clock, ManualTime, Rng, TimeSource};

const HOUR: i64 = 3600 * SECOND;
const YEAR: i64 = 365 * DAY;
const NOW: i64 = EARLIEST + YEAR;

/// Saves and loads the state, then starts a single node with this system time.
fn restart(state: &State, system: i64) -> State {
    let mut state: State = serde_json::from_slice(&serde_json::to_vec(state).unwrap()).unwrap();
    assert!(state.is_valid(), "{state:?}");
    state.observe(system, &[], 1);
    state
}

fn started() -> State {
    restart(&State::default(), NOW)
}

fn peer(time: i64) -> Sample {
    Sample { system: time, time, retention: NOW, synchronized: true }
}

fn corrected(state: &State, timestamp: i64) -> i64 {
    timestamp + state.corrections.shift(timestamp, state.time)
}

#[test]
fn implausible_clocks_are_ignored_indefinitely() {
    for wrong in [0, NOW - 30 * DAY, NOW + YEAR, NOW + 10 * YEAR] {
        let mut state = restart(&started(), wrong);
        state.advance(YEAR, 0);
        state.observe(wrong + YEAR, &[], 1);
        assert_eq!(state.source, ClockSource::Holdover);
        assert_eq!((state.time, state.retention), (NOW + YEAR, NOW + YEAR));
    }
}

#[test]
fn retention_catches_up_at_a_bounded_rate_after_downtime_or_suspend() {
    let mut suspended = started();
    suspended.advance(0, 30 * DAY);
    for mut state in [restart(&started(), NOW + 30 * DAY), suspended] {
        assert_eq!((state.time, state.retention), (NOW + 30 * DAY, NOW));
        assert_eq!(corrected(&state, NOW), NOW);
        state.advance(DAY, 0);
        assert_eq!(state.retention, NOW + 2 * DAY);
        state.advance(40 * DAY, 0);
        assert_eq!(state.retention, state.time);
    }
}

#[test]
fn writes_under_a_stale_clock_keep_their_full_lifetime() {
    let real = NOW + 30 * DAY;
    // No hardware clock, or one that resumes from the time of shutdown.
    for boot_time in [0, NOW] {
        let mut state = restart(&started(), boot_time);
        state.advance(HOUR, 0);
        let written = state.time;
        state.confirm(real, real);
        assert_eq!(corrected(&state, written), real);
        assert_eq!(corrected(&state, NOW - 1), NOW - 1);
        assert!(state.corrections.cutoff(real - 1) <= written);
        assert_eq!(state.corrections.cutoff(real + DAY), real + DAY);
    }
}

#[test]
fn a_reverted_jump_leaves_no_correction() {
    let mut state = started();
    state.observe(NOW + 60 * DAY, &[], 1);
    state.observe(NOW, &[], 1);
    assert_eq!((state.time, state.retention, corrected(&state, NOW)), (NOW, NOW, NOW));
}

#[test]
fn a_wrong_first_start_recovers_without_the_operator() {
    for wrong in [0, NOW + 2 * YEAR, NOW + 10 * YEAR] {
        let first = restart(&State::default(), wrong);
        let state = restart(&first, NOW);
        assert_eq!((state.time, state.retention), (NOW, NOW));
        assert!((NOW..=NOW + 2 * YEAR).contains(&corrected(&state, first.time)));
    }
}

#[test]
fn only_a_majority_confirms_a_jump() {
    let later = NOW + 30 * DAY;
    for (peers, members, time, source) in [
        (vec![NOW], 2, NOW, ClockSource::Peers),
        (vec![NOW, NOW], 3, NOW, ClockSource::Peers),
        (vec![later, NOW], 5, NOW, ClockSource::Peers),
        (vec![later], 2, later, ClockSource::Quorum),
        (vec![later, 0], 3, later, ClockSource::Quorum),
    ] {
        let mut state = started();
        state.observe(later, &peers.into_iter().map(peer).collect::<Vec<_>>(), members);
        assert_eq!((state.time, state.retention, state.source), (time, time, source));
        state.observe(later, &[], members);
        assert_eq!(state.time, time, "after losing contact");
    }
}

#[test]
fn wrong_timestamps_in_an_existing_log_are_not_trusted() {
    for system in [0, NOW, NOW + 10 * YEAR] {
        let state = restart(&rebuild(&[NOW, NOW + 10 * YEAR], system), system);
        assert_eq!(state.retention, NOW);
    }
    let state = restart(&rebuild(&[NOW - DAY, HOUR], NOW), NOW);
    assert_eq!(corrected(&state, HOUR), NOW);
    assert_eq!(state.corrections.cutoff(NOW - HOUR), 0);
    assert_eq!(state.corrections.cutoff(NOW + HOUR), NOW + HOUR);
}

#[test]
fn random_jumps_and_restarts_never_exceed_the_catch_up_rate() {
    for seed in 0..500 {
        let rng = Rng::seeded(seed);
        let (mut single, mut member, mut real) = (started(), started(), NOW);
        for _ in 0..40 {
            let range = [HOUR, 90 * DAY, 50 * YEAR][rng.below(3) as usize];
            let system = real - range + rng.below(2 * range as u64) as i64;
            match rng.below(2) {
                0 => single = restart(&single, system),
                _ => single.observe(system, &[], 1),
            }
            member.observe(system, &[peer(real), peer(real)], 3);
            let elapsed = rng.below(DAY as u64) as i64;
            single.advance(elapsed, 0);
            member.advance(elapsed, 0);
            real += elapsed;
            assert!(single.retention - NOW <= 2 * (real - NOW), "seed {seed}");
            assert!((member.retention - real).abs() <= 60 * SECOND, "seed {seed}");
        }
    }
}

#[tokio::test]
async fn the_clock_works_with_a_damaged_and_unwritable_file() {
    let data = tempfile::tempdir().unwrap();
    std::fs::write(data.path().join(FILE), "{").unwrap();
    let temporary = data.path().join(FILE).with_added_extension("tmp");
    std::fs::create_dir(&temporary).unwrap();
    let system = ManualTime::new(NOW);
    let open =
        || ClusterClock::open(data.path(), &stead_runtime::Mirror::NONE, Clock::from_source(system.clone()));
    let clock = open();
    clock.update(|inner, system| inner.state.observe(system, &[], 1));
    clock.save().await;
    assert!(clock.read().save_error.is_some());
    system.advance(Duration::from_secs(30 * 86_400));
    assert!(clock.now_micros() < NOW + HOUR, "a jump has no effect before the next poll");
    std::fs::remove_dir(temporary).unwrap();
    clock.save().await;
    assert!(clock.read().save_error.is_none());
    assert!((NOW..NOW + HOUR).contains(&open().retention_micros()));
}
