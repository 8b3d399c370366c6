//! Decides whether an upgrade may start, and which node restarts next. Performs no I/O.

use crate::build::Build;
use crate::errors::{not_ready, untrusted};
use crate::state::{Phase, Rollout};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use stead_module::MemberError;
use stead_module::api::{ApiError, wire};
use stead_release::{UpgradeReport, UpgradeState};

/// A node's account of itself. Releases of different ages exchange it.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Report {
    pub build: Build,
    /// The reason that the node cannot verify any package.
    pub key_error: Option<String>,
    pub upgrade: UpgradeReport,
    /// The rollout whose executable the node has verified and staged.
    pub staged: Option<String>,
    pub warnings: Vec<wire::Warning>,
}

pub struct Member {
    pub id: String,
    pub name: String,
    pub is_leader: bool,
    pub report: Result<Report, MemberError>,
}

/// The members and the fault tolerance at one moment.
pub struct Survey {
    pub members: Vec<Member>,
    pub can_lose: u64,
    pub because: String,
}

#[derive(Debug, PartialEq)]
pub enum Step {
    /// Nothing changes yet, for this reason.
    Wait(String),
    Update(Box<Rollout>),
}

impl Member {
    /// The node's progress in a rollout, if it has reported any.
    pub fn progress(&self, rollout: &Rollout) -> Option<&UpgradeReport> {
        let report = &self.report.as_ref().ok()?.upgrade;
        (report.rollout == rollout.id).then_some(report)
    }

    pub fn is_staged(&self, rollout: &Rollout) -> bool {
        let staged = self.report.as_ref().ok().and_then(|report| report.staged.as_ref());
        staged == Some(&rollout.id)
    }
}

impl Rollout {
    /// The first finding that is critical, or appeared after the start.
    pub fn new_warning<'a>(&self, warnings: &'a [wire::Warning]) -> Option<&'a wire::Warning> {
        warnings.iter().find(|warning| warning.critical || !self.known_warnings.contains(&warning.code))
    }
}

impl Survey {
    /// The releases of the members that have reported.
    pub fn builds(&self) -> impl Iterator<Item = &Build> {
        let reports = self.members.iter().filter_map(|member| member.report.as_ref().ok());
        reports.map(|report| &report.build)
    }

    /// Checks the conditions for a start, and returns the codes of the existing warnings.
    pub fn check_start(
        &self,
        architectures: Option<&[String]>,
        allow_downtime: bool,
    ) -> Result<BTreeSet<String>, ApiError> {
        let mut known = BTreeSet::new();
        for Member { name, report, .. } in &self.members {
            let report = report.as_ref().map_err(|error| match error {
                MemberError::Unsupported | MemberError::Witness => {
                    not_ready(format!("node {name} runs a release without `stead cluster upgrade`"))
                        .next("install the package on that node manually, for example with `dpkg -i`")
                }
                error => not_ready(format!("node {name} is unavailable: {error}"))
                    .next("start or wake the node, or remove it from the cluster"),
            })?;
            if let Some(error) = &report.key_error {
                return Err(untrusted(format!("node {name}: {error}")));
            }
            let architecture = report.build.architecture();
            if architectures.is_some_and(|given| !given.iter().any(|given| given == architecture)) {
                return Err(not_ready(format!("node {name} needs a package for {architecture}"))
                    .next("give one package for each architecture in the cluster"));
            }
            if report.upgrade.state == UpgradeState::Testing {
                return Err(not_ready(format!("node {name} is still testing an earlier upgrade")));
            }
            if let Some(finding) = report.warnings.iter().find(|warning| warning.critical) {
                return Err(
                    not_ready(format!("node {name} is unhealthy: {}", finding.what)).next(&finding.next)
                );
            }
            known.extend(report.warnings.iter().map(|warning| warning.code.clone()));
        }
        if self.can_lose == 0 && !allow_downtime {
            return Err(not_ready(format!("the cluster cannot lose a node: {}", self.because))
                .next("wait for `stead cluster can-lose`, or accept an outage with --allow-downtime"));
        }
        Ok(known)
    }

    /// The reason that no node may restart now.
    pub fn blocker(&self, rollout: &Rollout) -> Option<String> {
        if let Some(member) = self.members.iter().find(|member| member.report.is_err()) {
            return Some(format!("node {} is offline", member.name));
        }
        for Member { name, report, .. } in &self.members {
            if let Ok(report) = report
                && let Some(warning) = rollout.new_warning(&report.warnings)
            {
                return Some(format!("node {name} reports {}: {}", warning.code, warning.what));
            }
        }
        (self.can_lose == 0 && !rollout.allow_downtime)
            .then(|| format!("the cluster cannot lose a node: {}", self.because))
    }

