//! The order in which the primary serves blocked clients.
//!
//! A client that blocks gets a ticket, and a place in the queue of each of its keys. Elements are never
//! handed out in advance: each client pops for itself when its turn has come, so a client that has gone takes
//! nothing with it. The client's node presents the ticket with every request, which rebuilds the queues on a
//! new primary.

use crate::reply::{Reply, Result};
use crate::store::{Key, Store};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::collections::{HashMap, VecDeque};

/// While a key has elements, a waiter loses its place if its node does not poll within this time.
const RESPONSE_TIMEOUT_MS: i64 = 2000;
/// The same limit for keys that stay empty. Nodes poll at least every five seconds.
const IDLE_TIMEOUT_MS: i64 = 30_000;

/// Clients compete only if they wait for the same kind of element.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Wanted {
    List,
    SortedSet,
    /// New stream entries for this consumer group.
    Group(Bytes),
}

impl Wanted {
    pub fn kind(&self) -> &'static str {
        match self {
            Self::List => "list",
            Self::SortedSet => "zset",
            Self::Group(_) => "stream",
        }
    }

    /// The number of elements, which need not be counted beyond `limit`. `None` if the group does not exist.
    fn available(&self, store: &Store, key: &Key, limit: usize) -> Result<Option<i64>> {
        let Self::Group(group) = self else {
            return Ok(Some(if key.kind == self.kind() { key.size } else { 0 }));
        };
        let sql = "SELECT last_entry FROM stead_redis_groups WHERE key_id = ?1 AND name = ?2";
        let count = |(last,): (Vec<u8>,)| {
            let sql = "SELECT count(*) FROM
                (SELECT 1 FROM stead_redis_streams WHERE key_id = ?1 AND entry > ?2 LIMIT ?3 + 0)";
            store.number(sql, (key.id, last, limit as i64))
        };
        store.row(sql, (key.id, &group[..]))?.map(count).transpose()
    }
}

#[derive(Clone, Serialize, Deserialize)]
pub struct Place {
    /// Increases with the time of arrival.
    ticket: i64,
    wanted: Wanted,
    /// Whether there has been no element for this client at some time. Only such clients need a strict order.
    /// The others would not have blocked in Redis, and may pop concurrently, so a backlog does not keep the
    /// queue alive.
    starved: bool,
}

/// The state of a blocking command, which travels between its node and the primary.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Waiter {
    pub place: Option<Place>,
    /// The number of earlier clients, if a key has elements that they must get first.
    pub behind: Option<usize>,
    /// Whether a key has enough elements for this client and all earlier ones.
    pub covered: bool,
}

struct Member {
    place: Place,
    keys: Vec<Bytes>,
    seen_ms: i64,
}

#[derive(Default)]
struct Queue {
    /// In ascending order.
    tickets: VecDeque<i64>,
    /// When the current check for unresponsive members began.
    checked_ms: Option<i64>,
}

#[derive(Default)]
pub struct Queues {
    last_ticket: i64,
    members: HashMap<i64, Member>,
    queues: HashMap<(Wanted, Bytes), Queue>,
}

impl Queues {
    /// Adds a member, or records that it is still waiting.
    fn enter(&mut self, place: &Place, keys: &[Bytes], now_ms: i64) {
        if let Some(member) = self.members.get_mut(&place.ticket) {
            (member.seen_ms, member.place.starved) = (now_ms, place.starved);
            return;
        }
        // Copies do not keep the buffer of a whole batch alive.
        let keys: Vec<_> = keys.iter().map(|key| Bytes::copy_from_slice(key)).collect();
        for key in &keys {
            let tickets = &mut self.queues.entry((place.wanted.clone(), key.clone())).or_default().tickets;
            if let Err(index) = tickets.binary_search(&place.ticket) {
                tickets.insert(index, place.ticket);
            }
        }
        self.last_ticket = self.last_ticket.max(place.ticket);
        self.members.insert(place.ticket, Member { place: place.clone(), keys, seen_ms: now_ms });
    }

    fn remove(&mut self, ticket: i64) {
        let Some(Member { place, keys, .. }) = self.members.remove(&ticket) else {
            return;
        };
        for key in keys {
            let name = (place.wanted.clone(), key);
            if let Some(queue) = self.queues.get_mut(&name)
                && let Ok(index) = queue.tickets.binary_search(&ticket)
                && queue.tickets.remove(index).is_some()
                && queue.tickets.is_empty()
            {
                self.queues.remove(&name);
            }
        }
    }

