//! `stead mirror sync`.

use super::url;
use crate::errors;
use crate::wire::{self, NodeState};
use serde::Serialize;
use std::time::Duration;
use stead_cli::client::{Client, Needs, find};
use stead_cli::{Global, output, progress};
use stead_mirror_fleet::ProjectReport;
use stead_module::codes::Code;
use stead_module::failure::{FAILED, Failure, OK};
use stead_runtime::Clock;

const POLL: Duration = Duration::from_millis(250);
/// The command stops waiting for a node that has not reported for this long.
const REPORT_TIMEOUT_SECS: u64 = 60;
/// A running edge reports at least every 10 s, and at once after a request.
const DOWN_TIMEOUT_SECS: u64 = 15;
/// The time for an edge that fails probes to react to the request.
const RESPONSE_TIMEOUT_SECS: u64 = 3;
/// Lets an edge that has just started enrol.
const ENROLMENT_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  stead mirror sync demo --wait
  stead mirror sync --node ams
  stead mirror sync demo --confirm-deletion --wait

Without --full or --checksum, a sync may skip the scan if the freshness file is
unchanged. --wait skips offline and drained nodes if another node has synced
the project.")]
pub struct Args {
    /// The project [default: all]
    project: Option<String>,
    /// Sync only on this node
    #[arg(long)]
    node: Option<String>,
    /// Wait for the result; exit with 1 if a sync fails
    #[arg(long)]
    wait: bool,
    /// Stop waiting after this long, such as 30m; the sync continues
    #[arg(long, requires = "wait", value_name = "DURATION", value_parser = stead_units::parse_duration_with_months)]
    timeout: Option<Duration>,
    /// Compare the size and time of all files, even if the freshness file is unchanged
    #[arg(long)]
    full: bool,
    /// Compare the content of all files; an rsync upstream must read all of them too
    #[arg(long)]
    checksum: bool,
    /// Approve the mass deletion that stopped the last sync
    #[arg(long, requires = "project")]
    confirm_deletion: bool,
}

#[derive(Serialize)]
struct Outcome {
    node: String,
    project: String,
    files: u64,
    bytes: u64,
    error: Option<Failure>,
    /// Whether the error does not count, because the node is out of rotation and another one has synced.
    skipped: bool,
    warnings: Vec<String>,
}

pub async fn run(global: &Global, args: Args) -> Result<u8, Failure> {
    let client = find(global, Needs::Node).await?;
    let request = wire::Sync {
        project: args.project,
        node: args.node,
        full: args.full,
        checksum: args.checksum,
        confirm_deletion: args.confirm_deletion,
    };
    let requested: wire::SyncRequested = client.post(url("sync"), &request).await?;
    if !args.wait {
        let syncs = output::count(requested.copies.len() as u64, "sync");
        match global.json {
            true => output::json(&requested),
            false => output::line(format_args!("Requested {syncs}. See `stead mirror status`.")),
        }
        return Ok(OK);
    }
    let outcomes = wait(&client, requested, args.timeout, global.json).await?;
    match global.json {
        true => output::json(&serde_json::json!({ "results": outcomes })),
        false => outcomes.iter().for_each(print),
    }
    let failed = outcomes.iter().any(|outcome| outcome.error.is_some() && !outcome.skipped);
    Ok(if failed { FAILED } else { OK })
}

fn print(outcome: &Outcome) {
    let copy = format!("{} on {}", outcome.project, outcome.node);
    let (files, size) = (output::count(outcome.files, "file"), output::size(outcome.bytes));
    for warning in &outcome.warnings {
        output::notice(format_args!("warning: {copy}: {}", output::escape_line(warning)));
    }
    match &outcome.error {
        None => output::line(format_args!("Synced {copy}: {files}, {size}")),
        Some(error) if outcome.skipped => {
            output::notice(format_args!("warning: skipped {copy}: {}", output::escape_line(&error.message)));
        }
        Some(error) => {
            output::notice(Failure { message: format!("{copy}: {}", error.message), ..error.clone() })
        }
    }
}

async fn wait(
    client: &Client,
    requested: wire::SyncRequested,
    timeout: Option<Duration>,
    quiet: bool,
) -> Result<Vec<Outcome>, Failure> {
    let (started, spinner) = (Clock::system().instant(), progress::spinner("Syncing", quiet));
    let (mut pending, mut outcomes) = (requested.copies, Vec::new());
    while !pending.is_empty() {
        // A freshness check ends quickly, so poll more often at first.
        tokio::time::sleep((started.elapsed() / 8).clamp(POLL / 25, POLL)).await;
        let status: wire::Status = client.get(url("status")).await?;
        let (waited, mut transferred) = (started.elapsed(), 0u64);
        pending.retain(|(name, project)| {
            let node = status.nodes.get(name).filter(|node| node.projects.contains_key(project));
            let report = node.and_then(|node| node.project_report(project));
            let finished = node.and_then(|node| final_report(node, project, requested.request));
            let state = node.map(|node| node.state);
            let is_drained = state == Some(NodeState::Drained);
            let reason = match is_drained && is_synced(&outcomes, project) {
                true => Some(errors::failure(&errors::UNFINISHED, "the node is drained")),
                false => reason_to_stop(node, project, waited, timeout),
            };

            let error = match (finished, reason) {
                (Some(report), _) => (report.error.as_ref())
                    .map(|error| Failure::new(Code(error.code), &error.message).next(&error.next)),
                (None, Some(failure)) => Some(failure),
                (None, None) => {
                    transferred =
                        transferred.saturating_add(report.map_or(0, |report| report.transferred_bytes));
                    return true;
                }
            };
            outcomes.push(Outcome {
                node: name.clone(),
                project: project.clone(),
                files: report.map_or(0, |report| report.files),
                bytes: report.map_or(0, |report| report.bytes),
                skipped: error.is_some() && (is_drained || state == Some(NodeState::Offline)),
                error,
                warnings: status
                    .copy_details(name, project)
                    .map(|details| details.warnings.clone())
                    .unwrap_or_default(),
            });
            false
        });
        let (done, left, size) = (outcomes.len(), pending.len(), output::size(transferred));
        progress::message(&spinner, &format!("{done} finished, {left} remaining, {size} received"));
    }
    spinner.finish_and_clear();

    // The command must not succeed for a project that no node has synced.
    for index in 0..outcomes.len() {
        let has_synced = is_synced(&outcomes, &outcomes[index].project);
        outcomes[index].skipped &= has_synced;
    }
    Ok(outcomes)
}

