//! Polls meters and UPSes, publishes the readings, and stops this node when its UPS runs low.
//!
//! The stop is cancelled if mains power returns first. Powering off the machine is left to `upsmon`.

use crate::outage::Outage;
use crate::report::{failure, figures, log_verdict, reading, supply, word};
use crate::rpc::{OutageNotice, announce_outage};
use crate::settings::{FedBy, Power};
use crate::{Waker, meter_file, stop_order};
use futures::future::join_all;
use std::sync::Arc;
use std::time::{Duration, Instant};
use stead_client::wire;
use stead_metrics::PowerSample;
use stead_module::machine::PowerReadings;
use stead_module::{Failure, Host, codes};
use stead_power::{Look, Meter, PowerError, Reading, Source, Supply, Ups, Verdict, Watch};
use stead_runtime::{TaskKind, blocking};
use tokio::sync::mpsc;

/// Interval between saves of the meter, long enough to spare an SD card.
const SAVE_INTERVAL: Duration = Duration::from_secs(900);

/// Starts polling, if any source is configured.
pub(super) fn spawn(
    host: &Host,
    settings: &Power,
    waker: Arc<Waker>,
    readings: PowerReadings,
    notices: mpsc::Receiver<OutageNotice>,
) -> Result<(), Failure> {
    let (sources, fed_by) = settings.build().map_err(|why| Failure::new(codes::SETTINGS, why))?;
    if sources.is_empty() {
        return Ok(());
    }
    let begun = host.context().clock.instant();
    let mut meter = Meter::new(settings.breaker());
    meter_file::read(host.data(), &mut meter);
    let mut watcher = Watcher {
        sources,
        fed_by: fed_by.map(|fed_by| (fed_by, Watch::new(settings.limits()))),
        meter,
        saved_at: begun,
        verdict: None,
        due: None,
        stopping: Default::default(),
        begun,
        outage: Outage::read(host.data(), host.context().clock.now_micros()),
        host: host.clone(),
        settings: settings.clone(),
        waker,
        readings,
        notices,
    };
    let every = Duration::from_secs(settings.every_seconds);
    let mut stop = host.tasks().shutdown_signal();
    host.tasks().spawn(TaskKind::Background, "power", async move {
        loop {
            let pause = tokio::select! {
                pause = watcher.round(every) => pause,
                () = stop.wait() => break,
            };
            tokio::select! {
                () = tokio::time::sleep(pause) => {}
                () = stop.wait() => break,
            }
        }
        watcher.save().await;
    });
    Ok(())
}

struct Watcher {
    sources: Vec<Source>,
    fed_by: Option<(FedBy, Watch)>,
    meter: Meter,
    /// When the meter was last saved.
    saved_at: Instant,
    /// The last one, so that only changes are logged.
    verdict: Option<Verdict>,
    /// When this node is to stop.
    due: Option<Instant>,
    /// The nodes that stop in the same outage.
    stopping: std::collections::BTreeSet<String>,
    begun: Instant,
    outage: Outage,
    host: Host,
    settings: Power,
    waker: Arc<Waker>,
    readings: PowerReadings,
    notices: mpsc::Receiver<OutageNotice>,
}

/// The results of one poll.
#[derive(Default)]
struct Round {
    readings: Vec<Reading>,
    upses: Vec<(String, Ups)>,
    failed: Vec<PowerError>,
}

impl Watcher {
    /// Polls all sources, and returns the delay until the next poll.
    async fn round(&mut self, every: Duration) -> Duration {
        self.record_notices();
        let clock = self.host.context().clock.clone();
        let asked = self.sources.iter_mut().map(|source| {
            let clock = &clock;
            async move { (source.name(), source.look(clock).await) }
        });
        let looks = join_all(asked).await;
        let mut round = Round::default();
        for (source, look) in looks {
            round.take(source, look);
        }
        for reading in &round.readings {
            if let Err(error) = self.meter.take(reading) {
                round.failed.push(error);
            }
        }
        for error in &round.failed {
            tracing::debug!(%error, "cannot read power source");
        }
        self.watch(&round).await;
        self.publish(&round);
        if clock.instant().duration_since(self.saved_at) > SAVE_INTERVAL {
            self.save().await;
        }
        let now = clock.instant();
        match self.due {
            Some(due) if due <= now => {
                tracing::error!("UPS is critical: stopping this node");
                // The last nodes to stop have no quorum, so their volumes must be written back now too.
                let grace = Duration::from_secs(self.settings.stop_seconds);
                self.host.stop_workloads(self.stopping.clone(), grace).await;
                self.host.request_stop();
                every
            }
            Some(due) => every.min(due - now),
            None => every,
        }
    }

    /// Saves the meter.
    async fn save(&mut self) {
        self.saved_at = self.host.context().clock.instant();

        let mirror = self.host.mirror().clone();
        let data = self.host.data().to_owned();
        let saved = self.meter.saved();
        if let Err(error) = blocking(move || meter_file::write(&mirror, &data, &saved)).await {
            tracing::warn!(%error, "cannot save the monthly energy total");
        }
    }

