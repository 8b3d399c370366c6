//! Tests of parsing, budgets, assignments and status documents.

use super::{FLEET, fleet};
use crate::*;

fn parse(text: &str) -> Result<Fleet, Error> {
    Fleet::parse(text).map(|(fleet, _)| fleet)
}

fn edited(from: &str, to: &str) -> Result<Fleet, Error> {
    parse(&FLEET.replacen(from, to, 1))
}

#[test]
fn errors_name_the_line_and_the_cause() {
    for (from, to, line, cause) in [
        ("upstream", "upstraem", 2, "did you mean \"upstream\""),
        ("[node.ams]", "[nodes.ams]", 7, "did you mean \"node\""),
        ("latitude", "lattitude", 12, "did you mean \"latitude\""),
        ("size = \"300 GB\"", "apt.suite = \"x\"", 3, "did you mean \"suites\""),
        ("size = \"300 GB\"", "freshness = \"TIME\"", 3, "must be a table"),
        ("\"1 TB\"", "1000", 9, "such as \"2 TB\""),
        ("1 TB", "1 Tb", 9, "invalid size"),
        ("\"1 TB\"", "\u{201c}1 TB\u{201d}", 9, "U+201C"),
        ("rsync://", "https://", 2, "apt.suites"),
        ("rsync://", "-e sh ", 2, "starts with rsync://"),
        ("rsync://", "rsync://user:hunter2@", 2, "credentials"),
        ("project.epel", "project.\"../x\"", 1, "letters"),
        ("project.epel", "project.status", 1, "reserved"),
        ("\"9\" =", "\"../9\" =", 4, "relative path"),
        ("aarch64/", "a\\n+ b", 5, "one line"),
        ("2.0/24", "2.1/24", 11, "did you mean 192.0.2.0/24"),
        ("113.1", "113.2", 13, "outside the subnets"),
        ("52.4", "nan", 12, "latitude"),
        ("fra.test", "AMS.test", 16, "same host name"),
        ("epel:amd64", "eppel", 18, "did you mean \"epel\""),
        ("\"epel/9\"", "\"epel/9\", \"epel\"", 25, "overlaps"),
        ("[\"epel/9\"]", "\"auto\"", 21, "disk: required"),
    ] {
        let message = edited(from, to).unwrap_err().message;
        assert!(message.starts_with(&format!("line {line}: ")) && message.contains(cause), "{to}: {message}");
        assert!(!message.contains("hunter2"));
    }
    assert!(Fleet::parse(&format!("a = {}", "[".repeat(100_000))).is_err());
}

#[test]
fn an_empty_fleet_must_be_explicit() {
    assert!(Fleet::parse("# comment\n").unwrap_err().message.contains("empty"));
    assert_eq!(parse("[project]"), Ok(Fleet::default()));
}

#[test]
fn the_diff_shows_values_and_ignores_spelling() {
    let changes = |new: Result<Fleet, Error>| {
        diff(&serde_json::json!(fleet()), &serde_json::json!(new.unwrap()))
            .iter()
            .map(ToString::to_string)
            .collect::<Vec<_>>()
    };
    assert!(changes(parse(&format!("\u{feff}{}", FLEET.replace('\n', "\r\n")))).is_empty());
    assert!(changes(edited("1 TB", "1000GB")).is_empty());
    assert_eq!(changes(edited("1 TB", "2 TB")), [r#"~ node.ams.disk: "1 TB" -> "2 TB""#]);
    assert_eq!(changes(edited("64500", "[64500, 64501]")), ["~ node.sjc.asn: +64501"]);
    assert_eq!(changes(edited("node.fra", "node.ber")), ["+ node.ber", "- node.fra"]);
}

#[test]
fn budgets_use_declared_or_measured_sizes() {
    let check = |fleet: &Fleet, reports: &[Report]| {
        fleet.check_budgets(&Placement::new(), &Sizes::measure(fleet, reports))
    };
    assert_eq!(check(&edited("1 TB", "300 GB").unwrap(), &[]), Ok(vec![]));
    assert_eq!(
        check(&edited("1 TB", "250 GB").unwrap(), &[]).unwrap_err().message,
        "node ams needs 300.00 GB, which is 50.00 GB over its disk budget of 250 GB (epel 300.00 GB)"
    );
    let undeclared = edited("size = \"300 GB\"", "").unwrap();
    assert!(check(&undeclared, &[]).unwrap()[0].contains("unknown"));
    let report = r#"{"projects": {"epel": {"revision": "a", "bytes": 2000000000000}}}"#;
    assert_eq!(check(&undeclared, &[serde_json::from_str(report).unwrap()]).unwrap_err().code, 501);
}

#[test]
fn assignments_resolve_variants_and_siblings_and_tolerate_new_fields() {
    let assign = |fleet: Fleet, name| fleet.assignment(name, &Placement::new());
    let assignment = assign(fleet(), "fra").unwrap();
    let epel = &assignment.projects["epel"];
    assert_eq!(epel.project.exclude, ["aarch64/"]);
    assert_eq!(Vec::from_iter(epel.siblings.iter().map(|sibling| &sibling.http)), ["http://ams.test/epel"]);
    let mut json = serde_json::json!(assignment);
    json["node"]["future"] = 1.into();
    assert_eq!(serde_json::from_value::<Assignment>(json).unwrap(), assignment);

    assert_eq!(assign(fleet(), LOCAL_NODE), None);
    let single = parse("[project.demo]\nupstream = \"rsync://127.0.0.1:8730/demo\"").unwrap();
    assert!(assign(single, LOCAL_NODE).unwrap().projects["demo"].selection.is_whole());
}

#[test]
fn a_node_that_becomes_auto_keeps_its_content() {
    let auto = edited("[\"epel/9\"]", "\"auto\"\ndisk = \"200 GB\"").unwrap();
    let mut placement = auto.carry_placement(&fleet(), &Placement::new());
    assert_eq!(auto.resolve(&placement), fleet().resolve(&Placement::new()));
    assert_eq!(auto.check_placement(&placement), Ok(()));
    assert!(fleet().check_placement(&placement).is_err());
    placement.insert("sjc".into(), [("epel".into(), Selection::default())].into());
    assert!(auto.check_placement(&placement).unwrap_err().message.contains("100.00 GB over"));
}

#[test]
fn status_documents_describe_the_freshest_copy() {
    let report = r#"{"projects": {"epel": {"state": "failed", "revision": "a", "bytes": 1330000000000,
        "success_age_secs": 100, "ended_age_secs": 10, "next_sync_secs": 50}}}"#;
    let report = &serde_json::from_str(report).unwrap();
    let observed = [1_700_000_100, 1_600_000_000].map(|received_at| status::Observed { report, received_at });
    let jobs = status::tunasync(&fleet(), &observed);
    assert_eq!(
        [&jobs[0]["status"], &jobs[0]["size"], &jobs[0]["last_update"]],
        ["failed", "1.33T", "2023-11-14 22:13:20 +0000"]
    );
    assert_eq!(
        status::mirrorz(&fleet(), "http://m.test", &observed)["mirrors"][0]["status"],
        "F1700000090O1700000000X1700000150"
    );
    assert_eq!(status::tunasync(&fleet(), &[])[0]["status"], "none");
}
