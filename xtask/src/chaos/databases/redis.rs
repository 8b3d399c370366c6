//! A client that uses Redis keys as registers, with GET, SET, DEL, and compare-and-set by WATCH or by a script.

use super::resp::Connection;
use super::{Failure, next_node};
use crate::chaos::history::{Kind, Operation, Outcome, Value};
use crate::chaos::workload::{Field, Tally};
use crate::content::Random;
use serde_json::{Value as Reply, json};
use std::collections::HashMap;
use std::net::SocketAddr;

/// The database behind Redis database 0.
pub const DATABASE: &str = "redis";
/// The keys in use at one time.
const KEYS: u64 = 3;
/// The keys change this often, because short histories are faster to check.
const GENERATION_NS: u64 = 20_000_000_000;
const COMPARE_AND_SET: &str =
    "if redis.call('GET', KEYS[1]) ~= ARGV[1] then return 0 end redis.call('SET', KEYS[1], ARGV[2]) return 1";

/// The name of a key.
pub fn name(key: u32) -> String {
    format!("redis:{key}")
}

/// One client.
pub struct Registers<'a> {
    field: &'a Field,
    number: usize,
    random: Random,
    nodes: Vec<(SocketAddr, Option<Connection>)>,
    last_value: Value,
    /// The last value that it saw in each key.
    known: HashMap<u32, Value>,
    /// Its operations, except those that definitely had no effect.
    pub operations: Vec<Operation>,
    /// Its outcomes.
    pub tally: Tally,
}

impl<'a> Registers<'a> {
    /// Clients are numbered from 0.
    pub fn new(field: &'a Field, addresses: &[SocketAddr], number: usize) -> Self {
        Self {
            field,
            number,
            random: Random::new(field.seed ^ (0x2ED1 + ((number as u64) << 32))),
            nodes: addresses.iter().map(|address| (*address, None)).collect(),
            last_value: (number as u64 + 1) << 32,
            known: HashMap::new(),
            operations: Vec::new(),
            tally: Tally::default(),
        }
    }

    /// Runs until the load ends.
    pub fn work(&mut self) {
        while self.field.goes_on() {
            let node = next_node(&mut self.random, self.number, self.nodes.len());
            let key = (self.field.clock.now_ns() / GENERATION_NS * KEYS + self.random.below(KEYS)) as u32;
            self.last_value += 1;
            let new = self.last_value;
            let kind = match self.random.below(20) {
                0..5 => Kind::Put(new),
                5 => Kind::Create(new),
                6 => Kind::Delete,
                _ => Kind::Get,
            };
            self.attempt(node, key, kind);
            // Directly after a read, the comparison is likely to succeed.
            if let Some(expected) = self.known.remove(&key).filter(|value| *value != 0)
                && kind == Kind::Get
                && self.random.below(2) == 0
            {
                self.attempt(node, key, Kind::Swap { expected, new });
            }
        }
    }

    fn attempt(&mut self, node: usize, key: u32, kind: Kind) {
        match self.perform(node, key, kind) {
            Ok(()) => self.tally.done += 1,
            Err(failure) => failure.count(&mut self.tally),
        }
    }

    /// Runs an operation and records it.
    pub fn perform(&mut self, node: usize, key: u32, kind: Kind) -> Result<(), Failure> {
        let (address, slot) = &mut self.nodes[node];
        let mut connection = slot.take().map_or_else(|| Connection::open(*address, &self.field.key), Ok)?;
        let invoked_ns = self.field.clock.now_ns();
        let result = execute(&mut connection, &name(key), kind, self.random.below(2) == 0);
        let outcome = match &result {
            Ok(outcome) => *outcome,
            Err(failure) if failure.unknown => Outcome::Unknown,
            Err(failure) => {
                if failure.message.contains("malformed") {
                    self.field.finding(format!("redis: {failure:?}"));
                }
                return result.map(drop);
            }
        };
        if result.as_ref().is_err_and(|failure| failure.code == "invalid reply") {
            self.field.finding(format!("redis: {kind:?}: {result:?}"));
        }
        *slot = result.is_ok().then_some(connection);
        if let Outcome::Done(value) = outcome {
            self.known.insert(key, value);
        }
        self.operations.push(Operation {
            key,
            client: self.number as u16,
            node: self.field.doors[node].0,
            kind,
            outcome,
            invoked_ns,
            returned_ns: self.field.clock.now_ns(),
        });
        result.map(drop)
    }
}

fn invalid(reply: &Reply) -> Failure {
    Failure::new("invalid reply", reply, true)
}

/// A missing key has the value 0.
fn get(connection: &mut Connection, key: &str) -> Result<Value, Failure> {
    match connection.call(&["GET", key]).map_err(Failure::definite)? {
        Reply::Null => Ok(0),
        reply => reply.as_str().and_then(|text| text.parse().ok()).ok_or_else(|| invalid(&reply)),
    }
}

fn execute(connection: &mut Connection, key: &str, kind: Kind, watch: bool) -> Result<Outcome, Failure> {
    let reply = match kind {
        Kind::Get => return get(connection, key).map(Outcome::Done),
        Kind::Put(new) => connection.call(&["SET", key, &new.to_string()]),
        Kind::Create(new) => connection.call(&["SETNX", key, &new.to_string()]),
        Kind::Delete => connection.call(&["DEL", key]),
        Kind::Swap { expected, new } if watch => return swap_watched(connection, key, expected, new),
        Kind::Swap { expected, new } => {
            connection.call(&["EVAL", COMPARE_AND_SET, "1", key, &expected.to_string(), &new.to_string()])
        }
    }?;
    match kind {
        Kind::Put(_) if reply == "OK" => Ok(Outcome::Done(0)),
        Kind::Delete if reply == 0 || reply == 1 => Ok(Outcome::Done(0)),
        Kind::Create(_) | Kind::Swap { .. } if reply == 1 => Ok(Outcome::Done(0)),
        Kind::Create(_) | Kind::Swap { .. } if reply == 0 => Ok(Outcome::Unmet),
        _ => Err(invalid(&reply)),
    }
}

fn swap_watched(
    connection: &mut Connection,
    key: &str,
    expected: Value,
    new: Value,
) -> Result<Outcome, Failure> {
    connection.call(&["WATCH", key]).map_err(Failure::definite)?;
    if get(connection, key)? != expected {
        connection.call(&["UNWATCH"]).map_err(Failure::definite)?;
        return Ok(Outcome::Unmet);
    }
    connection.call(&["MULTI"]).map_err(Failure::definite)?;
    connection.call(&["SET", key, &new.to_string()]).map_err(Failure::definite)?;
    match connection.call(&["EXEC"])? {
        // Values are unique, so a key that changed no longer has the expected one.
        Reply::Null => Ok(Outcome::Unmet),
        reply if reply == json!(["OK"]) => Ok(Outcome::Done(0)),
        reply => Err(invalid(&reply)),
    }
}