    /// The next step of a running rollout. It includes nodes that joined since the start, and skips removed
    /// ones.
    pub fn next_step(&self, rollout: &Rollout) -> Step {
        let mut next = Box::new(rollout.clone());
        let mut pending = Vec::new();
        for member in &self.members {
            let is_recorded = rollout.upgraded.contains(&member.id);
            match member.progress(rollout) {
                Some(report) if report.state == UpgradeState::Failed => {
                    let error = report.error.as_deref().unwrap_or("failed");
                    next.error = Some(format!("node {}: {error:.600}", member.name));
                    (next.state, next.current) = (Phase::Halted, None);
                    return Step::Update(next);
                }
                _ if is_recorded => {}
                Some(report) if report.state == UpgradeState::Installed => {
                    next.upgraded.push(member.id.clone())
                }
                _ => pending.push(member),
            }
        }
        let current = pending.iter().find(|member| rollout.current.as_ref() == Some(&member.id));
        next.current = current.map(|member| member.id.clone());
        if pending.is_empty() {
            next.state = Phase::Complete;
        }
        if *next != *rollout {
            return Step::Update(next);
        }
        if let Some(member) = current {
            return Step::Wait(describe_trial(member, rollout));
        }
        if let Some(reason) = self.blocker(rollout) {
            return Step::Wait(reason);
        }
        if let Some(member) = pending.iter().find(|member| !member.is_staged(rollout)) {
            return Step::Wait(format!("node {} is verifying the package", member.name));
        }
        let first = pending.iter().min_by_key(|member| member.is_leader);
        next.current = first.map(|member| member.id.clone());
        Step::Update(next)
    }
}

fn describe_trial(member: &Member, rollout: &Rollout) -> String {
    let name = &member.name;
    let is_testing = member.progress(rollout).is_some_and(|report| report.state == UpgradeState::Testing);
    match &member.report {
        Ok(report) if is_testing => match rollout.new_warning(&report.warnings) {
            Some(warning) => format!("node {name} is not healthy yet: {}", warning.what),
            None => format!("node {name} is testing the new release"),
        },
        _ => format!("node {name} is restarting"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use stead_event::Timestamp;

    fn setup() -> (Survey, Rollout) {
        let member = |name: &str| Member {
            id: name.into(),
            name: name.into(),
            is_leader: name == "a",
            report: Ok(Report { staged: Some("1".into()), ..Report::default() }),
        };
        let survey =
            Survey { members: ["a", "b", "c"].map(member).into(), can_lose: 1, because: String::new() };
        let rollout = Rollout {
            id: "1".into(),
            version: "1.0.0".into(),
            started: Timestamp::from_micros(0),
            state: Phase::Running,
            soak_secs: 1,
            timeout_secs: 1,
            allow_downtime: false,
            known_warnings: BTreeSet::new(),
            current: None,
            upgraded: Vec::new(),
            error: None,
        };
        (survey, rollout)
    }

    #[test]
    fn the_leader_is_last() {
        let (mut survey, mut rollout) = setup();
        while rollout.state == Phase::Running {
            let Step::Update(next) = survey.next_step(&rollout) else {
                panic!("blocked at {rollout:?}");
            };
            rollout = *next;
            for member in
                survey.members.iter_mut().filter(|member| Some(&member.id) == rollout.current.as_ref())
            {
                let report = &mut member.report.as_mut().unwrap().upgrade;
                (report.rollout, report.state) = ("1".into(), UpgradeState::Installed);
            }
        }
        assert_eq!((rollout.state, rollout.upgraded.concat()), (Phase::Complete, "bca".into()));
    }

    #[test]
    fn a_member_of_an_older_release_refuses_the_start() {
        let (mut survey, _) = setup();
        assert!(survey.check_start(None, false).is_ok());
        survey.members[1].report = Err(MemberError::Unsupported);
        let failure = stead_module::Failure::from(survey.check_start(None, true).unwrap_err());
        assert!(failure.message.starts_with("node b runs a release without"));
    }

    #[test]
    fn each_gate_blocks_the_next_restart() {
        let gates: [fn(&mut Survey); 4] = [
            |survey| survey.can_lose = 0,
            |survey| survey.members[0].report = Err(MemberError::Unreachable),
            |survey| survey.members[0].report = Ok(Report::default()),
            |survey| {
                let warning = r#"{"code": "STEAD-0001", "what": "", "next": "", "explain": ""}"#;
                survey.members[0].report.as_mut().unwrap().warnings =
                    vec![serde_json::from_str(warning).unwrap()];
            },
        ];
        for close in gates {
            let (mut survey, rollout) = setup();
            close(&mut survey);
            assert!(matches!(survey.next_step(&rollout), Step::Wait(_)));
        }
    }
}
