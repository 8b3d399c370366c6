//! Runs the planner against simulated nodes.

mod devices;
mod gangs;
mod layers;
mod restarts;
mod stored;
mod updates;

use crate::*;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use std::collections::{BTreeMap, BTreeSet};

fn node(name: &str, rack: &str) -> Node {
    let capacity = Capacity {
        architecture: "amd64".into(),
        cpu_millis: 2000,
        memory_bytes: 1 << 30,
        watts_per_cpu: 5,
        engines: [("apps".into(), String::new())].into(),
        ..Capacity::default()
    };
    let labels = [("name", name), ("rack", rack)].map(|(key, value)| (key.into(), value.into())).into();
    Node { id: name.into(), labels, capacity: Some(capacity), ..Node::default() }
}

fn service(hash: &str, replicas: u32, volume: Option<&str>) -> Service {
    Service {
        hash: hash.into(),
        replicas,
        stop_first: volume.is_some(),
        volumes: volume.into_iter().map(str::to_owned).collect(),
        ..Service::default()
    }
}

struct Simulation {
    workload: Workload,
    nodes: Vec<Node>,
}

impl Simulation {
    fn new(kind: Kind) -> Self {
        Self {
            workload: Workload { kind, ..Workload::default() },
            nodes: vec![node("a", "1"), node("b", "1"), node("c", "2")],
        }
    }

    fn deploy(&mut self, services: &[(&str, Service)]) {
        let services = services.iter().map(|(name, service)| (name.to_string(), service.clone())).collect();
        self.workload.deploy(Revision { services, ..Revision::default() });
    }

    /// Instances with the hash `bad` crash, and those of jobs succeed.
    fn report(&mut self) {
        for node in self.nodes.iter_mut().filter(|node| node.capacity.is_some()) {
            for instance in self.workload.instances.iter().filter(|instance| instance.node == node.id) {
                let (state, restarts) = match self.workload.service_of(instance).unwrap().hash.as_str() {
                    _ if instance.stopping => (State::Stopped, 0),
                    "bad" => (State::Restarting, 2),
                    _ if self.workload.kind.is_batch() => (State::Exited, 0),
                    _ => (State::Ready, 0),
                };
                node.instances.insert(
                    self.workload.instance_id(instance),
                    Observed { state, restarts, exit: Some(0), message: "crashed".into() },
                );
            }
        }
    }

    fn plan(&self, overdue: bool) -> Option<Change> {
        plan(&self.workload, &self.nodes, &Usage::default(), overdue, None).change
    }

    fn step(&mut self) -> bool {
        self.report();
        let change = self.plan(false);
        change.map(|change| self.workload.apply(change)).is_some()
    }

    fn settle(&mut self, invariant: impl Fn(&Workload)) {
        for _ in 0..100 {
            if !self.step() {
                return;
            }
            invariant(&self.workload);
        }
        panic!("the planner does not converge: {:#?}", self.workload);
    }

    fn set_online(&mut self, index: usize, online: bool) {
        let target = &mut self.nodes[index];
        target.capacity = node("", "").capacity.filter(|_| online);
        target.lost = ["apps"].into_iter().filter(|_| !online).collect();
        target.instances.clear();
    }

    fn move_to(&mut self, names: &[&str], index: usize) -> Result<(), String> {
        let (change, _) = plan_move(&self.workload, &Usage::default(), names, &self.nodes[index])?;
        self.workload.apply(change);
        Ok(())
    }

    fn homes(&self) -> Vec<&str> {
        self.workload.instances.iter().map(|instance| instance.node.as_str()).collect()
    }
}

#[test]
fn placement_spreads_over_racks_and_explains_refusals() {
    let mut nodes = Simulation::new(Kind::App).nodes;
    let chosen = place(Kind::App, &Needs::default(), &nodes, &Usage::default(), &["a"], None).unwrap();
    assert_eq!((chosen.node.as_str(), chosen.reason.as_str()), ("c", "its rack has the fewest replicas"));
    nodes[0].capacity.as_mut().unwrap().watts = Some(4);
    nodes[1].capacity.as_mut().unwrap().architecture = "arm64".into();
    nodes[2].capacity.as_mut().unwrap().memory_bytes = 1 << 20;
    let needs = Needs {
        cpu_millis: 1000,
        memory_bytes: 2 << 20,
        architectures: ["amd64".into()].into(),
        ..Needs::default()
    };
    let refusal = place(Kind::App, &needs, &nodes, &Usage::default(), &[], None).unwrap_err();
    for reason in [
        "a has 4 W of its power budget free, but needs 5 W",
        "b has the architecture arm64",
        "c has 1 MiB of memory free",
    ] {
        assert!(refusal.contains(reason), "{refusal}");
    }
}

