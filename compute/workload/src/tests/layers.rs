//! The writable layers of replicas through restarts, updates and failovers.

use super::*;

/// Runs the planner as the coordinator does, and returns the layers of the instances.
fn settle(simulation: &mut Simulation) -> Vec<String> {
    for _ in 0..100 {
        simulation.report();
        let change = record_layers(&simulation.workload, simulation.plan(false));
        let workload = &mut simulation.workload;
        let is_settled = change.is_none();
        if let Some(change) = change {
            workload.apply(change);
        }

        let mut names = Vec::from_iter(workload.instances.iter().filter_map(|one| workload.layer_name(one)));
        names.sort();
        assert!(names.windows(2).all(|pair| pair[0] != pair[1]), "a layer is shared: {workload:#?}");
        if is_settled {
            return names;
        }
    }
    panic!("the planner does not converge: {:#?}", simulation.workload);
}

fn running(replicas: u32) -> (Simulation, Vec<String>) {
    let mut simulation = Simulation::new(Kind::App);
    simulation.deploy(&[("web", service("one", replicas, None))]);
    let layers = settle(&mut simulation);
    assert_eq!(layers.len(), replicas as usize);
    (simulation, layers)
}

fn scale(simulation: &mut Simulation, replicas: u32) -> Vec<String> {
    simulation.workload.scale("web", replicas);
    settle(simulation)
}

#[test]
fn replicas_keep_their_layers_through_a_restart_and_a_stop() {
    let (mut simulation, layers) = running(3);
    for instance in &mut simulation.workload.instances {
        instance.stopping = true;
        instance.ready = false;
    }
    assert_eq!(settle(&mut simulation), layers);

    assert!(scale(&mut simulation, 0).is_empty());
    assert_eq!(scale(&mut simulation, 3), layers);

    assert_eq!(scale(&mut simulation, 1), layers[..1]);
    assert_eq!(simulation.workload.status.layers.len(), 1);
}

#[test]
fn a_stop_keeps_a_layer_that_an_earlier_release_has_not_recorded() {
    let (mut simulation, layers) = running(2);
    simulation.workload.status.layers.clear();

    assert!(scale(&mut simulation, 0).is_empty());
    assert_eq!(scale(&mut simulation, 2), layers);
}

#[test]
fn a_layer_attracts_its_replica_but_never_returns_after_a_failover() {
    let (mut simulation, first) = running(1);
    assert_eq!(simulation.homes(), ["a"]);
    scale(&mut simulation, 0);
    simulation.set_online(0, false);
    let second = scale(&mut simulation, 1);
    assert_eq!(simulation.homes(), ["b"]);
    assert!(simulation.workload.layers_on("a").is_empty());

    simulation.set_online(0, true);
    scale(&mut simulation, 0);
    assert_eq!(scale(&mut simulation, 1), second);
    assert_eq!(simulation.homes(), ["b"]);

    simulation.move_to(&["web"], 0).unwrap();
    let third = settle(&mut simulation);
    assert_eq!(simulation.homes(), ["a"]);
    assert!(third != first && third != second);
    assert!(simulation.workload.layers_on("b").is_empty());
}

#[test]
fn only_a_replaced_definition_discards_a_layer() {
    let (mut simulation, first) = running(1);
    simulation.deploy(&[("web", service("bad", 1, None))]);
    assert_eq!(settle(&mut simulation), first);

    simulation.deploy(&[("web", service("two", 1, None))]);
    assert_ne!(settle(&mut simulation), first);
    simulation.workload.roll_to(1);
    assert_ne!(settle(&mut simulation), first);

    simulation.workload.status.phase = Phase::Removing;
    settle(&mut simulation);
    assert!(simulation.workload.status.layers.is_empty());
}

#[test]
fn a_job_has_no_layer() {
    let mut simulation = Simulation::new(Kind::Job);
    simulation.deploy(&[("task", service("one", 1, None))]);
    assert!(settle(&mut simulation).is_empty());
    assert!(simulation.workload.status.layers.is_empty());
}
