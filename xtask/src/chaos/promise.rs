//! Checks that objects, volumes and databases survive a kill that `can_lose` allows.
//!
//! Owns: which kills count, the writes before them, and the reads and writes on the survivors.
//! Never: forces a recovery, or counts a kill that coincides with another fault, an offline member or a guest.

mod nbd;
mod stores;

use super::nodes::Nodes;
use super::workload::Field;
use crate::Outcome;
use serde_json::Value;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};
use stores::{Objects, Store, Table, Volume};

const RETRY_INTERVAL: Duration = Duration::from_millis(100);

fn members(status: &Value) -> &[Value] {
    status["nodes"].as_array().map(Vec::as_slice).unwrap_or_default()
}

/// Whether some survivor reports that the other nodes can be lost, and all see exactly the run's nodes online.
fn is_promised(survivors: &[Value], nodes: usize) -> bool {
    let is_complete = |all: &[Value]| all.len() == nodes && all.iter().all(|member| member["state"] == "up");
    let allows = |status: &Value| status["can_lose"].as_u64() >= Some((nodes - survivors.len()) as u64);
    survivors.iter().map(members).all(is_complete) && survivors.iter().any(allows)
}

fn in_parallel<I: Send, T: Send>(items: impl IntoIterator<Item = I>, work: impl Fn(I) -> T + Sync) -> Vec<T> {
    std::thread::scope(|scope| {
        let threads = Vec::from_iter(items.into_iter().map(|item| scope.spawn(|| work(item))));
        let results = threads.into_iter().map(|thread| thread.join());
        results.map(|result| result.unwrap_or_else(|panic| std::panic::resume_unwind(panic))).collect()
    })
}

fn statuses(nodes: &Nodes, victims: &BTreeSet<usize>) -> Vec<Value> {
    let survivors = (0..nodes.all.len()).filter(|at| !victims.contains(at));
    in_parallel(survivors, |at| nodes.all[at].status().unwrap_or_default())
}

fn require_promise(nodes: &Nodes, victims: &BTreeSet<usize>) -> Outcome {
    let statuses = statuses(nodes, victims);
    if is_promised(&statuses, nodes.all.len()) {
        return Ok(());
    }
    let describe = |status: &Value| {
        format!("{} of {} members ({})", status["can_lose"], members(status).len(), status["because"])
    };
    let reports = Vec::from_iter(BTreeSet::from_iter(statuses.iter().map(describe)));
    Err(format!("can_lose is {}", reports.join("; ")).into())
}

/// Whether a guest is a member. It may fail in addition to the victims.
pub fn has_guest(nodes: &Nodes, victims: &BTreeSet<usize>) -> bool {
    statuses(nodes, victims).iter().any(|status| members(status).len() > nodes.all.len())
}

/// Makes at least one attempt.
fn retry<T>(deadline: Instant, mut attempt: impl FnMut() -> Outcome<T>) -> Outcome<T> {
    loop {
        match attempt() {
            Err(_) if Instant::now() < deadline => std::thread::sleep(RETRY_INTERVAL),
            result => return result,
        }
    }
}

/// How a promise was broken.
#[derive(Debug)]
pub enum Violation {
    /// A read succeeded without an acknowledged write. No additional failure excuses this.
    Lost(String),
    /// Requests failed until the timeout.
    Unavailable(String),
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Kind {
    Object,
    Volume,
    Database,
}

/// A store, and the number of its acknowledged records.
struct Probe<'a> {
    kind: Kind,
    /// The index of the node that takes the writes before the kill.
    writer: usize,
    store: Box<dyn Store + 'a>,
    records: usize,
}

impl<'a> Probe<'a> {
    fn new(kind: Kind, writer: usize, store: Box<dyn Store + 'a>) -> Self {
        Self { kind, writer, store, records: 0 }
    }

    fn append(&mut self, node: usize, deadline: Instant) -> Outcome {
        retry(deadline, || self.store.write(node, self.records))?;
        self.records += 1;
        Ok(())
    }

    /// Each survivor reads all records and adds one.
    fn verify(&mut self, survivors: &[usize], deadline: Instant) -> Result<(), Violation> {
        for &node in survivors {
            let subject =
                format!("the {:?} written through node {}", self.kind, self.writer + 1).to_lowercase();
            let unavailable = |action, error| {
                Violation::Unavailable(format!("node {} cannot {action} {subject}: {error}", node + 1))
            };
            if !retry(deadline, || self.store.contains(node, self.records))
                .map_err(|error| unavailable("read", error))?
            {
                return Err(Violation::Lost(format!(
                    "{subject} lacks an acknowledged write on node {}",
                    node + 1
                )));
            }
            self.append(node, deadline).map_err(|error| unavailable("write", error))?;
        }
        Ok(())
    }
}

