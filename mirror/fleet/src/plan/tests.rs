//! Checks placement against brute force, and for quality and churn at scale.

use super::problem::{Host, Item, Layout, Problem};
use super::*;
use crate::route::{Client, uniform};
use crate::{Location, Traffic};

const OPTIONS: Options = Options { all_nodes: false, min_gain_percent: 1.0 };

fn small_problem(seed: usize) -> Problem {
    let draw = |key: &str, index: usize, limit: f64| (uniform((seed, key, index)) * limit) as u64;
    let (hosts, items) = [(1, 8), (2, 5), (3, 4)][seed % 3];
    let mut items: Vec<_> = (0..items)
        .map(|i| Item {
            size: 1 + draw("size", i, 20.0),
            demand: draw("demand", i, 100.0),
            first: i,
            ..Item::default()
        })
        .collect();
    if seed.is_multiple_of(2) {
        items[2].first = 0;
    }
    if seed.is_multiple_of(5) {
        (items[3].pinned, items[3].blocked) = (vec![0], vec![0]);
    }
    items[0].held = (0..hosts).filter(|host| draw("held", *host, 2.0) == 1).collect();
    Problem::new(
        items,
        (0..hosts).map(|i| Host { disk: draw("disk", i, 40.0), egress: draw("egress", i, 250.0) }).collect(),
    )
}

fn is_feasible(problem: &Problem, layout: &Layout) -> bool {
    problem.free_disk(layout).is_some()
        && problem.items.iter().enumerate().all(|(i, item)| {
            layout[i].iter().all(|host| {
                !item.blocked.contains(host) && layout[item.first..i].iter().all(|hosts| hosts.contains(host))
            })
        })
}

/// The value of a layout by the max-flow min-cut theorem.
fn min_cut(problem: &Problem, layout: &Layout) -> u64 {
    let cut = |mask: usize| {
        let egress =
            problem.hosts.iter().enumerate().filter(|(i, _)| mask >> i & 1 == 1).map(|(_, host)| host.egress);
        let open = problem
            .items
            .iter()
            .zip(layout)
            .filter(|(item, hosts)| hosts.iter().chain(&item.pinned).any(|i| mask >> i & 1 == 0));
        egress.chain(open.map(|(item, _)| item.demand)).sum()
    };
    (0..1 << problem.hosts.len()).map(cut).min().unwrap()
}

#[test]
fn flow_bound_and_search_agree_with_brute_force() {
    let mut optimal = 0;
    for seed in 0..120 {
        let problem = small_problem(seed);
        let (hosts, items) = (problem.hosts.len(), problem.items.len());
        let mut optimum = 0;
        for mask in 0..1 << (hosts * items) {
            let layout: Layout = (0..items)
                .map(|i| (0..hosts).filter(|host| mask >> (i * hosts + host) & 1 == 1).collect())
                .collect();
            if is_feasible(&problem, &layout) {
                let served = min_cut(&problem, &layout);
                assert_eq!(problem.flow(&layout).served, served, "seed {seed}");
                optimum = optimum.max(served);
            }
        }
        let bound = problem.upper_bound();
        assert!(optimum <= bound, "seed {seed}");
        let layout = problem.solve(bound, 0.0, 300);
        assert!(is_feasible(&problem, &layout), "seed {seed}");
        let served = min_cut(&problem, &layout);
        assert!(served * 100 >= optimum * 90, "seed {seed}: {served} of {optimum}");
        optimal += usize::from(served == optimum);
    }
    assert!(optimal >= 114, "{optimal} of 120 are optimal");
}

/// 400 items on 12 unequal hosts. `drift` multiplies each demand by a random factor of up to `1 + drift`.
fn large_problem(egress: f64, drift: f64, held: &Layout) -> Problem {
    let items = (0..400).map(|i| Item {
        size: (1e9 * 300f64.powf(uniform(("size", i)))) as u64,
        demand: (1e12 / (1.0 + i as f64) * (1.0 + drift * uniform(("drift", i)))) as u64,
        first: i,
        held: held.get(i).cloned().unwrap_or_default(),
        ..Item::default()
    });
    let hosts = (0..12).map(|i| Host {
        disk: 200_000_000_000 << (i % 3),
        egress: (egress * [0.2, 0.5, 1.0, 2.3][i % 4]) as u64,
    });
    Problem::new(items.collect(), hosts.collect())
}

