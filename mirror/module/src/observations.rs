//! Reports and probe results. They stay in memory; a restarted member collects them again within seconds.

use crate::service::Mirror;
use crate::state::Snapshot;
use crate::wire::NodeTraffic;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;
use stead_mirror_fleet::Claim;
use stead_mirror_fleet::turns::Details;
use stead_mirror_fleet::{Fleet, Report, Sample, Traffic};

/// Consecutive probe results that move a node into or out of rotation.
const PROBES_TO_CHANGE: u8 = 2;
/// Limits on a report, because edges are not trusted.
const MAX_LIST: usize = 32;
const MAX_PATHS: usize = 1000;
const MAX_TEXT_BYTES: usize = 1000;

pub type ByNode = BTreeMap<String, Observation>;

/// Copy-on-write, so that readers hold no lock.
#[derive(Default)]
pub struct Observations(Mutex<Arc<ByNode>>);

#[derive(Clone, Default)]
pub struct Observation {
    /// The last report, with its traffic summed by project.
    pub received: Option<(Instant, Arc<Report>)>,
    /// The traffic of the last report that the node sent to this member.
    pub traffic: Option<(Instant, Arc<NodeTraffic>)>,
    pub details: Arc<Details>,
    /// The claim for each project, and when this member first saw its manifest.
    pub claims: Arc<BTreeMap<String, (Instant, Claim)>>,
    pub first_probe: Option<Instant>,
    pub http: Reachability,
    pub https: Reachability,
    /// The sample that failed verification, by project.
    pub corrupt: BTreeMap<String, Sample>,
}

impl Observation {
    pub fn report(&self) -> Option<&Report> {
        self.received.as_ref().map(|(_, report)| &**report)
    }
}

/// Probe results with hysteresis.
#[derive(Clone, Default)]
pub struct Reachability {
    /// `None` until the first probe.
    pub state: Option<Result<(), String>>,
    contrary: u8,
}

impl Reachability {
    pub fn is_up(&self) -> bool {
        self.state == Some(Ok(()))
    }

    /// Adds a result, and returns whether it changed the state.
    pub fn add(&mut self, result: Result<(), String>) -> bool {
        let contrary = self.state.as_ref().is_some_and(|state| state.is_ok() != result.is_ok());
        if contrary && self.contrary + 1 < PROBES_TO_CHANGE {
            self.contrary += 1;
            return false;
        }
        (self.state, self.contrary) = (Some(result), 0);
        contrary
    }
}

impl Observations {
    pub fn all(&self) -> Arc<ByNode> {
        self.0.lock().clone()
    }

    pub fn update<T>(&self, node: &str, change: impl FnOnce(&mut Observation) -> T) -> T {
        change(Arc::make_mut(&mut self.0.lock()).entry(node.into()).or_default())
    }

    /// Forgets removed and revoked nodes.
    pub fn retain(&self, snapshot: &Snapshot) {
        Arc::make_mut(&mut self.0.lock()).retain(|name, _| snapshot.is_active(name));
    }
}

impl Mirror {
    /// Stores a report from the node itself, and returns the summary for other members.
    pub fn record(&self, node: &str, mut report: Report) -> Report {
        let traffic = summarize(&mut report, &self.snapshot().fleet);
        let traffic = Some((self.instant(), Arc::new(traffic)));
        self.observations.update(node, |node| node.traffic = traffic);
        self.record_summary(node, report.clone());
        report
    }

    /// Stores the details that accompany a report, and returns them within their limits.
    pub fn record_details(&self, node: &str, mut details: Details) -> Details {
        let snapshot = self.snapshot();
        details.retain(|name, _| snapshot.fleet.projects.contains_key(name));
        for copy in details.values_mut() {
            copy.warnings.truncate(MAX_LIST);
            copy.paths.truncate(MAX_PATHS);
            copy.warnings.iter_mut().chain(&mut copy.paths).for_each(shorten);
        }
        self.observations.update(node, |node| node.details = Arc::new(details.clone()));
        self.reported.send_replace(());
        details
    }

    pub fn record_summary(&self, node: &str, report: Report) {
        let received = (self.instant(), Arc::new(report));
        self.observations.update(node, |node| {
            if node.received.replace(received).is_none() {
                // Earlier probes may have run before the edge started to listen.
                node.http.state.take_if(|state| state.is_err());
                self.probe_now.notify_one();
            }
        });
    }
}

fn shorten(text: &mut String) {
    text.truncate(text.floor_char_boundary(MAX_TEXT_BYTES));
}

/// Bounds a report and sums its traffic by project. Returns the original rows.
fn summarize(report: &mut Report, fleet: &Fleet) -> NodeTraffic {
    report.errors.truncate(MAX_LIST);
    let certificate = report.certificate.as_mut().and_then(|certificate| certificate.error.as_mut());
    report.errors.iter_mut().chain(certificate).for_each(shorten);
    shorten(&mut report.version);
    report.projects.retain(|name, _| fleet.projects.contains_key(name));
    for project in report.projects.values_mut() {
        project.samples.truncate(MAX_LIST);
        if let Some(error) = &mut project.error {
            shorten(&mut error.message);
            shorten(&mut error.next);
        }
        if let Some(deletion) = &mut project.pending_deletion {
            shorten(&mut deletion.id);
        }
    }

    report.traffic.retain(|row| fleet.projects.contains_key(&row.project));
    let mut totals = BTreeMap::<&str, Traffic>::new();
    for row in &report.traffic {
        let total = totals.entry(&row.project).or_default();
        total.project.clone_from(&row.project);
        total.requests = total.requests.saturating_add(row.requests);
        total.bytes = total.bytes.saturating_add(row.bytes);
    }
    let totals = totals.into_values().collect();
    NodeTraffic { secs: report.traffic_secs, rows: std::mem::replace(&mut report.traffic, totals) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_single_contrary_probe_changes_nothing() {
        let mut reachability = Reachability::default();
        let states = [1, 0, 1, 0, 0, 1, 0, 1, 1].map(|up| {
            reachability.add(if up == 1 { Ok(()) } else { Err("refused".into()) });
            u8::from(reachability.is_up())
        });
        assert_eq!(states, [1, 1, 1, 1, 0, 0, 0, 0, 1]);
    }

    #[test]
    fn an_excessive_report_is_bounded() {
        let (fleet, _) = Fleet::parse("[project.demo]\nupstream = 'rsync://127.0.0.1/demo'").unwrap();
        let row = |project: &str| Traffic { project: project.into(), bytes: u64::MAX, ..Traffic::default() };
        let mut report = Report {
            errors: vec!["€".repeat(1000); 100],
            traffic: vec![row("demo"), row("demo"), row("unknown")],
            ..Report::default()
        };
        assert_eq!(summarize(&mut report, &fleet).rows.len(), 2);
        assert_eq!(report.traffic, [row("demo")]);
        assert_eq!(report.errors, vec!["€".repeat(333); MAX_LIST]);
    }
}
