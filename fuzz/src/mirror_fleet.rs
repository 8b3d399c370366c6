//! Any text as a fleet file, access log, imported configuration, template, mirror list or rsync pattern:
//! nothing panics.

use std::collections::BTreeMap;
use stead_mirror_fleet::plan::{self, AccessLogs, Demand, Options, Scope};
use stead_mirror_fleet::{Fleet, Placement, Project, Selection, Sizes, drift, import, register, route};

const FLEET: &str = "project.a.upstream = 'rsync://hub.test/a'\nnode.n.hostname = 'n.test'";

pub fn run(text: &str) {
    let (fleet, _) = Fleet::parse(text).or_else(|_| Fleet::parse(FLEET)).expect("a valid fleet");
    let hosted = fleet.resolve(&Placement::new());
    let options = Options { all_nodes: true, min_gain_percent: 1.0 };
    if let Ok(plan) =
        plan::plan(&Demand::synthetic(&fleet, Scope::Country), &hosted, &Sizes::measure(&fleet, []), options)
    {
        assert!(plan.bytes_per_day.planned <= plan.bytes_per_day.upper_bound);
        assert!(plan.nodes.values().all(|node| node.used_bytes <= node.disk_bytes));
    }
    let locate = |address| route::Client { address, asn: None, location: Default::default() };
    let _ = AccessLogs::new(&fleet, Scope::Country, "", &locate).read("log", text.as_bytes());
    let _ = drift::drift(&fleet, &hosted, "a", &drift::listed_urls(text), Some("test"));
    for mirror in register::mirrors(&fleet, &hosted, "a").unwrap_or_default() {
        let _ = mirror.render(text);
    }
    let (first, rest) = text.split_once('\n').unwrap_or_default();
    import_all(first, rest);
    Selection::default().covers(&Project { exclude: vec![first.into()], ..Project::default() }, rest);
}

/// Form feeds separate the script, nginx.conf, rsyncd.conf and the MQTT unit.
fn import_all(host_vars: &str, text: &str) {
    let names = [
        "templates/update-mirror.sh",
        "templates/nginx.conf",
        "templates/rsyncd.conf",
        "files/mqtt-exec.service",
    ];
    let texts = names.into_iter().zip(text.split('\x0c')).chain([("/www/a/", "")]);
    let files: BTreeMap<String, String> = texts.map(|(name, text)| (name.into(), text.into())).collect();
    let inventory = import::Inventory {
        hosts: [("n.test".into(), host_vars.into())].into(),
        script: files[names[0]].clone(),
        upstream: None,
    };
    let present = |name: &str| files.contains_key(name).then(|| name.to_owned());
    let mut server = import::Server::default();
    (server.nginx, server.rsyncd) = (present(names[1]), present(names[2]));
    server.scripts.push(names[0].into());
    for migration in [import::import_repository(&inventory, &files), import::import_server(&server, &files)] {
        assert!(migration.iter().all(|migration| Fleet::parse(&migration.imported.text).is_ok()));
    }
}
