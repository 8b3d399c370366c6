//! Labs that cannot work, each next to a similar one that can.

use stead_plan::failures::{FailureKind, unverifiable};
use stead_plan::lab::Resolved;
use stead_plan::{Budget, Lab};

fn resolve(text: &str) -> Resolved {
    Lab::read(text).expect("valid TOML").resolve().expect("a valid lab")
}

fn data(name: &str, redundancy: &str, gb: u32) -> String {
    format!("[[data]]\nname = '{name}'\nredundancy = '{redundancy}'\nsize_gb = {gb}\n")
}

fn nodes(sizes: &[u32], fields: &str) -> String {
    let node =
        |(n, gb)| format!("[[node]]\nname = 'n{n}'\ndisk = [{{ kind = 'ssd', size_gb = {gb} }}]\n{fields}\n");
    sizes.iter().enumerate().map(node).collect()
}

#[track_caller]
fn check(good: &str, bad: &str, problem: &str) {
    let (good, bad) = (Budget::of(&resolve(good)), Budget::of(&resolve(bad)));
    assert!(good.is_within(), "{good}");
    assert!(!bad.is_within() && bad.problems.concat().contains(problem), "{bad}");
}

#[test]
fn datasets_share_the_disks() {
    let even = |gb| data("a", "3", 500) + &data("b", "2+1", gb) + &nodes(&[1000; 3], "");
    check(&even(1000), &even(1200), "need 3.3 TB");
    let uneven = |replicas| data("a", "2", 600) + &data("b", replicas, 600) + &nodes(&[1000, 8000], "");
    check(&uneven("1"), &uneven("2"), "fill up first");
    let diskless = |gb| data("a", "1", gb) + "[[node]]\nname = 'n'";
    check(&diskless(0), &diskless(1), "no data disk");
}

#[test]
fn shards_and_strict_replicas_need_a_storage_node_each() {
    let lab = |redundancy| data("a", redundancy, 1) + &nodes(&[100; 4], "");
    check(&lab("2+2"), &lab("4+2"), "6 shards need 6");
    check(&lab("5"), &lab("5 strict"), "5 replicas need 5");
    for state in ["draining", "lost"] {
        check(&(lab("2+2") + "state = 'down'"), &format!("{}state = '{state}'", lab("2+2")), "has 3");
    }
}

#[test]
fn physical_limits_are_checked() {
    check(&nodes(&[1], ""), "", "is empty");
    let rack = |units| {
        format!("[[rack]]\nname = 'r'\nkind = '19-inch'\nunits = {units}\n")
            + &nodes(&[1; 3], "rack = 'r'\nheight_u = 2")
    };
    check(&rack(6), &rack(5), "need 6 U");
    let switch = "[[switch]]\nname = 's'\npoe_budget_w = 400\n";
    let poe = |watts| format!("{switch}[[node]]\nname = 'n'\npower = ['s']\nidle_w = 9\nstress_w = {watts}");
    check(&poe(50), &poe(150), "PoE port");
    let split = nodes(&[1; 2], "network = ['s']")
        + switch
        + "[[node]]\nname = 'far'\nnetwork = ['t']\n[[switch]]\nname = 't'\n";
    check(&format!("{split}network = ['s']"), &split, "connects far");
}

#[test]
fn a_failure_that_the_inventory_omits_is_not_survived() {
    use FailureKind::{Cable, Circuit, Node, Power, Site, Switch, Ups};
    let (bare, complete) = (resolve(&nodes(&[1; 3], "")), resolve(include_str!("../labs/three-cm4.toml")));
    for kind in [Site, Power, Circuit, Ups, Switch, Cable] {
        assert!(unverifiable(&bare, kind).is_some(), "{kind:?}");
        assert_eq!(unverifiable(&complete, kind), None);
    }
    assert_eq!(unverifiable(&bare, Node), None);
    assert!(unverifiable(&resolve(""), Node).is_some());
    let unplaced = resolve(&(nodes(&[1; 3], "") + "[[site]]\nname = 'a'\n[[site]]\nname = 'b'"));
    assert!(unverifiable(&unplaced, Site).is_some());
}
