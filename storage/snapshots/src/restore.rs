//! Returns a file, a folder or a bucket to an earlier state. `stead restore`, snapshot restores and clones all run here.
//!
//! A restore appends ordinary puts and deletes, a page of keys at a time. Each requires the state that the plan saw, so
//! no concurrent change is overwritten. The plan compares states, so an interrupted restore can simply be repeated.
//! The node keeps nothing between two requests: the client holds the [`Job`], encrypted because it names keys.

pub mod api;
mod apply;
pub mod cli;
mod folders;
mod mistakes;
mod plan;
mod scope;
mod snapshot;
mod timeline;

use crate::service::{Result, Snapshots};
use api::{RestoreChange, RestoreTotals};
use apply::Applied;
use scope::Scope;
use serde::{Deserialize, Serialize};
use stead_event::Position;
use stead_files::{Files, Share};
use stead_module::api::{ApiError, Authorizer};
use stead_module::auth::Caller;
use stead_objects::restore::PROTOCOL;
use stead_objects::{ReadContext, WriteContext};
use timeline::Actor;

/// The keys of one page, which is one append.
const PAGE_KEYS: usize = 500;
/// Lets a small restore finish in one request, and a large one report progress.
const PAGES_PER_REQUEST: usize = 8;

/// Writes come before removals. A removal adds to the history, whose budget could then discard a state that is still needed.
#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
enum Phase {
    /// Takes back the renames of folders.
    Folders,
    /// Writes the earlier states.
    Write,
    /// Removes the newer files early, because a write needs their quota or their name.
    MakeRoom,
    /// Continues the writes after that.
    FinalWrite,
    /// Removes the newer files.
    Remove,
    Done,
}

/// The parameters and the progress of a restore.
#[derive(Serialize, Deserialize)]
struct Job {
    scope: Scope,
    /// The position to return to.
    at: Position,
    /// The only actor whose changes are taken back.
    by: Option<Actor>,
    /// Later changes are left alone.
    planned: Position,
    /// The position before the first write.
    started: Position,
    /// The position after the restore's own renames.
    renamed: Position,
    phase: Phase,
    /// The last finished name in the folder.
    after: Option<String>,
    /// The `after` of [`Phase::FinalWrite`].
    resume: Option<String>,
    has_removals: bool,
    totals: RestoreTotals,
}

impl Job {
    fn new(scope: Scope, at: Position, head: Position) -> Self {
        Self {
            scope,
            at,
            by: None,
            planned: head,
            started: head,
            renamed: head,
            phase: Phase::Folders,
            after: None,
            resume: None,
            has_removals: false,
            totals: RestoreTotals::default(),
        }
    }

    /// `label` ties the cursor to its caller and request.
    fn seal(&self, context: &ReadContext, label: &str) -> Result<String> {
        let text = serde_json::to_string(self).map_err(|error| ApiError::internal(error.to_string()))?;
        Ok(context.secrets.seal(label, &text, &context.rng))
    }

    fn unseal(context: &ReadContext, label: &str, cursor: &str) -> Result<Self> {
        let text = context.secrets.unseal(label, cursor).ok();
        text.and_then(|text| serde_json::from_str(&text).ok()).ok_or_else(|| {
            ApiError::invalid("the cursor does not belong to this restore").next("start the restore again")
        })
    }
}

#[derive(Clone, Copy)]
enum Mode<'a> {
    /// Authorizes each key, and continues after one that fails.
    Path { may: &'a Authorizer, is_preview: bool, allows_gaps: bool },
    /// Makes a whole bucket equal to the named snapshot, or fails.
    Snapshot(&'a str),
}

/// The part of a restore that one request does.
struct Restore<'a> {
    service: &'a Snapshots,
    caller: Caller,
    source: &'a str,
    target: &'a str,
    mode: Mode<'a>,
    job: Job,
    changes: Vec<RestoreChange>,
    /// The first key that was restored with unreadable blocks.
    unreadable: Option<String>,
}

impl<'a> Restore<'a> {
    fn new(
        service: &'a Snapshots,
        caller: &Caller,
        (source, target): (&'a str, &'a str),
        mode: Mode<'a>,
        job: Job,
    ) -> Self {
        let mut caller = caller.clone();
        caller.via.protocol = PROTOCOL.to_owned();
        Self { service, caller, source, target, mode, job, changes: Vec::new(), unreadable: None }
    }

    fn context(&self) -> &'a WriteContext {
        self.service.host.context()
    }

    fn is_preview(&self) -> bool {
        matches!(self.mode, Mode::Path { is_preview: true, .. })
    }

    fn share(&self, bucket: &str) -> Result<Share> {
        Ok(self.service.share(&self.caller, bucket)?.with_history())
    }

    /// Commits the writes that file protocols have received, so that the plan sees them and an undo returns them.
    async fn flush(service: &Snapshots, bucket: &str) {
        if let Some(files) = service.host.registry().service::<Files>() {
            files.flush(Some(bucket)).await;
        }
    }

    async fn run(&mut self) -> Result<()> {
        if self.job.phase == Phase::Folders {
            self.rename_folders_back().await?;
            self.job.renamed = self.context().views.names()?.position()?;
            self.job.phase = Phase::Write;
        }

        for _ in 0..PAGES_PER_REQUEST {
            if self.job.phase == Phase::Done || self.changes.len() >= PAGE_KEYS {
                break;
            }
            self.restore_page().await?;
        }
        Ok(())
    }

    async fn restore_page(&mut self) -> Result<()> {
        let mut page = tokio::task::block_in_place(|| self.plan_page())?;
        let applied = if self.is_preview() { Ok(Applied::All) } else { self.apply(&mut page.steps).await };

        // A page that failed may have committed some of its steps.
        let is_complete = matches!(applied, Ok(Applied::All));
        for step in page.steps.into_iter().filter(|step| is_complete || step.is_committed) {
            self.record(step.change);
        }

        let is_preview = self.is_preview();
        let job = &mut self.job;
        if applied? == Applied::NeedsRoom {
            job.resume = job.after.take();
            job.phase = Phase::MakeRoom;
            return Ok(());
        }

        job.has_removals |= page.has_removals;
        job.after = page.next;
        if job.after.is_none() {
            job.phase = match job.phase {
                Phase::Write if job.has_removals && !is_preview => Phase::Remove,
                Phase::MakeRoom => Phase::FinalWrite,
                _ => Phase::Done,
            };
            job.after = job.resume.take();
        }
        Ok(())
    }

    fn record(&mut self, change: RestoreChange) {
        self.job.totals.count(&change);
        self.changes.push(change);
    }
}
