//! Finds the history of a bucket that exceeds its budgets. Everything here blocks.
//!
//! Each home, and each folder with a size quota, has a budget for every user who changes files in it. The rest of the
//! bucket has one that its users share. A size that an administrator chose limits the whole bucket instead, and
//! homes have equal shares of it.
#![allow(clippy::result_large_err)] // the views' own error type

use super::buckets::Bucket;
use super::meter::Meter;
use super::ranking::{Ranking, content_id};
use super::selection::Total;
use super::shares::{self, Account, Item};
use std::collections::{BTreeMap, HashMap, HashSet};
use stead_auth::access::HOME_BUCKET;
use stead_block::BlockStore;
use stead_block::extents::is_tree;
use stead_event::Position;
use stead_module::api::ApiError;
use stead_module::bucket_history::Budget;
use stead_view::names::{Evict, PastFile, live_roots, past_files};

/// All users of a folder together may keep this multiple of its budget, however many they are.
const BUDGETS_PER_FOLDER: u64 = 3;
/// The most states that one check evicts. The next check finds the rest.
const MAX_STATES: usize = 100_000;
/// The approximate size limit of an event, and the bytes that a state takes in addition to its location.
const EVENT_BYTES: usize = 32 << 10;
const STATE_BYTES: usize = 16;

/// The states to evict.
#[derive(Default)]
pub(super) struct Excess {
    pub total: Total,
    /// The budgets that they exceed.
    pub budgets: Vec<Budget>,
    /// The size, location, position and end of each.
    states: Vec<(u64, String, Position, Position)>,
}

impl Excess {
    pub fn find(bucket: &Bucket, store: &BlockStore) -> Result<Self, ApiError> {
        let suspects = suspects(bucket)?;
        let mut excess = Self::default();
        if suspects.is_empty() {
            return Ok(excess);
        }

        let mut rankings = rank(bucket, &suspects)?;
        let mut accounts = Vec::new();
        let mut folders = Vec::new();
        let chosen_size = bucket.policy.chosen_size();
        for budget in suspects.values() {
            let ranking = rankings.remove(&budget.folder).unwrap_or_default();
            let mut own = measure(bucket, store, ranking, budget.bytes)?;
            if chosen_size.is_none() {
                let factor = if budget.folder.is_empty() { 1 } else { BUDGETS_PER_FOLDER };
                shares::fit(&mut own, budget.bytes.saturating_mul(factor));
            }
            folders.extend(own.iter().map(|_| budget.folder.as_str()));
            accounts.extend(own);
        }
        if let Some(size) = chosen_size {
            shares::fit_homes(split_by_home(&bucket.name, &folders, &mut accounts), size.0);
        }

        let mut evicted = HashMap::<&str, HashSet<u128>>::new();
        for (folder, account) in folders.into_iter().zip(accounts) {
            if !account.evicted.is_empty() {
                evicted.entry(folder).or_default().extend(account.evicted);
            }
        }
        if evicted.is_empty() {
            return Ok(excess);
        }

        scan(bucket, |budget, file| {
            if evicted.get(budget.folder.as_str()).is_some_and(|ids| ids.contains(&content_id(&file.root))) {
                excess.total = excess.total.with(&file.state);
                if excess.states.len() < MAX_STATES {
                    excess.states.push((file.state.size, file.location, file.written, file.state.ended));
                }
            }
        })?;
        excess.budgets = evicted.keys().filter_map(|folder| suspects.get(*folder).cloned()).collect();
        Ok(excess)
    }

    /// Keeps the states that ended at or after a position.
    pub fn spare_from(&mut self, position: Position) {
        self.states.retain(|(_, _, _, ended)| *ended < position);
    }

    /// The events that evict the states.
    pub fn into_events(mut self, bucket: u64) -> Vec<Evict> {
        // The queue of released roots keeps the last ones, and scheduled GC frees the rest.
        self.states.sort_unstable();

        let mut events = Vec::new();
        let mut states = Vec::new();
        let mut bytes = 0;
        for (_, location, written, _) in self.states {
            bytes += location.len() + STATE_BYTES;
            states.push((location, written));
            if bytes >= EVENT_BYTES {
                events.push(Evict::new(bucket, std::mem::take(&mut states)));
                bytes = 0;
            }
        }
        if !states.is_empty() {
            events.push(Evict::new(bucket, states));
        }
        events
    }
}

