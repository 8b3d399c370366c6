//! `scrub`.

use super::{log, progress};
use crate::args::{Global, Scrub};
use crate::client::{Needs, Url, empty, find, request};
use crate::codes;
use crate::failure::{self, Failure};
use crate::output::{self, count, size};
use http::Method;
use stead_client::wire::{Availability, ReferenceReport, Scrubbed};

#[derive(serde::Serialize)]
struct Report<'a> {
    #[serde(flatten)]
    scrub: &'a Scrubbed,
    #[serde(skip_serializing_if = "Option::is_none")]
    replay: Option<stead_client::wire::LogCheck>,
}

pub(super) async fn run(global: &Global, args: &Scrub) -> Result<u8, Failure> {
    let client = find(global, Needs::Read).await?;
    let rate = args.rate.map(|mib| (mib << 20).to_string());
    let url = Url::new("/api/v1/scrub").maybe("bytes_per_second", rate.as_deref());
    let bar = progress::bytes("reading", 0, global.json);
    let wanted = request(Method::POST, url, empty())?;
    let report: Scrubbed = client.steps(wanted, progress::follow(&bar)).await?;
    bar.finish_and_clear();
    let mut replay = None;
    if args.replay {
        let bar = progress::count("replaying", 0, global.json);
        let wanted = request(Method::POST, Url::new("/api/v1/log/verify").with("replay", "true"), empty())?;
        let verified = client.steps(wanted, progress::follow(&bar)).await?;
        bar.finish_and_clear();
        replay = Some(log::replay_check(&verified)?.clone());
    }
    let replay_passed = replay.as_ref().is_none_or(|check| check.ok);
    let passed = report.complete && report.is_ok();
    if global.json {
        output::json(&Report { scrub: &report, replay });
        return Ok(if passed && replay_passed { failure::OK } else { failure::FAILED });
    }
    print_files(&report);
    if !report.complete {
        return Err(Failure::new(codes::PARTIAL, "the scrub was interrupted").next("run `stead scrub` again"));
    }
    let references = report.references.unwrap_or_default();
    print_references(&references);
    replay.iter().for_each(log::print_check);
    if passed && !replay_passed {
        return Err(Failure::new(codes::FOUND, "the replay failed").next("run `stead log verify --archive`"));
    }
    if passed {
        output::line("all blocks are intact");
        return Ok(failure::OK);
    }
    let problems = [
        (report.damaged.len() as u64, "damaged block"),
        (report.unlinked_packs.len() as u64, "deleted pack"),
        (report.lost.len() as u64, "damaged log or journal segment"),
        (references.lost, "lost object"),
        (references.unverified, "unverified object"),
    ];
    let problems = problems.into_iter().filter(|(number, _)| *number > 0);
    let problems: Vec<_> = problems.map(|(number, noun)| count(number, noun)).collect();
    let next = match !report.recovered_packs.is_empty() && references.is_ok() {
        true => "run `stead scrub` again to verify the repair",
        false => "run `stead doctor` for the remaining problems and their next steps",
    };
    Err(Failure::new(codes::FOUND, format!("scrub found {}", problems.join(", "))).next(next))
}

fn print_files(report: &Scrubbed) {
    output::line(format_args!("read {}, {}", count(report.blocks, "block"), size(report.bytes)));
    for damage in &report.damaged {
        let cid = damage.cid.as_deref().unwrap_or("an unknown block");
        let place = match (damage.pack, damage.offset) {
            (0, 0) => String::new(),
            (pack, offset) => format!(" in blocks/{pack:06}.pack at byte {offset}"),
        };
        output::line(format_args!("fail  {cid}{place}: {}", damage.why));
    }
    for pack in &report.unlinked_packs {
        let outcome = match report.recovered_packs.contains(pack) {
            true => "its blocks were copied to a new pack",
            false => "recovery failed; back up the data before you stop the node",
        };
        output::line(format_args!("fail  {pack} was deleted or moved while in use: {outcome}"));
    }
    for pack in &report.recovered_packs {
        if !report.unlinked_packs.contains(pack) {
            output::line(format_args!(
                "fixed {pack} was removed after its intact blocks were copied to another pack"
            ));
        }
    }
    for file in &report.restored {
        output::line(format_args!("fixed {file} was damaged and has been restored"));
    }
    for lost in &report.lost {
        output::line(format_args!("fail  {} is damaged: {}", lost.file, lost.why));
    }
}

fn print_references(report: &ReferenceReport) {
    for object in &report.affected {
        output::line(match object.state {
            Availability::Lost => format!("fail  {object}: lost, blocks are missing or damaged"),
            Availability::Unverified => {
                format!("fail  {object}: unverified, missing blocks may be on a node that was not reached")
            }
            _ => format!("warn  {object}: degraded, a replica or shard is missing"),
        });
    }
    let unlisted =
        (report.lost + report.unverified + report.degraded).saturating_sub(report.affected.len() as u64);
    if unlisted > 0 {
        output::line(format_args!("      and {unlisted} more"));
    }
    if report.skipped > 0 {
        let skipped = count(report.skipped, "object");
        output::line(format_args!(
            "note  {skipped} not fully checked: stored on other nodes, or pinned in part"
        ));
    }
}
