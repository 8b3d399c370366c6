//! Streams in the RDB format: nodes of entries in listpacks, then the header and the consumer groups.

use super::input::{Input, corrupt, ensure, put_length, put_string};
use super::packed::{Format, Listpack, Reader};
use super::{distinct, tag};
use crate::reply::Result;
use bytes::Bytes;
use std::collections::BTreeMap;

/// The flags of an entry.
const DELETED: i64 = 1;
const SAME_FIELDS: i64 = 2;
/// Redis's default.
const NODE_ENTRIES: usize = 100;

/// Milliseconds and a sequence number, both big-endian.
type Id = [u8; 16];
/// An ID, and alternating names and values.
type Entry = (Id, Vec<Bytes>);

#[derive(Debug, Default, PartialEq)]
pub struct Stream {
    /// In ascending order, and none after `last`.
    pub entries: Vec<Entry>,
    pub last: Id,
    pub max_deleted: Id,
    pub added: i64,
    pub groups: Vec<Group>,
}

#[derive(Debug, PartialEq)]
pub struct Group {
    pub name: Bytes,
    pub last: Id,
    pub consumers: Vec<Consumer>,
}

#[derive(Debug, PartialEq)]
pub struct Consumer {
    pub name: Bytes,
    pub seen_ms: i64,
    pub active_ms: Option<i64>,
    pub pending: Vec<Pending>,
}

/// An entry, the time of its last delivery, and the number of deliveries.
pub type Pending = (Id, i64, i64);

fn halves(id: Id) -> [u64; 2] {
    let number = u128::from_be_bytes(id);
    [(number >> 64) as u64, number as u64]
}

fn whole([ms, sequence]: [u64; 2]) -> Id {
    (u128::from(ms) << 64 | u128::from(sequence)).to_be_bytes()
}

fn read_id(input: &mut Input) -> Result<Id> {
    Ok(whole([input.length()?, input.length()?]))
}

fn put_id(out: &mut Vec<u8>, id: Id) {
    halves(id).into_iter().for_each(|half| put_length(out, half));
}

fn counter(input: &mut Input) -> Result<i64> {
    input.length()?.try_into().map_err(|_| corrupt())
}

impl Stream {
    pub(super) fn decode(input: &mut Input, format: u8) -> Result<Self> {
        let mut stream = Self::default();
        input.repeat(|input| read_node(input, &mut stream.entries))?;
        let length = counter(input)?;
        (stream.last, stream.added) = (read_id(input)?, length);
        if format >= tag::STREAM_2 {
            let _first = read_id(input)?;
            (stream.max_deleted, stream.added) = (read_id(input)?, counter(input)?.max(length));
        }
        stream.groups = input.repeat(|input| read_group(input, format))?;
        let entries = &stream.entries;
        ensure(
            entries.len() as i64 == length
                && entries.is_sorted_by(|left, right| left.0 < right.0)
                && entries.last().is_none_or(|entry| entry.0 <= stream.last)
                && distinct(stream.groups.iter().map(|group| &group.name)),
        )?;
        Ok(stream)
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut out = vec![tag::STREAM_3];
        put_length(&mut out, self.entries.len().div_ceil(NODE_ENTRIES) as u64);
        for node in self.entries.chunks(NODE_ENTRIES) {
            put_string(&mut out, &node[0].0);
            put_string(&mut out, &pack_node(node));
        }
        put_length(&mut out, self.entries.len() as u64);
        let first = self.entries.first().map_or_else(Id::default, |entry| entry.0);
        for id in [self.last, first, self.max_deleted] {
            put_id(&mut out, id);
        }
        put_length(&mut out, self.added as u64);
        put_length(&mut out, self.groups.len() as u64);
        for group in &self.groups {
            let lag = self.entries.len() - self.entries.partition_point(|entry| entry.0 <= group.last);
            put_group(&mut out, group, self.added - lag as i64);
        }
        out
    }
}

