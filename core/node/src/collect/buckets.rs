//! Discards the history of single buckets: beyond their budget, after their period, and on request.
#![allow(clippy::result_large_err)] // the views' own error type

use super::excess::Excess;
use super::in_use;
use super::selection::Selection;
use crate::state::NodeState;
use crate::{ballast, reclaim};
use std::time::Duration;
use stead_auth::{Caller, Identity};
use stead_client::wire;
use stead_event::{Body, Position, Principal, Tenant, Timestamp, Via};
use stead_module::api::ApiError;
use stead_module::bucket_history::{
    BucketCollected, Discarded, Evicted, Policy, pause_marker, require_support, supports_budgets,
};
use stead_module::resources::Scope;
use stead_module::state::EventKind;
use stead_module::{Failure, Host, codes};
use stead_objects::ObjectError;
use stead_runtime::blocking;
use stead_view::Names;
use tokio::time::Instant;

/// A retention that reaches back before the epoch, so that a collection keeps all history and all trash.
const KEEP_ALL_SECS: u64 = 200 * 365 * 86_400;
/// The pause after a check of the budgets, as a multiple of its duration.
const PAUSE_FACTOR: u32 = 20;

/// A bucket in one snapshot of the views.
pub(super) struct Bucket {
    pub names: Names,
    pub name: String,
    pub id: u64,
    pub policy: Policy,
}

impl Bucket {
    fn read(names: Names, name: String, id: u64) -> Result<Self, ApiError> {
        let policy = Policy::read(&names, &name)?;
        Ok(Self { names, name, id, policy })
    }

    /// The buckets of all tenants.
    pub fn all(node: &NodeState) -> Result<Vec<Self>, ApiError> {
        let mut all = Vec::new();
        for names in node.read.views.names()?.tenants()? {
            for (name, record) in names.buckets()? {
                all.push(Self::read(names.clone(), name, record.id)?);
            }
        }
        Ok(all)
    }

    /// The main tenant names the buckets of others as `TENANT:BUCKET`.
    pub fn find(node: &NodeState, host: &Host, name: &str) -> Result<Option<Self>, ApiError> {
        let qualified = name.split_once(':').filter(|_| host.context().is_main());
        let (tenant, name) = qualified.unwrap_or((host.context().tenant.as_str(), name));
        let mut tenants = node.read.views.names()?.tenants()?.into_iter();
        let Some(names) = tenants.find(|names| names.tenant().as_str() == tenant) else {
            return Ok(None);
        };
        let record = names.bucket(name)?;
        record.map(|record| Self::read(names, name.to_owned(), record.id)).transpose()
    }

    pub async fn before(&self, cutoff: Timestamp) -> Result<Selection, ApiError> {
        let names = self.names.clone();
        let id = self.id;
        Ok(blocking(move || Selection::before(&names, id, cutoff)).await?)
    }

    /// Finds the history that exceeds the bucket's budgets.
    pub async fn excess(self, node: &NodeState) -> Result<(Self, Excess), ApiError> {
        let store = node.read.store.clone();
        blocking(move || Excess::find(&self, &store).map(|excess| (self, excess))).await
    }

    async fn discard(
        &self,
        host: &Host,
        selection: &Selection,
        principal: &Principal,
    ) -> Result<(), ApiError> {
        let Some(event) = selection.event() else {
            return Ok(());
        };
        // A failed check must not keep an operator from freeing a full disk.
        if let Err(error) = self.pin_damage(host).await {
            tracing::warn!(%error, "discarding history without a check for mass changes");
        }
        self.keep_folders_closed(host).await?;
        self.commit(host, event.body(), Discarded { name: self.name.clone() }, principal).await
    }

    /// Creates the pins that are due. The fold of a later discard spares their states.
    async fn pin_damage(&self, host: &Host) -> Result<Option<Position>, ApiError> {
        let host = host.for_tenant(self.names.tenant()).await?;
        Ok(stead_module::pins::pin_damage(&host, &self.name).await?)
    }

    async fn keep_folders_closed(&self, host: &Host) -> Result<(), ApiError> {
        let host = host.for_tenant(self.names.tenant()).await?;
        Ok(stead_objects::Objects::new(host.context().clone()).keep_folders_closed(&self.name).await?)
    }

    async fn evict(&self, host: &Host, excess: Excess) -> Result<(), ApiError> {
        self.keep_folders_closed(host).await?;

        let total = excess.total;
        for event in excess.into_events(self.id) {
            let body = event.into_body().map_err(|error| ApiError::internal(error.to_string()))?;
            self.commit(host, body, Evicted { name: self.name.clone() }, &Principal::node()).await?;
        }
        tracing::debug!(bucket = self.id, total.objects, total.bytes, "discarded history beyond its budget");
        Ok(())
    }

    /// Appends an event of the names view, with the module event that keeps older releases out.
    async fn commit(
        &self,
        host: &Host,
        body: Body,
        gate: impl EventKind,
        principal: &Principal,
    ) -> Result<(), ApiError> {
        let host = host.for_tenant(self.names.tenant()).await?;
        let via = Via { protocol: "gc".into(), ..Via::default() };
        let caller = Caller::new(Identity::local(&principal.0), via);
        let scope = Scope::new(&host, &caller);
        let scope = scope.of(&scope.kind("bucket")?);
        let mut transaction = scope.transaction();
        transaction.attach([scope.draft(body)]);
        transaction.append("/history", &gate)?;
        transaction.commit().await?;
        Ok(())
    }