fn is_synced(outcomes: &[Outcome], project: &str) -> bool {
    outcomes.iter().any(|outcome| outcome.project == project && outcome.error.is_none())
}

fn final_report<'a>(node: &'a wire::NodeStatus, project: &str, request: u64) -> Option<&'a ProjectReport> {
    let report = node.project_report(project)?;
    // A number above the last request is from before a restore of the cluster.
    let completed = (request..=node.projects.get(project)?.sync_request).contains(&report.completed_request);
    // The redirector uses a node only after the first probe.
    (completed && node.state != NodeState::Unknown).then_some(report)
}

fn reason_to_stop(
    node: Option<&wire::NodeStatus>,
    project: &str,
    waited: Duration,
    timeout: Option<Duration>,
) -> Option<Failure> {
    let unfinished = |reason: String| errors::failure(&errors::UNFINISHED, reason);
    let Some(node) = node else {
        return Some(unfinished("the project is no longer assigned to the node".into()));
    };
    let silence = node.report_age_secs.unwrap_or(waited.as_secs());
    // An edge that fails probes may still reach the cluster and sync, so it must be silent too.
    let is_down = node.state == NodeState::Offline
        && waited.as_secs() >= RESPONSE_TIMEOUT_SECS
        && silence >= waited.as_secs().min(DOWN_TIMEOUT_SECS);

    if matches!(node.state, NodeState::Unenrolled | NodeState::Revoked) && waited >= ENROLMENT_TIMEOUT {
        let next = "enrol it with `stead mirror token NODE`, or remove it from the fleet file";
        Some(unfinished(format!("the node is {}", node.state.name())).next(next))
    } else if is_down {
        Some(unfinished("the node is offline, and syncs when it reconnects".into()))
    } else if silence >= REPORT_TIMEOUT_SECS {
        Some(unfinished(format!("the node has not reported for {}", output::duration(silence))))
    } else if node.project_report(project).is_none() && waited.as_secs() >= REPORT_TIMEOUT_SECS {
        // An outdated edge keeps reporting, but the cluster ignores its copies.
        Some(unfinished("the node reports no status for this project".into()))
    } else {
        let timeout = timeout.filter(|timeout| waited >= *timeout)?;
        Some(unfinished(format!("timed out after {}", humantime::format_duration(timeout))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use stead_mirror_fleet::Report;

    fn node(project: Option<&str>, report_age_secs: Option<u64>) -> wire::NodeStatus {
        let projects = project.map(|name| (name.to_owned(), ProjectReport::default())).into_iter().collect();
        wire::NodeStatus {
            url: "http://edge.example".into(),
            sponsor: None,
            state: NodeState::Online,
            https: false,
            problems: Vec::new(),
            projects: Default::default(),
            report: report_age_secs.map(|_| Report { projects, ..Report::default() }),
            report_age_secs,
        }
    }

    fn reason(node: &wire::NodeStatus, waited_secs: u64) -> Option<String> {
        reason_to_stop(Some(node), "demo", Duration::from_secs(waited_secs), None)
            .map(|failure| failure.message)
    }

    #[test]
    fn the_wait_ends_early_for_an_offline_node_unless_it_reports() {
        let offline = |age| wire::NodeStatus { state: NodeState::Offline, ..node(Some("demo"), Some(age)) };
        assert_eq!(reason(&offline(8), 2), None);
        assert!(reason(&offline(8), 3).unwrap().contains("offline"));

        assert_eq!(reason(&offline(10), 3600), None);
        assert!(reason(&offline(15), 3600).unwrap().contains("offline"));
    }

    #[test]
    fn the_wait_ends_after_a_minute_without_a_report_on_the_project() {
        for (silent, cause) in [
            (node(None, None), "has not reported"),
            (node(Some("other"), Some(1)), "no status for this project"),
        ] {
            assert_eq!(reason(&silent, 59), None);
            assert!(reason(&silent, 60).unwrap().contains(cause));
        }

        // A long sync continues for as long as its node reports.
        assert_eq!(reason(&node(Some("demo"), Some(59)), 3600), None);
        assert!(reason(&node(Some("demo"), Some(60)), 0).unwrap().contains("has not reported"));
    }
}