    /// Schedules or cancels this node's stop, based on its UPS.
    async fn watch(&mut self, round: &Round) {
        let now = self.host.context().clock.instant();
        let Some((fed_by, watch)) = &mut self.fed_by else {
            return;
        };
        let since = now.duration_since(self.begun);
        let failed = round.failed.iter().find(|error| error.place == fed_by.source);
        let ups = round.ups(fed_by);
        let verdict = match (ups, failed) {
            (Some(ups), _) => watch.see(ups, since),
            (None, Some(error)) => watch.unreachable(&error.why.to_string(), since),
            (None, None) => watch.unreachable("its server does not list it", since),
        };
        let runtime = match ups {
            Some(ups) if matches!(ups.supply, Supply::Battery | Supply::BatteryLow) => ups.runtime_seconds,
            // One that switches off, or is taken to be empty, leaves no time to go one by one.
            _ => Some(0.0),
        };
        if self.verdict.as_ref() != Some(&verdict) {
            log_verdict(&fed_by.name, &verdict);
        }
        match &verdict {
            Verdict::Stop(_) if self.due.is_none() => {
                let (begins, stopping) = stop_order::plan(&self.host, &self.settings, runtime).await;
                let at = self.host.context().clock.now_micros();
                self.outage.begins(stopping.clone(), at);
                self.stopping = stopping.clone();
                let notice = OutageNotice { ups: fed_by.name.clone(), nodes: stopping };
                announce_outage(&self.host, notice).await;
                tracing::warn!(
                    in_seconds = begins.as_secs(),
                    "this node will stop unless mains power returns"
                );
                self.due = Some(now + begins);
            }
            Verdict::Fine if self.due.take().is_some() => {
                tracing::info!("mains power restored: shutdown cancelled");
            }
            _ => {}
        }
        let charged = ups.and_then(|ups| ups.charge_percent);
        self.verdict = Some(verdict);
        self.after_outage(charged, now).await;
    }

    /// Records the outages of this node's UPS that other members have reported.
    fn record_notices(&mut self) {
        let context = self.host.context();
        while let Ok(notice) = self.notices.try_recv() {
            let is_own_ups = self.fed_by.as_ref().is_some_and(|(fed_by, _)| fed_by.name == notice.ups);
            if is_own_ups && notice.nodes.contains(&context.node.0) {
                self.outage.begins(notice.nodes, context.clock.now_micros());
                self.outage.goes_on(&self.waker);
            }
        }
    }

    /// Wakes the other nodes once mains power is back and the battery can cover another clean stop.
    async fn after_outage(&mut self, charge_percent: Option<f64>, now: Instant) {
        let (settings, waker) = (&self.settings, &self.waker);
        let enough = charge_percent.is_none_or(|charge| charge >= settings.stop_below_percent as f64);
        if self.verdict != Some(Verdict::Fine) || !enough {
            return self.outage.goes_on(waker);
        }
        let own = self.host.context().node.to_string();
        let stop = Duration::from_secs(settings.stop_seconds);
        self.outage.is_over(&own, waker, (now, stop)).await;
    }

    /// Updates the metrics and the readings that the API serves.
    fn publish(&self, round: &Round) {
        let read = self.host.context();
        let now = read.clock.now_micros();
        let watts =
            |reading: &Reading| Some((reading.source.clone(), reading.device.clone(), reading.watts?));
        read.metrics.power(&PowerSample {
            watts: round.readings.iter().filter_map(watts).collect(),
            month_watt_hours: self.meter.month_wh(),
            upses: round.upses.iter().filter_map(figures).collect(),
            failed: round.failed.iter().map(|error| error.place.clone()).collect(),
        });
        let left = self.due.map(|due| due.saturating_duration_since(read.clock.instant()).as_secs());
        let power = wire::Power {
            at: read.now(),
            watts: self.meter.watts(now),
            month_watt_hours: self.meter.month_wh(),
            readings: round.readings.iter().map(reading).collect(),
            ups: round.upses.iter().map(|(source, ups)| self.ups(source, ups)).collect(),
            failed: round.failed.iter().map(failure).collect(),
            breaker: self.meter.load(now).map(|load| word(load).to_owned()),
            stops_in_seconds: left,
        };
        self.readings.set(power);
    }

    fn ups(&self, source: &str, ups: &Ups) -> wire::PowerUps {
        let (supply, why) = supply(&ups.supply);
        let feeds = |(fed_by, _): &(FedBy, Watch)| fed_by.source == source && fed_by.name == ups.name;
        wire::PowerUps {
            source: source.to_owned(),
            name: ups.name.clone(),
            supply: supply.to_owned(),
            why,
            charge_percent: ups.charge_percent,
            runtime_seconds: ups.runtime_seconds,
            load_percent: ups.load_percent,
            feeds_this: self.fed_by.as_ref().is_some_and(feeds),
        }
    }
}

impl Round {
    fn take(&mut self, source: String, look: Result<Look, PowerError>) {
        match look {
            Ok(look) => {
                match look.readings {
                    Ok(readings) => self.readings.extend(readings),
                    Err(error) => self.failed.push(error),
                }
                let upses = look.upses.into_iter();
                self.upses.extend(upses.map(|ups| (source.clone(), ups)));
            }
            Err(error) => self.failed.push(error),
        }
    }

    fn ups(&self, fed_by: &FedBy) -> Option<&Ups> {
        let matches = |(source, ups): &&(String, Ups)| *source == fed_by.source && ups.name == fed_by.name;
        self.upses.iter().find(matches).map(|(_, ups)| ups)
    }
}
