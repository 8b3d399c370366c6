//! The status report, and the health checks that alerts are made from.

use crate::disagreements::Disagreement;
use crate::errors::{CERTIFICATE, CORRUPT, DISAGREEMENT, DISK, NODE, STALE, UNAVAILABLE};
use crate::rotation::{REPORT_OVERDUE_SECS, View};
use crate::service::Mirror;
use crate::state::SyncKind;
use crate::wire::{CopyState, CopyStatus, ManifestStatus, NodeState, NodeStatus, Problem, Status};
use std::sync::Arc;
use stead_mirror_appliance::UPGRADE_FAILED;
use stead_mirror_fleet::Report;
use stead_module::codes::{self, Code, Page};
use stead_module::health::{self, Check};
use stead_module::text::{count, duration, size};

const MIN_FREE_PERCENT: u64 = 5;
const CERTIFICATE_WARNING_SECS: u64 = 7 * 86_400;

impl Mirror {
    pub fn status(&self) -> Status {
        let view = self.view();
        let needs_https = !view.snapshot.is_local() && self.endpoint().starts_with("https:");
        let findings = self.disagreements.current(view.now);

        let nodes = view.snapshot.hosted.iter().map(|(name, selections)| {
            let node = view.snapshot.fleet.nodes.get(name);
            let disagreements: Vec<_> = findings
                .iter()
                .filter(|found| found.node == *name && selections.contains_key(&found.project))
                .collect();
            let mut problems = problems(&view, name, self.now_secs(), needs_https);
            problems.extend(disagreements.iter().copied().map(disagreement_problem));

            let copies = selections.iter().map(|(project, selection)| {
                let copy = CopyStatus {
                    state: view.copy_state(name, project),
                    in_rotation: view.in_rotation(name, project),
                    selection: selection.clone(),
                    sync_request: view.snapshot.last_request(name, project, SyncKind::Normal),
                    age_secs: view.copy_age_secs(name, project),
                    disagrees_with: disagreements
                        .iter()
                        .find(|found| found.project == *project)
                        .map(|found| found.other.clone()),
                };
                (project.clone(), copy)
            });
            let status = NodeStatus {
                url: node.map_or_else(|| self.endpoint(), |node| node.http_url()),
                sponsor: node.and_then(|node| node.sponsor.clone()),
                state: view.node_state(name),
                https: view.serves_https(name),
                problems,
                projects: copies.collect(),
                report: view.report(name).cloned(),
                report_age_secs: view.report_age_secs(name),
            };
            (name.clone(), status)
        });
        let mut status = Status {
            projects: view.snapshot.fleet.projects.keys().cloned().collect(),
            nodes: nodes.collect(),
            ..Status::default()
        };

        for (name, observation) in view.observations.iter() {
            let mut details = (*observation.details).clone();
            for (project, copy) in &mut details {
                copy.content_time = view.content_time(name, project);
                if !view.snapshot.is_local() {
                    let manifests = status.manifests.entry(name.clone()).or_default();
                    manifests.insert(project.clone(), manifest_status(&view, name, project));
                }
            }
            status.details.insert(name.clone(), details);
        }
        status
    }
}

fn manifest_status(view: &View, node: &str, project: &str) -> ManifestStatus {
    let record = view.record(node, project);
    let state = match record {
        _ if view.differs(node, project) => "differs",
        Some(_) => "confirmed",
        None => "unconfirmed",
    };
    ManifestStatus {
        state: state.into(),
        hash: record.map(|record| record.manifest.hash.clone()),
        confirmed_by: record.map(|record| record.voters.clone()).unwrap_or_default(),
    }
}

fn problem(page: &Page, message: String) -> Problem {
    Problem { code: page.code.0, message, next: page.next.into() }
}

fn disagreement_problem(Disagreement { project, other, path, .. }: &Disagreement) -> Problem {
    Problem {
        next: DISAGREEMENT.next.replace("PROJECT", project),
        ..problem(
            &DISAGREEMENT,
            format!("{project}/{path} still differs from node {other} after a full sync"),
        )
    }
}

fn problems(view: &View, name: &str, now_secs: u64, needs_https: bool) -> Vec<Problem> {
    let mut found = Vec::new();
    let Some(observation) = view.observations.get(name) else {
        return found;
    };
    if let Some(Err(error)) = &observation.http.state {
        return vec![problem(&NODE, format!("offline and out of rotation: {error}"))];
    }
    let watched = observation.first_probe.map(|at| view.now.saturating_duration_since(at).as_secs());
    if let Some(age) = view.report_age_secs(name).or(watched).filter(|age| *age > REPORT_OVERDUE_SECS) {
        found.push(Problem {
            next: format!(
                "check the edge's log; if the cluster refuses its key, as after a restore, run `stead mirror token {name}`"
            ),
            ..problem(&NODE, format!("no report for {}", duration(age)))
        });
    }
    if let Some(Err(error)) = &observation.https.state {
        found.push(problem(&CERTIFICATE, format!("HTTPS probes fail: {error}")));
    }
    found.extend(view.upgrade_error(name).map(|error| problem(&UPGRADE_FAILED, error)));
    if needs_https && observation.report().is_some_and(|report| report.certificate.is_none()) {
        found.push(Problem {
            next: "add [acme] to the fleet file, or start the edge with --tls-cert".into(),
            ..problem(&CERTIFICATE, "has no certificate, so the HTTPS redirector cannot use it".into())
        });
    }
    for project in view.snapshot.hosted[name].keys() {
        if let Some(sample) = observation.corrupt.get(project) {
            found.push(problem(&CORRUPT, format!("{project}/{} has the wrong content", sample.path)));
        } else if view.differs(name, project) {
            found.push(problem(&CORRUPT, format!("{project} differs from the manifest")));
        }
        if let Some(error) = view.project(name, project).and_then(|report| report.error.as_ref()) {
            found.push(Problem {
                code: error.code,
                message: format!("cannot sync {project}: {}", error.message),
                next: error.next.replace("PROJECT", project),
            });
        }
        if view.sync_state(name, project) == CopyState::Stale {
            let age = view.copy_age_secs(name, project).map_or("an unknown time".into(), duration);
            found.push(problem(&STALE, format!("{project} is stale: no successful sync for {age}")));
        } else if let Some(age) =
            view.content_age_secs(name, project).filter(|_| view.has_old_content(name, project))
        {
            found.push(Problem {
                next: "check that the upstream is up to date, or raise freshness.max_age".into(),
                ..problem(&STALE, format!("{project} is stale: its content is {} old", duration(age)))
            });
        }
    }
    found.extend(observation.report().iter().flat_map(|report| machine_problems(report, now_secs)));
    found
}

