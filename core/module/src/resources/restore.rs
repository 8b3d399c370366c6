//! Copies resources from a backup into the running cluster.
//!
//! A kind first copies its blocks and stages its events. One append then commits everything that was staged, so a damaged
//! backup or an interruption leaves only garbage.

use super::{Item, Kind, Result, Scope, View, name_taken, not_found};
use crate::api::{Progress, wire};
use crate::state::{StateError, Transaction};
use crate::{Failure, codes};
use futures::future::BoxFuture;
use parking_lot::Mutex;
use std::collections::HashSet;
use stead_auth::directory::TenantRow;
use stead_block::{Block, Written, ipld};
use stead_event::{Cid, cids};
use stead_log::Draft;

/// One tenant of a backup, and the state of its restore.
pub struct Restore {
    backup: View,
    progress: Progress,
    staged: Mutex<Staged>,
    report: Mutex<Report>,
}

#[derive(Default)]
struct Staged {
    names: Vec<String>,
    events: Vec<Draft>,
    pins: Vec<Written>,
    afterwards: Vec<BoxFuture<'static, Result>>,
}

#[derive(Default)]
struct Report {
    bytes: u64,
    restored: Vec<String>,
    notes: Vec<String>,
}

/// A step of a traversal that writes children before their parent, because GC follows the links of pinned blocks.
enum Step {
    Read(Cid),
    Write(Block),
}

impl Restore {
    /// Starts a restore from a view of a backup.
    pub fn new(backup: View, progress: Progress) -> Self {
        Self { backup, progress, staged: Mutex::default(), report: Mutex::default() }
    }

    /// The backup, as the module of `scope` sees it.
    pub fn view(&self, scope: &Scope) -> View {
        self.backup.of_module(scope.host.name())
    }

    /// Reads a block of the backup and checks its hash. Blocking.
    pub fn read(backup: &View, cid: Cid) -> Result<Block> {
        match backup.context.store.read_local(&cid) {
            Ok(bytes) if cids::verify(&cid, &bytes) => Ok(Block { cid, bytes }),
            Err(error) if error.is_unavailable() => Err(StateError::from(error).into()),
            _ => {
                let failure = Failure::new(
                    codes::BACKUP_DAMAGED,
                    format!("block {cid} of the backup is missing or damaged"),
                );
                Err(failure
                    .next("run `stead backup verify`, and choose an intact snapshot with --snapshot")
                    .into())
            }
        }
    }

    /// Copies trees of blocks, which stay pinned until the commit.
    pub fn copy<'a>(&'a self, scope: &'a Scope, roots: Vec<Cid>) -> BoxFuture<'a, Result> {
        Box::pin(async move {
            let (mut writer, mut expanded) = (scope.host.context().store.writer(), HashSet::new());
            let mut stack = Vec::from_iter(roots.into_iter().map(Step::Read));
            while let Some(step) = stack.pop() {
                match step {
                    Step::Read(cid) if cid.codec() == cids::RAW || expanded.insert(cid) => {
                        let backup = self.backup.clone();
                        let block = stead_runtime::blocking(move || Self::read(&backup, cid)).await?;
                        let links = ipld::links(&cid, &block.bytes).map_err(StateError::from)?;
                        self.count(block.bytes.len() as u64);
                        stack.push(Step::Write(block));
                        stack.extend(links.into_iter().rev().map(Step::Read));
                    }
                    Step::Read(_) => {}
                    Step::Write(block) => writer.write(block).await.map_err(StateError::from)?,
                }
            }
            let pins = writer.finish().await.map_err(StateError::from)?;
            self.staged.lock().pins.push(pins);
            Ok(())
        })
    }

    /// Adds to the progress.
    pub fn count(&self, bytes: u64) {
        let mut report = self.report.lock();
        report.bytes += bytes;
        (self.progress)(wire::Progress { done: report.bytes, total: 0 });
    }

