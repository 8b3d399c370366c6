//! Validates a module's events and appends them atomically.

use super::blocks::Staged;
use super::{EventKind, FEATURE, Reader, Schema, State, StateError, feature};
use crate::{Host, Manifest};
use futures::future::BoxFuture;
use ipld_core::ipld::Ipld;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use stead_auth::Caller;
use stead_block::Written;
use stead_event::body::Envelope;
use stead_event::{Position, Tenant};
use stead_log::{Append, Appended, Draft, LogError, Precondition};
use stead_objects::{ObjectError, check_log_quota};
use stead_runtime::TaskKind;

const MAX_SUBJECT_BYTES: usize = 1024;
const MAX_EVENTS: usize = 1000;
/// Limit on the events and expected revisions of one transaction, as JSON.
const MAX_BYTES: usize = 256 << 10;
/// Keeps every event well within the recursion limits of the log and Raft decoders.
const MAX_DEPTH: usize = 16;
/// Members report their features a few seconds after they start.
const REPORT_TIMEOUT: Duration = Duration::from_secs(5);
const REPORT_POLL: Duration = Duration::from_millis(100);
/// An append with an unknown outcome may still commit, so its blocks stay pinned at least this long.
const UNKNOWN_OUTCOME_GRACE: Duration = Duration::from_secs(120);

/// Events, blocks and preconditions that commit together or not at all.
///
/// Limits: 1,000 events and 256 KiB of JSON per transaction, 1,024 bytes per subject, and 16 levels of nesting per
/// payload. Events are permanent plain text, so store bulk or private data in blocks.
#[must_use = "nothing is written until the transaction commits"]
pub struct Transaction {
    pub(super) state: State,
    pub(super) blocks: Staged,
    caller: Caller,
    events: Vec<Envelope>,
    expect: BTreeSet<(String, Position)>,
    require: Vec<Precondition>,
    attached: Vec<Draft>,
    pins: Vec<Arc<Written>>,
}

impl Transaction {
    pub(super) fn new(state: State, caller: Caller) -> Self {
        Self {
            state,
            caller,
            blocks: Staged::default(),
            events: Vec::new(),
            expect: BTreeSet::new(),
            require: Vec::new(),
            attached: Vec::new(),
            pins: Vec::new(),
        }
    }

    /// Requires a subject to have this revision before the transaction. 0 means that it does not exist.
    pub fn expect(&mut self, subject: &str, revision: Position) {
        self.expect.insert((subject.to_owned(), revision));
    }

    /// Requires a core precondition, such as a held lock or the leader's term.
    pub fn require(&mut self, precondition: Precondition) {
        self.require.push(precondition);
    }

    /// Adds [another transaction's events](Self::into_events), which precede this one's.
    pub fn attach(&mut self, events: impl IntoIterator<Item = Draft>) {
        self.attached.extend(events);
    }

    /// Keeps blocks that the caller has stored pinned for as long as the transaction may commit.
    pub fn keep_pinned(&mut self, blocks: &Arc<Written>) {
        self.pins.push(blocks.clone());
    }

    /// Adds an event. It may link only to blocks that this transaction has stored or [reused](Self::reuse).
    pub fn append<E: EventKind>(&mut self, subject: &str, event: &E) -> Result<(), StateError> {
        // Unlike `to_ipld`, the CBOR encoder accepts unit values such as a JSON null.
        let encoded = serde_ipld_dagcbor::to_vec(event).map_err(StateError::invalid)?;
        let decode = |data| ipld_core::serde::from_ipld::<E>(data).map(drop).map_err(StateError::invalid);
        self.append_encoded(subject, (E::KIND, E::DELETES), &encoded, decode)
    }

