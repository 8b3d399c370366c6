//! `module`: lists modules, and edits the shared setting `modules.enable`.

use super::config;
use crate::args::ModuleCommand;
use std::time::Duration;
use stead_cli::Global;
use stead_cli::client::{Client, Needs, Url, find};
use stead_cli::output::{self, Align, Table};
use stead_client::wire::{ModuleStatus, Page};
use stead_module::codes;
use stead_module::failure::{self, Failure};
use toml_edit::Array;

const POLL_INTERVAL: Duration = Duration::from_millis(200);
const START_POLLS: u32 = 75;

pub(super) async fn run(global: &Global, command: ModuleCommand) -> Result<u8, Failure> {
    match command {
        ModuleCommand::List => list(global).await,
        ModuleCommand::Enable { name } => set_enabled(global, &name, true).await,
        ModuleCommand::Disable { name } => set_enabled(global, &name, false).await,
    }
}

async fn list(global: &Global) -> Result<u8, Failure> {
    let modules: Page<ModuleStatus> =
        find(global, Needs::Read).await?.all(Url::new("/api/v1/modules")).await?;
    if global.json {
        output::json(&modules);
        return Ok(failure::OK);
    }
    let mut table =
        Table::new(&["NAME", "STATE", "OPTIONAL", "DESCRIPTION", "ENDPOINT"].map(|name| (name, Align::Left)));
    for module in modules.items {
        let state = if module.running { "running" } else { "stopped" };
        let optional = if module.optional { "yes" } else { "no" };
        table.row([
            module.name,
            state.into(),
            optional.into(),
            module.summary,
            module.endpoint.unwrap_or_default(),
        ]);
    }
    table.print();
    Ok(failure::OK)
}

async fn set_enabled(global: &Global, list: &str, enable: bool) -> Result<u8, Failure> {
    let client = find(global, Needs::Node).await?;
    let modules: Page<ModuleStatus> = client.all(Url::new("/api/v1/modules")).await?;
    let (current, mut document) = config::editable(&client).await?;
    let listed = document.get("modules").and_then(|table| table.get("enable")?.as_array());
    let mut names: Array = listed.cloned().unwrap_or_default();
    let wanted = || list.split(',').map(str::trim);
    for name in wanted() {
        let is_listed = names.iter().any(|listed| listed.as_str() == Some(name));
        let refuse = |why: &str, next: &str| Err(Failure::usage(format!("module {name:?} {why}")).next(next));
        match modules.items.iter().find(|module| module.name == name) {
            None if !is_listed => return refuse("is unknown", "`stead module list` shows the modules"),
            Some(module) if !module.optional => {
                return refuse("always runs", "`stead module list` shows the optional modules");
            }
            Some(module) if module.running && !enable && !is_listed => {
                return refuse(
                    "is not in the shared modules.enable",
                    "remove the flag or setting that enables it, then restart the node",
                );
            }
            _ => {}
        }
        names.retain(|listed| listed.as_str() != Some(name));
        names.extend(enable.then_some(name));
    }
    names.fmt();
    document.entry("modules").or_insert_with(toml_edit::table)["enable"] = toml_edit::value(names);
    let message = format!("{} module {list}", if enable { "enable" } else { "disable" });
    let exit =
        config::change(global, &client, config::wanted(&current, document.to_string(), &message)).await?;
    if enable && exit == failure::OK {
        for name in wanted() {
            wait_until_running(&client, name).await?;
        }
    } else if exit == failure::OK && !global.json {
        // The first node keeps the flag that it has passed on to the others.
        output::notice("A node that has a module in its --enable or stead.toml keeps running it.");
    }
    Ok(exit)
}

async fn wait_until_running(client: &Client, name: &str) -> Result<(), Failure> {
    for _ in 0..START_POLLS {
        let modules: Page<ModuleStatus> = client.all(Url::new("/api/v1/modules")).await?;
        if modules.items.iter().any(|module| module.name == name && module.running) {
            return Ok(());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    let message = format!("module {name:?} is enabled, but has not started on this node");
    Err(Failure::new(codes::START, message).next("`stead doctor` shows the cause; the node keeps retrying"))
}
