//! Power of a running node: asks its meters and UPSes, tells what they said, stops the node when the UPS that feeds it
//! fails, and has those woken that stopped when the mains are back.
//!
//! Promises: every node behind a UPS watches it by itself and computes the same order, so that nobody has to reach
//! anybody while switches lose their power too. When mains are back before a node's turn, it goes on.
//! Never: stops another node, or a machine; that is for the machine's own `upsmon`.

mod ask;
mod kept;
mod order;
mod outage;
mod sleep;
mod tell;
mod wake;
mod waker;

pub(super) use ask::{drawn, machines, wake_node};
pub(super) use tell::warnings;
pub(super) use wake::{call, serve_peers};
pub(super) use waker::{LastPower, Waker};

use super::Ambient;
use super::operations::NodeOperations;
use crate::settings::{FedBy, Settings};
use futures::future::join_all;
use outage::Outage;
use std::collections::BTreeSet;
use std::sync::{Arc, PoisonError};
use std::time::{Duration, Instant};
use stead_client::wire;
use stead_gateway::metrics::PowerRound;
use stead_power::shutdown::{self, Failing};
use stead_power::{Look, Meter, PowerError, Reading, Source, Supply, Ups, Verdict, Watch};
use stead_runtime::{TaskKind, blocking};
use tell::{failure, figures, reading, said, supply, word};

/// How long the members are asked for before a node plans for itself alone.
const MEMBERS: Duration = Duration::from_secs(5);

/// How often the meter is written down. An SD card takes that for decades.
const KEEP_EVERY: Duration = Duration::from_secs(900);

/// Begins to ask, where anything is configured.
pub(super) fn spawn(ambient: &Ambient, settings: &Settings, operations: Arc<NodeOperations>) {
    sleep::spawn(ambient, settings, &operations);
    let (sources, fed_by) = match settings.power.build() {
        Ok(built) => built,
        // The settings were checked when they were read.
        Err(why) => return tracing::warn!(why, "power is not watched"),
    };
    if sources.is_empty() {
        return;
    }
    let begun = ambient.clock.instant();
    let mut meter = Meter::new(settings.power.breaker());
    kept::read(&operations.data, &mut meter);
    let mut watcher = Watcher {
        sources,
        fed_by: fed_by.map(|fed_by| (fed_by, Watch::new(settings.power.limits()))),
        meter,
        kept: begun,
        verdict: None,
        due: None,
        begun,
        outage: Outage::read(&operations.data, ambient.clock.now_micros()),
        operations,
    };
    let every = Duration::from_secs(settings.power.every_seconds);
    let mut stop = ambient.tasks.shutdown_signal();
    ambient.tasks.spawn(TaskKind::Background, "power", async move {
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
        watcher.keep().await;
    });
}

struct Watcher {
    sources: Vec<Source>,
    fed_by: Option<(FedBy, Watch)>,
    meter: Meter,
    /// When the meter was last written down.
    kept: Instant,
    /// The last one, so that only changes are logged.
    verdict: Option<Verdict>,
    /// When this node is to stop.
    due: Option<Instant>,
    begun: Instant,
    outage: Outage,
    operations: Arc<NodeOperations>,
}

/// What a round found.
#[derive(Default)]
struct Round {
    readings: Vec<Reading>,
    upses: Vec<(String, Ups)>,
    failed: Vec<PowerError>,
}