    /// Whether the budgets that `excess` was measured against still apply.
    fn still_limits(&self, node: &NodeState, excess: &Excess) -> Result<bool, ApiError> {
        let names = node.read.views.names()?.of(self.names.tenant());
        let latest = Policy::read(&names, &self.name)?;
        for budget in &excess.budgets {
            if latest.budget(&names, &self.name, &budget.folder)?.as_ref() != Some(budget) {
                return Ok(false);
            }
        }
        Ok(latest.spared_until() == self.policy.spared_until())
    }
}

/// Selects the history that `stead gc --bucket` discards.
pub(super) async fn select(
    node: &NodeState,
    host: &Host,
    name: &str,
    retention_secs: Option<u64>,
) -> Result<(Bucket, Selection), ApiError> {
    let bucket = Bucket::find(node, host, name)?.ok_or_else(|| ObjectError::NoSuchBucket(name.to_owned()))?;
    let global = super::retention(node)?;
    let configured = bucket.policy.period(&node.read).map_or(global, |own| own.min(global));
    let retention = retention_secs.map_or(configured, Duration::from_secs);
    let selection = bucket.before(node.clock.cutoff(retention)).await?;
    Ok((bucket, selection))
}

/// Discards one bucket's history, and frees the unreferenced blocks on every member.
pub(crate) async fn run_for_bucket(
    node: &NodeState,
    name: &str,
    options: wire::Collect,
    caller: &Caller,
) -> Result<BucketCollected, ApiError> {
    let host = &node.running()?.host;
    host.context().caught_up().await?;
    let (bucket, selection) = select(node, host, name, options.retention_secs).await?;
    require_support(host)?;
    let total = selection.total();
    let mut report = BucketCollected {
        dry_run: options.dry_run,
        objects: total.objects,
        bytes: total.bytes,
        nodes: Vec::new(),
    };
    if options.dry_run {
        return Ok(report);
    }
    ballast::release_if_full(&node.data, &node.read.space);
    bucket.discard(host, &selection, &caller.identity.principal).await?;
    // The sweep can take hours, and must not hold a snapshot of the views.
    drop(bucket);
    let sweep = wire::Collect { retention_secs: Some(KEEP_ALL_SECS), ..options };
    report.nodes = reclaim::on_all_nodes(node, sweep).await?.nodes;
    Ok(report)
}

/// The history that has outlived its bucket's own period.
pub(super) async fn expired(node: &NodeState) -> Result<Vec<(Bucket, Selection)>, ApiError> {
    let mut expired = Vec::new();
    if require_support(&node.running()?.host).is_err() {
        return Ok(expired);
    }
    for bucket in Bucket::all(node)? {
        if let Some(period) = bucket.policy.period(&node.read) {
            let selection = bucket.before(node.clock.cutoff(period)).await?;
            if selection.event().is_some() {
                expired.push((bucket, selection));
            }
        }
    }
    Ok(expired)
}

pub(super) async fn discard_expired(node: &NodeState) -> Result<(), ApiError> {
    for (bucket, selection) in expired(node).await? {
        bucket.discard(&node.running()?.host, &selection, &Principal::node()).await?;
    }
    Ok(())
}

/// Enforces the byte budgets.
#[derive(Default)]
pub(super) struct Budgets {
    /// The log positions before the last complete check. An idle node only compares them.
    checked: Vec<(Tenant, Position)>,
    next_check: Option<Instant>,
}

impl Budgets {
    /// `urgent` means that a write is waiting for space. Otherwise only the leader acts.
    pub async fn enforce(&mut self, node: &NodeState, urgent: bool) -> Result<(), ApiError> {
        let host = &node.running()?.host;
        let started = Instant::now();
        let is_due = host.context().is_leader() && self.next_check.is_none_or(|next| next <= started);
        if !is_due && !urgent {
            return Ok(());
        }
        let views = &node.read.views;
        let positions = Vec::from_iter(
            views.tenants().into_iter().map(|tenant| (tenant.clone(), views.position(&tenant))),
        );
        if positions == self.checked || !supports_budgets(host) {
            return Ok(());
        }
        let result = discard_excess(node, host, urgent).await;
        self.next_check = Some(started + started.elapsed() * PAUSE_FACTOR);
        if result? {
            self.checked = positions;
        }
        Ok(())
    }
}

/// Returns false if the check must be repeated.
async fn discard_excess(node: &NodeState, host: &Host, urgent: bool) -> Result<bool, ApiError> {
    let mut is_complete = true;
    for bucket in Bucket::all(node)? {
        if !bucket.policy.has_budgets() {
            continue;
        }
        let (bucket, mut excess) = bucket.excess(node).await?;
        if excess.total.objects == 0 {
            continue;
        }

        // The budget may have been raised during the measurement, or through another member.
        host.context().caught_up().await?;
        let (in_use, unknown) = in_use::gather(host).await;
        if let Some(error) = unknown {
            // That member may be running a backup that needs the history.
            return Err(Failure::new(codes::UNAVAILABLE, error).into());
        }
        if !bucket.still_limits(node, &excess)? || in_use.trees.contains(&pause_marker()) {
            return Ok(false);
        }

        match bucket.pin_damage(host).await {
            // An attack may be under way that has not yet changed enough files for a pin.
            Ok(Some(suspect)) if !urgent => {
                excess.spare_from(suspect);
                is_complete = false;
            }
            Ok(_) => {}
            Err(error) if urgent => {
                tracing::warn!(%error, "discarding history without a check for mass changes")
            }
            Err(error) => return Err(error),
        }
        bucket.evict(host, excess).await?;
    }
    Ok(is_complete)
}
