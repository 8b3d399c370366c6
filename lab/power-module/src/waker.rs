//! Wakes nodes that are away, group by group, while it is asked to.
//!
//! Owns: the one task that does it. Promises: before each group it is looked anew who is there and what is drawn. Never:
//! decides that somebody is to be woken; a person does, or [`super::outage`].

use super::order::{called, cards, groups, plan};
use super::rpc::wake_from_all;
use crate::settings::Power;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use stead_client::wire;
use stead_module::Host;
use stead_module::cluster::MemberStatus;
use stead_module::machine::PowerReadings;
use stead_power::restart::StartStep;
use stead_power::turns::{Turn, Turns};
use stead_runtime::TaskKind;

/// How often it is looked who has come.
const TICK: Duration = Duration::from_secs(2);

/// What is under way.
#[derive(Debug, Default)]
struct State {
    /// Those that are to come, by their keys; `None` where nobody is woken.
    wanted: Option<BTreeSet<String>>,
    /// Whether a person wants it, whatever a UPS says.
    by_hand: bool,
    /// Those that did not come the last time, by their names.
    missing: Vec<String>,
}

/// Wakes nodes.
pub(crate) struct Waker {
    pub host: Host,
    settings: Power,
    readings: PowerReadings,
    state: Mutex<State>,
}

impl Waker {
    pub fn new(host: Host, settings: Power, readings: PowerReadings) -> Arc<Self> {
        Arc::new(Self { host, settings, readings, state: Mutex::default() })
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// What is measured behind the breaker of this node, and what that is called.
    fn measured(&self, nodes: &[MemberStatus]) -> Option<(Option<String>, f64)> {
        let own = nodes.iter().find(|status| status.node == self.host.context().node)?;
        let watts = self.readings.get()?.watts?;
        Some((own.facts.domains.circuit.clone(), watts))
    }

    /// The order of those that are away; or of all, as if all were.
    pub async fn plan(&self, all: bool) -> wire::StartPlan {
        let settings = &self.settings;
        let (nodes, answer) = tokio::join!(self.host.cluster().nodes(), self.host.cluster().online_members());
        let groups = match all {
            true => groups(settings, &nodes, &BTreeSet::new(), None),
            false => groups(settings, &nodes, &answer, self.measured(&nodes)),
        };
        let state = self.state();
        wire::StartPlan {
            waking: state.wanted.is_some(),
            missing: state.missing.clone(),
            ..plan(settings, &nodes, groups)
        }
    }

    /// Begins to wake all that are away, because a person wants it; answers in which order.
    pub async fn begin_all(self: &Arc<Self>) -> wire::StartPlan {
        let plan = self.plan(false).await;
        if plan.steps.is_empty() {
            return plan;
        }
        let members = self.host.cluster().nodes().await.into_iter();
        self.begin(members.map(|node| node.node.to_string()).collect(), true);
        wire::StartPlan { waking: true, missing: Vec::new(), ..plan }
    }

    /// Begins to wake these, beside those that are woken already.
    pub fn begin(self: &Arc<Self>, nodes: BTreeSet<String>, by_hand: bool) {
        let mut state = self.state();
        state.by_hand |= by_hand;
        match &mut state.wanted {
            Some(wanted) => wanted.extend(nodes),
            None => {
                state.wanted = Some(nodes);
                state.missing.clear();
                let waker = self.clone();
                let task = async move { waker.run().await };
                self.host.tasks().spawn(TaskKind::Background, "waking", task);
            }
        }
    }

    /// Wakes nobody more, unless a person wants it: the mains are gone again.
    pub fn hold(&self) {
        let mut state = self.state();
        if !state.by_hand
            && let Some(wanted) = &mut state.wanted
        {
            wanted.clear();
        }
    }

    async fn run(&self) {
        let mut stop = self.host.tasks().shutdown_signal();
        let mut begun = self.host.context().clock.instant();
        let mut turns = BTreeMap::new();
        loop {
            let wanted = self.state().wanted.clone().unwrap_or_default();
            if let Some(missing) = self.round(&mut turns, &wanted, &mut begun).await {
                let mut state = self.state();
                // Others may be wanted since: they have their turn, too.
                if state.wanted.as_ref() == Some(&wanted) {
                    if !missing.is_empty() {
                        tracing::warn!(
                            nodes = missing.join(", "),
                            "still offline after several wake attempts"
                        );
                    }
                    *state = State { missing, ..State::default() };
                    return;
                }
            }
            tokio::select! {
                () = tokio::time::sleep(TICK) => {}
                () = stop.wait() => return,
            }
        }
    }

    /// Wakes whose turn it is. Answers who is missing, once it is over behind every breaker.
    async fn round(
        &self,
        turns: &mut BTreeMap<Option<String>, Turns>,
        wanted: &BTreeSet<String>,
        begun: &mut Instant,
    ) -> Option<Vec<String>> {
        let settings = &self.settings;
        let (nodes, answer) = tokio::join!(self.host.cluster().nodes(), self.host.cluster().online_members());
        let settle = Duration::from_secs(settings.start_seconds);
        let clock = &self.host.context().clock;
        let (mut missing, mut over) = (Vec::new(), true);
        for mut group in groups(settings, &nodes, &answer, self.measured(&nodes)) {
            group.away.retain(|node| wanted.contains(&node.name) && !cards(&nodes, &node.name).is_empty());
            // Not before: to find out who is there takes seconds while others are off, and a breaker needs its pause between packets.
            let now = clock.instant();
            let own = turns.entry(group.name).or_insert_with(|| Turns::new(settle));
            match own.next(&group.away, group.circuit, now.duration_since(*begun)) {
                Ok(Turn::Wake(step)) => {
                    over = false;
                    self.wake(&nodes, &step).await;
                    // The pause starts after the group's last packet, so the time spent on sending does not count.
                    *begun += clock.instant().duration_since(now);
                }
                Ok(Turn::Wait) => over = false,
                Ok(Turn::Over(left)) => missing.extend(left.iter().map(|name| called(&nodes, name))),
                Err(why) => tracing::warn!(%why, "cannot compute the startup order"),
            }
        }
        over.then_some(missing)
    }

    async fn wake(&self, nodes: &[MemberStatus], step: &StartStep) {
        for name in &step.nodes {
            let label = called(nodes, name);
            match wake_from_all(&self.host, cards(nodes, name)).await {
                Ok(_) => tracing::info!(node = label, watts = step.watts, "waking node"),
                Err(why) => tracing::warn!(node = label, why, "cannot wake node"),
            }
        }
    }
}