/// Acknowledged writes that must survive the loss of some nodes.
pub struct Promise<'a> {
    probes: Vec<Probe<'a>>,
    /// The indexes of the storage nodes that are not killed.
    survivors: Vec<usize>,
}

impl<'a> Promise<'a> {
    /// Writes through each victim and one survivor. Fails unless `can_lose` allows the kill within `timeout`.
    ///
    /// `check` must be unique within the run.
    pub fn obtain(
        field: &'a Field,
        nodes: &Nodes,
        victims: &BTreeSet<usize>,
        check: u64,
        timeout: Duration,
    ) -> Outcome<Self> {
        let deadline = Instant::now() + timeout;
        let (mut writers, survivors): (Vec<_>, Vec<_>) =
            (0..nodes.with_data().count()).partition(|at| victims.contains(at));
        writers.push(*survivors.first().ok_or("no storage node would survive")?);
        let mut wanted = vec![(Kind::Object, writers[0])];
        wanted.extend(writers.iter().flat_map(|&at| [(Kind::Volume, at), (Kind::Database, at)]));
        let create = |(kind, writer)| {
            let mut attempt = 0;
            let store = retry(deadline, || -> Outcome<Box<dyn Store>> {
                // A failed attempt may have used up its name.
                attempt += 1;
                let name = format!("can-lose-{check}-node-{}-{attempt}", writer + 1);
                Ok(match kind {
                    Kind::Object => Box::new(Objects::new(field, check)),
                    Kind::Volume => Box::new(Volume::create(nodes, &name)?),
                    Kind::Database => Box::new(Table::create(field, &name, writer)?),
                })
            })?;
            let mut probe = Probe::new(kind, writer, store);
            probe.append(writer, deadline).map(|()| probe)
        };
        let mut probes = in_parallel(wanted, create).into_iter().collect::<Outcome<Vec<_>>>()?;
        retry(deadline, || require_promise(nodes, victims))?;
        // `can_lose` covers later writes to the journals that are now open, but not the blocks of later objects.
        let journaled = probes.iter_mut().filter(|probe| probe.kind != Kind::Object);
        in_parallel(journaled, |probe| probe.append(probe.writer, deadline))
            .into_iter()
            .collect::<Outcome>()?;
        Ok(Self { probes, survivors })
    }

    /// Call this while the victims are offline.
    pub fn verify(self, timeout: Duration) -> Vec<Violation> {
        let deadline = Instant::now() + timeout;
        let results = in_parallel(self.probes, |mut probe| probe.verify(&self.survivors, deadline));
        results.into_iter().filter_map(Result::err).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn status(can_lose: u64, states: &[&str]) -> Value {
        let nodes: Vec<Value> = states.iter().map(|state| json!({ "state": state })).collect();
        json!({ "can_lose": can_lose, "nodes": nodes })
    }

    #[test]
    fn a_promise_needs_one_survivor_to_allow_the_kill_and_a_complete_cluster() {
        let healthy = |can_lose| status(can_lose, &["up"; 3]);
        assert!(is_promised(&[healthy(0), healthy(1)], 3));
        assert!(!is_promised(&[healthy(0), healthy(0)], 3));
        assert!(!is_promised(&[healthy(1)], 3), "two victims");
        assert!(!is_promised(&[], 3), "no survivor");
        for other in [status(1, &["up", "up", "away"]), status(1, &["up"; 4]), Value::Null] {
            assert!(!is_promised(&[healthy(1), other], 3));
        }
    }

    /// Node 1 loses data, node 2 is read-only, and node 3 is offline.
    struct Faulty;

    impl Store for Faulty {
        fn write(&mut self, node: usize, _: usize) -> Outcome {
            if node < 2 { Ok(()) } else { Err("read-only".into()) }
        }

        fn contains(&mut self, node: usize, _: usize) -> Outcome<bool> {
            if node < 3 { Ok(node != 1) } else { Err("offline".into()) }
        }
    }

    #[test]
    fn a_failure_on_any_survivor_is_a_violation() {
        let verify = |last| {
            let (probes, survivors) = (vec![Probe::new(Kind::Volume, 4, Box::new(Faulty))], vec![0, last]);
            Promise { probes, survivors }.verify(Duration::ZERO)
        };
        assert!(verify(0).is_empty());
        assert!(matches!(verify(1)[..], [Violation::Lost(_)]));
        assert!(matches!(verify(2)[..], [Violation::Unavailable(_)]));
        assert!(matches!(verify(3)[..], [Violation::Unavailable(_)]));
    }
}
