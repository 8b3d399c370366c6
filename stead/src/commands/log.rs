//! `log`, `log verify`, `log checkpoint`.

use super::{facts, progress};
use crate::args::{Global, LogShow, LogVerify};
use crate::client::{Body, Client, LineReader, Needs, Url, bytes_body, empty, find, read_bytes, request};
use crate::codes;
use crate::failure::{self, Failure};
use crate::output;
use http::Method;
use serde::Deserialize;
use serde_json::value::RawValue;
use std::path::Path;
use stead_client::wire;
use stead_client::wire::{LOCAL_START_HEADER, LogCheck, LogsVerified, header_position};

/// Events shown where nobody says from where.
const LAST: &str = "20";

pub(super) async fn show(global: &Global, args: &LogShow) -> Result<u8, Failure> {
    let client = find(global, Needs::Read).await?;
    let mut shown = Shown { json: global.json, any: false };
    let mut from = args.from;
    if args.follow {
        return follow(&mut shown, &client, args).await;
    }
    let mut local_start;
    let mut is_truncated;
    loop {
        let url = match from {
            Some(from) => url(args).with("from", &from.to_string()),
            None => url(args).with("last", LAST),
        };
        let response = client.send(as_stored(url)?).await?;
        let next = header_position(response.headers(), "x-stead-next");
        local_start = header_position(response.headers(), LOCAL_START_HEADER);
        is_truncated = response.headers().get(wire::TRUNCATED_HEADER).is_some_and(|value| value == "true");
        let mut lines = LineReader::new(response);
        while let Some(line) = lines.next().await? {
            shown.print(&line);
        }
        // The end is where a page brings nothing further.
        match (from, next) {
            (Some(from_now), Some(next)) if next > from_now => from = Some(next),
            _ => break,
        }
    }
    if !shown.any && !global.json && output::is_terminal() {
        output::line("no events");
    }
    if is_truncated {
        output::notice("note: earlier events exist; --from 1 shows all");
    }
    stead_cli::note_log_start(local_start.filter(|start| args.from.is_some_and(|from| from < *start)));
    Ok(failure::OK)
}

/// A request for lines as they are stored.
fn as_stored(url: Url) -> Result<http::Request<Body>, Failure> {
    let mut wanted = request(Method::GET, url, empty())?;
    let kind = http::HeaderValue::from_static("application/x-ndjson");
    wanted.headers_mut().insert(http::header::ACCEPT, kind);
    Ok(wanted)
}

fn url(args: &LogShow) -> Url {
    filtered(Url::new("/api/v1/log"), args)
}

fn filtered(url: Url, args: &LogShow) -> Url {
    url.maybe("tenant", args.tenant.as_deref()).maybe("stream", args.stream.as_deref())
}

async fn follow(shown: &mut Shown, client: &Client, args: &LogShow) -> Result<u8, Failure> {
    let mut from = args.from;
    if from.is_none() {
        // Fetch the end of the log first, and follow from there, so that no concurrent event is missed.
        let head = client.send(as_stored(url(args).with("last", LAST))?).await?;
        from = head.headers().get("x-stead-next").and_then(|next| next.to_str().ok()?.parse().ok());
        let mut lines = LineReader::new(head);
        while let Some(line) = lines.next().await? {
            shown.print(&line);
        }
    }
    let url = filtered(Url::new("/api/v1/events"), args);
    let url = url.with("from", &from.unwrap_or(1).to_string());
    let mut lines = LineReader::new(client.send(request(Method::GET, url, empty())?).await?);
    let mut interrupt = stead_cli::signals::listen(tokio::signal::unix::SignalKind::interrupt())?;
    loop {
        let line = tokio::select! {
            line = lines.next() => line?,
            _ = interrupt.recv() => return Ok(failure::OK),
        };
        match line {
            Some(line) => {
                if let Some(reason) = line.strip_prefix(wire::STREAM_CLOSED.as_bytes()) {
                    return Err(match serde_json::from_slice::<wire::Problem>(reason) {
                        Ok(problem) => problem.into(),
                        Err(_) => Failure::new(codes::PROTOCOL, "the node closed the event stream"),
                    });
                }
                if let Some(data) = line.strip_prefix(b"data: ") {
                    shown.print(told(data)?.get().as_bytes());
                }
            }
            None => return Ok(failure::OK),
        }
    }
}

/// The line within the data of an event, byte for byte.
fn told(data: &[u8]) -> Result<&RawValue, Failure> {
    #[derive(Deserialize)]
    struct Told<'a> {
        #[serde(borrow)]
        line: &'a RawValue,
    }
    let told: Told<'_> = serde_json::from_slice(data).map_err(|e| {
        let message = format!("invalid response from the node: {e}");
        Failure::new(codes::PROTOCOL, message)
    })?;
    Ok(told.line)
}

/// Lines on their way to standard output.
struct Shown {
    json: bool,
    any: bool,
}

