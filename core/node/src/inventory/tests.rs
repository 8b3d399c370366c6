//! Inventories of running clusters: what is written of each member, and that it can be read again.

use super::*;
use proptest::prelude::*;
use stead_client::wire::{Machine, MachineCard, MachineDisk};
use stead_hardware::{Lab, Resolved};
use stead_plan::Budget;

fn check(nodes: &[NodeMachine]) -> Resolved {
    let text = text(nodes);
    let lab = Lab::read(&text).unwrap_or_else(|error| panic!("{error:?}\n{text}"));
    lab.resolve().unwrap_or_else(|errors| panic!("{errors:?}\n{text}"))
}

fn node(name: &str, machine: Machine) -> NodeMachine {
    NodeMachine { name: name.into(), machine: Some(machine), ..NodeMachine::default() }
}

#[test]
fn the_example_holds_together_whatever_the_machine_says() {
    check(&[NodeMachine::default()]);
    let machine = Machine {
        hostname: None,
        product: Some("Raspberry Pi 5 Model B Rev 1.0".to_owned()),
        memory_gb: Some(8.3),
        cores: Some(4),
        disks: vec![MachineDisk {
            name: "sd\"a\u{7}".to_owned(),
            kind: "hdd-3.5".to_owned(),
            size_gb: 8_002.0,
            model: Some("ST8000 \"x\"\n[[node]]".to_owned()),
        }],
        cards: vec![MachineCard {
            name: "eth0".to_owned(),
            linked: true,
            mbit_per_second: Some(1_000),
            address: None,
        }],
        rapl: true,
    };
    assert_eq!(part(&machine), Some("Raspberry Pi 5 model B"));
    let (start, run) = watts(&machine).unwrap();
    assert!(start > run && run > 5.0 && start < 60.0, "{start} {run}");
    let without = Machine { disks: Vec::new(), ..machine };
    let lab = check(&[node("switch", without)]);
    assert!(Budget::of(&lab).is_within());
    assert_eq!(lab.lab.nodes[0].common.name, "switch-2");
}

#[test]
fn with_every_example_switched_on_it_holds_together_still() {
    let text = text(&[node("", Machine::default())]);
    let on: String = text
        .lines()
        .map(|line| match line.strip_prefix("# ") {
            Some(rest) if rest.starts_with("[[") || rest.contains(" = ") && !rest.contains("…") => rest,
            _ => line,
        })
        .map(|line| format!("{line}\n"))
        .collect();
    let lab = Lab::read(&on).unwrap_or_else(|error| panic!("{error:?}\n{on}"));
    assert_eq!((lab.upses.len(), lab.pdus.len(), lab.nodes.len()), (1, 1, 2));
    lab.resolve().unwrap_or_else(|errors| panic!("{errors:?}\n{on}"));
}

#[test]
fn a_cluster_is_where_its_nodes_say() {
    let at = |name: &str, site: &str, circuit: Option<&str>| NodeMachine {
        site: Some(site.into()),
        circuit: circuit.map(str::to_owned),
        ..node(name, Machine::default())
    };
    let away = NodeMachine { machine: None, capacity_bytes: 4_000_000_000_000, ..at("c", "parents", None) };
    let all = [at("a", "flat", Some("kitchen")), at("b", "flat", Some("hall")), away];
    let lab = check(&all);
    let map = lab.cluster_map();
    let domains: Vec<_> = map
        .nodes
        .iter()
        .map(|node| (node.domains.site.as_deref(), node.domains.circuit.as_deref()))
        .collect();
    let wanted =
        [(Some("flat"), Some("kitchen")), (Some("flat"), Some("hall")), (Some("parents"), Some("kitchen-2"))];
    assert_eq!(domains, wanted);
    let text = text(&all);
    assert!(text.contains("did not respond") && text.contains("size_gb = 4000 }]"), "{text}");
}

proptest! {
    #[test]
    fn whatever_nodes_call_themselves_and_their_places(
        said in prop::collection::vec(
            (".{0,70}", prop::option::of("[ab]|home|.{0,9}"), prop::option::of("[ab]|wall|.{0,9}"), any::<bool>()),
            1..20,
        )
    ) {
        let nodes: Vec<NodeMachine> = said
            .into_iter()
            .enumerate()
            .map(|(number, (name, site, circuit, witness))| NodeMachine {
                switch: site.clone(),
                rack: circuit.clone(),
                site,
                circuit,
                // A cluster has data somewhere.
                witness: witness && number > 0,
                ..node(&name, Machine::default())
            })
            .collect();
        prop_assert_eq!(check(&nodes).lab.nodes.len(), nodes.len());
    }
}