#[test]
fn large_plans_are_near_the_bound_and_stable() {
    for egress in [2e11, 5e11, 1e13] {
        let solve = |problem: &Problem| {
            let bound = problem.upper_bound();
            let layout = problem.solve(bound, 0.01, 40);
            let share = ratio(problem.flow(&layout).served, bound);
            assert!(is_feasible(problem, &layout) && share >= 0.95, "egress {egress}: {share}");
            layout
        };
        let first = solve(&large_problem(egress, 0.0, &Layout::new()));
        for (drift, limit) in [(0.05, 0), (4.0, 20)] {
            let second = solve(&large_problem(egress, drift, &first));
            let removed = first
                .iter()
                .zip(&second)
                .flat_map(|(old, new)| old.iter().filter(|host| !new.contains(host)))
                .count();
            assert!(
                removed * 100 <= first.concat().len() * limit,
                "egress {egress}, drift {drift}: {removed} removed"
            );
        }
    }
}

fn fleet() -> Fleet {
    Fleet::parse(
        r#"
        project.big = { upstream = "rsync://u.test/big", size = "900 GB", subtrees = { new = "60 GB" } }
        project.iso = { upstream = "rsync://u.test/iso", size = "80 GB", variant.lts.size = "20 GB" }
        node.eu = { hostname = "eu.test", disk = "100 GB", projects = "auto", location.continent = "eu" }
        [node.na]
        hostname = "na.test"
        disk = "100 GB"
        egress = "1 kB/s"
        projects = "auto"
        prefixes = "192.0.2.0/24"
        location.continent = "NA"
        "#,
    )
    .unwrap()
    .0
}

#[test]
fn regions_get_their_own_content_within_budgets() {
    let fleet = fleet();
    let mut demand = Demand::new(&fleet, Scope::Continent, Source::Statistics);
    for (node, project, subtree, bytes) in
        [("eu", "big", "new", 900), ("eu", "iso", "", 100), ("na", "iso", "", 1 << 40)]
    {
        let row = Traffic { project: project.into(), subtree: subtree.into(), bytes, ..Traffic::default() };
        demand.add_traffic(node, &row, DAY_SECS, None);
    }
    let replan = |current: &Placement| plan(&demand, current, &Sizes::measure(&fleet, []), OPTIONS).unwrap();
    let holding = |entry: &str| Placement::from([("eu".into(), group(&[entry.into()]))]);
    let first = replan(&holding("iso"));
    assert_eq!(first.nodes["eu"].added, ["big/new"]);
    assert_eq!(first.nodes["eu"].delete_bytes, 80_000_000_000);
    assert_eq!(first.nodes["na"].projects, ["iso"]);
    assert_eq!((first.bytes_per_day.current, first.bytes_per_day.planned), (100, 900 + 86_400_000));

    let adopted = first.placement(&Placement::new());
    fleet.check_placement(&adopted).unwrap();
    assert_eq!(replan(&adopted).placement(&adopted), adopted);
    assert_eq!(replan(&holding("iso:lts")).nodes["eu"].projects, ["big/new", "iso:lts"]);
    let trimmed = replan(&holding("big"));
    assert_eq!(trimmed.nodes["eu"].download_bytes, 0);
    assert_eq!(trimmed.warnings, ["no complete copy remains of: big"]);
}

#[test]
fn access_logs_become_daily_demand_by_region() {
    let log = r#"192.0.2.7 - - [01/Mar/2026:00:10:00 +0000] "GET /pub/big//%6eew/a?x=1 HTTP/1.1" 200 1000 "-" "apt"
Mar  1 hub nginx[7]: 2001:db8::1 - - [01/Mar/2026:12:10:00 +0100] "GET /pub/big/newer HTTP/2.0" 206 50
192.0.2.7 - - [01/Mar/2026:01:00:00 +0000] "GET /pub/iso/\" 200 9999 HTTP/1.1" 404 10
192.0.2.7 - - [01/Mar/2026:01:00:00 +0000] "HEAD /pub/iso/a HTTP/1.1" 200 -
192.0.2.7 - - [01/Mar/2026:01:00:00 +0000] "GET /pub/other/a HTTP/1.1" 200 5
192.0.2.7 - - [01/Mar"#;
    let fleet = fleet();
    let locate = |address| Client { address, asn: None, location: Location::default() };
    let mut logs = AccessLogs::new(&fleet, Scope::Continent, "/pub/", &locate);
    assert_eq!(logs.read("log", log.as_bytes()), Ok(LogSummary { downloads: 2, ignored: 3, malformed: 1 }));
    assert_eq!(logs.read("log", &b"{}\n"[..]).unwrap_err().code, 505);
    let rates = logs.finish().rates;
    assert_eq!(rates[&("big", "new")], [(Some("NA".into()), 2000.0)].into());
    assert_eq!(rates[&("big", "")], [(None, 100.0)].into());
}