impl Watcher {
    /// Asks everything once; answers how long to wait for the next time.
    async fn round(&mut self, every: Duration) -> Duration {
        let clock = self.operations.read.clock.clone();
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
            tracing::debug!(%error, "a source of power readings was not read");
        }
        self.watch(&round).await;
        self.publish(&round);
        if clock.instant().duration_since(self.kept) > KEEP_EVERY {
            self.keep().await;
        }
        let now = clock.instant();
        match self.due {
            Some(due) if due <= now => {
                tracing::error!("the UPS fails, and it is this node's turn: it stops");
                if let Some(running) = &self.operations.running {
                    running.host.request_stop();
                }
                every
            }
            Some(due) => every.min(due - now),
            None => every,
        }
    }

    /// Writes the meter down.
    async fn keep(&mut self) {
        self.kept = self.operations.read.clock.instant();
        let (data, saved) = (self.operations.data.clone(), self.meter.saved());
        if let Err(error) = blocking(move || kept::write(&data, &saved)).await {
            tracing::warn!(%error, "the month's energy was not written down");
        }
    }

    /// Judges the UPS that feeds this node.
    async fn watch(&mut self, round: &Round) {
        let now = self.operations.read.clock.instant();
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
            said(&fed_by.name, &verdict);
        }
        match &verdict {
            Verdict::Stop(_) if self.due.is_none() => {
                let (begins, stopping) = self.turn(runtime).await;
                let at = self.operations.read.clock.now_micros();
                self.outage.begins(stopping, at);
                tracing::warn!(
                    in_seconds = begins.as_secs(),
                    "this node stops unless mains are back"
                );
                self.due = Some(now + begins);
            }
            Verdict::Fine if self.due.take().is_some() => {
                tracing::info!("mains are back: this node goes on");
            }
            _ => {}
        }
        let charged = ups.and_then(|ups| ups.charge_percent);
        self.verdict = Some(verdict);
        self.after_outage(charged, now).await;
    }

    /// Has the others woken, once the mains are back and the battery bears another clean stop.
    async fn after_outage(&mut self, charge_percent: Option<f64>, now: Instant) {
        let operations = &self.operations;
        let (Some(running), Some(waker)) = (&operations.running, &operations.waker) else {
            return;
        };
        let settings = &operations.live.begun().power;
        let enough = charge_percent.is_none_or(|charge| charge >= settings.stop_below_percent as f64);
        if self.verdict != Some(Verdict::Fine) || !enough {
            return self.outage.goes_on(waker);
        }
        let own = operations.read.node.to_string();
        let stop = Duration::from_secs(settings.stop_seconds);
        self.outage.is_over(&own, &running.raft, waker, (now, stop)).await;
    }

    /// How long from now this node's turn is, by the order that every node behind the UPS computes; and who stops.
    async fn turn(&self, runtime_seconds: Option<f64>) -> (Duration, BTreeSet<String>) {
        let operations = &self.operations;
        let settings = &operations.live.begun().power;
        let own = operations.read.node.to_string();
        let alone = (Duration::ZERO, BTreeSet::from([own.clone()]));
        let Some(running) = &operations.running else {
            return alone;
        };
        let Ok(members) = tokio::time::timeout(MEMBERS, running.raft.nodes()).await else {
            return alone;
        };
        // Not who is away just now: it may have begun to stop a little earlier, for the same reason. Nor who sleeps: it is
        // woken when the first of the others stops, and then stops as well.
        let off = members.iter().filter(|status| status.out);
        let off: BTreeSet<String> = off.map(|status| status.node.to_string()).collect();
        let member = |status: stead_cluster::NodeStatus| {
            let worth = order::worth(settings, &status);
            let name = status.node.to_string();
            shutdown::Node {
                votes: status.voter,
                ups: (worth.is_some() || name == own).then(|| "this".to_owned()),
                value: worth.unwrap_or(0),
                stop_seconds: u32::try_from(settings.stop_seconds).unwrap_or(u32::MAX),
                name,
            }
        };
        let nodes: Vec<_> = members.into_iter().map(member).collect();
        let failing = Failing {
            ups: "this".to_owned(),
            runtime_seconds: runtime_seconds.map(|seconds| seconds as u32),
        };
        let plan = match shutdown::stop_plan(&nodes, &[failing]) {
            Ok(plan) => plan,
            Err(why) => {
                tracing::warn!(%why, "no order of stopping can be made: this node stops at once");
                return alone;
            }
        };
        if plan.short_by_seconds > 0 {
            let short = plan.short_by_seconds;
            tracing::warn!(short, "the battery may not last until every node has stopped");
        }
        let step = plan.steps.iter().find(|step| step.nodes.contains(&own));
        let begins = Duration::from_secs(step.map_or(0, |step| step.begins_seconds).into());
        // Who was off before does not stop, and is not woken for it.
        let stopping = plan.steps.iter().flat_map(|step| &step.nodes);
        (
            begins,
            stopping.filter(|name| !off.contains(*name)).cloned().collect(),
        )
    }

    /// Tells the metrics and the API.
    fn publish(&self, round: &Round) {
        let read = &self.operations.read;
        let now = read.clock.now_micros();
        let watts =
            |reading: &Reading| Some((reading.source.clone(), reading.device.clone(), reading.watts?));
        read.metrics.power(&PowerRound {
            watts: round.readings.iter().filter_map(watts).collect(),
            month_watt_hours: self.meter.month_wh(),
            upses: round.upses.iter().filter_map(figures).collect(),
            failed: round.failed.iter().map(|error| error.place.clone()).collect(),
        });
        let left = self
            .due
            .map(|due| due.saturating_duration_since(read.clock.instant()).as_secs());
        let power = wire::Power {
            at: read.now(),
            watts: self.meter.watts(now),
            month_watt_hours: self.meter.month_wh(),
            readings: round.readings.iter().map(reading).collect(),
            ups: round
                .upses
                .iter()
                .map(|(source, ups)| self.ups(source, ups))
                .collect(),
            failed: round.failed.iter().map(failure).collect(),
            breaker: self.meter.load(now).map(|load| word(load).to_owned()),
            stops_in_seconds: left,
        };
        let mut last = self
            .operations
            .power
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        *last = Some(power);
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
