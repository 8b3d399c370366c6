//! Checks that the examples in docs/showcases/planner.md match the planner's output.

use stead_plan::compare::Comparison;
use stead_plan::design::{NOT_COMPARED, Wish, search};
use stead_plan::draw::{Side, Theme, power, racks};
use stead_plan::failures::{FailureKind, Forecaster, Report, WhatIf, understand};
use stead_plan::{Budget, Lab};

fn has(shown: &str) {
    let page = include_str!("../../../../docs/showcases/planner.md");
    assert!(page.contains(shown.trim_end()), "docs/showcases/planner.md should have:\n{shown}");
}

#[test]
fn failures_are_as_the_page_shows_them() {
    let text = include_str!("../labs/three-cm4.toml");
    let lab = Lab::read(text).expect("a file").resolve().expect("a lab");
    let at = Forecaster::new(&lab);
    let report = Report::of(&at, false).to_string();
    let until = report.find("read-only  cm4-2 dies").expect("another machine");
    has(&report[..until]);
    let helps = report.find("RECOMMENDATIONS").expect("what helps");
    let until = report.find("\n3.  ").expect("a third thing");
    has(&report[helps..until]);
    let words = "unplug router";
    let understood = understand(&lab, words).expect(words);
    has(&WhatIf::of(&at, &understood).to_string());
}

#[test]
fn the_attic_without_its_tower_is_compared_as_the_page_shows_it() {
    let text = include_str!("../labs/attic.toml");
    let (begin, rest) = text.split_once("[[node]]\nname = \"tower\"").expect("the tower");
    let (_, end) = rest.split_once("[[node]]").expect("what follows it");
    let lab = |text: &str| Lab::read(text).expect("a file").resolve().expect("a lab");
    let (old, new) = (lab(text), lab(&format!("{begin}[[node]]{end}")));
    has(&Comparison::of(("attic.toml", &old), ("attic-new.toml", &new)).to_string());
}

#[test]
fn designs_are_as_the_page_shows_them() {
    let wish = Wish {
        usable_tb: 8.0,
        budget_usd: Some(900.0),
        watts: Some(60.0),
        survive: [FailureKind::Node, FailureKind::Disk, FailureKind::Switch].into(),
    };
    for design in search(&wish, &[]).expect("designs") {
        has(&design.to_string());
    }
    has(NOT_COMPARED);
    let less = Wish { budget_usd: Some(300.0), ..wish };
    for give in search(&less, &[]).expect_err("none").give {
        has(&format!("Possible with {give}.\n"));
    }
}

#[test]
fn pictures_are_as_they_are_drawn() {
    let lab = |text| Lab::read(text).expect("a file").resolve().expect("a lab");
    let attic = lab(include_str!("../labs/attic.toml"));
    let three = lab(include_str!("../labs/three-cm4.toml"));
    let rack = racks(&attic, Side::Front, Theme::Light).svg;
    let feeds = power(&three, &Budget::of(&three), Theme::Light).svg;
    for (name, shown, drawn) in [
        ("rack", include_str!("../../../../docs/pictures/rack.svg"), rack),
        ("power", include_str!("../../../../docs/pictures/power.svg"), feeds),
    ] {
        assert!(
            shown == drawn,
            "docs/pictures/{name}.svg is out of date; regenerate it (see docs/reference/planner.md)"
        );
    }
}
