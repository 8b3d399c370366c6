//! What is proposed can be pasted, passes no limit, and does what is said of it.

use stead_plan::Budget;
use stead_plan::failures::{Fix, Forecaster, Report, Verdict, risk};
use stead_plan::lab::{Lab, Resolved};
use toml::{Table, Value};

const ATTIC: &str = include_str!("../labs/attic.toml");
const THREE: &str = include_str!("../labs/three-cm4.toml");

/// Two circuits, of which the second has no room for another machine; a machine that only votes takes next to nothing.
fn full() -> String {
    let mut text = String::from("[[data]]\nname = \"data\"\nredundancy = \"2\"\n");
    for (at, other) in [(1, 0), (2, 1300)] {
        text.push_str(&format!(
            "[[circuit]]\nname = \"c{at}\"\nvolts = 120\namps = 15\nother_load_w = {other}\n[[outlet]]\nname = \
             \"o{at}\"\ncircuit = \"c{at}\"\n[[switch]]\nname = \"s{at}\"\npower = [\"o{at}\"]\nidle_w = 4\n\
             stress_w = 5\n"
        ));
    }
    let disk = "disk = [{ kind = \"nvme\", size_gb = 1000 }]";
    let vote = "role = \"witness\"";
    for (name, plug, watts, is) in [
        ("n1", 1, 350, disk),
        ("n2", 1, 350, disk),
        ("n3", 1, 350, disk),
        ("w1", 2, 5, vote),
        ("w2", 2, 5, vote),
    ] {
        text.push_str(&format!(
            "[[node]]\nname = \"{name}\"\npower = [\"o{plug}\"]\nnetwork = [\"s1\", \"s2\"]\nidle_w = {watts}\n\
             stress_w = {watts}\n{is}\n"
        ));
    }
    text
}

fn lab(text: &str) -> Resolved {
    Lab::read(text).expect("a file").resolve().expect("a lab")
}

fn fixes(text: &str) -> Vec<Fix> {
    Report::of(&Forecaster::new(&lab(text)), false).fixes
}

/// The file with the lines of a change where they say.
fn pasted(text: &str, change: &[String]) -> String {
    let mut file: Table = text.parse().expect("TOML");
    let (mut into, mut new) = (None, String::new());
    for line in change {
        if let Some(named) = line.strip_prefix("# [[") {
            into = named.trim_end_matches(':').split_once("]] ");
        } else if line.starts_with("[[") {
            into = None;
        }
        match into {
            None => new.push_str(&format!("{line}\n")),
            Some((kind, name)) => {
                let tables = file.get_mut(kind).and_then(Value::as_array_mut).expect(kind);
                let mut tables = tables.iter_mut().filter_map(Value::as_table_mut);
                let table = tables.find(|table| table["name"].as_str() == Some(name));
                table.expect(name).extend(line.parse::<Table>().expect("a line"));
            }
        }
    }
    for (kind, tables) in new.parse::<Table>().expect("new tables") {
        let all = file.entry(kind).or_insert(Value::Array(Vec::new()));
        let all = all.as_array_mut().expect("tables");
        all.extend(tables.as_array().expect("tables").clone());
    }
    toml::to_string(&file).expect("TOML")
}

#[test]
fn it_can_be_pasted_and_passes_no_limit() {
    for text in [
        ATTIC.to_owned(),
        // The battery has a plug for the tower, and not the watts.
        ATTIC.replace("plugs = 4", "plugs = 8").replace("max_w = 390", "max_w = 150"),
        THREE.to_owned(),
        // Two copies of this have room, three have not.
        THREE.replace("redundancy = \"2 strict\"", "redundancy = \"2 strict\"\nsize_gb = 1400"),
        full(),
    ] {
        let before = lab(&text);
        assert!(Budget::of(&before).is_within(), "{text}");
        let was = risk(&Forecaster::new(&before).singles());
        let fixes = fixes(&text);
        assert!(!fixes.is_empty(), "{text}");
        for (at, fix) in fixes.iter().enumerate() {
            let after = lab(&pasted(&text, &fix.change));
            assert!(Budget::of(&after).is_within(), "{fix:#?}");
            let removed = was - risk(&Forecaster::new(&after).singles());
            assert!((removed - fix.removed).abs() < 0.01, "{removed}: {fix:#?}");
            assert!(fixes[..at].iter().all(|other| other.change != fix.change));
        }
    }
}

#[test]
fn one_switch_and_one_building_are_too_few() {
    let fixes = fixes(ATTIC);
    for (title, better) in [
        ("a second switch", ("switch".to_owned(), Verdict::Down, Verdict::Safe)),
        ("in another building", ("site home".to_owned(), Verdict::DataLost, Verdict::Down)),
    ] {
        let mends = |fix: &Fix| fix.title.contains(title) && fix.better.contains(&better);
        assert!(fixes.iter().any(mends), "{title}: {fixes:#?}");
    }
}

#[test]
fn prices_are_in_money_that_is_known() {
    let ups = |text: &str| {
        let fixes = fixes(text).into_iter();
        let mut ups = fixes.filter(|fix| fix.title.starts_with("Add ups-1"));
        let fix = ups.next().expect("a UPS");
        (fix.price.map(|price| price.high), fix.currency, fix.note)
    };
    let yen = THREE.replace("currency = \"USD\"", "currency = \"JPY\"");
    let (price, currency, _) = ups(&yen);
    assert_eq!((price, currency.as_str()), (Some(200.0), "USD"));
    let report = Report::of(&Forecaster::new(&lab(&yen)), false).to_string();
    assert!(report.contains("(60 to 200 USD,"), "{report}");
    let (price, currency, _) = ups(&format!("price_per_usd = 150\n{yen}"));
    assert_eq!((price, currency.as_str()), (Some(30_000.0), "JPY"));
    // What a UPS costs that gives so much is not known.
    let (price, _, note) = ups(
        "[[circuit]]\nname = \"c\"\nvolts = 230\namps = 16\n[[outlet]]\nname = \"o\"\ncircuit = \"c\"\n\
         [[data]]\nname = \"data\"\nredundancy = \"1\"\n[[node]]\nname = \"n\"\npower = [\"o\"]\nidle_w = 1000\n\
         stress_w = 1400\ndisk = [{ kind = \"nvme\", size_gb = 1000 }]\n",
    );
    assert_eq!(price, None);
    assert!(note.is_some_and(|note| note.contains("up to 1400 W")));
}

#[test]
fn nothing_is_plugged_into_another_building() {
    let text = include_str!("../labs/two-rooms.toml");
    let before = lab(text);
    let site = |lab: &Resolved, name: &str| {
        let site = lab.by_name(name).and_then(|id| lab.thing(id).site);
        site.map(|site| lab.thing(site).name.clone())
    };
    for fix in fixes(text) {
        let after = lab(&pasted(text, &fix.change));
        for (id, thing) in after.ids().filter(|(_, thing)| thing.kind.is_device()) {
            let own = site(&before, &thing.name).or(site(&after, &thing.name));
            for feed in &after.thing(id).feeds {
                let there = site(&after, &after.thing(*feed).name);
                assert_eq!(there, own, "{}: {fix:#?}", thing.name);
            }
        }
    }
}
