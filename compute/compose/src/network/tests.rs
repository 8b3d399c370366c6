//! Tests of the network settings.

use crate::{Application, Source, parse_ports};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use std::collections::BTreeMap;
use stead_workload::is_default;

fn load(text: &str) -> Result<Application, String> {
    let source = Source {
        directory: "/project".as_ref(),
        overrides: &[],
        name: None,
        variables: Default::default(),
        read: &|_| Ok(None),
    };
    crate::load(text, &source)
}

#[test]
fn a_network_gives_ports_their_default_address() {
    let with = |address: &str| {
        load(&format!(
            "{{services: {{a: {{image: a, ports: ['1:1', '10.0.0.1:2:2']}}}}, \
             networks: {{default: {{driver_opts: {{{}: {address}}}}}}}}}",
            crate::DEFAULT_ADDRESS
        ))
    };

    let app = with("127.0.0.1").unwrap();
    let addresses =
        app.deployment.services["a"].service.ports.iter().map(|port| port.address.unwrap().to_string());
    assert_eq!(Vec::from_iter(addresses), ["127.0.0.1", "10.0.0.1"]);
    assert!(with("local").err().unwrap().contains("expected an IPv4 address"));
}

#[test]
fn port_forms() {
    for (list, expected, warnings) in [
        ("'0.0.0.0:80:81', '[::]:80:81'", "*:80:81/tcp", 1),
        ("'[::1]:80:81', '::1:82:83'", "127.0.0.1:80:81/tcp 127.0.0.1:82:83/tcp", 2),
        ("'8000-8010:80/UDP'", "*:8000:80/udp", 0),
        ("{target: 1, published: 2, mode: host, name: a, app_protocol: http}", "*:2:1/tcp", 0),
        ("80, '0:80', '127.0.0.1::80', '[2001:db8::1]:80:80'", "", 4),
    ] {
        let app = load(&format!("services: {{a: {{image: a, ports: [{list}]}}}}")).unwrap();
        let ports = app.deployment.services["a"].service.ports.iter().map(|port| {
            let address = port.address.map_or("*".into(), |address| address.to_string());
            format!("{address}:{}:{}/{}", port.published, port.target, port.protocol)
        });
        assert_eq!((Vec::from_iter(ports).join(" ").as_str(), app.warnings.len()), (expected, warnings));
    }
    for text in ["80:80-81", "80:80/sctp", "host:80:80", "80-82:80-81"] {
        parse_ports(text).unwrap_err();
    }
}

#[test]
fn modes() {
    let with = |a: &str, b: &str| {
        load(&format!(
            "services: {{a: {{image: a, network_mode: '{a}', ports: ['1:1']}}, b: {{image: a, network_mode: '{b}'}}, c: {{image: a}}}}"
        ))
    };
    let services = with("service:b", "service:c").unwrap().deployment.services;
    assert_eq!(services["a"].service.network_owner(), Some("c"));
    assert!(services.values().all(|one| one.service.stop_first));
    let app = with("service:b", "host").unwrap();
    let a = &app.deployment.services["a"];
    assert!(a.task.host_network && a.service.ports.is_empty() && app.warnings.len() == 1);
    for (mode, problem) in
        [("service:b", "cycle"), ("service:d", "does not exist"), ("container:b", "service:NAME")]
    {
        assert!(with(mode, "service:a").unwrap_err().contains(problem), "{mode}");
    }
}

#[test]
fn only_networks_that_separate_or_share_become_options() {
    let with = |b: &str| {
        let networks = "{front: {driver: bridge}, back: {internal: true}, proxy: {external: true}}";
        let services =
            format!("{{a: {{image: a, networks: [front, back]}}, b: {{image: a, networks: [{b}]}}}}");
        let app = load(&format!("{{services: {services}, networks: {networks}}}")).unwrap();
        assert_eq!(app.warnings, [""; 0]);
        let options = app.deployment.options().filter(|(_, options)| !is_default(*options));
        BTreeMap::from_iter(options.map(|(name, options)| (name.clone(), options.clone())))
    };
    assert!(with("front").is_empty());
    assert!(with("back")["b"].internal && !with("back").contains_key("a"));
    let options = with("proxy");
    assert_eq!(Vec::from_iter(&options["b"].networks), ["proxy"]);
    assert_eq!(Vec::from_iter(&options["a"].app_networks), ["back", "front"]);
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(37), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn ranges_map_port_by_port(published in 1..60_000u16, target in 1..60_000u16, extra in 0..50u16) {
        let ports = parse_ports(&format!("[::]:{published}-{}:{target}-{}", published + extra, target + extra)).unwrap();
        let expected = (0..=extra).map(|offset| (None, published + offset, target + offset));
        prop_assert!(ports.iter().map(|port| (port.address, port.published, port.target)).eq(expected));
    }
}
