//! Converts NetBox's devices to a planner inventory.

use super::client::NetBox;
use serde_json::{Map, Value};
use std::fmt::Display;
use stead_cli::{Global, output, progress};
use stead_module::{Failure, codes};
use stead_plan::lab::{Lab, netbox};

const LISTS: [&str; 10] = [
    "sites",
    "racks",
    "power-panels",
    "power-feeds",
    "device-types",
    "devices",
    "power-ports",
    "power-outlets",
    "interfaces",
    "cables",
];

pub(super) async fn run(global: &Global, client: &NetBox, site: Option<&str>) -> Result<(), Failure> {
    let (spinner, mut lists) = (progress::spinner("reading NetBox", global.json), Map::new());
    for name in LISTS {
        let filter = site.map(|slug| (if name == "sites" { "slug" } else { "site" }, slug.to_owned()));
        let found = client
            .list(&format!("dcim/{name}"), filter.as_slice())
            .await
            .inspect_err(|_| spinner.finish_and_clear())?;
        lists.insert(name.into(), found.into());
    }
    spinner.finish_and_clear();
    // A feed names its panel, and only the panel has the site.
    let panels = lists.remove("power-panels").unwrap_or_default();
    for feed in lists["power-feeds"].as_array_mut().into_iter().flatten().filter(|feed| feed.is_object()) {
        let panel =
            panels.as_array().into_iter().flatten().find(|panel| panel["id"] == feed["power_panel"]["id"]);
        feed["power_panel"] = panel.cloned().unwrap_or_default();
    }
    print_netbox_import(global, &"NetBox", &Value::from(lists).to_string())
}

/// Prints the inventory of a JSON object of NetBox's lists, and notes on standard error.
pub fn print_netbox_import(global: &Global, source: &dyn Display, lists: &str) -> Result<(), Failure> {
    let invalid = |error: &dyn Display| Failure {
        exit: stead_module::failure::USAGE,
        ..Failure::new(codes::INVENTORY, format!("{source}: {error}"))
    };
    let imported = netbox::import(lists).map_err(|error| invalid(&error).next(error.next.clone()))?;
    let tables = toml::to_string(&imported.lab).map_err(|error| invalid(&error))?;
    let lab =
        Lab::read(&tables).map_err(|error| invalid(&error).next("Correct it in NetBox and export again."))?;
    let mut notes = imported.notes;
    notes.extend(lab.resolve().err().into_iter().flatten().map(|error| error.message));
    output::report(global, serde_json::json!({ "lab": lab, "notes": notes }), |_| {
        let mapping: String =
            netbox::SOURCES.iter().map(|(ours, theirs)| format!("#   {ours}: {theirs}\n")).collect();
        output::print(&format!("# Imported from NetBox. Field mapping:\n{mapping}\n{tables}"));
        notes.iter().for_each(|note| output::notice(format_args!("note: {note}")));
    });
    Ok(())
}
