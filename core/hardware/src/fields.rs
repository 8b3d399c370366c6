//! The fields of each inventory table, with their types and units.
//!
//! They repeat [`super::model`], because serde can report neither unknown fields nor error positions in flattened
//! tables. A test keeps the two in sync.

/// The type of a field's value.
#[derive(Clone, Copy, Debug)]
pub(super) enum ValueType {
    /// Any text.
    Text,
    /// A name of a thing.
    Name,
    /// One of these.
    Word(&'static [&'static str]),
    /// A way to keep data.
    Policy,
    /// Yes or no.
    Flag,
    /// A whole number.
    Count,
    /// A figure in this unit.
    Figure(&'static str),
    /// A figure in this unit, or the two between which it is.
    Range(&'static str),
    /// Names.
    Names,
    /// Tables of these fields.
    Tables(Table),
}

/// A table's fields, of which some are shared with others.
pub(super) type Table = &'static [&'static [Field]];

/// A field.
#[derive(Clone, Copy, Debug)]
pub(super) struct Field {
    pub name: &'static str,
    pub holds: ValueType,
    pub required: bool,
}

use ValueType::{Count, Figure, Flag, Name, Names, Policy, Range, Tables, Text, Word};

const fn may(name: &'static str, holds: ValueType) -> Field {
    Field { name, holds, required: false }
}

const fn must(name: &'static str, holds: ValueType) -> Field {
    Field { name, holds, required: true }
}

const MONEY: ValueType = Figure("the file's currency");
const WATTS: ValueType = Range("watts");
const GB: ValueType = Figure("gigabytes");
const UNITS: ValueType = Figure("rack units");
const DISK_KINDS: ValueType = Word(&["nvme", "ssd", "usb-ssd", "hdd-2.5", "hdd-3.5", "flash-card"]);

/// The file.
pub(super) const LAB: Table = &[&[
    may("name", Text),
    may("currency", Text),
    may("tariff_per_kwh", Figure("currency units per kilowatt hour")),
    may("price_per_usd", Figure("currency units per US dollar")),
    may("data", Tables(DATA)),
    may("site", Tables(SITE)),
    may("circuit", Tables(CIRCUIT)),
    may("outlet", Tables(OUTLET)),
    may("ups", Tables(UPS)),
    may("pdu", Tables(PDU)),
    may("rack", Tables(RACK)),
    may("switch", Tables(SWITCH)),
    may("node", Tables(NODE)),
    may("cable", Tables(CABLE)),
    may("part", Tables(PART)),
]];

const DATA: Table = &[&[must("name", Name), must("redundancy", Policy), may("size_gb", GB)]];

const SITE: Table = &[&[must("name", Name)]];

const CIRCUIT: Table = &[&[
    must("name", Name),
    may("site", Name),
    must("volts", Figure("volts")),
    must("amps", Figure("amperes")),
    may("continuous_percent", Figure("percent")),
    may("other_load_w", WATTS),
]];

const OUTLET: Table = &[&[must("name", Name), must("circuit", Name)]];

const COMMON: &[Field] = &[
    must("name", Name),
    may("part", Name),
    may("power", Names),
    may("rack", Name),
    may("at_u", Count),
    may("height_u", UNITS),
    may("idle_w", WATTS),
    may("stress_w", WATTS),
    may("start_w", WATTS),
    may("noise_dba", Range("decibels (A) at one metre")),
    may("price", MONEY),
];

const UPS: Table =
    &[COMMON, &[may("max_w", Figure("watts")), may("battery_wh", Range("watt hours")), may("plugs", Count)]];

const PDU: Table = &[COMMON, &[may("plugs", Count), may("max_amps", Figure("amperes"))]];

const RACK: Table = &[&[
    must("name", Name),
    may("site", Name),
    may("kind", Word(&["19-inch", "10-inch", "shelf"])),
    must("units", Count),
    may("price", MONEY),
]];

const SWITCH: Table = &[
    COMMON,
    &[may("ports", Count), may("poe_budget_w", Figure("watts")), may("network", Names), may("uplink", Flag)],
];