#[test]
fn updates_and_rollbacks_keep_every_replica_ready() {
    let mut simulation = Simulation::new(Kind::App);
    simulation.deploy(&[("web", service("1", 3, None))]);
    simulation.settle(|_| ());
    for hash in ["2", "bad"] {
        simulation.deploy(&[("web", service(hash, 3, None))]);
        simulation
            .settle(|workload| assert!(workload.ready("web").count() >= 3 && workload.instances.len() <= 4));
    }
    let status = &simulation.workload.status;
    assert_eq!((status.phase, status.current), (Phase::Running, 2));
    assert_eq!(status.rollback.as_deref(), Some("revision 3 failed: web.1: crashed"));
}

#[test]
fn a_pinned_service_waits_for_its_node() {
    let mut simulation = Simulation::new(Kind::App);
    simulation.deploy(&[("db", Service { pinned: true, ..service("1", 1, None) })]);
    simulation.settle(|_| ());
    simulation.set_online(0, false);
    simulation.settle(|_| ());
    assert_eq!((simulation.homes(), simulation.workload.status.phase), (vec!["a"], Phase::Degraded));
    simulation.set_online(0, true);
    simulation.settle(|_| ());
    assert_eq!((simulation.workload.last_serial, simulation.workload.status.phase), (1, Phase::Running));
}

#[test]
fn a_pinned_service_waits_after_its_node_was_removed() {
    let mut simulation = Simulation::new(Kind::App);
    let pinned = Service { pinned: true, ..service("1", 1, None) };
    simulation.deploy(&[("db", pinned)]);
    simulation.settle(|_| ());
    simulation.nodes.remove(0);
    simulation.settle(|workload| assert!(workload.instances.is_empty()));
    let status = &mut simulation.workload.status;
    assert_eq!(status.phase, Phase::Degraded);
    assert!(status.message.contains("stead app down"), "{}", status.message);
    status.affinity.homes.insert("db".into(), "c".into());
    simulation.settle(|_| ());
    assert_eq!(simulation.homes(), ["c"]);
}

#[test]
fn a_move_outlasts_an_update_but_not_a_failover() {
    let mut simulation = Simulation::new(Kind::App);
    let services = |hash| ["db", "backup"].map(|name| (name, service(hash, 1, Some("data"))));
    simulation.deploy(&services("1"));
    simulation.settle(|_| ());
    simulation.move_to(&["db"], 2).unwrap();
    simulation.settle(|_| ());
    simulation.deploy(&services("2"));
    simulation.settle(|_| ());
    assert_eq!(simulation.homes(), ["c"; 2]);
    for online in [false, true] {
        simulation.set_online(2, online);
        simulation.settle(|_| ());
        assert_eq!(simulation.homes(), ["a"; 2]);
    }
}

#[test]
fn a_job_respects_its_parallelism() {
    let mut simulation = Simulation::new(Kind::Job);
    simulation.deploy(&[("task", Service { parallel: Some(2), ..service("1", 7, None) })]);
    simulation.settle(|workload| {
        assert!(workload.instances.iter().filter(|instance| instance.is_live()).count() <= 2)
    });
    assert_eq!(
        (simulation.workload.instances.len(), simulation.workload.status.phase),
        (7, Phase::Succeeded)
    );
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(24), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn a_volume_has_one_node_and_a_lease_never_returns(actions in prop::collection::vec((0..8u8, 0..3usize), 0..40)) {
        let mut simulation = Simulation::new(Kind::App);
        let services = |hash: &str, replicas| {
            let depends_on = BTreeMap::from([("db".into(), Condition::Healthy)]);
            let (backup, web) = (Service { depends_on: depends_on.clone(), ..service("1", 1, Some("data")) }, Service { depends_on, ..service(hash, replicas, None) });
            [("db", service(hash, 1, Some("data"))), ("backup", backup), ("web", web)]
        };
        simulation.deploy(&services("1", 2));
        let mut latest = (0, String::new());
        for (action, index) in actions {
            match action {
                0 | 1 => simulation.set_online(index, action == 1),
                2 => simulation.nodes[index].draining ^= true,
                3 => simulation.deploy(&services(["1", "2", "bad"][index], index as u32 + 1)),
                // A refusal is a valid outcome.
                4 => _ = simulation.move_to(&["db", "web"], index),
                _ => {}
            }
            simulation.step();
            let instances = &simulation.workload.instances;
            let leases: Vec<_> = instances.iter().filter_map(|one| Some((*one.leases.get("data")?, one.node.clone()))).collect();
            for lease in &leases {
                prop_assert!(*lease == leases[0] && (*lease == latest || lease.0 > latest.0), "{leases:?} after {latest:?}");
                latest = lease.clone();
            }
            prop_assert!(instances.iter().all(|one| instances.iter().filter(|other| other.address == one.address).count() == 1));
        }
        for index in 0..3 {
            simulation.set_online(index, true);
            simulation.nodes[index].draining = index < 2;
        }
        simulation.deploy(&services("3", 2));
        simulation.settle(|_| ());
        prop_assert_eq!((simulation.homes(), simulation.workload.status.phase), (vec!["c"; 4], Phase::Running));
        simulation.workload.status.phase = Phase::Removing;
        simulation.settle(|_| ());
        prop_assert!(simulation.workload.instances.is_empty());
    }
}
