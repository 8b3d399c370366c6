//! Any text as a fleet file, access log, inventory, template, mirror list or rsync pattern: nothing panics.

use stead_mirror_fleet::plan::{self, AccessLogs, Demand, Options, Scope};
use stead_mirror_fleet::{Fleet, Placement, Project, Selection, Sizes, drift, import, register, route};

const FLEET: &str = "project.a.upstream = 'rsync://hub.test/a'\nnode.n.hostname = 'n.test'";

pub fn run(text: &str) {
    let fleet = Fleet::parse(text)
        .or_else(|_| Fleet::parse(FLEET))
        .expect("a valid fleet");
    let hosted = fleet.resolve(&Placement::new());
    let options = Options {
        all_nodes: true,
        min_gain_percent: 1.0,
    };
    if let Ok(plan) = plan::plan(
        &Demand::synthetic(&fleet, Scope::Country),
        &hosted,
        &Sizes::measure(&fleet, []),
        options,
    ) {
        assert!(plan.bytes_per_day.planned <= plan.bytes_per_day.upper_bound);
        assert!(plan.nodes.values().all(|node| node.used_bytes <= node.disk_bytes));
    }
    let locate = |address| route::Client {
        address,
        asn: None,
        location: Default::default(),
    };
    let _ = AccessLogs::new(&fleet, Scope::Country, "", &locate).read("log", text.as_bytes());
    let _ = drift::drift(&fleet, &hosted, "a", &drift::listed_urls(text), Some("test"));
    for mirror in register::mirrors(&fleet, &hosted, "a").unwrap_or_default() {
        let _ = mirror.render(text);
    }
    let (first, rest) = text.split_once('\n').unwrap_or_default();
    let _ = import::import(&import::Inventory {
        hosts: [("n.test".into(), first.into())].into(),
        script: rest.into(),
        upstream: None,
    });
    Selection::default().covers(
        &Project {
            exclude: vec![first.into()],
            ..Project::default()
        },
        rest,
    );
}
