//! What came, went and changed, by name.
//!
//! Promises: a thing is told with what the file says of it, field by field; a cable is a thing of its own, wherever the
//! file names it, and is left out where one of its ends came or went itself.

use crate::lab::Resolved;
use serde::Serialize;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// Tables of the file whose entries have names, in the order in which they are told.
const TABLES: [&str; 10] =
    ["data", "site", "circuit", "outlet", "ups", "pdu", "rack", "switch", "node", "part"];

/// What became of a thing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Happened {
    /// It is in the new one alone.
    Came,
    /// It is in the old one alone.
    Went,
    /// It is in both, and not the same.
    Changed,
}

/// A field that is another one now.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Fact {
    /// Its name, as in the file.
    pub field: String,
    /// What the old one says, if it says something.
    pub old: Option<String>,
    /// What the new one says.
    pub new: Option<String>,
}

/// What became of one thing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Change {
    /// What it is: the name of its table in the file; `lab` for the lab itself.
    pub kind: String,
    /// Its name.
    pub name: String,
    /// What became of it.
    pub happened: Happened,
    /// What it was and is; of what came or went, all that is said of it.
    pub facts: Vec<Fact>,
}

type Facts = BTreeMap<String, String>;

/// Things in order, each with what is said of it.
#[derive(Default)]
struct Inventory {
    order: Vec<(String, String)>,
    facts: BTreeMap<(String, String), Facts>,
    /// Of cables.
    ends: BTreeMap<(String, String), [String; 2]>,
}

impl Inventory {
    fn add(&mut self, kind: &str, name: String, facts: Facts) -> (String, String) {
        let mut key = (kind.to_owned(), name);
        // Two cables between the same two are two things.
        while self.facts.contains_key(&key) {
            key.1.push_str(", another");
        }
        self.order.push(key.clone());
        self.facts.insert(key.clone(), facts);
        key
    }

    fn of(lab: &Resolved) -> Self {
        let mut all = Self::default();
        // A lab is tables of texts and figures: JSON can hold it.
        let file = serde_json::to_value(&lab.lab).unwrap_or_default();
        let own = file.as_object().into_iter().flatten();
        let own = own.filter(|(_, value)| !value.is_array());
        all.add("lab", String::new(), own.filter_map(fact).collect());
        for table in TABLES {
            for entry in file[table].as_array().into_iter().flatten() {
                let name = entry["name"].as_str().unwrap_or_default().to_owned();
                all.add(table, name, facts(entry));
            }
        }
        for link in &lab.links {
            let mut ends = [link.from, link.to].map(|end| lab.thing(end).name.as_str());
            let unnamed = link.name == ends.join(" to ");
            ends.sort_unstable();
            let name = if unnamed { ends.join(" to ") } else { link.name.clone() };
            let mut facts = Facts::from([("between".to_owned(), ends.join(", "))]);
            if let Some(speed) = link.mbit_per_second {
                facts.insert("mbit_per_second".to_owned(), speed.to_string());
            }
            let key = all.add("cable", name, facts);
            all.ends.insert(key, ends.map(str::to_owned));
        }
        all
    }

    fn names(&self) -> BTreeSet<&str> {
        self.order.iter().map(|(_, name)| name.as_str()).collect()
    }
}

/// What an entry of a table says. Its cables are things of their own.
fn facts(entry: &Value) -> Facts {
    let mut facts = Facts::new();
    for (field, value) in entry.as_object().into_iter().flatten() {
        match field.as_str() {
            "name" | "network" => {}
            "disk" => {
                for (at, disk) in value.as_array().into_iter().flatten().enumerate() {
                    let name = disk["name"].as_str().map(str::to_owned);
                    let says: Vec<String> = self::facts(disk).into_iter().map(of_disk).collect();
                    facts.insert(name.unwrap_or_else(|| format!("disk-{}", at + 1)), says.join(", "));
                }
            }
            _ => facts.extend(fact((field, value))),
        }
    }
    facts
}

fn of_disk((field, says): (String, String)) -> String {
    match field.as_str() {
        "kind" | "part" => says,
        "size_gb" => format!("{says} GB"),
        _ => format!("{field} {says}"),
    }
}

fn fact((field, value): (&String, &Value)) -> Option<(String, String)> {
    Some((field.clone(), written(value)?))
}

/// A value as people write it; none for what says nothing.
fn written(value: &Value) -> Option<String> {
    Some(match value {
        Value::Null => return None,
        Value::Bool(true) => "yes".to_owned(),
        Value::Bool(false) => "no".to_owned(),
        Value::Number(number) => number.as_f64()?.to_string(),
        Value::String(text) => text.clone(),
        Value::Array(all) => all.iter().filter_map(written).collect::<Vec<_>>().join(", "),
        // The only table in a field is a figure between two others.
        Value::Object(range) => match (written(range.get("low")?)?, written(range.get("high")?)?) {
            (low, high) if low == high => low,
            (low, high) => format!("{low} to {high}"),
        },
    })
}

fn differing(old: Option<&Facts>, new: Option<&Facts>) -> Vec<Fact> {
    let fields: BTreeSet<&String> = old.into_iter().chain(new).flat_map(BTreeMap::keys).collect();
    let each = fields.into_iter().map(|field| Fact {
        field: field.clone(),
        old: old.and_then(|facts| facts.get(field)).cloned(),
        new: new.and_then(|facts| facts.get(field)).cloned(),
    });
    each.filter(|fact| fact.old != fact.new).collect()
}

/// What differs between two labs, by name.
pub(super) fn changes(old: &Resolved, new: &Resolved) -> Vec<Change> {
    let (old, new) = (Inventory::of(old), Inventory::of(new));
    let (before, after) = (old.names(), new.names());
    let in_both = |key: &(String, String)| {
        let ends = new.ends.get(key).or(old.ends.get(key));
        ends.is_none_or(|ends| {
            let mut ends = ends.iter().map(String::as_str);
            ends.all(|end| before.contains(end) && after.contains(end))
        })
    };
    let gone = old.order.iter().filter(|key| !new.facts.contains_key(*key));
    let mut changes: Vec<Change> = new
        .order
        .iter()
        .chain(gone)
        .filter_map(|key| {
            let (was, is) = (old.facts.get(key), new.facts.get(key));
            let happened = match (was, is) {
                (None, _) => Happened::Came,
                (_, None) => Happened::Went,
                _ => Happened::Changed,
            };
            let facts = differing(was, is);
            let tells = match happened {
                Happened::Changed => !facts.is_empty(),
                _ => in_both(key),
            };
            tells.then(|| Change { kind: key.0.clone(), name: key.1.clone(), happened, facts })
        })
        .collect();
    let place = |kind: &str| match kind {
        "lab" => 0,
        kind => TABLES.iter().position(|table| *table == kind).unwrap_or(TABLES.len()) + 1,
    };
    changes.sort_by_key(|change| place(&change.kind));
    changes
}
