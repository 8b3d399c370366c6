//! Members that sleep.
//!
//! Owns: that a member sleeps, which is in the membership. Promises: whoever leads decides about one after the other, by
//! [`rules::may_rest`]; nothing is promised on who sleeps, and its copies are not made elsewhere. All that sleep are called
//! when a member is away or drains, or when the rule would not let them any more. Never: puts a machine to sleep, or wakes
//! one; who is asked for it does.

use super::NodeStatus;
use super::health::is_up;
use crate::copies::CopyProgress;
use crate::mesh::Ask;
use crate::types::Member;
use crate::{ClusterError, RaftLog};
use futures::future::BoxFuture;
use openraft::ChangeMembers;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use stead_event::NodeId;
use stead_log::Log;
use stead_placement::survive::Now;
use stead_placement::{rules, votes};
use tokio::time::Instant;

/// How long whoever leads may take to decide.
const DECIDE: Duration = Duration::from_secs(30);
/// Whoever has only begun to lead has not yet heard of everybody.
const HEARD: Duration = Duration::from_secs(10);
/// How often those that sleep are called until they come.
const AGAIN: Duration = Duration::from_secs(30);

/// Wakes the machines with these network cards.
pub type Call = Box<dyn Fn(Vec<String>) -> BoxFuture<'static, ()> + Send + Sync>;

/// What a node keeps about sleeping.
#[derive(Default)]
pub(crate) struct Rest {
    /// Whether it was allowed to sleep, and has not woken since.
    goes: AtomicBool,
    /// Blocks and appends that others brought or wanted.
    pub served: AtomicU64,
    call: OnceLock<Call>,
    /// Since when those that sleep are called, and when they were last.
    called: Mutex<Option<(Instant, Instant)>>,
    /// When it was last looked whether those that sleep may go on, and whether they may.
    borne: Mutex<Option<(Instant, bool)>>,
}

impl RaftLog {
    /// Says how machines are woken.
    pub fn on_call(&self, call: Call) {
        let _ = self.rest.call.set(call);
    }

    /// How often others have used this node since its start.
    pub fn served(&self) -> u64 {
        self.rest.served.load(Ordering::Relaxed)
    }

    /// Asks to be allowed to sleep, after another leads. Once it is, the machine may be put to sleep;
    /// [`Self::is_awake`] ends it.
    ///
    /// # Errors
    /// [`ClusterError::Refused`] where something that is promised needs this node.
    pub async fn lie_down(&self) -> Result<(), ClusterError> {
        if self.alone() {
            return Err(ClusterError::Refused("there is no other node".into()));
        }
        self.owes_nothing()?;
        if self.leads() {
            // Else it would give the lead away for nothing, again and again.
            self.voters_without(&self.node).await?;
            self.step_down().await?;
        }
        self.rest.goes.store(true, Ordering::SeqCst);
        let asked = self
            .ask_leader(&Ask::Sleep(true), "let a node sleep", DECIDE)
            .await;
        let allowed = asked.and_then(|_| self.owes_nothing());
        allowed.inspect_err(|_| self.is_awake())
    }

    /// An error where others have not yet all the copies that this node makes for them: a writer may have been answered when
    /// this node alone had its blocks, and nobody fetches anything from one that sleeps.
    fn owes_nothing(&self) -> Result<(), ClusterError> {
        let mut others = self.resting();
        others.extend(self.out());
        match self.lanes.are_idle() && self.owed.is_settled(&others) {
            true => Ok(()),
            false => Err(ClusterError::Refused(
                "others have not yet all the copies that this node makes for them".into(),
            )),
        }
    }

    /// This node is awake again, or did not fall asleep; the others hear of it soon.
    pub fn is_awake(&self) {
        self.rest.goes.store(false, Ordering::SeqCst);
    }

    /// Says that this node is awake, where the membership says that it sleeps.
    pub(super) async fn say_awake(&self) -> Result<(), ClusterError> {
        if self.rest.goes.load(Ordering::SeqCst) || !self.sleepers().contains_key(&self.node) {
            return Ok(());
        }
        if self.leads() {
            return self.wakes_here(&self.node).await;
        }
        self.ask_leader(&Ask::Sleep(false), "hear that a node is awake", DECIDE)
            .await
            .map(drop)
    }

    /// Members that sleep, with their network cards.
    pub(crate) fn sleepers(&self) -> BTreeMap<NodeId, Vec<String>> {
        let members = self.members().into_iter();
        members
            .filter(|(_, member)| member.asleep)
            .map(|(_, member)| (NodeId(member.name), member.facts.start.cards))
            .collect()
    }

    /// Members that sleep and of which nothing is needed: not those that are to go.
    pub(crate) fn resting(&self) -> BTreeSet<NodeId> {
        let members = self.members().into_iter();
        members
            .filter(|(_, member)| member.asleep && !member.draining)
            .map(|(_, member)| NodeId(member.name))
            .collect()
    }

    pub(crate) async fn wakes_here(&self, node: &NodeId) -> Result<(), ClusterError> {
        let _one = self.admitting.lock().await;
        self.set_member(node, |member| member.asleep, |member| member.asleep = false)
            .await
    }

    /// Whoever leads lets another member sleep, or says why not.
    pub(crate) async fn sleeps_here(&self, node: &NodeId) -> Result<(), ClusterError> {
        let _one = self.admitting.lock().await;
        let voters = self.voters_without(node).await?;
        if voters != self.voters() {
            self.change(ChangeMembers::ReplaceAllVoters(voters)).await?;
        }
        self.set_member(node, |member| !member.asleep, |member| member.asleep = true)
            .await
    }

