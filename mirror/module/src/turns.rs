//! Hands out upstream slots and siblings to the edges that poll this member.

use crate::rotation::View;
use crate::service::Mirror;
use crate::state::SyncKind;
use crate::wire::{CopyState, NodeState};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use stead_mirror_fleet::Sibling;
use stead_mirror_fleet::turns::{self, Participant, Policy, Ticket, Turn};

/// An edge that has not reported for this long loses its slot.
const REPORT_TIMEOUT_SECS: u64 = 30;

/// A running edge reports more often than this.
const REPORT_INTERVAL_SECS: u64 = stead_mirror_edge::protocol::MAX_WAIT.as_secs() + 2;

/// The last turn of each project and node. It counts as running until the edge reports it.
#[derive(Default)]
pub struct Granted(Mutex<BTreeMap<(String, String), Turn>>);

impl Mirror {
    /// The turns for the projects that a node is waiting to sync.
    pub fn turns(&self, view: &View, node: &str) -> BTreeMap<String, Turn> {
        let mut granted = self.granted.0.lock();
        let is_waiting = |project: &str, node: &str, turn: &Turn| {
            view.details(node, project)
                .and_then(|details| details.waiting)
                .is_some_and(|ticket| ticket.id == turn.ticket)
        };
        granted.retain(|(project, node), turn| is_waiting(project, node, turn));
        let mut turns = BTreeMap::new();
        for (name, project) in &view.snapshot.fleet.projects {
            if view.details(node, name).is_none_or(|details| details.waiting.is_none()) {
                continue;
            }
            let key = (name.clone(), node.to_owned());
            if !granted.contains_key(&key) {
                let nodes = view.snapshot.fleet.nodes.keys();
                let participant =
                    |node: &String| participant(view, name, node, granted.get(&(name.clone(), node.clone())));
                let participants: Vec<_> = nodes.filter_map(participant).collect();
                let policy = Policy {
                    slots: view.snapshot.options.project(name).upstream_slots.into(),
                    interval: project.schedule.interval(),
                    settings_serial: view.snapshot.revision,
                };
                granted.extend(
                    turns::grant(name, &participants, policy).remove(node).map(|turn| (key.clone(), turn)),
                );
            }
            turns.extend(granted.get(&key).map(|turn| (name.clone(), turn.clone())));
        }
        turns
    }
}

fn participant(view: &View, project: &str, name: &str, granted: Option<&Turn>) -> Option<Participant> {
    let (snapshot, report) = (&view.snapshot, view.project(name, project)?);
    let report_age = view.report_age_secs(name).filter(|age| *age < REPORT_TIMEOUT_SECS)?;

    let mut this = Participant {
        name: name.into(),
        selection: snapshot.hosted.get(name)?.get(project)?.clone(),
        urls: None,
        details: view.details(name, project)?.clone(),
        age_secs: view.copy_age_secs(name, project).filter(|_| report.revision.is_some()),
        is_trusted: snapshot.options.is_trusted(name),
    };
    let check = view.confirmed_check(name, project);
    this.details.checked_serial = check.map(|(serial, _)| serial);
    this.age_secs = check.map(|(_, age)| age).or(this.age_secs);

    let request = snapshot.last_request(name, project, SyncKind::Normal);
    // The others must not wait for a request from an edge that is switched off or under maintenance.
    let is_expected = report_age < REPORT_INTERVAL_SECS
        && !matches!(view.node_state(name), NodeState::Offline | NodeState::Drained);
    if let Some(turn) = granted {
        (this.details.waiting, this.details.turn) = (None, Some(turn.clone()));
    } else if is_expected
        && this.details.turn.is_none()
        && this.details.waiting.is_none()
        && request != report.completed_request
    {
        // The edge is about to ask. Counting it now makes the order independent of the order of the reports.
        this.details.waiting = Some(Ticket {
            request: Some(request),
            needs_upstream: snapshot.last_request(name, project, SyncKind::Full) > report.completed_request,
            ..Ticket::default()
        });
    }

    let node = snapshot.fleet.nodes.get(name)?;
    let is_usable = matches!(view.node_state(name), NodeState::Online | NodeState::Unknown)
        && view.copy_state(name, project) != CopyState::Corrupt
        && snapshot.options.may_supply(name, project)
        && (node.rsync_port != 0 || snapshot.fleet.projects[project].apt.is_some());
    this.urls = is_usable.then(|| Sibling::new(name, node, project));
    Some(this)
}
