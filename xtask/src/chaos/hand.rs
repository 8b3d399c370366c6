//! The hand that does what the plan says: begins faults, holds them, heals them, and waits for the cluster.
//!
//! Promises: after [`Hand::heal`] every process runs, every cable is good, every clock and disk is right.

use super::faults::{Deed, Fault, Round, Target};
use super::network::Network;
use super::node::Node;
use super::nodes::Nodes;
use super::promise::{self, Promise, Violation};
use super::workload::Field;
use super::{boot_clock, rollback};
use crate::Outcome;
use crate::content::Random;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

/// How long a cluster that was healed may take until every node stores something again.
const RECOVERY: Duration = Duration::from_secs(60);
/// Who is back sooner was not lost.
const LOST: Duration = Duration::from_secs(2);
/// Longest wait with a wrong clock in a scenario.
const SCENARIO_HOLD: Duration = Duration::from_secs(5);
/// Where that is tried.
pub const PROBES: &str = "probes";

/// The hand, and what it did.
pub struct Hand<'a> {
    /// Whom it is among.
    pub nodes: &'a mut Nodes,
    network: &'a Network,
    field: &'a Field,
    random: Random,
    began: Instant,
    /// How often each fault was begun.
    pub counts: BTreeMap<&'static str, u64>,
    /// After each round: from the end of its faults to every node storing again.
    pub recoveries: Vec<Duration>,
    /// After each kill that nodes had said they can bear: until the others read and wrote again.
    pub borne: Vec<Duration>,
    /// Bytes that simulated disks forgot.
    pub dropped: u64,
}

impl<'a> Hand<'a> {
    /// Over these.
    pub fn new(nodes: &'a mut Nodes, network: &'a Network, field: &'a Field) -> Self {
        Self {
            nodes,
            network,
            field,
            random: Random::new(field.seed ^ 0x4A4D),
            began: Instant::now(),
            counts: BTreeMap::new(),
            recoveries: Vec::new(),
            borne: Vec::new(),
            dropped: 0,
        }
    }

    /// One round: calm, faults, and the cluster whole again.
    pub fn round(&mut self, round: &Round) -> Outcome {
        std::thread::sleep(round.calm);
        let (scenarios, deeds): (Vec<_>, Vec<_>) =
            round.deeds.iter().partition(|deed| deed.fault.is_scenario());
        for deed in &scenarios {
            self.scenario(deed, round.hold.min(SCENARIO_HOLD))?;
        }
        if deeds.is_empty() {
            return Ok(());
        }
        let round = &Round { deeds, ..*round };
        if round.hold >= LOST && round.deeds.iter().all(|deed| deed.fault == Fault::Kill) {
            let victims = round.deeds.iter().map(|deed| self.target(deed.target).0).collect();
            match self.promise(&victims, Duration::ZERO) {
                Ok(promise) => {
                    *self.counts.entry(Fault::Kill.name()).or_default() += victims.len() as u64;
                    return self.checked_kill(promise, &victims, round.hold);
                }
                Err(error) => println!("{:>9}  no can-lose check for the next kill: {error}", ""),
            }
        }
        let begun_s = self.began.elapsed().as_secs_f64();
        let mut active = Vec::new();
        let mut words = Vec::new();
        for deed in &round.deeds {
            let (mut at, mut leads) = self.target(deed.target);
            if deed.fault == Fault::Amnesia && leads {
                // It is about a voter between whoever leads and the others.
                (at, leads) = ((at + 1) % self.nodes.all.len(), false);
            }
            let number = self.nodes.all[at].number;
            let whom = match deed.fault {
                Fault::KillAll => String::new(),
                _ if leads => format!(" node {number} (leads)"),
                _ => format!(" node {number}"),
            };
            let how =
                if deed.fault == Fault::Clock { format!(" {:+} s", deed.jump_s) } else { String::new() };
            words.push(format!("{}{whom}{how}", deed.fault.name()));
            *self.counts.entry(deed.fault.name()).or_default() += 1;
            self.begin(deed, at)?;
            active.push((*deed, at));
        }
        let hold_s = round.hold.as_secs_f64();
        println!("{begun_s:>7.1} s  {} for {hold_s:.1} s", words.join(", "));
        self.pool_faults(&active, true)?;
        // Disks stall only during the hold, because starting or ending another fault may need them.
        self.stall_disks(&active, true);
        let held = self.hold(&active, round.hold);
        self.stall_disks(&active, false);
        self.pool_faults(&active, false)?;
        held?;
        for (deed, at) in active.iter().rev() {
            self.end(deed, *at)?;
        }
        self.record_recovery()
    }