    /// Adds a transaction's events to the commit.
    pub fn stage(&self, transaction: Transaction) -> BoxFuture<'_, Result> {
        Box::pin(async move {
            let events = transaction.into_events().await?;
            self.staged.lock().events.extend(events);
            Ok(())
        })
    }

    /// Takes the staged events, for a kind that commits them with a transaction of its own.
    pub fn take_events(&self) -> Vec<Draft> {
        std::mem::take(&mut self.staged.lock().events)
    }

    /// Adds work that needs the committed resource.
    pub fn after_commit(&self, work: BoxFuture<'static, Result>) {
        self.staged.lock().afterwards.push(work);
    }

    /// Tells the user about a difference from the original.
    pub fn note(&self, text: String) {
        let notes = &mut self.report.lock().notes;
        if !notes.contains(&text) {
            notes.push(text);
        }
    }

    /// Pairs the canonical ids in the backup with those that the same users have now, where they differ.
    pub fn changed_ids(&self, scope: &Scope) -> Result<Vec<(String, String)>> {
        let (then, now, tenant) =
            (self.backup.directory()?, scope.view().directory()?, &self.backup.context.tenant);
        let owners =
            then.get::<TenantRow>(tenant.as_str())?.zip(now.get::<TenantRow>(scope.tenant().as_str())?);
        let mut ids = Vec::from_iter(owners.map(|(old, new)| (old.owner, new.owner)));
        for old in then.accounts(tenant)? {
            // A deleted user's data must not pass to a new user of the same name.
            if now.of_tenant::<stead_auth::directory::Account>(scope.tenant(), &old.id)?.is_none() {
                ids.extend(now.account_named(scope.tenant(), &old.name)?.map(|new| (old.id, new.id)));
            }
        }
        ids.retain(|(old, new)| old != new);
        Ok(ids)
    }

    /// Looks up an item of the backup.
    pub async fn find(&self, kind: &Kind, name: &str) -> Result<Item> {
        let items = self.backup.list(kind).await?;
        items.iter().find(|item| item.name == name).cloned().ok_or_else(|| {
            let mut others = Vec::from_iter(items.iter().take(20).map(|item| item.name.as_str())).join(", ");
            if items.len() > 20 {
                others += &format!(" and {} more", items.len() - 20);
            }
            let others = if others.is_empty() { others } else { format!(" (it has {others})") };
            not_found(format!("the snapshot has no {}/{name}{others}", kind.name))
                .next("check the name and --tenant, or choose another snapshot with --snapshot")
        })
    }

    /// Copies an item with its parts under a name that is not in use, and stages its events.
    pub fn prepare<'a>(
        &'a self,
        scope: &'a Scope,
        kind: &'a Kind,
        item: &'a Item,
        name: &'a str,
    ) -> BoxFuture<'a, Result> {
        Box::pin(async move {
            if scope.view().find(kind, name).await?.is_some() {
                return Err(name_taken(kind.name, name));
            }
            kind.resource.restore(&scope.of(kind), self, item, name).await?;
            for part in scope.kinds().iter().filter(|part| part.is_part_of(kind.name)) {
                part.resource.restore(&scope.of(part), self, item, name).await?;
            }
            self.record(kind.name, name);
            Ok(())
        })
    }

    /// Lists a resource as restored by the next commit.
    pub fn record(&self, kind: &str, name: &str) {
        self.staged.lock().names.push(format!("{kind}/{name}"));
    }

    /// Commits the staged events.
    pub async fn commit(&self, scope: &Scope) -> Result {
        let staged = std::mem::take(&mut *self.staged.lock());
        if !staged.events.is_empty() {
            scope.commit(Vec::new(), staged.events).await?;
        }
        drop(staged.pins);
        self.report.lock().restored.extend(staged.names);
        futures::future::try_join_all(staged.afterwards).await.map(drop)
    }

    /// The bytes that were copied, the `KIND/NAME` of each restored resource, and the notes.
    pub fn report(&self) -> (u64, Vec<String>, Vec<String>) {
        let report = self.report.lock();
        (report.bytes, report.restored.clone(), report.notes.clone())
    }
}
