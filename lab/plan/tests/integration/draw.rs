//! Pictures: nothing lies over anything else, every text is where it belongs, and whatever names are, they are text.

use stead_plan::draw::{Area, Picture, Runbook, Side, Theme, network, power, racks, report};
use stead_plan::lab::Resolved;
use stead_plan::{Budget, Lab};

/// The tolerance for rounding errors, in pixels.
const TOLERANCE: f64 = 0.01;

/// Areas that only touch do not overlap.
fn overlap(first: Area, second: Area) -> bool {
    first.x + TOLERANCE < second.right()
        && second.x + TOLERANCE < first.right()
        && first.y + TOLERANCE < second.bottom()
        && second.y + TOLERANCE < first.bottom()
}

fn contains(outer: Area, inner: Area) -> bool {
    outer.x <= inner.x + TOLERANCE
        && outer.y <= inner.y + TOLERANCE
        && inner.right() <= outer.right() + TOLERANCE
        && inner.bottom() <= outer.bottom() + TOLERANCE
}

/// A lab with so many machines in several racks, on two circuits and two switches.
fn lab(machines: usize, name: &str) -> Resolved {
    let mut text = format!(
        "name = '{name}'\ncurrency = \"EUR\"\n[[data]]\nname = \"all\"\nredundancy = \"2\"\n[[site]]\nname = \"home\"\n"
    );
    for at in 1..=2 {
        text += &format!("[[circuit]]\nname = \"c{at}\"\nvolts = 230\namps = 16\n");
        text += &format!("[[outlet]]\nname = \"wall-{at}\"\ncircuit = \"c{at}\"\n");
        text += &format!("[[switch]]\nname = \"switch-{at}\"\npower = [\"wall-{at}\"]\nports = 128\n");
    }
    let racks = machines.div_ceil(20).max(1);
    for rack in 1..=racks {
        text += &format!("[[rack]]\nname = \"rack-{rack}\"\nkind = \"19-inch\"\nunits = 24\n");
    }
    for at in 0..machines {
        let (side, rack, unit) = (at % 2 + 1, at / 20 + 1, at % 20 + 1);
        text += &format!(
            "[[node]]\nname = '{name}-{at}'\npart = \"Raspberry Pi 5 model B\"\npower = [\"wall-{side}\"]\n\
             network = [\"switch-{side}\"]\nrack = \"rack-{rack}\"\nat_u = {unit}\n\
             [[node.disk]]\nkind = \"nvme\"\nsize_gb = 1000\n"
        );
    }
    let lab = Lab::read(&text).unwrap_or_else(|error| panic!("{error}: {text}"));
    lab.resolve().unwrap_or_else(|errors| panic!("{errors:?}"))
}

fn pictures(lab: &Resolved) -> [Picture; 4] {
    let budget = Budget::of(lab);
    [
        racks(lab, Side::Front, Theme::Light),
        racks(lab, Side::Rear, Theme::Dark),
        power(lab, &budget, Theme::Auto),
        network(lab, Theme::Light),
    ]
}

#[test]
fn no_text_lies_over_another_and_each_is_inside_its_box() {
    for machines in [1, 3, 17, 60] {
        for picture in pictures(&lab(machines, "node")) {
            assert!(picture.labels.len() > machines);
            for (at, label) in picture.labels.iter().enumerate() {
                if let Some(inside) = label.inside {
                    assert!(contains(inside, label.area), "{machines}: {label:?}");
                }
                for other in &picture.labels[at + 1..] {
                    assert!(!overlap(label.area, other.area), "{machines}: {label:?} and {other:?}");
                }
            }
        }
    }
}

#[test]
fn the_same_lab_gives_the_same_picture() {
    assert_eq!(pictures(&lab(9, "node")), pictures(&lab(9, "node")));
}

#[test]
fn the_page_says_of_failures_what_is_forecast_of_them_and_no_sum_of_nothing() {
    let node = |name| format!("[[node]]\nname = \"{name}\"\nnetwork = [\"hub\"]\n");
    let text = format!("[[switch]]\nname = \"hub\"\n{}{}", node("a"), node("b"));
    let lab = Lab::read(&text).expect("a file").resolve().expect("a lab");
    let budget = Budget::of(&lab);
    let runbook = Runbook::of(&lab, &budget);
    let [(what, says)] = runbook.failures.as_slice() else {
        panic!("one switch: {runbook:?}");
    };
    assert_eq!(what, "hub fails");
    assert!(says.starts_with("clients cannot reach a and b → ") && says.contains(" → down. "), "{says}");
    let page = report(&lab, &budget, &runbook);
    assert!(page.contains(says) && page.contains("<td class=\"n\">unknown</td>"), "{page}");
}

#[test]
fn names_are_text_whatever_they_are() {
    for name in ["<script>x", "ünï 🦀 אבג", "&amp;", &"w".repeat(90)] {
        let lab = lab(2, name);
        let budget = Budget::of(&lab);
        let page = report(&lab, &budget, &Runbook::of(&lab, &budget));
        for text in pictures(&lab).map(|picture| picture.svg).iter().chain([&page]) {
            assert!(!text.contains("<script"), "{name}");
            assert!(
                !text.contains("http://")
                    || text.matches("http://").count() == text.matches("http://www.w3.org/").count()
            );
        }
    }
}

#[test]
fn the_page_says_which_limit_is_passed_and_counts_prices_as_the_budget_does() {
    let text = include_str!("../labs/attic.toml");
    let page = |text: &str| {
        let lab = Lab::read(text).expect("a file").resolve().expect("a lab");
        let budget = Budget::of(&lab);
        let unknown = budget.totals.price_unknown.len();
        (report(&lab, &budget, &Runbook::of(&lab, &budget)), unknown)
    };
    assert!(!page(text).0.contains(": OVER"));
    let (over, _) = page(&text.replace("max_w = 390", "max_w = 20"));
    assert!(over.contains(" W: OVER; "), "{over}");
    let (full, _) = page(&text.replace("size_gb = 900", "size_gb = 90000"));
    assert!(full.contains(" TB; does not fit</td>"), "{full}");
    let (three, unknown) = page(include_str!("../labs/three-cm4.toml"));
    assert!(three.contains(&format!("{unknown} of unknown price, without cables")), "{three}");
}