/// Groups the accounts, whose `folders` are sorted. Everything outside the homes is one more group.
fn split_by_home<'a>(
    bucket: &str,
    folders: &[&str],
    mut accounts: &'a mut [Account],
) -> Vec<&'a mut [Account]> {
    let is_same_home =
        |one: &&str, other: &&str| bucket != HOME_BUCKET || one.split('/').next() == other.split('/').next();

    let mut homes = Vec::new();
    for home in folders.chunk_by(is_same_home) {
        let (own, rest) = accounts.split_at_mut(home.len());
        homes.push(own);
        accounts = rest;
    }
    homes
}

/// Visits each past file that has a budget.
fn scan(bucket: &Bucket, mut visit: impl FnMut(&Budget, PastFile)) -> Result<(), ApiError> {
    let Bucket { names, name, id, policy } = bucket;
    let Some(locations) = names.locations(name, None)? else {
        return Ok(());
    };

    let mut last_directory = None;
    let mut budget = None;
    for file in past_files(names, *id, policy.spared_until())? {
        let file = file?;
        let directory = &file.location[..file.location.rfind('/').map_or(0, |slash| slash + 1)];
        if last_directory.as_deref() != Some(directory) {
            budget = policy.budget(names, name, &locations.key(directory)?)?;
            last_directory = Some(directory.to_owned());
        }
        if let Some(budget) = &budget {
            visit(budget, file);
        }
    }
    Ok(())
}

/// The budgets that may be exceeded, by folder. The sum of the sizes is an upper bound that reads no blocks.
fn suspects(bucket: &Bucket) -> Result<BTreeMap<String, Budget>, ApiError> {
    let mut sums = BTreeMap::<String, (Budget, u64)>::new();
    let mut total = 0_u64;
    scan(bucket, |budget, file| {
        let (_, sum) = sums.entry(budget.folder.clone()).or_insert_with(|| (budget.clone(), 0));
        *sum = sum.saturating_add(file.state.size);
        total = total.saturating_add(file.state.size);
    })?;

    let exceeds_chosen_size = bucket.policy.chosen_size().is_some_and(|size| total > size.0);
    sums.retain(|_, (budget, sum)| exceeds_chosen_size || *sum > budget.bytes);
    Ok(sums.into_iter().map(|(folder, (budget, _))| (folder, budget)).collect())
}

fn rank(bucket: &Bucket, suspects: &BTreeMap<String, Budget>) -> Result<HashMap<String, Ranking>, ApiError> {
    // A rename or a change of attributes leaves a state whose content is still in use, and costs nothing.
    let mut unused = HashSet::new();
    scan(bucket, |budget, file| {
        if suspects.contains_key(&budget.folder) {
            unused.insert(content_id(&file.root));
        }
    })?;
    for root in live_roots(&bucket.names, bucket.id)? {
        unused.remove(&content_id(&root?));
    }

    let mut rankings = HashMap::<String, Ranking>::new();
    scan(bucket, |budget, file| {
        if suspects.contains_key(&budget.folder) && unused.contains(&content_id(&file.root)) {
            rankings.entry(budget.folder.clone()).or_default().add(file);
        }
    })?;
    Ok(rankings)
}

/// The account of each user under one budget.
fn measure(
    bucket: &Bucket,
    store: &BlockStore,
    ranking: Ranking,
    budget: u64,
) -> Result<Vec<Account>, ApiError> {
    let mut contents = Vec::from_iter(ranking.contents);
    contents.sort_unstable_by_key(|(id, content)| (content.payer, content.order(), *id));

    let mut accounts = Vec::new();
    for own in contents.chunk_by(|(_, one), (_, other)| one.payer == other.payer) {
        let mut meter = Meter::new(store);
        let mut items = Vec::with_capacity(own.len());
        for (id, content) in own {
            let mut bytes = content.size;
            if let Some(file) = &content.tree {
                if let Some((current, size)) = file.state.successor(&bucket.names)?
                    && is_tree(&current)
                {
                    meter.add(current, size);
                }
                bytes = meter.add(file.root, content.size);
            }
            items.push(Item { id: *id, worth: content.worth(), bytes });
        }
        accounts.push(Account::new(items, budget));
    }
    Ok(accounts)
}