    fn append_encoded(
        &mut self,
        subject: &str,
        (kind, deletes): (&str, bool),
        encoded: &[u8],
        decode: fn(Ipld) -> Result<(), StateError>,
    ) -> Result<(), StateError> {
        let host = &self.state.host;
        let mut manifests = host.registry().manifests().iter();
        let manifest = manifests.find(|manifest| manifest.name == host.name());
        let mut schemas = manifest.into_iter().flat_map(Manifest::declared::<Schema>);
        if !schemas.any(|schema| schema.kinds().any(|own| own == kind)) {
            return Err(StateError::Invalid(format!(
                "module {} does not declare the event kind {kind}",
                host.name()
            )));
        }
        let data: Ipld = serde_ipld_dagcbor::from_slice(encoded).map_err(StateError::invalid)?;
        check_limit("bytes in a subject", subject.len(), MAX_SUBJECT_BYTES)?;
        check_limit("events in a transaction", self.events.len() + 1, MAX_EVENTS)?;
        check_limit("levels of nesting in an event", depth(&data), MAX_DEPTH)?;
        // A payload that does not decode would fail the fold on every member.
        decode(data.clone())?;
        let mut links = Vec::new();
        data.references(&mut links);
        self.blocks.require_protected(&links)?;
        self.events.push(Envelope {
            data,
            deletes,
            expect: Vec::new(),
            kind: kind.to_owned(),
            subject: subject.to_owned(),
            via: self.caller.via.clone(),
        });
        Ok(())
    }

    /// Returns the position of the last event once the change is durable on a quorum and visible on this node.
    ///
    /// After [`StateError::Log`], [`StateError::Unavailable`] or cancellation, the change may still have committed.
    pub async fn commit(self) -> Result<Position, StateError> {
        Ok(self.commit_and_read().await?.0)
    }

    /// Like [`Self::commit`], and also returns tables that include the change.
    pub async fn commit_and_read(self) -> Result<(Position, Reader), StateError> {
        self.finish().await
    }

    fn finish(mut self) -> BoxFuture<'static, Result<(Position, Reader), StateError>> {
        Box::pin(async move {
            if self.blocks.interrupted {
                return Err(StateError::invalid("a block write of this transaction failed or was cancelled"));
            }
            let kinds = self.kinds();
            let append = self.take_append()?;
            admit(&self.state, &append, &kinds).await?;
            if let Some(writer) = self.blocks.writer {
                self.pins.push(Arc::new(writer.finish().await?));
            }
            commit(&self.state, append, self.pins).await
        })
    }

    /// Whether it has only its own events and their expected revisions.
    pub(super) fn is_plain(&self) -> bool {
        let has_blocks =
            self.blocks.interrupted || self.blocks.writer.is_some() || !self.blocks.inline.is_empty();
        !has_blocks && self.pins.is_empty() && self.require.is_empty() && self.attached.is_empty()
    }

    /// The subjects that it changes, and those whose revisions it expects.
    pub(super) fn subjects(&self) -> (Vec<String>, Vec<String>) {
        let changed = self.events.iter().map(|event| event.subject.clone());
        let expected = self.expect.iter().map(|(subject, _)| subject.clone());
        (changed.collect(), expected.collect())
    }

    pub(super) fn kinds(&self) -> BTreeSet<String> {
        self.events.iter().map(|event| event.kind.clone()).collect()
    }

    /// Returns the events for another append, such as a batch of objects. Their expected revisions apply to all of it.
    pub async fn into_events(mut self) -> Result<Vec<Draft>, StateError> {
        if !self.blocks.inline.is_empty() || self.blocks.writer.is_some() || !self.require.is_empty() {
            return Err(StateError::invalid(
                "a transaction with blocks or core preconditions must commit by itself",
            ));
        }
        let features = required_features(&self.state, self.state.tenant(&self.caller), &self.kinds())?;
        wait_for_support(&self.state, features).await?;
        Ok(self.take_append()?.events)
    }

    pub(super) fn take_append(&mut self) -> Result<Append, StateError> {
        let first =
            self.events.first_mut().ok_or_else(|| StateError::invalid("the transaction has no events"))?;
        first.expect.extend(std::mem::take(&mut self.expect));
        let json = serde_json::to_vec(&self.events).map_err(StateError::invalid)?;
        check_limit("bytes of events in a transaction", json.len(), MAX_BYTES)?;
        let (host, mut events) = (&self.state.host, std::mem::take(&mut self.attached));
        for envelope in self.events.drain(..) {
            events.push(Draft {
                actor: self.caller.identity.principal.clone(),
                at: host.context().now(),
                body: envelope.into_ext(host.name()).map_err(StateError::invalid)?.into(),
                cause: None,
                id: host.context().event_id(),
            });
        }
        let append = Append {
            node: None,
            tenant: self.state.tenant(&self.caller).clone(),
            require: std::mem::take(&mut self.require),
            events,
            blocks: std::mem::take(&mut self.blocks.inline),
        };
        append.check().map_err(StateError::invalid)?;
        Ok(append)
    }
}

