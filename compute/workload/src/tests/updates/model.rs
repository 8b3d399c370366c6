//! Runs failing updates of random apps, whose services use each other whether or not they declare it.
//!
//! The model counts acknowledged writes and marks half-migrated data. It shares no logic with the planner.

use super::*;

const NAMES: [&str; 4] = ["a", "b", "c", "d"];
const DATABASE: &str = "managed";

/// One service. It can use only later ones, so dependencies have no cycles.
#[derive(Clone, Debug)]
struct Shape {
    volume: Option<&'static str>,
    replicas: u32,
    stop_first: bool,
    /// Its hash after the update. `None` removes it.
    next: Option<&'static str>,
    /// For each service: whether it uses that one, and whether it declares that.
    uses: [(bool, bool); 4],
    uses_database: bool,
}

fn shapes() -> impl Strategy<Value = Vec<Shape>> {
    let volume = prop::sample::select(vec![None, Some("one"), Some("two"), Some("three")]);
    let next = prop::sample::select(vec![Some("old"), Some("new"), Some("bad"), Some("bad"), None]);
    let replicas = prop::sample::select(vec![1, 1, 1, 2]);
    let parts = (volume, replicas, any::<bool>(), next, any::<[(bool, bool); 4]>(), any::<bool>());
    let shape = parts.prop_map(|(volume, replicas, stop_first, next, uses, uses_database)| Shape {
        volume,
        replicas,
        stop_first,
        next,
        uses,
        uses_database,
    });
    prop::collection::vec(shape, 1..=NAMES.len())
}

#[derive(Default)]
struct Store {
    writes: u32,
    writes_in_snapshot: u32,
    is_damaged: bool,
}

struct Model {
    shapes: Vec<Shape>,
    simulation: Simulation,
    data: AppData,
    stores: BTreeMap<&'static str, Store>,
    restores: u32,
}

impl Model {
    fn deploy(&mut self, hash_of: impl Fn(&Shape) -> Option<&'static str>) {
        let mut services = Vec::new();
        for (index, shape) in self.shapes.iter().enumerate() {
            let Some(hash) = hash_of(shape) else { continue };
            let mut own = service(hash, shape.replicas, shape.volume);
            own.stop_first |= shape.stop_first;
            for (other, server) in self.shapes.iter().enumerate().skip(index + 1) {
                if shape.uses[other] == (true, true) && hash_of(server).is_some() {
                    own.depends_on.insert(NAMES[other].into(), Condition::Started);
                }
            }
            services.push((NAMES[index], own));
        }
        self.simulation.deploy(&services);
        self.data.observe(&self.simulation.workload);
    }

