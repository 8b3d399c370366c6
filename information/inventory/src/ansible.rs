//! Ansible's JSON format for dynamic inventories.

use crate::machines::Machines;
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;

/// Ansible would evaluate braces as a template.
fn literal(text: Option<&String>) -> Value {
    match text {
        Some(text) if text.contains('{') => json!({ "__ansible_unsafe": text }),
        other => json!(other),
    }
}

fn identifier(text: &str, allowed: &str) -> String {
    text.chars().map(|c| if c.is_alphanumeric() || allowed.contains(c) { c } else { '_' }).collect()
}

pub fn inventory(machines: Machines) -> Value {
    let (mut groups, mut hosts) = (BTreeMap::<String, Vec<String>>::new(), Map::new());
    for machine in machines.all {
        let mut name = identifier(&machine.name, "-.");
        while hosts.contains_key(&name) {
            name = format!("{name}-{}", machine.role);
        }
        let kind = if matches!(machine.role, "edge" | "vm") { machine.role } else { "member" };
        let places = [
            ("site", machine.site.as_deref()),
            ("rack", machine.rack.as_deref()),
            ("role", Some(machine.role)),
        ];
        let places = places
            .into_iter()
            .filter_map(|(label, value)| Some(format!("{label}_{}", identifier(value?, ""))));
        for group in places.chain([format!("stead_{kind}s")]) {
            groups.entry(group).or_default().push(name.clone());
        }
        let variables = [
            ("ansible_host", literal(machine.addresses.first())),
            ("stead_id", literal(Some(&machine.id))),
            ("stead_role", json!(machine.role)),
            ("stead_site", literal(machine.site.as_ref())),
            ("stead_rack", literal(machine.rack.as_ref())),
            ("stead_circuit", literal(machine.circuit.as_ref())),
            ("stead_online", json!(machine.online)),
            ("stead_node", literal(machine.host.as_ref().map(|host| &host.name))),
        ];
        hosts.insert(name, variables.into_iter().filter(|(_, value)| !value.is_null()).collect());
    }
    let groups = groups.into_iter().map(|(group, members)| (group, json!({ "hosts": members })));
    groups.chain([("_meta".to_owned(), json!({ "hostvars": hosts }))]).collect()
}
