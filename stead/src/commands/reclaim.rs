//! `gc --free-now`, `gc --bucket`, and the hints that point to them.

use super::cluster::label;
use super::progress;
use crate::args::Global;
use crate::client::{Client, Needs, Url, find, json_request};
use crate::codes;
use crate::failure::{self, Failure};
use crate::output::{self, count, size};
use http::Method;
use stead_client::wire;
use stead_module::bucket_history::BucketCollected;

pub(super) async fn free_now(global: &Global, dry_run: bool) -> Result<u8, Failure> {
    let options = wire::Collect { dry_run, grace_secs: Some(0), retention_secs: Some(0) };
    let client = find(global, Needs::Node).await?;
    let bar = progress::count("collecting", 0, global.json);
    let request = json_request(Method::POST, Url::new("/api/v1/gc/cluster"), &options)?;
    let report: wire::ClusterCollected = client.steps(request, progress::follow(&bar)).await?;
    bar.finish_and_clear();
    if global.json {
        output::json(&report);
    } else if dry_run {
        output::notice(
            "The sizes exclude database history and the trash, which would be discarded too; see `stead du`.",
        );
    }
    report_nodes(global, &report.nodes)
}

pub(super) async fn collect_bucket(
    global: &Global,
    bucket: &str,
    options: &wire::Collect,
) -> Result<u8, Failure> {
    let client = find(global, Needs::Node).await?;
    let bar = progress::count("collecting", 0, global.json);
    let request = json_request(Method::POST, Url::new("/api/v1/gc/buckets").segment(bucket), options)?;
    let mut report: BucketCollected = client.steps(request, progress::follow(&bar)).await?;
    bar.finish_and_clear();
    if global.json {
        output::json(&report);
    } else {
        let verb = if report.dry_run { "would discard" } else { "discarded" };
        let objects = count(report.objects, "deleted or overwritten object");
        output::line(format_args!("{verb} {objects}, {}", size(report.bytes)));
    }
    // Members start freeing the blocks before the sweep, so its sizes would be too low.
    report.nodes.retain(|node| summary(node).is_err());
    report_nodes(global, &report.nodes)
}

fn report_nodes(global: &Global, nodes: &[wire::NodeCollected]) -> Result<u8, Failure> {
    let failed = nodes.iter().filter(|node| summary(node).is_err()).count();
    if global.json {
        return Ok(if failed == 0 { failure::OK } else { failure::FAILED });
    }
    for node in nodes {
        let text = summary(node).unwrap_or_else(|why| format!("failed: {why}"));
        output::line(format_args!("{}: {text}", label(&node.name, &node.id)));
    }
    if failed == 0 {
        return Ok(failure::OK);
    }
    let message = format!("garbage collection failed on {}", count(failed as u64, "node"));
    Err(Failure::new(codes::FOUND, message).next("fix the errors above, then run the command again"))
}

fn summary(node: &wire::NodeCollected) -> Result<String, String> {
    let result = node.result.as_ref().ok_or_else(|| node.error.clone().unwrap_or_default())?;
    if result.unreadable > 0 {
        let blocks = count(result.unreadable, "unreadable block");
        return Err(format!("found {blocks}, so nothing was deleted; run `stead scrub`"));
    }
    let verb = if result.dry_run { "would free" } else { "freed" };
    let mut text = format!("{verb} {}", size(result.freed_bytes));
    if result.protected > 0 {
        let blocks = count(result.protected, "recent block");
        text += &format!("; kept {blocks} that running uploads may need");
    }
    Ok(text)
}

/// Describes the size of the history and how to free it.
pub(super) fn history(bytes: u64) -> String {
    format!("{} of deleted and overwritten objects (`stead gc --free-now` discards them)", size(bytes))
}

/// Explains why a collection freed less than expected. Best effort: the collection itself has succeeded.
pub(super) async fn print_history_hint(client: &Client) {
    let status: Result<wire::Status, _> = client.get(Url::new("/api/v1/status")).await;
    if let Ok(status) = status
        && status.history_bytes > 0
    {
        output::line(format_args!("history holds {}", history(status.history_bytes)));
    }
}