    fn remove_silent(&mut self, tickets: Vec<i64>, since_ms: i64) {
        for ticket in tickets {
            if self.members.get(&ticket).is_some_and(|member| member.seen_ms < since_ms) {
                self.remove(ticket);
            }
        }
    }

    pub fn remove_idle(&mut self, now_ms: i64) {
        self.remove_silent(self.members.keys().copied().collect(), now_ms - IDLE_TIMEOUT_MS);
    }

    /// For a key that has elements: the number of members before `ticket`, and whether one of them is
    /// starved.
    fn ahead(&mut self, name: &(Wanted, Bytes), ticket: i64, now_ms: i64) -> (usize, bool) {
        // All members are checked at once, so the clients of a failed node delay the others only once.
        if let Some(queue) = self.queues.get_mut(name) {
            let since_ms = *queue.checked_ms.get_or_insert(now_ms);
            if now_ms - since_ms > RESPONSE_TIMEOUT_MS {
                queue.checked_ms = Some(now_ms);
                let tickets = queue.tickets.iter().copied().collect();
                self.remove_silent(tickets, since_ms);
            }
        }
        let Some(Queue { tickets, .. }) = self.queues.get(name) else {
            return (0, false);
        };
        let count = tickets.partition_point(|other| *other < ticket);
        let mut earlier = tickets.range(..count).filter_map(|other| self.members.get(other));
        (count, earlier.any(|member| member.place.starved))
    }
}

/// Whether it is the current client's turn to pop from a key that has elements. It always is if it cannot
/// block.
pub fn may_take(store: &Store, wanted: &Wanted, name: &Bytes, key: &Key) -> Result<bool> {
    let Some(waiter) = &mut *store.waiter.borrow_mut() else {
        return Ok(true);
    };
    if wanted.available(store, key, 1)? == Some(0) {
        return Ok(false);
    }
    let ticket = waiter.place.as_ref().map_or(i64::MAX, |place| place.ticket);
    let queue = (wanted.clone(), name.clone());
    let (ahead, strict) = store.primary.queues.lock().ahead(&queue, ticket, store.uptime_ms);
    // A client whose group is missing must run its command to get the error.
    let available = if ahead == 0 { None } else { wanted.available(store, key, ahead + 1)? };
    let covered = available.is_none_or(|count| count > ahead as i64);
    let allowed = available.is_none() || (covered && !strict);
    waiter.covered |= covered;
    if !allowed {
        waiter.behind = Some(ahead.min(waiter.behind.unwrap_or(ahead)));
    }
    Ok(allowed)
}

/// Queues the current client, or renews its place. Returns false if it cannot block.
pub fn wait(store: &Store, wanted: &Wanted, keys: &[Bytes]) -> bool {
    let Some(waiter) = &mut *store.waiter.borrow_mut() else {
        return false;
    };
    let mut queues = store.primary.queues.lock();
    let place = waiter.place.get_or_insert_with(|| Place {
        ticket: store.db.now().as_micros().max(queues.last_ticket + 1),
        wanted: match wanted {
            Wanted::Group(name) => Wanted::Group(Bytes::copy_from_slice(name)),
            other => other.clone(),
        },
        starved: false,
    });
    place.starved |= !waiter.covered;
    queues.enter(place, keys, store.uptime_ms);
    true
}

/// Answers a queued client in place of the keys' versions: each is nil unless the client should try that key.
pub fn poll(store: &Store, keys: &[Bytes]) -> Result<Option<Reply>> {
    let Some(place) = store.waiter.borrow().as_ref().and_then(|waiter| waiter.place.clone()) else {
        return Ok(None);
    };
    let ready = |name| Ok(may_take(store, &place.wanted, name, &store.find(name)?)?.then_some(1_i64));
    let reply = keys.iter().map(ready).collect::<Result>()?;
    wait(store, &place.wanted, keys);
    Ok(Some(reply))
}

/// Removes the current client from its queues.
pub fn leave(store: &Store) {
    if let Some(place) = store.waiter.take().and_then(|waiter| waiter.place) {
        store.primary.queues.lock().remove(place.ticket);
    }
}
