//! Shows this node's scrub and GC among the scheduled jobs.

use crate::state::NodeState;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use stead_event::Timestamp;
use stead_module::jobs::{Job, describe};

/// The entry that a worker keeps up to date.
pub(crate) struct Listed<'a>(&'a NodeState, Arc<Mutex<Job>>);

impl<'a> Listed<'a> {
    pub fn new(node: &'a NodeState, kind: &str) -> Self {
        let job = Arc::new(Mutex::new(Job::default()));
        job.lock().kind = kind.into();
        let (shared, id, raft) = (
            job.clone(),
            node.read.node.clone(),
            node.running.as_ref().map(|running| Arc::downgrade(&running.raft)),
        );
        node.registry.add_jobs(crate::CORE, move || {
            let (mut job, raft) = (shared.lock().clone(), raft.as_ref().and_then(std::sync::Weak::upgrade));
            // Names need not be unique.
            let name = raft.map(|raft| raft.display_name(&id)).filter(|name| name != id.short());
            job.name = name.map_or_else(|| id.short().to_owned(), |name| format!("{name} ({})", id.short()));
            Ok(vec![job])
        });
        Self(node, job)
    }

    /// Records the schedule, which is off if `every_hours` is 0. The job runs if no time is `left`.
    pub fn update(&self, every_hours: u64, last_run: Option<Timestamp>, left: Duration) {
        let mut job = self.1.lock();
        if job.last_run != last_run {
            job.error = None;
        }
        (job.last_run, job.running) = (last_run, left.is_zero());
        (job.schedule, job.next_run) = match every_hours {
            0 => ("off".into(), None),
            hours => (
                describe(hours * 3600, &Default::default()),
                Some(crate::due::after(self.0.read.now(), left)),
            ),
        };
    }

    pub fn fail(&self, error: &impl ToString, retry: Duration) {
        let mut job = self.1.lock();
        (job.error, job.running) = (Some(error.to_string()), false);
        job.next_run = Some(crate::due::after(self.0.read.now(), retry));
    }
}
