//! Two inventories side by side.

use stead_plan::Lab;
use stead_plan::compare::{Change, Comparison, Happened, Trend};
use stead_plan::lab::Resolved;

const THREE: &str = include_str!("../labs/three-cm4.toml");

fn lab(text: &str) -> Resolved {
    let lab = Lab::read(text).unwrap_or_else(|error| panic!("{error}: {text}"));
    lab.resolve().unwrap_or_else(|errors| panic!("{errors:?}"))
}

fn compared(old: &str, new: &str) -> Comparison {
    Comparison::of(("old.toml", &lab(old)), ("new.toml", &lab(new)))
}

/// A second switch with its own outlet, which everything is also plugged into; the old router feeds nothing else.
fn better() -> String {
    let text = THREE
        .replace("2 strict", "3")
        .replace("network = [\"router\"]", "network = [\"router\", \"second\"]")
        .replace("power = [\"router\"]", "power = [\"router\", \"second\"]")
        .replace("size_gb = 1000 }]\n\n", "size_gb = 2000 }]\n\n");
    text + "\n[[switch]]\nname = \"second\"\npart = \"MikroTik RB5009UPr+S+IN\"\npower = [\"wall\"]\nports = 9\n\
            uplink = true\nrack = \"shelf\"\n"
}

#[test]
fn what_says_the_same_is_the_same() {
    let other = THREE
        .replace("# Three Raspberry", "# Four")
        .replace("volts = 120\namps = 20", "amps = 20\nvolts = 120.0\ncontinuous_percent = 80");
    let same = compared(THREE, &other);
    assert!(same.is_same(), "{same}");
    assert_eq!(same.to_string(), "No differences between old.toml and new.toml.\n");
}

#[test]
fn things_figures_and_verdicts_are_told_with_which_way_they_went() {
    let found = compared(THREE, &better());
    let of = |name: &str| -> &Change {
        let change = found.things.iter().find(|change| change.name == name);
        change.unwrap_or_else(|| panic!("{name}: {found}"))
    };
    assert_eq!(of("second").happened, Happened::Came);
    let plugs = &of("cm4-1").facts;
    let power = plugs.iter().find(|fact| fact.field == "power").expect("plugs");
    assert_eq!((power.old.as_deref(), power.new.as_deref()), (Some("router"), Some("router, second")));
    assert!(plugs.iter().any(|fact| fact.field == "disk-1"), "{plugs:?}");
    assert!(
        !found.things.iter().any(|change| change.kind == "cable"),
        "cables of what came are not told besides: {found}"
    );
    let figure = |what: &str| found.figures.iter().find(|shift| shift.what == what).map(|it| it.trend);
    assert_eq!(figure("at work"), Some(Trend::Worse));
    assert_eq!(figure("single failures: down"), Some(Trend::Better));
    let turn = |what: &str| {
        let turn = found.failures.iter().find(|turn| turn.what == what);
        turn.map(|turn| (turn.old.clone(), turn.new.clone(), turn.trend))
    };
    let (old, new, trend) = turn("router fails").expect("the router");
    assert_eq!((old.as_deref(), trend), (Some("down"), Trend::Better), "{new:?}");
    // The other way round it is worse, and stands first.
    let back = compared(&better(), THREE);
    assert_eq!(back.failures[0].trend, Trend::Worse);
    assert_eq!(of("second").name, "second");
}

#[test]
fn a_cable_between_what_stays_is_a_thing() {
    let faster = format!("{THREE}\n[[cable]]\nname = \"second cable\"\nfrom = \"cm4-1\"\nto = \"router\"\n");
    let found = compared(THREE, &faster);
    let cables: Vec<_> = found.things.iter().map(|it| (it.kind.as_str(), it.name.as_str())).collect();
    assert_eq!(cables, [("cable", "second cable")]);
}

#[test]
fn a_breaker_that_is_too_small_now_is_a_limit_that_got_worse() {
    let found = compared(THREE, &THREE.replace("amps = 20", "amps = 0.5"));
    assert_eq!(found.limits[0].what, "circuit kitchen");
    assert_eq!(found.limits[0].trend, Trend::Worse);
}

#[test]
fn the_text_fits_and_is_the_same_every_time() {
    let attic = include_str!("../labs/attic.toml");
    let hostile = include_str!("../labs/hostile.toml");
    let text = compared(THREE, attic).to_string();
    assert_eq!(text, compared(THREE, attic).to_string());
    let large = compared(hostile, include_str!("../labs/crowded.toml")).to_string();
    for line in text.lines().chain(large.lines()) {
        assert!(line.chars().count() <= 100, "{line}");
    }
}