impl Shown {
    fn print(&mut self, line: &[u8]) {
        let text = String::from_utf8_lossy(line);
        let first = !std::mem::replace(&mut self.any, true);
        if self.json {
            output::document(&format!("{text}\n"));
            return;
        }
        if first {
            output::line(facts::HEADING);
        }
        match serde_json::from_str::<serde_json::Value>(&text) {
            Ok(event) => output::line(facts::line(&event)),
            Err(_) => output::line(text),
        }
    }
}

pub(super) async fn verify(global: &Global, args: &LogVerify) -> Result<u8, Failure> {
    let against = match &args.against {
        Some(path) => checkpoint_in(path)?,
        None => Vec::new(),
    };
    let client = find(global, Needs::Read).await?;
    let url = Url::new("/api/v1/log/verify").maybe("tenant", args.tenant.as_deref());
    let url =
        url.maybe("archive", args.archive.then_some("true")).maybe("replay", args.replay.then_some("true"));
    let bar = progress::count("verifying", 0, global.json);
    let wanted = request(Method::POST, url, bytes_body(against.into()))?;
    let verified: LogsVerified = client.steps(wanted, progress::follow(&bar)).await?;
    bar.finish_and_clear();
    if args.replay {
        replay_check(&verified)?;
    }
    if global.json {
        output::json(&verified);
        return Ok(if verified.ok { failure::OK } else { failure::FAILED });
    }
    for log in &verified.logs {
        match (&log.damage, verified.local_starts.get(&log.tenant)) {
            (None, Some(start)) => output::line(format_args!(
                "ok    {}: positions {start} to {} in {}, verified; the local log starts there",
                log.tenant,
                log.position,
                output::count(log.segments, "segment")
            )),
            (None, None) => output::line(format_args!(
                "ok    {}: {} in {}, verified",
                log.tenant,
                output::count(log.position, "event"),
                output::count(log.segments, "segment")
            )),
            (Some(damage), _) => output::line(format_args!("fail  {}: {damage}", log.tenant)),
        }
    }
    verified.checks.iter().for_each(print_check);
    if let Some(verdict) = &verified.checkpoint {
        checkpoint_verdict(verdict);
    }
    if verified.ok {
        return Ok(failure::OK);
    }
    let message = "log verification failed";
    // A signed head before the local log was checked against the archive.
    let is_archived = |position| verified.local_starts.values().any(|start| position < *start);
    let is_local_log_intact = verified.logs.iter().all(|log| log.damage.is_none())
        && verified.checkpoint.as_ref().is_none_or(|verdict| verdict.ok || is_archived(verdict.position));
    let next = match is_local_log_intact {
        true => "the local segments are intact; the failed checks above give their causes",
        false => codes::next_step(codes::LOG_DAMAGED),
    };
    Err(Failure::new(codes::FOUND, message).next(next))
}

pub(super) fn print_check(check: &LogCheck) {
    let verdict = if check.ok { "ok  " } else { "fail" };
    output::line(format_args!("{verdict}  {}: {}", check.name, check.message));
}

/// The result of the replay. A missing one must not count as a pass.
pub(super) fn replay_check(result: &LogsVerified) -> Result<&LogCheck, Failure> {
    let check = result.checks.iter().find(|check| check.name == "replay");
    check.ok_or_else(|| Failure::new(codes::PROTOCOL, "the node did not report the result of the replay"))
}

/// The text of a checkpoint. A blank file is refused: the node would take it for none at all.
fn checkpoint_in(path: &Path) -> Result<Vec<u8>, Failure> {
    let text =
        std::fs::read(path).map_err(|e| Failure::io(format_args!("cannot read {}", path.display()), &e))?;
    if String::from_utf8_lossy(&text).trim().is_empty() {
        let message = format!("the checkpoint file {} is empty", path.display());
        return Err(Failure::new(codes::LOCAL_FILE, message)
            .next("use the output of `stead log checkpoint`; if it is lost, create a new checkpoint"));
    }
    Ok(text)
}

fn checkpoint_verdict(verdict: &wire::CheckpointVerdict) {
    let who = if verdict.own { "this node".to_owned() } else { format!("node {}", verdict.node) };
    match &verdict.why {
        None => output::line(format_args!(
            "ok    checkpoint: signed by {who} at position {}; the hash chain is intact up to that position",
            verdict.position
        )),
        Some(why) => output::line(format_args!("fail  checkpoint at position {}: {why}", verdict.position)),
    }
}

pub(super) async fn checkpoint(global: &Global, tenant: &str) -> Result<u8, Failure> {
    let client = find(global, Needs::Read).await?;
    let url = Url::new("/api/v1/log/checkpoint").with("tenant", tenant);
    let response = client.send(request(Method::POST, url, empty())?).await?;
    output::print(&String::from_utf8_lossy(&read_bytes(response).await?));
    Ok(failure::OK)
}
