//! `stead plan` from outside: what is printed, what is written, and the exit codes.
#![allow(clippy::unwrap_used)] // a test that cannot go on has failed

use crate::common::{Home, text};
use serde_json::Value;
use std::process::Stdio;

const LAB: &str = "\
name = \"two\"
[[circuit]]
name = \"c\"
volts = 120
amps = 15
[[outlet]]
name = \"o\"
circuit = \"c\"
[[node]]
name = \"größe\"
power = [\"o\"]
idle_w = 100
stress_w = 1440
disk = [{ kind = \"ssd\", size_gb = 1000 }]
";

fn code(home: &Home, args: &[&str]) -> (Option<i32>, String, String) {
    let output = home.run(args);
    (output.status.code(), text(&output.stdout), text(&output.stderr))
}

#[test]
fn within_beyond_and_wrong_are_0_1_and_2() {
    let home = Home::new();
    let good = home.file("good.toml", LAB.as_bytes());
    let (exit, out, err) = code(&home, &["plan", "check", &good]);
    assert_eq!((exit, err.as_str()), (Some(0), ""), "{out}");
    assert!(out.starts_with("two: within its limits\n"), "{out}");
    let over = home.file("over.toml", LAB.replace("1440", "1441").as_bytes());
    let (exit, out, err) = code(&home, &["plan", "check", &over]);
    assert_eq!(exit, Some(1), "{out}");
    assert!(out.contains("MAY BE OVER") && err.contains("STEAD-0081"), "{out}{err}");
    let bad = LAB.replace("idle_w = 100", "idel_w = 100");
    let wrong = home.file("wrong.toml", bad.as_bytes());
    let (exit, out, err) = code(&home, &["plan", "check", &wrong]);
    assert_eq!((exit, out.as_str()), (Some(2), ""));
    assert!(err.contains("wrong.toml:12:1: a [[node]] has no field `idel_w`"), "{err}");
    assert!(err.contains("Did you mean `idle_w`?") && err.contains("STEAD-0087"), "{err}");
    let (exit, ..) = code(&home, &["plan", "check", "nowhere.toml"]);
    assert_eq!(exit, Some(2));
    let (exit, _, err) = code(&home, &["plan", "check", &home.file("bytes.toml", b"\xff\xfe")]);
    assert_eq!(exit, Some(2));
    assert!(err.contains("not UTF-8"), "{err}");
    let (exit, _, err) =
        code(&home, &["plan", "check", &home.file("large.toml", &vec![b' '; (1 << 20) + 1])]);
    assert_eq!(exit, Some(2));
    assert!(err.contains("too-large"), "{err}");
}

#[test]
fn the_page_shows_what_is_said_of_its_first_inventory_and_of_mistakes_in_it() {
    let page = include_str!("../../../docs/showcases/planner.md");
    let (_, rest) = page.split_once("```toml\n").unwrap();
    let (closet, _) = rest.split_once("```").unwrap();
    let home = Home::new();
    let shown = |args: &[&str], edits: &[(&str, &str)]| {
        let edited = edits.iter().fold(closet.to_owned(), |text, (from, to)| text.replacen(from, to, 1));
        home.file("closet.toml", edited.as_bytes());
        let (_, out, err) = code(&home, args);
        let typed = args.iter().map(|word| match word.contains(' ') {
            true => format!("\"{word}\""),
            false => (*word).to_owned(),
        });
        let typed: Vec<String> = typed.collect();
        let session = format!("$ stead {}\n{out}{err}", typed.join(" "));
        assert!(page.contains(&session), "docs/showcases/planner.md should have:\n{session}");
    };
    shown(&["plan", "what-if", "closet.toml", "left dies"], &[]);
    shown(&["plan", "what-if", "closet.toml", "unplug router"], &[]);
    let check = ["plan", "check", "closet.toml"];
    shown(&check, &[("idle_w = 9", "idel_w = 9")]);
    shown(&check, &[("idle_w = 9", "idle_w = \"9 W\"")]);
    let unknown = [("circuit = \"hall\"", "circuit = \"hal\""), ("[\"router\"]", "[\"ruoter\"]")];
    shown(&check, &unknown);
}

#[test]
fn json_has_each_figure_with_its_unit_and_each_error_with_its_place() {
    let home = Home::new();
    let good = home.file("good.toml", LAB.as_bytes());
    let (exit, out, _) = code(&home, &["plan", "check", &good, "--json"]);
    let budget: Value = serde_json::from_str(&out).unwrap();
    assert_eq!(exit, Some(0));
    let circuit = &budget["circuits"][0];
    assert_eq!(circuit["limit_w"]["low"], 1440.0);
    assert_eq!(circuit["limit_w"]["high"], 1440.0);
    assert_eq!(circuit["continuous_w"]["low"], 100.0);
    assert_eq!(circuit["continuous_w"]["high"], 1440.0);
    assert_eq!(circuit["cold_start_w"]["high"], 1440.0);
    let two = home.file("two.toml", LAB.replace("[\"o\"]", "[\"p\", \"c\"]").as_bytes());
    let (exit, out, err) = code(&home, &["plan", "check", &two, "--json"]);
    let told: Value = serde_json::from_str(&out).unwrap();
    assert_eq!(exit, Some(2));
    let kinds: Vec<_> =
        told["errors"].as_array().unwrap().iter().map(|it| it["kind"].as_str().unwrap()).collect();
    assert_eq!(kinds, ["unknown-name", "wrong-kind"]);
    assert_eq!(told["errors"][0]["place"]["line"], 10);
    let failure: Value = serde_json::from_str(&err).unwrap();
    assert_eq!(failure["error"]["code"], "STEAD-0087");
}

#[test]
fn init_writes_what_check_takes_and_never_over_a_file() {
    let home = Home::new();
    home.ok(&["plan", "init"]);
    let first = std::fs::read_to_string(home.path("lab.toml")).unwrap();
    home.ok(&["plan", "check"]);
    std::fs::write(home.path("lab.toml"), "mine").unwrap();
    let (exit, _, err) = code(&home, &["plan", "init"]);
    assert_eq!(exit, Some(1));
    assert!(err.contains("lab.toml already exists") && err.contains("--force"), "{err}");
    assert_eq!(std::fs::read_to_string(home.path("lab.toml")).unwrap(), "mine");
    home.ok(&["plan", "init", "--force"]);
    assert_eq!(std::fs::read_to_string(home.path("lab.toml")).unwrap(), first);
    assert_eq!(home.ok(&["plan", "init", "-"]), first);
}

#[test]
fn netbox_there_and_back() {
    let home = Home::new();
    let lab = home.file("lab.toml", LAB.as_bytes());
    let answers = home.file("netbox.json", home.ok(&["plan", "export", "netbox", &lab]).as_bytes());
    let back = home.ok(&["plan", "import", "netbox", &answers]);
    assert!(back.starts_with("# Imported from NetBox."), "{back}");
    let again = home.file("again.toml", back.as_bytes());
    let check = |path: &str| home.ok(&["plan", "check", path, "--json"]);
    assert_eq!(check(&again), check(&lab));
    let (exit, _, err) = code(&home, &["plan", "import", "netbox", &lab]);
    assert_eq!(exit, Some(2));
    assert!(err.contains("STEAD-0087"), "{err}");
}

#[test]
fn what_can_be_lost_is_said_and_words_that_are_not_understood_are_refused() {
    let home = Home::new();
    let file = home.file("lab.toml", LAB.as_bytes());
    let (exit, out, err) = code(&home, &["plan", "lose", &file, "--double"]);
    assert_eq!(exit, Some(1), "{out}{err}");
    assert!(out.contains("data lost  größe dies") && out.contains("DOUBLE FAILURES"), "{out}");
    let (exit, out, _) = code(&home, &["plan", "lose", &file, "--json"]);
    let report: Value = serde_json::from_str(&out).unwrap();
    assert_eq!((exit, &report["worst"]), (Some(1), &Value::from("data lost")));
    let (exit, out, err) = code(&home, &["plan", "what-if", &file, "circuit", "C", "trips"]);
    assert_eq!(exit, Some(1), "{err}");
    assert!(out.starts_with("Scenario: circuit c trips.\n"), "{out}");
    let (exit, out, err) = code(&home, &["plan", "what-if", &file, "paint grösse"]);
    assert_eq!((exit, out.as_str()), (Some(2), ""));
    assert!(err.contains("\"paint\" is neither an inventory name") && err.contains("größe dies"), "{err}");
}

/// Three machines behind one router.
const THREE: &str = include_str!("../../../lab/plan/tests/labs/three-cm4.toml");

#[test]
fn scripts_say_which_failures_count_and_an_inventory_need_not_be_named() {
    let home = Home::new();
    home.file("lab.toml", THREE.replace("2 strict", "2").as_bytes());
    let (exit, _, err) = code(&home, &["plan", "lose"]);
    assert_eq!(exit, Some(1));
    assert!(err.contains("RECOMMENDATIONS"), "{err}");
    for (kinds, wanted) in [("node,disk,nic", 0), ("node,router", 1), ("cat", 2)] {
        let (exit, _, err) = code(&home, &["plan", "lose", "--survive", kinds]);
        assert_eq!(exit, Some(wanted), "{kinds}: {err}");
    }
    let (exit, out, _) = code(&home, &["plan", "what-if", "unplug router"]);
    assert_eq!(exit, Some(1));
    assert!(out.starts_with("Scenario: router fails.\n"), "{out}");
    assert!(home.ok(&["plan", "report"]).starts_with("<!doctype html>"));
    std::fs::remove_file(home.path("lab.toml")).unwrap();
    let (exit, _, err) = code(&home, &["plan", "check"]);
    assert_eq!(exit, Some(2));
    assert!(err.contains("stead plan init lab.toml"), "{err}");
}

#[test]
fn pictures_are_what_their_files_are_named_for() {
    let home = Home::new();
    home.file("lab.toml", THREE.as_bytes());
    let told: Value = serde_json::from_str(&home.ok(&["plan", "draw", "--json"])).unwrap();
    assert_eq!(told["svg"], home.ok(&["plan", "draw"]));
    for (args, why) in [
        (&["plan", "draw", "-o", "lab.pdf"][..], "--print-to-pdf"),
        (&["plan", "report", "-o", "lab.PDF"], "--print-to-pdf"),
        (&["plan", "draw", "--what", "power", "--rear"], "--rear"),
    ] {
        let (exit, out, err) = code(&home, args);
        assert_eq!((exit, out.as_str()), (Some(2), ""), "{args:?}");
        assert!(err.contains(why), "{err}");
    }
    assert!(!home.path("lab.pdf").exists());
}

#[test]
fn what_nobody_reads_ends_no_command_with_a_panic() {
    let home = Home::new();
    home.file("wrong.toml", b"nodde = 3\n");
    home.file("lab.toml", LAB.as_bytes());
    for (args, wanted) in [
        (&["plan", "check", "wrong.toml"][..], 2),
        (&["plan", "check", "none.toml"], 2),
        (&["plan", "what-if", "paint it"], 2),
        (&["plan", "lose"], 1),
    ] {
        let (reader, writer) = std::io::pipe().unwrap();
        drop(reader);
        let mut command = home.command(args);
        let status = command.stdout(Stdio::null()).stderr(writer).status().unwrap();
        assert_eq!(status.code(), Some(wanted), "{args:?}");
    }
}

#[test]
fn designs_are_written_once_and_wishes_that_nothing_fits_are_told() {
    let home = Home::new();
    let directory = home.file("designs/x", b"").replace("/x", "");
    let wish =
        ["plan", "design", "--usable", "20TB", "--budget", "900", "--survive", "node", "--write", &directory];
    let (exit, out, err) = code(&home, &wish);
    assert_eq!(exit, Some(0), "{out}{err}");
    let first = format!("{directory}/design-1.toml");
    let (exit, out, err) = code(&home, &["plan", "check", &first]);
    assert_eq!(exit, Some(0), "{out}{err}");
    let (exit, _, err) = code(&home, &wish);
    assert_eq!(exit, Some(2), "nothing is written over: {err}");
    assert!(err.contains("--force"), "{err}");
    let over: Vec<&str> = wish.iter().copied().chain(["--force"]).collect();
    assert_eq!(code(&home, &over).0, Some(0));
    let units = ["--usable", "1TiB", "--budget", "900USD", "--watts", "60W"];
    home.ok(&[["plan", "design"].as_slice(), &units].concat());
    let (exit, out, _) = code(&home, &["plan", "design", "--usable", "20TB", "--budget", "50"]);
    assert_eq!(exit, Some(1));
    assert!(out.contains("instead of 50"), "{out}");
    for wrong in [["--usable", "many"], ["--usable", "-1TB"], ["--usable", "1e9TB"]] {
        assert_eq!(code(&home, &["plan", "design", wrong[0], wrong[1]]).0, Some(2), "{wrong:?}");
    }
}

#[test]
fn the_catalogue_is_listed_by_words_and_kinds() {
    let home = Home::new();
    let (exit, out, _) = code(&home, &["plan", "parts", "Raspberry", "model"]);
    assert_eq!(exit, Some(0));
    assert!(out.contains("Raspberry Pi 5 model B") && !out.contains("Orange"), "{out}");
    let disks: Value = serde_json::from_str(&home.ok(&["plan", "parts", "disk", "--json"])).unwrap();
    let disks = disks.as_array().unwrap();
    assert!(!disks.is_empty() && disks.iter().all(|part| part["kind"] == "disk" && part["source"] != ""));
    let (exit, out, err) = code(&home, &["plan", "parts", "toaster"]);
    assert_eq!((exit, out.as_str()), (Some(1), ""));
    assert!(err.contains("toaster") && err.contains("idle_w"), "{err}");
}

fn lab_of(nodes: u8, redundancy: &str) -> String {
    let node = |n| format!("[[node]]\nname = 'n{n}'\ndisk = [{{ kind = 'ssd', size_gb = 100 }}]\n");
    (0..nodes).map(node).collect::<String>() + &format!("[[data]]\nname = 'd'\nredundancy = '{redundancy}'\n")
}

#[test]
fn the_planner_accepts_the_same_erasure_codes_as_the_block_store() {
    for (k, m) in (1..=16).flat_map(|k| (1..=8).map(move |m| (k, m))) {
        let lab = stead_plan::Lab::read(&lab_of(k + m, &format!("{k}+{m}"))).unwrap();
        let accepted = stead_plan::Budget::of(&lab.resolve().unwrap()).is_within();
        assert_eq!(accepted, stead_block::stripe::Scheme::new(k, m).is_some(), "{k}+{m}");
    }
}

#[test]
fn lose_fails_for_unlisted_sites_and_impossible_labs() {
    let home = Home::new();
    for (redundancy, kind, expected) in [("3", "node", 0), ("3", "site", 1), ("2+4", "node", 1)] {
        home.file("lab.toml", lab_of(5, redundancy).as_bytes());
        let command = ["plan", "lose", "--survive", kind, "--json"];
        for command in [&command[..4], &command[..]] {
            assert_eq!(code(&home, command).0, Some(expected), "{redundancy} {command:?}");
        }
    }
}