    fn record_recovery(&mut self) -> Outcome {
        let took = self.recovered()?;
        println!("{:>9}  every node stores again after {:.1} s", "", took.as_secs_f64());
        self.recoveries.push(took);
        self.nodes.all.iter_mut().try_for_each(Node::restore_pool)
    }

    /// Runs a scenario to its end and waits for the cluster to recover.
    fn scenario(&mut self, deed: &Deed, hold: Duration) -> Outcome {
        let (mut at, leader) = self.target(deed.target);
        if self.nodes.all[at].witness {
            // Scenarios read and write objects through their target.
            at = 0;
        }
        let (name, number) = (deed.fault.name(), self.nodes.all[at].number);
        println!("{:>7.1} s  {name} node {number}", self.began.elapsed().as_secs_f64());
        *self.counts.entry(name).or_default() += 1;
        match deed.fault {
            Fault::Boot1970 => boot_clock::inject(self, at, boot_clock::offset_to_1970_s()?, leader, hold)?,
            Fault::BootFuture => boot_clock::inject(self, at, boot_clock::TEN_YEARS_S, leader, hold)?,
            _ => {
                let (live, restart_peers) = (self.random.below(2) == 0, self.random.below(2) == 0);
                rollback::inject(self, at, live, restart_peers)?;
            }
        }
        let took = self.recovered()?;
        self.recoveries.push(took);
        Ok(())
    }

    /// Kills as many storage nodes as the quorum tolerates, and fails if `can_lose` never allows that.
    pub fn kill_minority(&mut self) -> Outcome {
        let storage_nodes = self.nodes.with_data().count();
        let first = match self.random.below(2) {
            0 => self.target(Target::Leader).0,
            _ => self.random.below(storage_nodes as u64) as usize,
        };
        let victims = (first..).take(self.nodes.all.len() / 2).map(|at| at % storage_nodes).collect();
        let promise = self
            .promise(&victims, RECOVERY)
            .map_err(|error| format!("cannot start the can-lose check: {error}"))?;
        self.checked_kill(promise, &victims, Duration::ZERO)
    }