/// A node starts with field names that its entries can share. Their IDs are relative to the node's.
fn read_node(input: &mut Input, entries: &mut Vec<Entry>) -> Result<()> {
    let [ms, sequence] = halves(input.string()?[..].try_into().map_err(|_| corrupt())?);
    let mut node = Reader::new(input.string()?, Format::Listpack)?;
    let (live, _deleted, before) = (node.integer()?, node.integer()?, entries.len());
    // Not counted as elements, because a node may repeat them many times, or never.
    let mut scratch = Input::new(Bytes::new());
    let shared = (0..node.integer()?).map(|_| scratch.keep(node.text()?)).collect::<Result<Vec<_>>>()?;
    ensure(node.integer()? == 0)?;
    while !node.at_end()? {
        let flags = node.integer()?;
        let id =
            whole([ms.wrapping_add_signed(node.integer()?), sequence.wrapping_add_signed(node.integer()?)]);
        let (same, mut fields) = (flags & SAME_FIELDS != 0, Vec::new());
        let count = if same { shared.len() as i64 } else { node.integer()? };
        for index in 0..count {
            let name = if same { shared[index as usize].clone() } else { node.text()? };
            let value = node.text()?;
            if flags & DELETED == 0 {
                fields.extend([input.keep(name)?, input.keep(value)?]);
            }
        }
        ensure(count > 0 && node.integer()? == item_count(count, same))?;
        if flags & DELETED == 0 {
            entries.push((id, fields));
        }
    }
    ensure((entries.len() - before) as i64 == live)
}

/// Each entry ends with the number of its items, for reading backwards.
fn item_count(fields: i64, same: bool) -> i64 {
    if same { 3 + fields } else { 4 + 2 * fields }
}

fn pack_node(entries: &[Entry]) -> Vec<u8> {
    let (mut node, (base, shared)) = (Listpack::default(), &entries[0]);
    for number in [entries.len(), 0, shared.len() / 2] {
        node.integer(number as i64);
    }
    shared.iter().step_by(2).for_each(|name| node.text(name));
    node.integer(0);
    for (id, fields) in entries {
        let (same, count) = (fields.iter().step_by(2).eq(shared.iter().step_by(2)), fields.len() as i64 / 2);
        node.integer(if same { SAME_FIELDS } else { 0 });
        for (half, base) in halves(*id).into_iter().zip(halves(*base)) {
            node.integer(half.wrapping_sub(base).cast_signed());
        }
        if same {
            fields.iter().skip(1).step_by(2).for_each(|value| node.text(value));
        } else {
            node.integer(count);
            fields.iter().for_each(|text| node.text(text));
        }
        node.integer(item_count(count, same));
    }
    node.finish()
}

/// The group lists its pending entries, and each must then belong to exactly one consumer.
fn read_group(input: &mut Input, format: u8) -> Result<Group> {
    let (name, last, mut unowned) = (input.element()?, read_id(input)?, BTreeMap::new());
    if format >= tag::STREAM_2 {
        let _entries_read = input.length()?;
    }
    input.repeat(|input| {
        input.keep(Bytes::new())?;
        let (id, delivery): (Id, _) = (input.array()?, (input.signed(8)?.max(0), counter(input)?));
        ensure(unowned.insert(id, delivery).is_none())
    })?;
    let consumers = input.repeat(|input| {
        let (name, seen_ms) = (input.element()?, input.signed(8)?.max(0));
        let active_ms = if format >= tag::STREAM_3 { input.signed(8)? } else { seen_ms };
        let pending = input.repeat(|input| {
            // Each stored row repeats the consumer's name.
            input.keep(name.clone())?;
            let (id, (delivered_ms, deliveries)) =
                unowned.remove_entry(&input.array()?).ok_or_else(corrupt)?;
            Ok((id, delivered_ms, deliveries))
        })?;
        Ok(Consumer { name, seen_ms, active_ms: Some(active_ms).filter(|ms| *ms >= 0), pending })
    })?;
    ensure(unowned.is_empty() && distinct(consumers.iter().map(|consumer| &consumer.name)))?;
    Ok(Group { name, last, consumers })
}

fn put_group(out: &mut Vec<u8>, group: &Group, entries_read: i64) {
    put_string(out, &group.name);
    put_id(out, group.last);
    put_length(out, entries_read as u64);
    let mut pending: Vec<_> = group.consumers.iter().flat_map(|consumer| &consumer.pending).collect();
    pending.sort_unstable();
    put_length(out, pending.len() as u64);
    for (id, delivered_ms, deliveries) in pending {
        out.extend(id);
        out.extend(delivered_ms.to_le_bytes());
        put_length(out, *deliveries as u64);
    }
    put_length(out, group.consumers.len() as u64);
    for consumer in &group.consumers {
        put_string(out, &consumer.name);
        out.extend(consumer.seen_ms.to_le_bytes());
        out.extend(consumer.active_ms.unwrap_or(-1).to_le_bytes());
        put_length(out, consumer.pending.len() as u64);
        consumer.pending.iter().for_each(|(id, ..)| out.extend(id));
    }
}
