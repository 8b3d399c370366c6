//! A copy of a lab with changes, and the lines of the file that make them.
//!
//! Promises: what is changed is said, and what is said is changed; the lines are TOML.

use crate::lab::model::{Common, Lab};
use crate::policy::Policy;
use std::collections::BTreeSet;
use toml::{Table, Value};

/// A lab that is being changed.
#[derive(Clone, Debug)]
pub(super) struct Edit {
    pub lab: Lab,
}

/// The tables of a kind, such as all of `[[node]]`.
fn tables(kind: Option<&Value>) -> impl Iterator<Item = &Table> {
    let all = kind.and_then(Value::as_array).into_iter().flatten();
    all.filter_map(Value::as_table)
}

impl Edit {
    pub(super) fn of(lab: &Lab) -> Self {
        Self { lab: lab.clone() }
    }

    /// A name that is not there yet: `switch-2`.
    pub(super) fn fresh(&self, word: &str) -> String {
        let lab = &self.lab;
        let devices = lab.upses.iter().map(|it| &it.common.name);
        let devices = devices.chain(lab.pdus.iter().map(|it| &it.common.name));
        let devices = devices.chain(lab.switches.iter().map(|it| &it.common.name));
        let devices = devices.chain(lab.nodes.iter().map(|it| &it.common.name));
        let rest = lab.sites.iter().map(|it| &it.name);
        let rest = rest.chain(lab.circuits.iter().map(|it| &it.name));
        let rest = rest.chain(lab.outlets.iter().map(|it| &it.name));
        let rest = rest.chain(lab.racks.iter().map(|it| &it.name));
        let taken: BTreeSet<String> = devices.chain(rest).map(|name| name.to_lowercase()).collect();
        let mut names = (1_usize..).map(|number| format!("{word}-{number}"));
        // There are fewer names taken than numbers.
        names.find(|name| !taken.contains(name)).unwrap_or_default()
    }

    fn common(&mut self, name: &str) -> Option<&mut Common> {
        let lab = &mut self.lab;
        let upses = lab.upses.iter_mut().map(|it| &mut it.common);
        let pdus = lab.pdus.iter_mut().map(|it| &mut it.common);
        let switches = lab.switches.iter_mut().map(|it| &mut it.common);
        let nodes = lab.nodes.iter_mut().map(|it| &mut it.common);
        let mut all = upses.chain(pdus).chain(switches).chain(nodes);
        all.find(|common| common.name == name)
    }

    /// Plugs a device in elsewhere.
    pub(super) fn power(&mut self, name: &str, power: Vec<String>) {
        if let Some(common) = self.common(name) {
            common.power = power;
        }
    }

    /// Gives a machine one more cable.
    pub(super) fn cable(&mut self, node: &str, switch: &str) {
        let found = self.lab.nodes.iter_mut().find(|it| it.common.name == node);
        if let Some(found) = found {
            found.network.push(switch.to_owned());
        }
    }

    /// Keeps data in another way.
    pub(super) fn redundancy(&mut self, data: &str, policy: Policy) {
        if let Some(found) = self.lab.data.iter_mut().find(|it| it.name == data) {
            found.redundancy = policy;
        }
    }

    /// What to change in the file of the lab as it was: lines for tables that are there, each after a comment that says
    /// for which, then new tables.
    pub(super) fn lines(&self, before: &Lab) -> Vec<String> {
        let (Ok(old), Ok(new)) = (Table::try_from(before), Table::try_from(&self.lab)) else {
            return Vec::new();
        };
        let (mut changed, mut added) = (Vec::new(), Vec::new());
        for (kind, all) in &new {
            for table in tables(Some(all)) {
                let Some(name) = table.get("name").and_then(Value::as_str) else {
                    continue;
                };
                let same = |old: &&Table| old.get("name").and_then(Value::as_str) == Some(name);
                let line = |(field, value): (&String, &Value)| format!("{field} = {value}");
                if let Some(old) = tables(old.get(kind)).find(same) {
                    let other = table.iter().filter(|(field, value)| old.get(*field) != Some(*value));
                    let lines: Vec<String> = other.map(line).collect();
                    if !lines.is_empty() {
                        changed.push(format!("# [[{kind}]] {name}:"));
                        changed.extend(lines);
                    }
                } else {
                    added.push(format!("[[{kind}]]"));
                    // The name first, as people write it.
                    let mut fields: Vec<_> = table.iter().collect();
                    fields.sort_by_key(|(field, _)| field.as_str() != "name");
                    added.extend(fields.into_iter().map(line));
                }
            }
        }
        changed.extend(added);
        changed
    }
}
