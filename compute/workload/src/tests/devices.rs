//! Leases, with inventories that the tests make up.

use super::*;

const STICK: &str = "usb-0403-6001-A5";
const PATH: &str = "/dev/ttyUSB0";

/// Nodes `a`, `b` and `c`, which support USB/IP. Those in `owners` have a stick at [`PATH`], all with the
/// same id.
fn inventory(owners: &[&str]) -> Inventory {
    let report = |name: &str| {
        let mut report = NodeDevices { node: name.into(), name: name.into(), ..NodeDevices::default() };
        if owners.contains(&name) {
            let location = format!("usb-0403-6001@{name}");
            report.paths.insert(PATH.into(), (location.clone(), "ttyUSB#0".into()));
            report.devices.push(Device { id: STICK.into(), location, ..Device::default() });
        }
        report
    };
    Inventory { nodes: ["a", "b", "c"].map(report).into(), ..Inventory::default() }
}

fn deployment(source: &str) -> Deployment {
    let (mut deployment, mut definition) = (Deployment::default(), Definition::default());
    definition.service.replicas = 1;
    definition.task.devices.insert("/dev/stick".into(), source.into());
    deployment.services.insert("main".into(), definition);
    deployment.normalize().unwrap();
    deployment
}

fn lease(
    inventory: &Inventory,
    source: &str,
    previous: Option<&Workload>,
    others: &[&Workload],
) -> Result<Service, LeaseError> {
    let mut deployment = deployment(source);
    inventory.lease(&mut deployment, previous, others, &BTreeSet::new())?;
    Ok(deployment.services["main"].service.clone())
}

fn deployed(service: Service) -> Simulation {
    let mut simulation = Simulation::new(Kind::App);
    simulation.deploy(&[("main", service)]);
    simulation
}

fn settle_with(simulation: &mut Simulation, inventory: &Inventory) {
    let leases = leases_of([&simulation.workload]);
    simulation.nodes.iter_mut().for_each(|node| node.devices.clear());
    let wanted = leases.iter().cloned().collect();
    inventory.annotate(&mut simulation.nodes, &wanted, &leases);
    simulation.settle(|workload| assert!(workload.instances.len() <= 1));
}

#[test]
fn a_service_follows_its_device_and_imports_it_only_if_it_must() {
    let mut simulation = deployed(lease(&inventory(&["c"]), STICK, None, &[]).unwrap());
    for (owners, home) in [(&["c"][..], "c"), (&[], "c"), (&["b"], "b")] {
        settle_with(&mut simulation, &inventory(owners));
        assert_eq!(simulation.homes(), [home]);
    }
    for (is_draining, home) in [(true, "a"), (false, "b")] {
        simulation.nodes[1].draining = is_draining;
        settle_with(&mut simulation, &inventory(&["b"]));
        assert_eq!(simulation.homes(), [home]);
    }
}

#[test]
fn a_path_from_an_earlier_release_stays_unchanged_and_protected() {
    let (inventory, plain) = (inventory(&["a"]), deployment(PATH));
    let service = &plain.services["main"].service;
    let old = deployed(service.clone()).workload;
    assert_eq!(lease(&inventory, PATH, Some(&old), &[&old]).as_ref(), Ok(service));
    assert!(matches!(lease(&inventory, STICK, None, &[&old]), Err(LeaseError::InUse(_))));
}

#[test]
fn a_path_gets_its_lease_when_its_container_is_replaced() {
    let mut update = deployment(PATH);
    let old = deployed(update.services["main"].service.clone()).workload;
    assert!(update.replaced_without_lease(&old).is_empty());

    update.services.get_mut("main").unwrap().service.hash = "new".into();
    let replaced = update.replaced_without_lease(&old);
    inventory(&["a"]).lease(&mut update, Some(&old), &[], &replaced).unwrap();

    let needs = &update.services["main"].service.needs;
    assert!(needs.paths.is_empty());
    assert_eq!(Vec::from_iter(needs.leases.iter().map(|lease| &lease.id)), [STICK]);
}

#[test]
fn a_holder_never_takes_a_twin_that_has_a_lease() {
    let first = deployed(lease(&inventory(&["a"]), STICK, None, &[]).unwrap()).workload;
    let twins = inventory(&["a", "b"]);
    assert!(matches!(lease(&twins, "usb-0403-6001@a", None, &[&first]), Err(LeaseError::InUse(_))));
    let second = deployed(lease(&twins, PATH, None, &[&first]).unwrap()).workload;
    let leases = leases_of([&first, &second]);
    let owners = leases.iter().map(|lease| twins.find(lease, &leases).unwrap().0.name.as_str());
    assert_eq!(Vec::from_iter(owners), ["a", "b"]);
    assert!(inventory(&["b"]).find(&leases[0], &leases).is_err());
}