    /// The data that a service uses, directly or through the servers that pass `is_up`.
    fn reach(&self, name: &str, is_up: &dyn Fn(&str) -> bool) -> Vec<&'static str> {
        let index = NAMES.iter().position(|other| *other == name).unwrap();
        let shape = &self.shapes[index];
        let mut stores = Vec::from_iter(shape.volume);
        stores.extend((shape.uses_database && !self.data.databases.is_empty()).then_some(DATABASE));
        for (other, server) in NAMES.iter().enumerate().take(self.shapes.len()).skip(index + 1) {
            if shape.uses[other].0 && is_up(server) {
                stores.extend(self.reach(server, is_up));
            }
        }
        stores
    }

    /// Bad code damages all that it reaches. Other code writes there, the new version once it is ready.
    fn run_instances(&mut self) {
        let workload = self.simulation.workload.clone();
        let is_up = |name: &str| workload.ready(name).next().is_some();
        for instance in workload.instances.iter().filter(|one| one.is_live()) {
            let hash = workload.service_of(instance).unwrap().hash.as_str();
            let is_acknowledged = hash == "old" || instance.ready || instance.is_one_off();
            for name in self.reach(&instance.service, &is_up) {
                let store = self.stores.entry(name).or_default();
                store.is_damaged |= hash == "bad";
                store.writes += u32::from(is_acknowledged);
            }
        }
        if self.data.databases.values().any(|database| !database.other_clients.is_empty()) {
            self.stores.entry(DATABASE).or_default().writes += 1;
        }
    }

    fn run_command(&mut self, index: usize) {
        let Simulation { workload, nodes } = &mut self.simulation;
        let is_allowed = self.data.restore.is_none() && !self.data.needs_snapshot(workload);
        let found = workload.services().nth(index).filter(|_| is_allowed);
        let change =
            found.and_then(|(name, own)| plan_one_off(workload, nodes, &Usage::default(), name, own).ok());
        change.into_iter().for_each(|change| workload.apply(change));
        self.data.observe(workload);
    }

    /// A rollback must not restart a service on damaged data. One that never stopped has been running on it anyway.
    fn check_rollback(&self, failed: &Workload) {
        for (shape, name) in self.shapes.iter().zip(NAMES) {
            let is_serving = |one: &Instance| one.service == name && one.revision == 1 && !one.stopping;
            if shape.next != Some("old") && !failed.instances.iter().any(is_serving) {
                for store in self.reach(name, &|_| true).into_iter().filter_map(|one| self.stores.get(one)) {
                    assert!(!store.is_damaged, "the old {name} starts on half-migrated data");
                }
            }
        }
    }

    fn take_snapshot(&mut self) {
        let workload = &self.simulation.workload;
        let snapshot = DataSnapshot {
            name: "before".into(),
            revision: 1,
            volumes: self.shapes.iter().filter_map(|shape| shape.volume).map(str::to_owned).collect(),
            databases: self.data.databases.keys().map(|name| (name.clone(), String::new())).collect(),
            tracks_writers: true,
            ..DataSnapshot::default()
        };
        self.stores.values_mut().for_each(|store| store.writes_in_snapshot = store.writes);
        self.data.begin(workload, snapshot);
    }

    fn restore(&mut self, snapshot: &DataSnapshot) {
        for name in snapshot.volumes.iter().chain(snapshot.databases.keys()) {
            if let Some(store) = self.stores.get_mut(name.as_str()) {
                assert_eq!(store.writes, store.writes_in_snapshot, "the restore takes back writes to {name}");
                store.is_damaged = false;
            }
        }
        self.restores += 1;
    }

    /// Returns false once the update has been rolled back.
    fn step(&mut self, overdue: bool) -> bool {
        self.run_instances();
        self.simulation.report();
        let Simulation { workload, nodes } = &mut self.simulation;
        let decision = plan(workload, nodes, &Usage::default(), overdue, Some(&self.data));
        decision.change.into_iter().for_each(|change| workload.apply(change));
        self.data.observe(workload);

        if workload.status.rollback.is_some() {
            let failed = workload.clone();
            decision.restore.iter().for_each(|snapshot| self.restore(snapshot));
            self.check_rollback(&failed);
            return false;
        }
        if decision.is_data_step_due {
            self.take_snapshot();
        }
        true
    }
}

/// Returns the number of automatic restores. `database` says whether there is one, and whether it has other clients.
fn run(shapes: Vec<Shape>, database: Option<bool>, commands: Vec<usize>) -> u32 {
    let mut model = Model {
        shapes,
        simulation: Simulation::new(Kind::App),
        data: AppData::default(),
        stores: BTreeMap::new(),
        restores: 0,
    };
    if let Some(is_shared) = database {
        let other_clients = Vec::from_iter(is_shared.then(|| "outside clients".to_owned()));
        model.data.databases.insert(DATABASE.into(), LinkedDatabase { other_clients, volume: String::new() });
    }
    model.deploy(|_| Some("old"));
    model.simulation.settle(|_| ());

    model.deploy(|shape| shape.next);
    for round in 0..40 {
        if let Some(&index) = commands.get(round) {
            model.run_command(index);
        }
        if !model.step(round > 20) {
            break;
        }
    }
    model.restores
}

#[test]
fn no_acknowledged_write_is_taken_back_and_no_old_code_starts_on_damaged_data() {
    let config = ProptestConfig {
        cases: 3000,
        rng_seed: RngSeed::Fixed(111),
        failure_persistence: None,
        ..ProptestConfig::default()
    };
    let inputs = (shapes(), any::<Option<bool>>(), prop::collection::vec(0..16usize, 0..6));
    let restores = std::cell::Cell::new(0);

    let result =
        proptest::test_runner::TestRunner::new(config).run(&inputs, |(shapes, database, commands)| {
            restores.set(restores.get() + run(shapes, database, commands));
            Ok(())
        });
    result.unwrap();

    // Holding every app would also satisfy the model.
    assert!(restores.get() > 100, "only {} updates were restored", restores.get());
}
