//! What people type, and how it is taken.

use stead_plan::failures::understand;
use stead_plan::lab::{Lab, Resolved};

const LAB: &str = r#"
[[site]]
name = "home"
[[circuit]]
name = "kitchen"
volts = 230
amps = 16
[[outlet]]
name = "wall"
circuit = "kitchen"
[[ups]]
name = "ups-1"
power = ["wall"]
battery_wh = 100
[[switch]]
name = "switch-1"
power = ["ups-1"]
[[switch]]
name = "switch-2"
power = ["wall"]
network = ["switch-1"]
[[node]]
name = "n1"
power = ["ups-1", "wall"]
network = ["switch-1", "switch-2"]
disk = [{ kind = "ssd", size_gb = 1000 }, { kind = "ssd", size_gb = 1000 }]
[[node]]
name = "n2"
power = ["wall"]
network = ["switch-1"]
disk = [{ kind = "ssd", size_gb = 1000, name = "system" }]
[[node]]
name = "living room"
power = ["wall"]
network = ["switch-2"]
disk = [{ kind = "ssd", size_gb = 1000 }]
"#;

fn lab() -> Resolved {
    Lab::read(LAB).expect("a file").resolve().expect("a lab")
}

#[test]
fn what_people_type_is_understood() {
    let lab = lab();
    for (typed, taken) in [
        ("unplug switch-1", "switch-1 fails"),
        ("UNPLUG SWITCH-1!", "switch-1 fails"),
        ("n2 and disk-1 of n1 die", "n2 dies and disk-1 of n1 dies"),
        ("n1's disk-2 dies", "disk-2 of n1 dies"),
        ("n1/disk-2", "disk-2 of n1 dies"),
        ("system dies", "system of n2 dies"),
        ("all disks of n1 fail", "disk-1 of n1 dies and disk-2 of n1 dies"),
        ("power goes out at home", "the power at home goes out"),
        ("the power goes out", "the power at home goes out"),
        ("home burns down", "site home is lost (fire, flood, theft)"),
        ("circuit kitchen trips", "circuit kitchen trips"),
        ("kitchen", "circuit kitchen trips"),
        ("pull the cable between n1 and switch-1", "the cable n1 to switch-1 fails"),
        ("pull n1 from switch-2", "the cable n1 to switch-2 fails"),
        ("unplug n1 from wall", "the power supply of n1 at wall fails"),
        ("the power supply of n2 fails", "the power supply of n2 at wall fails"),
        ("nic of n2 dies", "the network card of n2 to switch-1 fails"),
        ("network card of n1 to switch-2", "the network card of n1 to switch-2 fails"),
        ("ups-1 battery is dead", "the battery of ups-1 is dead"),
        ("unplug ups-1", "the power supply of ups-1 at wall fails"),
        ("ups-1 fails", "ups-1 fails"),
        ("turn off n1, n2", "n1 is off and n2 is off"),
        ("n1 and n2 are off", "n1 is off and n2 is off"),
        ("unplug switch-1, n1 and n2 die", "switch-1 fails, n1 dies and n2 dies"),
        ("\"living room\" reboots", "living room is off"),
        ("living room dies", "living room dies"),
        ("n1 dies and n1 dies", "n1 dies"),
        ("what happens if I unplug switch-1?", "switch-1 fails"),
        ("What would happen if someone unplugs n2?", "n2 is off"),
    ] {
        let understood = understand(&lab, typed).map(|it| it.text);
        assert_eq!(understood.as_deref().map_err(|e| e.message.as_str()), Ok(taken), "{typed}");
    }
}

#[test]
fn what_is_not_understood_is_said_with_what_would_be() {
    let lab = lab();
    for (typed, why, next) in [
        ("", "the scenario is empty", "Name the item that fails."),
        ("unplug swich-1", "\"swich-1\" is neither an inventory name", "Did you mean `switch-1`?"),
        ("paint n1", "\"paint\" is neither an inventory name", "Use names"),
        ("unplug", "no inventory item is named", "Name the item that fails."),
        ("disk of n1 dies", "n1 has 2 disks", "Specify one or `all disks`: disk-1, disk-2."),
        ("disk-1 dies", "several machines have a disk", "Specify the machine"),
        ("disk-1 of n2", "n2 has no such disk", "system"),
        ("cable of n1", "there are 2 cables", "Specify one"),
        ("battery of n1", "n1 has no battery", "Name a UPS."),
        ("home", "a site can only lose power", "`home burns down`"),
        ("n1 n2 die", "more than one item is named", "Separate them with `and`."),
        ("pull the cable between n2 and switch-2", "there are 0 cables", "Name another item."),
        ("\"nobody\" dies", "\"nobody\" is neither an inventory name", "Use names"),
    ] {
        let refused = understand(&lab, typed).expect_err(typed);
        assert!(refused.message.contains(why), "{typed}: {}", refused.message);
        assert!(refused.next.contains(next), "{typed}: {}", refused.next);
        for example in &refused.understood {
            assert!(understand(&lab, example).is_ok(), "{example}");
        }
    }
    assert!(understand(&lab, &"n1 ".repeat(1_000)).is_err());
}