    fn promise(&self, victims: &BTreeSet<usize>, timeout: Duration) -> Outcome<Promise<'a>> {
        if promise::has_guest(self.nodes, victims) {
            return Err("a guest is a member".into());
        }
        Promise::obtain(self.field, self.nodes, victims, self.recoveries.len() as u64, timeout)
    }

    /// Keeps the victims offline until the promise is verified, and at least for `hold`.
    fn checked_kill(&mut self, promise: Promise<'_>, victims: &BTreeSet<usize>, hold: Duration) -> Outcome {
        // Pausing all victims first keeps one from replicating while another's disk is being cut.
        victims.iter().for_each(|at| self.nodes.all[*at].pause(true));
        victims.iter().try_for_each(|at| self.kill(*at))?;
        let names = Vec::from_iter(victims.iter().map(|at| format!("node {}", self.nodes.all[*at].number)))
            .join(" and ");
        println!("{:>7.1} s  kill {names}, as can_lose allows", self.began.elapsed().as_secs_f64());
        let killed = Instant::now();
        let violations = promise.verify(RECOVERY);
        if violations.is_empty() {
            self.borne.push(killed.elapsed());
        }
        for violation in violations {
            match violation {
                Violation::Unavailable(error) if promise::has_guest(self.nodes, victims) => {
                    println!("{:>9}  inconclusive, because a guest has joined: {error}", "");
                }
                Violation::Lost(error) | Violation::Unavailable(error) => {
                    self.field.finding(format!("can_lose allowed killing {names}, but {error}"));
                }
            }
        }
        std::thread::sleep(hold.saturating_sub(killed.elapsed()));
        victims.iter().try_for_each(|at| self.nodes.all[*at].start(&[]))?;
        self.record_recovery()
    }

    fn target(&self, target: Target) -> (usize, bool) {
        let leader = self.nodes.leader();
        match (target, leader) {
            (Target::Leader, Some(at)) => (at, true),
            (Target::Leader, None) => (0, false),
            (Target::Node(at), leader) => (at, leader == Some(at)),
        }
    }

    /// Kills a node, and cuts the power of its disk if that is simulated.
    pub fn kill(&mut self, at: usize) -> Outcome {
        // A process cannot exit while one of its syncs is blocked.
        self.disk(Fault::StalledDisk, at, false);
        // As often as not some of what was not synced got through all the same.
        let torn = self.random.below(2) == 0;
        let torn = torn.then_some(&mut self.random);
        self.dropped += self.nodes.all[at].kill(torn)?;
        Ok(())
    }

    fn begin(&mut self, deed: &Deed, at: usize) -> Outcome {
        let number = self.nodes.all[at].number;
        match deed.fault {
            Fault::Kill => self.kill(at)?,
            Fault::KillAll => (0..self.nodes.all.len()).try_for_each(|at| self.kill(at))?,
            Fault::Restart => {
                // A process that sleeps would not hear it.
                self.nodes.all[at].pause(false);
                self.nodes.all[at].stop()?;
            }
            Fault::Pause => self.nodes.all[at].pause(true),
            Fault::Isolate | Fault::Mute | Fault::Deaf => self.reach(deed.fault, number, false)?,
            Fault::Bridge | Fault::Amnesia => self.bridge(number, false)?,
            Fault::Cable => self.network.cable(number, false)?,
            Fault::BrokenLink => self.link(at, false)?,
            Fault::BadCable => self.network.bad_cable(number, true)?,
            Fault::Stutter | Fault::Rollback | Fault::Boot1970 | Fault::BootFuture | Fault::StalledDisk => {}
            Fault::Clock => self.nodes.all[at].set_clock(deed.jump_s)?,
            Fault::FullDisk | Fault::SlowDisk => self.disk(deed.fault, at, true),
            Fault::PoolUnmounted | Fault::PoolReadOnly | Fault::PoolStalled => {}
        }
        Ok(())
    }

    fn end(&mut self, deed: &Deed, at: usize) -> Outcome {
        let number = self.nodes.all[at].number;
        match deed.fault {
            Fault::Kill | Fault::KillAll | Fault::Restart => {
                for node in &mut self.nodes.all {
                    node.start(&[])?;
                }
            }
            Fault::Pause => self.nodes.all[at].pause(false),
            Fault::Isolate | Fault::Mute | Fault::Deaf => self.reach(deed.fault, number, true)?,
            Fault::Bridge | Fault::Amnesia => self.bridge(number, true)?,
            Fault::Cable => self.network.cable(number, true)?,
            Fault::BrokenLink => self.link(at, true)?,
            Fault::BadCable => self.network.bad_cable(number, false)?,
            Fault::Stutter => self.reach(Fault::Isolate, number, true)?,
            Fault::Clock => self.nodes.all[at].set_clock(0)?,
            Fault::Rollback | Fault::Boot1970 | Fault::BootFuture | Fault::StalledDisk => {}
            Fault::FullDisk | Fault::SlowDisk => self.disk(deed.fault, at, false),
            Fault::PoolUnmounted | Fault::PoolReadOnly | Fault::PoolStalled => {}
        }
        Ok(())
    }

    /// Waits, doing what some faults do again and again.
    fn hold(&mut self, active: &[(Deed, usize)], time: Duration) -> Outcome {
        let until = Instant::now() + time;
        let those = |fault: Fault| -> Vec<usize> {
            let of_it = active.iter().filter(|(deed, _)| deed.fault == fault);
            of_it.map(|(_, at)| *at).collect()
        };
        let (stutter, amnesia) = (those(Fault::Stutter), those(Fault::Amnesia));
        let mut reached = true;
        while let Some(left) = until.checked_duration_since(Instant::now()) {
            let moment = match (stutter.is_empty(), amnesia.is_empty()) {
                (true, true) => left,
                // Between two elections: those who wait for one are always about to ask for votes.
                (true, false) => Duration::from_millis(1_500 + self.random.below(1_500)),
                _ => Duration::from_millis(50 + self.random.below(350)),
            };
            std::thread::sleep(left.min(moment));
            reached = !reached;
            for at in &stutter {
                self.reach(Fault::Isolate, self.nodes.all[*at].number, reached)?;
            }
            if !amnesia.is_empty() && moment < left {
                for at in &amnesia {
                    self.kill(*at)?;
                    self.nodes.all[*at].start(&[])?;
                }
            }
        }
        Ok(())
    }

    fn reach(&self, fault: Fault, number: usize, reached: bool) -> Outcome {
        for node in self.nodes.all.iter().filter(|node| node.number != number) {
            if fault != Fault::Deaf {
                self.network.reach(number, node.number, reached)?;
            }
            if fault != Fault::Mute {
                self.network.reach(node.number, number, reached)?;
            }
        }
        Ok(())
    }

    /// Cuts all pairs that `number` is not of.
    fn bridge(&self, number: usize, reached: bool) -> Outcome {
        let sides: Vec<usize> =
            self.nodes.all.iter().map(|node| node.number).filter(|side| *side != number).collect();
        for from in &sides {
            for to in sides.iter().filter(|to| *to != from) {
                self.network.reach(*from, *to, reached)?;
            }
        }
        Ok(())
    }

    /// Breaks or restores the link between a node and the next one.
    fn link(&self, at: usize, reached: bool) -> Outcome {
        let from = self.nodes.all[at].number;
        let to = self.nodes.all[(at + 1) % self.nodes.all.len()].number;
        self.network.reach(from, to, reached)?;
        self.network.reach(to, from, reached)
    }

    fn pool_faults(&mut self, active: &[(Deed, usize)], on: bool) -> Outcome {
        for (deed, at) in active {
            self.nodes.all[*at].pool_fault(deed.fault, self.recoveries.len(), on)?;
        }
        Ok(())
    }

    fn stall_disks(&self, active: &[(Deed, usize)], on: bool) {
        for (deed, at) in active {
            if deed.fault == Fault::StalledDisk {
                self.disk(deed.fault, *at, on);
            }
        }
    }

    fn disk(&self, fault: Fault, at: usize, on: bool) {
        let Some(trouble) = self.nodes.all[at].trouble() else {
            return;
        };
        match fault {
            Fault::FullDisk => trouble.full.store(on, Ordering::Relaxed),
            Fault::StalledDisk => trouble.stalled.store(on, Ordering::Relaxed),
            _ => trouble.sync_ms.store(if on { 300 } else { 0 }, Ordering::Relaxed),
        }
    }

    /// Ends every fault there is, whatever was begun.
    pub fn heal(&mut self) -> Outcome {
        for at in 0..self.nodes.all.len() {
            let number = self.nodes.all[at].number;
            self.disk(Fault::FullDisk, at, false);
            self.disk(Fault::SlowDisk, at, false);
            if self.network.is_lab() {
                self.network.cable(number, true)?;
                self.network.bad_cable(number, false)?;
                self.reach(Fault::Isolate, number, true)?;
            }
            let node = &mut self.nodes.all[at];
            node.set_clock(0)?;
            node.pause(false);
            node.start(&[])?;
        }
        Ok(())
    }

    /// Waits until every node has stored something, and answers how long that took.
    pub fn recovered(&mut self) -> Outcome<Duration> {
        let begin = Instant::now();
        for at in 0..self.nodes.all.len() {
            if self.nodes.all[at].witness {
                continue;
            }
            let node = &self.nodes.all[at];
            let mut client = self.nodes.client(node).patience(Duration::from_secs(5));
            let key = format!("node-{}", node.number);
            let mut last = String::new();
            while let Err(why) = client.put(PROBES, &key, last.as_bytes()) {
                last = why.to_string();
                let node = &mut self.nodes.all[at];
                if !node.runs() {
                    return Err(format!("node {} has ended by itself:\n{}", node.number, node.log()).into());
                }
                if begin.elapsed() > RECOVERY {
                    let log = node.log();
                    let number = node.number;
                    return Err(format!(
                        "node {number} stores nothing {RECOVERY:?} after all healed ({last}); its log ends:\n{log}"
                    )
                    .into());
                }
                std::thread::sleep(Duration::from_millis(50));
            }
        }
        Ok(begin.elapsed())
    }
}