/// Kinds that the log already contains need no new report, so a member that drops a module does not block writes.
fn required_features(
    state: &State,
    tenant: &Tenant,
    kinds: &BTreeSet<String>,
) -> Result<BTreeSet<String>, StateError> {
    let tables = state.host.context().views.module(state.host.name(), tenant)?;
    let new = kinds.iter().filter(|kind| !tables.has_kind(kind));
    let features = new.map(|kind| feature(state.host.name(), kind));
    Ok(features.chain([FEATURE.to_owned()]).collect())
}

/// Checks that every member supports these event kinds, and that the tenant's quota allows the append.
pub(super) async fn admit(
    state: &State,
    append: &Append,
    kinds: &BTreeSet<String>,
) -> Result<(), StateError> {
    wait_for_support(state, required_features(state, &append.tenant, kinds)?).await?;
    check_log_quota(state.host.context(), append).map_err(|error| match error {
        ObjectError::Rebuilding => StateError::Rebuilding,
        error if error.is_quota_exceeded() => StateError::invalid(error),
        error => StateError::Unavailable(error.to_string()),
    })
}

/// Commits an [admitted](admit) append. Returns its last position, and tables that include it.
pub(super) async fn commit(
    state: &State,
    append: Append,
    pins: Vec<Arc<Written>>,
) -> Result<(Position, Reader), StateError> {
    let (context, tenant) = (state.host.context(), append.tenant.clone());
    let appended = match pins.is_empty() {
        true => context.log().append(append).await,
        false => append_pinned(&state.host, append, pins).await,
    };
    // Callers retry a conflict, and a closed log would reject them forever.
    let is_closed = || context.views.of(&tenant).names()?.is_closed();
    if matches!(appended, Err(LogError::Rejected(_))) && is_closed().unwrap_or(false) {
        return Err(StateError::Unavailable(format!("tenant {tenant} was deleted")));
    }
    let appended = appended?;
    context.metrics.appended(appended.last + 1 - appended.first);
    // Reports a fold that failed on these events.
    Ok((appended.last, context.views.module(state.host.name(), &tenant)?))
}

/// A separate task keeps the blocks pinned until the outcome is known, even if the caller is cancelled.
async fn append_pinned(host: &Host, append: Append, pins: Vec<Arc<Written>>) -> Result<Appended, LogError> {
    let (tasks, log, host) = (&host.context().tasks, host.context().log().clone(), host.clone());
    let task = tasks.spawn(TaskKind::Connection, "module-commit", async move {
        let result = log.append(append).await;
        if matches!(result, Err(LogError::Unavailable(_))) {
            host.spawn("module-pins", async move {
                tokio::time::sleep(UNKNOWN_OUTCOME_GRACE).await;
                // Without a quorum, the outcome stays open.
                while log.caught_up().await.is_err() {
                    tokio::time::sleep(UNKNOWN_OUTCOME_GRACE).await;
                }
                drop(pins);
            });
        }
        result
    });
    task.await.map_err(|error| LogError::Unavailable(error.to_string()))?
}

pub(super) async fn wait_for_support(state: &State, features: BTreeSet<String>) -> Result<(), StateError> {
    let started = state.host.context().clock.instant();
    for feature in features {
        while let Some((id, name)) = state.host.cluster().members_lacking(&feature).pop() {
            if started.elapsed() >= REPORT_TIMEOUT {
                return Err(StateError::Unsupported(format!(
                    "node {name} ({}) has not reported support for {feature}",
                    id.short()
                )));
            }
            tokio::time::sleep(REPORT_POLL).await;
        }
    }
    Ok(())
}

fn check_limit(unit: &str, actual: usize, limit: usize) -> Result<(), StateError> {
    match actual <= limit {
        true => Ok(()),
        false => Err(StateError::Invalid(format!("{actual} {unit} exceed the limit of {limit}"))),
    }
}

fn depth(data: &Ipld) -> usize {
    match data {
        Ipld::List(items) => 1 + items.iter().map(depth).max().unwrap_or(0),
        Ipld::Map(fields) => 1 + fields.values().map(depth).max().unwrap_or(0),
        _ => 0,
    }
}
