//! `config show`, `config history`.

use super::{current, revision};
use crate::args::{ConfigShow, Global};
use crate::client::{Client, Url};
use crate::codes;
use crate::failure::{self, Failure};
use crate::output::{self, Align, Table};
use stead_client::wire::{self, Origin};
use stead_node::config::text;

pub(super) async fn show(global: &Global, client: &Client, args: &ConfigShow) -> Result<u8, Failure> {
    if let Some(number) = args.revision {
        let found = revision(client, number).await?;
        match global.json {
            true => output::json(&found),
            false => output::document(&found.document),
        }
        return Ok(failure::OK);
    }
    let mut config = current(client).await?;
    if args.document && !global.json {
        output::document(&config.document);
        return Ok(failure::OK);
    }
    if let Some(name) = &args.name {
        config.settings.retain(|setting| setting.name.starts_with(name.as_str()));
        if config.settings.is_empty() {
            return Err(Failure::new(codes::CONFIG, format!("no setting begins with {name}")));
        }
    }
    if global.json {
        output::json(&config);
        return Ok(failure::OK);
    }
    let mut table = Table::new(&[
        ("SETTING", Align::Left),
        ("VALUE", Align::Left),
        ("SOURCE", Align::Left),
        ("APPLIES", Align::Left),
    ]);
    for setting in &config.settings {
        let from = match setting.origin {
            Origin::Default => "default",
            Origin::Cluster => "shared",
            Origin::Node => "stead.toml",
            Origin::Start => "command line",
        };
        let counts = match (&setting.running, setting.live) {
            (Some(running), _) => format!("after a restart; now {}", text(running)),
            (None, true) => "immediately".to_owned(),
            (None, false) => "after a restart".to_owned(),
        };
        let counts = if setting.shared { counts } else { "only in stead.toml".to_owned() };
        table.row([setting.name.clone(), text(&setting.value), from.to_owned(), counts]);
    }
    table.print();
    if !config.waiting.is_empty() {
        output::line(format_args!("restart this node to apply: {}", config.waiting.join(", ")));
    }
    Ok(failure::OK)
}

pub(super) async fn history(global: &Global, client: &Client) -> Result<u8, Failure> {
    let found: wire::Page<wire::ConfigRevision> = client.all(Url::new("/api/v1/config/history")).await?;
    if global.json {
        output::json(&found.items);
        return Ok(failure::OK);
    }
    let mut table = Table::new(&[
        ("REVISION", Align::Right),
        ("TIME", Align::Left),
        ("USER", Align::Left),
        ("POSITION", Align::Right),
        ("MESSAGE", Align::Left),
    ])
    .or("the shared settings have no revisions");
    for revision in found.items {
        table.row([
            revision.revision.to_string(),
            revision.set_at.to_string(),
            revision.set_by,
            revision.position.to_string(),
            revision.message,
        ]);
    }
    table.print();
    Ok(failure::OK)
}

/// Formats the changes as a table.
pub(super) fn changes(changes: &[wire::SettingChange]) -> Table {
    let mut table = Table::new(&[
        ("SETTING", Align::Left),
        ("OLD", Align::Left),
        ("NEW", Align::Left),
        ("APPLIES", Align::Left),
    ])
    .or("no settings changed");
    for change in changes {
        let is_shorter_retention =
            change.name == "gc.retention_days" && change.to.as_u64() < change.from.as_u64();
        let counts = if change.restart {
            "after a restart"
        } else if is_shorter_retention {
            "after the trash period"
        } else {
            "immediately"
        };
        table.row([change.name.clone(), text(&change.from), text(&change.to), counts.to_owned()]);
    }
    table
}
