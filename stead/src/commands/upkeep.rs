//! `gc`, `view rebuild`.

use super::progress;
use crate::args::{Gc, Global, ViewCommand};
use crate::client::{Needs, Url, empty, find, json_request, request};
use crate::codes;
use crate::failure::{self, Failure};
use crate::output::{self, count, size};
use crate::when;
use http::Method;
use stead_client::wire;

pub(super) async fn collect(global: &Global, args: &Gc) -> Result<u8, Failure> {
    if args.free_now && args.bucket.is_none() {
        return super::reclaim::free_now(global, args.dry_run).await;
    }
    let secs = |text: &Option<String>| -> Result<Option<u64>, Failure> {
        if args.free_now {
            return Ok(Some(0));
        }
        Ok(text.as_deref().map(when::duration).transpose()?.map(|duration| duration.as_secs()))
    };
    let wanted = wire::Collect {
        dry_run: args.dry_run,
        grace_secs: secs(&args.grace)?,
        retention_secs: secs(&args.retention)?,
    };
    if let Some(bucket) = &args.bucket {
        return super::reclaim::collect_bucket(global, bucket, &wanted).await;
    }
    let client = find(global, Needs::Node).await?;
    let bar = progress::count("collecting", 0, global.json);
    let wanted = json_request(Method::POST, Url::new("/api/v1/gc"), &wanted)?;
    let done: wire::Collected = client.steps(wanted, progress::follow(&bar)).await?;
    bar.finish_and_clear();
    if global.json {
        output::json(&done);
        return Ok(failure::OK);
    }
    let verb = if done.dry_run { "would delete" } else { "deleted" };
    output::line(format_args!("{verb} {}, {}", count(done.deleted, "block"), size(done.deleted_bytes)));
    output::line(format_args!(
        "kept {} in use and {} within the grace period",
        count(done.reachable, "block"),
        count(done.protected, "block")
    ));
    if !done.dry_run {
        output::line(format_args!("freed {} of disk space", size(done.freed_bytes)));
    }
    if done.unreadable == 0 {
        super::reclaim::print_history_hint(&client).await;
        return Ok(failure::OK);
    }
    let found = count(done.unreadable, "block");
    Err(Failure::new(
        codes::FOUND,
        format!("cannot read {found} with links to other blocks, so nothing was deleted"),
    )
    .next("run `stead scrub`"))
}

pub(super) async fn view(global: &Global, command: ViewCommand) -> Result<u8, Failure> {
    let ViewCommand::Rebuild = command;
    let client = find(global, Needs::Read).await?;
    let bar = progress::count("rebuilding", 0, global.json);
    let wanted = request(Method::POST, Url::new("/api/v1/view/rebuild"), empty())?;
    let report: wire::Rebuilt = client.steps(wanted, progress::follow(&bar)).await?;
    bar.finish_and_clear();
    if global.json {
        output::json(&report);
        return Ok(if report.equal { failure::OK } else { failure::FAILED });
    }
    let (tables, events) = (count(report.tables.len() as u64, "table"), count(report.events, "event"));
    output::line(format_args!("replayed {events} into {tables}"));
    if report.equal {
        output::line("the rebuilt views are identical to the previous ones");
        return Ok(failure::OK);
    }
    let different = report.different.join(", ");
    Err(Failure::new(
        codes::FOUND,
        format!("the views differed from the log in {different} and have been corrected"),
    )
    .next("this is a bug; save the node's log and report it"))
}
