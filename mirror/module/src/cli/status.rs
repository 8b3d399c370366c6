//! `stead mirror status`.

use super::url;
use crate::{errors, wire};
use stead_cli::Global;
use stead_cli::client::{Needs, find};
use stead_cli::output::Align::{Left, Right};
use stead_cli::output::{self, Table};
use stead_mirror_fleet::SyncState;
use stead_module::failure::{Failure, OK};
use stead_runtime::Clock;

#[derive(clap::Args)]
#[command(after_help = "Examples:\n  stead mirror status\n  stead mirror status debian --node ams")]
pub struct Args {
    /// Show only this project
    project: Option<String>,
    /// Show only this node
    #[arg(long)]
    node: Option<String>,
}

pub async fn run(global: &Global, args: Args) -> Result<u8, Failure> {
    let mut status: wire::Status = find(global, Needs::Node).await?.get(url("status")).await?;
    if let Some(wanted) = &args.node {
        errors::require_name("node", wanted, status.nodes.keys())?;
        status.nodes.retain(|name, _| name == wanted);
    }
    if let Some(wanted) = &args.project {
        errors::require_name("project", wanted, &status.projects)?;
        status.projects.retain(|name| name == wanted);
        for node in status.nodes.values_mut() {
            node.projects.retain(|name, _| name == wanted);
        }
    }
    status.details.retain(|name, _| status.nodes.contains_key(name));
    for details in status.details.values_mut() {
        details.retain(|name, _| status.projects.contains(name));
    }
    status.manifests.retain(|name, manifests| {
        manifests.retain(|project, _| status.projects.contains(project));
        status.nodes.contains_key(name)
    });
    if global.json {
        output::json(&status);
    } else if status.projects.is_empty() {
        output::line("No projects. Add some with `stead mirror apply FILE`.");
    } else {
        nodes(&status).print();
        output::line("");
        copies(&status).print();
        for (name, node) in &status.nodes {
            for problem in &node.problems {
                let message = output::escape_line(&problem.message);
                let next = output::escape_line(&problem.next);
                output::line(format_args!("\n{name}: {message}\n  next step: {next}"));
            }
            for (project, details) in status.details.get(name).into_iter().flatten() {
                for warning in &details.warnings {
                    output::line(format_args!(
                        "{name}: {project}: warning: {}",
                        output::escape_line(warning)
                    ));
                }
            }
        }
    }
    Ok(OK)
}

fn cell(text: Option<String>) -> String {
    text.unwrap_or_else(|| "-".into())
}

fn ago(secs: Option<u64>) -> String {
    cell(secs.map(|secs| format!("{} ago", output::duration(secs))))
}

fn nodes(status: &wire::Status) -> Table {
    let mut table = Table::new(&[
        ("NODE", Left),
        ("STATE", Left),
        ("DISK FREE", Right),
        ("EGRESS", Right),
        ("REPORTED", Right),
        ("VERSION", Left),
        ("URL", Left),
    ]);
    for (name, node) in &status.nodes {
        let report = node.report.as_ref();
        table.row([
            name.clone(),
            node.state.name().into(),
            cell(report.and_then(|report| Some(output::size(report.disk?.free_bytes)))),
            cell(report.map(|report| format!("{}/s", output::size(report.egress_rate)))),
            ago(node.report_age_secs),
            cell(report.map(|report| report.version.clone())),
            node.url.clone(),
        ]);
    }
    table
}

fn copies(status: &wire::Status) -> Table {
    let now = Clock::system().now_micros() / 1_000_000;
    let mut table = Table::new(&[
        ("PROJECT", Left),
        ("NODE", Left),
        ("COPY", Left),
        ("ROTATION", Left),
        ("SYNC", Left),
        ("LAST SUCCESS", Right),
        ("CONTENT AGE", Right),
        ("SIZE", Right),
        ("MANIFEST", Left),
    ]);
    for project in &status.projects {
        for (name, node) in &status.nodes {
            let Some(copy) = node.projects.get(project) else {
                continue;
            };
            let report = node.project_report(project);
            let details = status.copy_details(name, project).cloned().unwrap_or_default();
            let from =
                details.turn.as_ref().and_then(|turn| Some(format!("from {}", turn.sibling.as_ref()?.name)));
            let sync = match report.map(|report| report.state) {
                Some(SyncState::Syncing) => from.as_deref().unwrap_or("running"),
                _ if details.waiting.is_some() || details.turn.is_some() => "waiting",
                Some(SyncState::Synced) => "ok",
                Some(SyncState::Failed) => "failed",
                _ => "-",
            };
            let manifest = status.manifests.get(name).and_then(|all| all.get(project));
            table.row([
                copy.selection.entries(project).join(","),
                name.clone(),
                copy.state.name().into(),
                if copy.in_rotation { "in" } else { "out" }.into(),
                sync.into(),
                ago(copy.age_secs),
                cell(
                    details
                        .content_time
                        .map(|time| output::duration(now.saturating_sub(time).max(0).unsigned_abs())),
                ),
                cell(report.map(|report| output::size(report.bytes))),
                cell(manifest.map(|manifest| manifest.state.clone())),
            ]);
        }
    }
    table
}