    /// Who votes while a member sleeps, where it may; else why not.
    async fn voters_without(&self, node: &NodeId) -> Result<BTreeSet<u64>, ClusterError> {
        let (nodes, copies) = tokio::join!(self.nodes(), self.copies());
        let refused = |why: &str| ClusterError::Refused(why.to_owned());
        let own = nodes.iter().find(|other| other.node == *node);
        let own = own.ok_or_else(|| refused("it is not a member"))?;
        if own.facts.start.cards.is_empty() {
            return Err(refused("nobody could wake it: no network card of it is known"));
        }
        let own = own.number;
        let voters = self.voters();
        let others = match voters.contains(&own) {
            false => voters.clone(),
            true => votes::better(&voters, |voter| *voter == own, &self.spare(&voters))
                .filter(|wanted| !wanted.contains(&own))
                .ok_or_else(|| refused("it votes, and no other member could"))?,
        };
        self.bears(node, &others, (&nodes, &copies))
            .await
            .map_err(refused)?;
        Ok(others)
    }

    /// Whether a member may sleep while these vote; else why not.
    async fn bears(
        &self,
        node: &NodeId,
        voters: &BTreeSet<u64>,
        (nodes, copies): (&[NodeStatus], &BTreeMap<NodeId, CopyProgress>),
    ) -> Result<(), &'static str> {
        let is_away = |node: &NodeStatus| !node.asleep && !node.out && node.up != Some(true);
        if nodes.iter().any(|node| is_away(node) || node.draining) {
            return Err("another member is away, or drains");
        }
        let is_level = |node: &NodeStatus| {
            let own = copies.get(&node.node);
            own.is_some_and(|own| own.missing == 0 && rules::is_level_at(own.level_at, node.described_at))
        };
        let holds = |node: &NodeStatus| !node.witness && !node.out && !node.asleep;
        if nodes.iter().any(|node| holds(node) && !is_level(node)) {
            return Err("copies are still on their way");
        }
        let sleeps = |member: &Member| member.asleep || member.name == node.0;
        match self.is_enough_without(&self.members(), voters, sleeps).await {
            true => Ok(()),
            false => Err("fewer nodes could be lost while it sleeps"),
        }
    }

    /// Whether what is promised still bears that these members sleep: one may have gone since, or blocks are to have other
    /// copies.
    async fn bears_sleepers(&self, members: &[(u64, Member)]) -> bool {
        let last = *self.rest.borne.lock();
        if let Some((at, borne)) = last
            && at.elapsed() < HEARD
        {
            return borne;
        }
        let sleeps = |member: &Member| member.asleep;
        let borne = self.is_enough_without(members, &self.voters(), sleeps).await;
        *self.rest.borne.lock() = Some((Instant::now(), borne));
        borne
    }

    /// Whether what is promised is kept while some members sleep and the others have what they should.
    async fn is_enough_without(
        &self,
        members: &[(u64, Member)],
        voters: &BTreeSet<u64>,
        sleeps: impl Fn(&Member) -> bool,
    ) -> bool {
        let sets = self.copy_sets().await;
        let belief = self.belief();
        let named = |keep: &dyn Fn(&(u64, Member)) -> bool| -> BTreeSet<stead_placement::NodeId> {
            let kept = members.iter().filter(|member| keep(member));
            kept.map(|(_, member)| member.name.as_str().into()).collect()
        };
        let now = Now {
            map: belief.placement.map(),
            sets: &sets,
            voters: &[named(&|(number, _)| voters.contains(number))],
            up: &named(&|(_, member)| !member.out),
            level: &named(&|(_, member)| !member.out && !member.witness),
        };
        rules::may_rest(&now, &named(&|(_, member)| sleeps(member)))
    }

    /// Calls those that sleep, while this node leads and a member is away or drains, or too little is left without them. Who
    /// does not come for `patience` counts as away itself.
    pub(super) async fn rouse(&self, led_for: Duration, patience: Duration) {
        let sleepers = self.sleepers();
        let health: BTreeMap<u64, bool> = self.health().iter().map(|h| (h.number, is_up(h))).collect();
        let is_up = |number: &u64| health.get(number).copied().unwrap_or(false);
        let is_needed = |(number, member): &(u64, Member)| {
            member.draining || !member.asleep && !member.out && !is_up(number)
        };
        let members = self.members();
        if sleepers.is_empty()
            || led_for < HEARD
            || !members.iter().any(is_needed) && self.bears_sleepers(&members).await
        {
            *self.rest.called.lock() = None;
            return;
        }
        let now = Instant::now();
        let (since, last) = self.rest.called.lock().unwrap_or((now, now - AGAIN));
        if now.duration_since(last) < AGAIN {
            return;
        }
        *self.rest.called.lock() = Some((since, now));
        tracing::info!(nodes = sleepers.len(), "nodes that sleep are needed, and woken");
        self.call(sleepers.into_values().flatten().collect()).await;
        if now.duration_since(since) < patience {
            return;
        }
        for (number, member) in members
            .into_iter()
            .filter(|(number, member)| member.asleep && !is_up(number))
        {
            tracing::warn!(
                number,
                node = member.label,
                "it was called and does not come: it is away"
            );
            if let Err(error) = self.wakes_here(&NodeId(member.name)).await {
                tracing::warn!(%error, "it could not be noted who is away");
            }
        }
    }

    /// Wakes the machines with these network cards.
    pub(crate) async fn call(&self, cards: Vec<String>) {
        if let Some(call) = self.rest.call.get().filter(|_| !cards.is_empty()) {
            call(cards).await;
        }
    }
}
