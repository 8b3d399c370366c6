//! Tests of node ranking and link formats.

use super::fleet;
use crate::route::*;

/// The best node for a client in Amsterdam, when `fra` sends `load` bytes per second.
fn best(address: &str, asn: Option<u32>, load: u64) -> (&'static str, Reason) {
    static FLEET: std::sync::LazyLock<crate::Fleet> = std::sync::LazyLock::new(fleet);
    let client =
        Client { address: address.parse().unwrap(), asn, location: FLEET.nodes["ams"].location.clone() };
    let candidates = FLEET.nodes.iter().map(|(name, node)| Candidate {
        name,
        node,
        egress_rate: if name == "fra" { load } else { 0 },
    });
    let first = rank(&client, candidates)[0];
    (first.name, first.reason)
}

#[test]
fn the_longest_prefix_wins_and_then_the_asn() {
    assert_eq!(best("192.0.2.1", Some(64500), 0), ("ams", Reason::Prefix));
    assert_eq!(best("::ffff:192.0.2.200", None, 0), ("sjc", Reason::Prefix));
    assert_eq!(best("198.51.100.1", Some(64500), 0), ("sjc", Reason::Asn));
}

#[test]
fn nearby_nodes_share_networks_by_spare_egress() {
    for (load, expected) in [(0, 700..800), (250_000_000, 450..550), (375_000_000, 0..1)] {
        let mut count = 0;
        for network in 0..1000 {
            let [first, second] =
                [1, 2].map(|host| best(&format!("2001:db8:{network}::{host}"), None, load).0);
            assert!(first == second && first != "sjc");
            count += usize::from(first == "fra");
        }
        assert!(expected.contains(&count), "load {load}: {count}");
    }
}

#[test]
fn paths_are_escaped_in_lists_and_metalinks() {
    let path = "9/a \"<&\n+.rpm";
    let links = [Link { url: file_url("http://a.test", "epel", path), country: Some("NL".into()) }];
    assert_eq!(mirror_list(&links), "http://a.test/epel/9/a%20%22%3C%26%0A%2B.rpm\n");
    let xml = metalink(path, None, &links);
    assert!(
        xml.contains(r#"<file name="a &quot;&lt;&amp;_+.rpm">"#)
            && xml.contains(r#"priority="1" location="nl""#)
    );
}

#[test]
fn partial_copies_cover_only_their_files() {
    let fleet = fleet();
    let covers = |node, path| {
        fleet.selections(node, &Default::default())["epel"].covers(&fleet.projects["epel"], path)
    };
    assert!(covers("sjc", "9/a") && !covers("sjc", "90/a") && !covers("sjc", ""));
    assert!(covers("fra", "9/aarch64") && !covers("fra", "9/aarch64/a") && covers("ams", "9/aarch64/a"));
}
