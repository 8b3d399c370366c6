//! Restarts during a rollout.

use super::*;

/// Deploys two services, and tells whether the rollout fails after these restarts of `db` and `web`.
fn fails(simulation: &mut Simulation, restarts: [u32; 2], overdue: bool) -> bool {
    simulation.deploy(&[("db", service("1", 1, None)), ("web", service("1", 1, None))]);
    simulation.step();
    simulation.report();
    let workload = &simulation.workload;
    for instance in &workload.instances {
        let restarts = restarts[usize::from(instance.service == "web")];
        for node in simulation.nodes.iter_mut().filter(|_| restarts > 0) {
            let observed = node.instances.entry(workload.instance_id(instance)).or_default();
            observed.state = State::Restarting;
            observed.restarts = restarts;
            observed.exit = Some(1);
        }
    }
    let change = simulation.plan(overdue).unwrap();
    let reason = change.status.rollback.unwrap_or(change.status.message);
    reason.ends_with("crashed")
}

#[test]
fn a_service_may_restart_while_a_new_database_starts() {
    let install_fails = |restarts, overdue| fails(&mut Simulation::new(Kind::App), restarts, overdue);
    assert!(!install_fails([0, 7], false));
    assert!(install_fails([0, 8], false));
    assert!(install_fails([0, 2], true));
    assert!(install_fails([2, 2], false));
}

#[test]
fn a_database_that_already_runs_excuses_no_restarts() {
    let mut simulation = Simulation::new(Kind::App);
    simulation.deploy(&[("db", service("1", 1, None))]);
    simulation.settle(|_| ());
    assert!(fails(&mut simulation, [0, 2], false));
}
