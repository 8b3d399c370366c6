//! `context`: saves and selects remote clusters.

use crate::args::{ContextCommand, Global};
use crate::failure::{self, Failure};
use serde::Serialize;
use serde_json::json;
use stead_cli::client::Url;
use stead_cli::context::{self, Context, LOCAL};
use stead_cli::output::{self, Align, Table};
use stead_module::codes;

pub(super) async fn run(global: &Global, command: ContextCommand) -> Result<u8, Failure> {
    let (message, name) = match command {
        ContextCommand::List => return list(global),
        ContextCommand::Add { name, force } => {
            let context = Context::from_options(global)?;
            // A restricted key may be denied, which still proves that its signature is valid.
            match context.connect().await?.get::<serde_json::Value>(Url::new("/api/v1/status")).await {
                // The request was signed, so the server ignored the signature or never received it.
                Err(failure) if failure.is(codes::UNSIGNED) => {
                    return Err(Failure::new(codes::UNSIGNED, "this address does not accept signed requests")
                        .next("use the API port (7301 by default), not the console's; a proxy must forward Authorization"));
                }
                Err(failure) if !failure.is(codes::ACCESS_DENIED) => return Err(failure),
                _ => context.save(&name, force)?,
            }
            (format!("Saved context {name}. To make it the default, run `stead context use {name}`."), name)
        }
        ContextCommand::Use { name } => {
            context::set_current(&name)?;
            if global.data.is_some() || global.server.is_some() || global.context.is_some() {
                output::notice(
                    "warning: STEAD_DATA, STEAD_SERVER and STEAD_CONTEXT override the default context",
                );
            }
            (format!("The default context is {name}."), name)
        }
        ContextCommand::Remove { name } => {
            context::remove(&name)?;
            (format!("Removed context {name}. The default context is {}.", context::current()?), name)
        }
    };
    match global.json {
        true => output::json(&json!({ "name": name, "current": context::current()? == name })),
        false => output::line(message),
    }
    Ok(failure::OK)
}

#[derive(Serialize)]
struct Entry {
    name: String,
    current: bool,
    server: Option<String>,
    access_key: Option<String>,
}

fn list(global: &Global) -> Result<u8, Failure> {
    let (current, mut entries) = (context::current()?, Vec::new());
    for name in [LOCAL.to_owned()].into_iter().chain(context::names()?) {
        let saved = (name != LOCAL).then(|| Context::load(&name)).transpose()?;
        let (server, access_key) = saved.map(|context| (context.server, context.access_key)).unzip();
        entries.push(Entry { current: name == current, name, server, access_key });
    }
    if global.json {
        output::json(&json!({ "items": entries }));
        return Ok(failure::OK);
    }
    let mut table =
        Table::new(&["CURRENT", "NAME", "SERVER", "ACCESS KEY"].map(|title| (title, Align::Left)));
    for entry in entries {
        let marker = if entry.current { "*" } else { "" };
        table.row([
            marker.into(),
            entry.name,
            entry.server.unwrap_or_default(),
            entry.access_key.unwrap_or_default(),
        ]);
    }
    table.print();
    Ok(failure::OK)
}
