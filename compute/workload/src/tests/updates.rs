//! The planner with snapshots and restores, as the coordinator and the fold apply its decisions.

mod model;

use super::*;

struct App {
    simulation: Simulation,
    data: AppData,
    /// Bad code has run on the volumes since their last restore.
    is_damaged: bool,
    restores: usize,
}

impl App {
    fn new(services: &[(&str, Service)]) -> Self {
        let mut app = Self {
            simulation: Simulation::new(Kind::App),
            data: AppData::default(),
            is_damaged: false,
            restores: 0,
        };
        app.deploy(services);
        app.settle();
        app
    }

    fn deploy(&mut self, services: &[(&str, Service)]) {
        self.simulation.deploy(services);
        self.data.observe(&self.simulation.workload);
    }

    fn step(&mut self) -> bool {
        self.simulation.report();
        let Simulation { workload, nodes } = &mut self.simulation;
        let decision = plan(workload, nodes, &Usage::default(), false, Some(&self.data));
        let is_active = decision.change.is_some() || decision.is_data_step_due;
        for new in decision
            .change
            .iter()
            .flat_map(|change| &change.put)
            .filter(|new| new.serial > workload.last_serial)
        {
            let is_bad = workload.service_of(new).unwrap().hash == "bad";
            assert!(is_bad || !self.is_damaged || new.service != "web", "old code starts on damaged data");
            assert!(!is_bad || self.data.update.is_some(), "new code starts without a snapshot");
            self.is_damaged |= is_bad;
        }
        decision.change.into_iter().for_each(|change| workload.apply(change));
        self.data.observe(workload);
        let mut snapshot = DataSnapshot {
            name: format!("{}-{}", workload.last_serial, self.restores),
            tracks_writers: true,
            ..DataSnapshot::default()
        };
        match (decision.restore, decision.is_data_step_due) {
            (Some(restore), _) => self.data.restore = Some(restore),
            (_, true) if self.data.restore.is_some() => {
                assert!(workload.instances.is_empty());
                self.data.restored(snapshot);
                (self.is_damaged, self.restores) = (false, self.restores + 1);
            }
            (_, true) => {
                snapshot.revision = workload.status.stable.unwrap();
                snapshot.volumes =
                    workload.services().flat_map(|(_, service)| service.volumes.clone()).collect();
                self.data.begin(workload, snapshot);
            }
            _ => {}
        }
        is_active
    }

    fn settle(&mut self) -> (Phase, u32, usize) {
        assert!((0..100).any(|_| !self.step()), "the planner does not converge");
        let status = &self.simulation.workload.status;
        (status.phase, status.current, self.restores)
    }
}

fn exposed(mut service: Service, dependency: &str) -> Service {
    service.ports.push(Port::default());
    service.depends_on.insert(dependency.into(), Condition::Started);
    service
}

fn site(hash: &str) -> [(&'static str, Service); 2] {
    [("proxy", exposed(service("1", 1, None), "web")), ("web", service(hash, 1, Some("files")))]
}

#[test]
fn a_failed_update_restores_data_whose_writers_were_stopped() {
    let mut app = App::new(&site("1"));
    app.deploy(&site("bad"));
    assert_eq!(app.settle(), (Phase::Running, 1, 1));
}

#[test]
fn a_service_that_kept_running_prevents_a_restore_without_any_dependency() {
    for volume in ["files", "rows"] {
        let services = |hash| [&site(hash)[..], &[("collector", service("1", 1, Some(volume)))]].concat();
        let mut app = App::new(&services("1"));
        app.deploy(&services("bad"));
        assert_eq!(app.settle(), (Phase::Failed, 2, 0));

        let workload = &app.simulation.workload;
        assert_eq!(app.data.hold_reason(workload).unwrap(), "a restore could take back writes of collector");
        assert_eq!(app.data.unfinished_migration(workload, &workload.revisions[0].services), Some("web"));
    }
}

#[test]
fn a_service_in_the_host_network_has_clients_before_it_is_ready() {
    let mut app = App::new(&site("1"));
    app.data.on_host_network.insert("web".into());
    app.deploy(&site("bad"));
    assert_eq!(app.settle(), (Phase::Failed, 2, 0));
}

#[test]
fn old_code_that_is_still_serving_keeps_its_data() {
    let services =
        |hash| [("web", exposed(service(hash, 1, None), "db")), ("db", service("1", 1, Some("rows")))];
    let mut app = App::new(&services("1"));
    app.deploy(&services("bad"));
    assert_eq!(app.settle(), (Phase::Running, 1, 0));
}

#[test]
fn host_data_cannot_be_restored() {
    let services = |hash| [("web", Service { pinned: true, stop_first: true, ..service(hash, 1, None) })];
    let mut app = App::new(&services("1"));
    app.deploy(&services("bad"));
    assert_eq!(app.settle(), (Phase::Failed, 2, 0));
}

#[test]
fn a_group_goes_to_the_node_that_suits_all_of_it() {
    let mut simulation = Simulation::new(Kind::App);
    simulation.nodes[2].capacity.as_mut().unwrap().paths.insert("/dev/dri".into());
    let mut both = service("1", 1, Some("one"));
    both.volumes.insert("two".into());
    both.needs.paths.insert("/dev/dri".into());
    simulation.deploy(&[
        ("a", service("1", 1, Some("one"))),
        ("b", service("1", 1, Some("two"))),
        ("c", both),
    ]);
    simulation.settle(|_| ());
    assert_eq!(simulation.homes(), ["c"; 3]);
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(37), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn old_code_never_starts_on_damaged_data_whichever_nodes_fail(actions in prop::collection::vec((0..4u8, 0..3usize), 0..30)) {
        let mut app = App::new(&site("1"));
        app.deploy(&site("bad"));
        for (action, index) in actions {
            if action < 2 {
                app.simulation.set_online(index, action == 1);
            }
            app.step();
        }
        (0..3).for_each(|index| app.simulation.set_online(index, true));
        let (phase, revision, _) = app.settle();
        prop_assert_eq!((phase, revision), (Phase::Running, 1));
    }

    #[test]
    fn different_paths_have_different_valid_volume_names(one in "[a-c/_. é-]{0,70}", other in "[a-c/_. é-]{0,70}") {
        let names = [&one, &other].map(|path| VolumeOrigin::Directory.name("app", path));
        prop_assert_eq!(names[0] == names[1], one == other);
        prop_assert!(spec::is_word(&names[0], 63, "._-"));
    }
}