const NODE: Table = &[
    COMMON,
    &[
        may("role", Word(&["storage", "witness", "other"])),
        may("memory_gb", GB),
        may("cores", Count),
        may("disk", Tables(DISK)),
        may("network", Names),
        may("state", Word(&["active", "down", "draining", "lost"])),
    ],
];

const DISK: Table = &[&[
    may("name", Name),
    may("part", Name),
    must("kind", DISK_KINDS),
    must("size_gb", GB),
    may("data", Flag),
    may("idle_w", WATTS),
    may("active_w", WATTS),
    may("spin_up_w", WATTS),
    may("price", MONEY),
]];

const CABLE: Table = &[&[
    may("name", Name),
    must("from", Name),
    must("to", Name),
    may("mbit_per_second", Figure("megabits per second")),
]];

/// A part, in a file or in the catalogue.
pub(super) const PART: Table = &[&[
    must("name", Name),
    must("kind", Word(&["node", "disk", "switch", "ups", "pdu"])),
    must("source", Text),
    must("method", Text),
    may("price_usd", Figure("US dollars")),
    may("price_year", Count),
    may("year", Count),
    may("note", Text),
    may("with_disks", Count),
    may("bound", Flag),
    may("standby_w", WATTS),
    may("idle_w", WATTS),
    may("typical_w", WATTS),
    may("stress_w", WATTS),
    may("geekbench_w", WATTS),
    may("hpl_w", WATTS),
    may("start_w", WATTS),
    may("arch", Text),
    may("cores", Count),
    may("memory_gb", GB),
    may("disk_kind", DISK_KINDS),
    may("size_gb", GB),
    may("ports", Count),
    may("poe_budget_w", Figure("watts")),
    may("height_u", UNITS),
    may("noise_dba", Range("decibels (A) at one metre")),
    may("plugs", Count),
    may("max_amps", Figure("amperes")),
    may("max_w", Figure("watts")),
    may("battery_wh", Range("watt hours")),
]];

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Lab;

    /// A value for a field that differs from its default.
    fn example(field: &Field) -> toml::Value {
        match field.holds {
            Text | Name => "x".into(),
            Word(words) => (*words.last().expect("a word")).into(),
            Policy => "4+2 strict".into(),
            Flag => (field.name != "data").into(),
            Count => 7.into(),
            Figure(_) => 7.5.into(),
            Range(_) => toml::Value::Table("low = 1.5\nhigh = 2.5".parse().expect("a range")),
            Names => vec!["x"].into(),
            Tables(fields) => vec![toml::Value::Table(table(fields))].into(),
        }
    }

    fn table(fields: Table) -> toml::Table {
        let all = fields.iter().flat_map(|part| part.iter());
        all.map(|field| (field.name.to_owned(), example(field))).collect()
    }

    #[test]
    fn the_documents_name_every_field_and_say_which_are_needed() {
        let page = include_str!("../../../docs/reference/planner.md");
        let described = |what: &str, fields: &[Field]| {
            let line = page.lines().find(|line| line.starts_with(&format!("| {what} |")));
            let line = line.unwrap_or_else(|| panic!("docs/reference/planner.md has no line for {what}"));
            for field in fields {
                let name = format!("`{}", field.name);
                let bold = line.contains(&format!("**{name}`**"));
                assert!(line.contains(&name) && bold == field.required, "{what}: {name}`");
            }
        };
        let own = |table: Table| *table.last().expect("fields");
        described("every device", COMMON);
        described("`[[node.disk]]`", own(DISK));
        for field in own(LAB) {
            match field.holds {
                // Its figures are those of things, and the catalogue shows them.
                Tables(_) if field.name == "part" => described("`[[part]]`", &PART[0][..4]),
                Tables(table) => described(&format!("`[[{}]]`", field.name), own(table)),
                _ => described("the file itself", std::slice::from_ref(field)),
            }
        }
    }

    #[test]
    fn every_field_of_these_tables_is_one_of_the_model_and_nothing_is_dropped() {
        let written = table(LAB);
        let text = toml::to_string(&written).expect("text");
        let lab = Lab::read(&text).expect("a lab with every field");
        let again: toml::Table = toml::to_string(&lab).expect("text").parse().expect("TOML");
        assert_eq!(again, written);
        assert_eq!(Lab::read(&toml::to_string(&lab).expect("text")), Ok(lab));
    }
}