const TWO_SITES: &str = r#"
[[site]]
name = "home"
[[site]]
name = "office"
[[circuit]]
name = "kitchen"
site = "home"
volts = 230
amps = 16
[[circuit]]
name = "desk"
site = "office"
volts = 230
amps = 16
[[outlet]]
name = "wall"
circuit = "kitchen"
[[outlet]]
name = "corner"
circuit = "desk"
[[ups]]
name = "ups-1"
power = ["wall"]
[[ups]]
name = "ups-2"
power = ["corner"]
[[ups]]
name = "loose"
[[switch]]
name = "router"
power = ["ups-1"]
[[node]]
name = "a1"
power = ["ups-1"]
network = ["router"]
disk = [{ kind = "ssd", size_gb = 1000 }]
[[node]]
name = "a2"
power = ["ups-1"]
network = ["router"]
disk = [{ kind = "ssd", size_gb = 1000 }]
[[node]]
name = "a3"
power = ["ups-2"]
network = ["router"]
disk = [{ kind = "ssd", size_gb = 1000 }]
"#;

#[test]
fn what_is_said_of_several_things_is_meant_of_each() {
    let lab = Lab::read(TWO_SITES).expect("a file").resolve().expect("a lab");
    let (wall, corner) =
        ("the power supply of ups-1 at wall fails", "the power supply of ups-2 at corner fails");
    let inputs = format!("{wall} and {corner}");
    for (typed, taken) in [
        ("ups-1 is on battery", wall),
        ("ups-1 and ups-2 run on their batteries", inputs.as_str()),
        ("a1, a2 and a3 lose power", "a1 is off, a2 is off and a3 is off"),
        ("a1, router and a3 lose power", "a1 is off, router fails and a3 is off"),
        ("a1 and a2 have no power", "a1 is off and a2 is off"),
        ("lose power at home and at office", "the power at home goes out and the power at office goes out"),
        ("there is no power at office", "the power at office goes out"),
        ("a blackout at home", "the power at home goes out"),
        ("home is on fire", "site home is lost (fire, flood, theft)"),
        (
            "the batteries of ups-1 and ups-2 are dead",
            "the battery of ups-1 is dead and the battery of ups-2 is dead",
        ),
        (
            "ups-1 and ups-2 batteries are dead",
            "the battery of ups-1 is dead and the battery of ups-2 is dead",
        ),
        ("disks of a1, a2 and a3 die", "disk-1 of a1 dies, disk-1 of a2 dies and disk-1 of a3 dies"),
        // Of another kind of thing, all of it is meant.
        ("the battery of ups-1 and a1 die", "the battery of ups-1 is dead and a1 dies"),
        ("the power at home and a1 fail", "the power at home goes out and a1 dies"),
        ("the disk on a1 dies", "disk-1 of a1 dies"),
    ] {
        let understood = understand(&lab, typed).map(|it| it.text);
        assert_eq!(understood.as_deref().map_err(|e| e.message.as_str()), Ok(taken), "{typed}");
    }
}

#[test]
fn what_is_no_failure_is_not_taken_for_one() {
    let lab = Lab::read(TWO_SITES).expect("a file").resolve().expect("a lab");
    for typed in [
        "a1 is up",
        "a1 and a2 are up",
        "a1 is up and a2 dies",
        "a1 runs",
        "a1 is on",
        "no a1 dies",
        "a1 is not off",
        "the power is on",
        "there is power at home",
        "a1 has power",
        "router gets power",
        "turn on router",
        "turn router on",
        "switch on router",
        "power on a1",
        "plug in a1",
        "plug a1 into ups-1",
    ] {
        let refused = understand(&lab, typed).expect_err(typed);
        assert!(
            refused.message.ends_with("this does not describe a failure"),
            "{typed}: {}",
            refused.message
        );
    }
    for (typed, why) in [
        ("a1 is on battery", "a1 has no battery"),
        ("loose is on battery", "loose has no power source"),
        ("pull a1 from router and a2", "the connection to unplug is ambiguous"),
    ] {
        let refused = understand(&lab, typed).expect_err(typed);
        assert!(refused.message.contains(why), "{typed}: {}", refused.message);
    }
}

#[test]
fn a_switch_named_switch_leaves_the_verb_to_others() {
    let text = TWO_SITES.replace("\"router\"", "\"switch\"");
    let lab = Lab::read(&text).expect("a file").resolve().expect("a lab");
    for (typed, taken) in [
        ("switch off a1", "a1 is off"),
        ("switch off switch", "switch fails"),
        ("switch off", "switch fails"),
        ("unplug switch", "switch fails"),
    ] {
        assert_eq!(understand(&lab, typed).expect(typed).text, taken);
    }
    assert!(understand(&lab, "switch on a1").is_err());
}