fn machine_problems(report: &Report, now_secs: u64) -> Vec<Problem> {
    let mut found: Vec<_> = report
        .errors
        .iter()
        .map(|error| Problem {
            next: "check the edge's log and disk".into(),
            ..problem(&NODE, error.clone())
        })
        .collect();
    if let Some(disk) = report.disk.filter(|disk| disk.free_bytes < disk.total_bytes / 100 * MIN_FREE_PERCENT)
    {
        let (free, total) = (size(disk.free_bytes), size(disk.total_bytes));
        found.push(problem(&DISK, format!("only {free} of {total} is free")));
    }
    if let Some(certificate) = &report.certificate {
        let renewal = certificate.error.as_ref().map(|error| format!("cannot obtain a certificate: {error}"));
        let expiry = certificate.not_after.and_then(|end| match end.saturating_sub(now_secs) {
            0 => Some("the certificate has expired".into()),
            left @ ..CERTIFICATE_WARNING_SECS => {
                Some(format!("the certificate expires in {}", duration(left)))
            }
            _ => None,
        });
        found.extend(renewal.into_iter().chain(expiry).map(|message| problem(&CERTIFICATE, message)));
    }
    found
}

pub fn register(mirror: &Arc<Mirror>) {
    let service = mirror.clone();
    mirror.host.health_check(move || {
        if let Some(error) = &*service.load_error.lock() {
            let message = format!("cannot load the mirror fleet: {}", error.message);
            return vec![(codes::MODULE_STATE, health::warn("mirror", message, &error.next))];
        }
        checks(&service.status())
    });
}

/// One check per node, so that each has its own alert. They only warn: the member's own data is not at risk.
fn checks(status: &Status) -> Vec<(Code, Check)> {
    let mut checks = Vec::new();
    for (name, node) in status.nodes.iter().filter(|(_, node)| node.state != NodeState::Drained) {
        let check = format!("mirror node {name}");
        if let Some(first) = node.problems.first() {
            let messages: Vec<_> = node.problems.iter().map(|problem| problem.message.as_str()).collect();
            let message = format!("mirror node {name}: {}", messages.join("; "));
            checks.push((Code(first.code), health::warn(&check, message, &first.next)));
        } else if node.state == NodeState::Online {
            checks.push((NODE.code, health::ok(&check, "online")));
        }
    }
    let (mut available, mut unavailable) = (0, Vec::new());
    for project in &status.projects {
        let mut copies = status.nodes.values().filter_map(|node| Some((node, node.projects.get(project)?)));
        if copies.clone().any(|(_, copy)| copy.in_rotation) {
            available += 1;
        } else if copies.any(|(node, copy)| match node.state {
            NodeState::Offline | NodeState::Revoked => true,
            // A project is not missing before its first sync, or before the first probe.
            state => {
                state != NodeState::Unknown && (copy.state != CopyState::Pending || copy.age_secs.is_some())
            }
        }) {
            unavailable.push(project.as_str());
        }
    }
    let check = if unavailable.is_empty() {
        let projects = count(status.projects.len() as u64, "project");
        health::ok("mirror", format!("{available} of {projects} in rotation"))
    } else {
        let message = format!("no mirror is in rotation for {}", unavailable.join(", "));
        health::warn("mirror", message, UNAVAILABLE.next)
    };
    checks.push((UNAVAILABLE.code, check));
    checks
}

#[cfg(test)]
mod tests {
    use super::*;
    use stead_mirror_fleet::{Certificate, Disk};

    #[test]
    fn full_disks_and_expiring_certificates_are_problems() {
        let messages = |free_bytes, days: u64| {
            let report = Report {
                disk: Some(Disk { total_bytes: 1000, free_bytes }),
                certificate: Some(Certificate { not_after: Some(days * 86_400), error: None }),
                ..Report::default()
            };
            Vec::from_iter(machine_problems(&report, 86_400).into_iter().map(|problem| problem.message))
        };
        assert!(messages(50, 8).is_empty());
        assert_eq!(messages(49, 8), ["only 49 B of 1000 B is free"]);
        assert_eq!(messages(50, 3), ["the certificate expires in 2 d 0 h"]);
        assert_eq!(messages(50, 0), ["the certificate has expired"]);
    }
}
