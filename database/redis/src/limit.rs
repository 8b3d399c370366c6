//! A database's size limit: its stored settings, and the count of the bytes that the keys use.
//!
//! Triggers keep the count, so no command or cascade can miss it. They exist only while a limit is
//! set, so a database without one pays nothing.

use crate::args::{Args, integer, printable};
use crate::commands::{Access, Command};
use crate::eviction::Policy;
use crate::reply::{Fault, Reply, Result, fail, replies};
use crate::store::{Key, Store};
use bytes::Bytes;

/// Only the node sends this, after it has checked that the client is an administrator.
pub const COMMANDS: &[Command] = &[Command::new("config", -4, Access::Write, configure)];

pub const TABLE: &str = "stead_redis_limit";
const SCHEMA: &str = "
    CREATE TABLE IF NOT EXISTS stead_redis_limit (
      id INTEGER PRIMARY KEY CHECK (id = 1),
      max_bytes INTEGER NOT NULL DEFAULT 0,
      policy TEXT NOT NULL DEFAULT 'noeviction',
      used_bytes INTEGER NOT NULL DEFAULT 0,
      evicted_keys INTEGER NOT NULL DEFAULT 0
    ) STRICT;
    INSERT OR IGNORE INTO stead_redis_limit (id) VALUES (1)";

/// The allowance for a row's numbers and index entries.
const ROW_BYTES: i64 = 64;

/// A table whose rows count towards the limit.
struct Counted {
    name: &'static str,
    /// The bytes of the row `@`. A name counts once more for each index that holds it.
    bytes: &'static str,
    /// The counted columns that commands update.
    updated: Option<&'static str>,
    /// Selects the rows of the key with id 1.
    of_key: &'static str,
}

const OF_KEY: &str = "key_id = ?1";
const OF_GROUPS: &str = "group_id IN (SELECT id FROM stead_redis_groups WHERE key_id = ?1)";

const COUNTED: [Counted; 7] = [
    Counted {
        name: "keys",
        bytes: "2 * length(@.key) + coalesce(length(@.value), 0)",
        updated: Some("key, value"),
        of_key: "id = ?1",
    },
    Counted {
        name: "members",
        bytes: "(2 + (@.score IS NOT NULL)) * length(@.name) + coalesce(length(@.value), 0)",
        updated: Some("value"),
        of_key: OF_KEY,
    },
    Counted { name: "lists", bytes: "length(@.value)", updated: Some("value"), of_key: OF_KEY },
    Counted { name: "streams", bytes: "length(@.fields)", updated: None, of_key: OF_KEY },
    Counted { name: "groups", bytes: "2 * length(@.name)", updated: None, of_key: OF_KEY },
    Counted { name: "consumers", bytes: "length(@.name)", updated: None, of_key: OF_GROUPS },
    Counted { name: "pending", bytes: "length(@.consumer)", updated: None, of_key: OF_GROUPS },
];

impl Counted {
    fn row_bytes(&self, row: &str) -> String {
        format!("({ROW_BYTES} + {})", self.bytes.replace('@', row))
    }

    /// A query for the bytes of the rows that match a condition.
    fn sum(&self, condition: &str) -> String {
        let (bytes, name) = (self.row_bytes("counted"), self.name);
        format!("SELECT coalesce(sum({bytes}), 0) FROM stead_redis_{name} counted WHERE {condition}")
    }

    fn create_triggers(&self) -> String {
        let (name, new, old) = (self.name, self.row_bytes("new"), self.row_bytes("old"));
        let trigger = |suffix: &str, event: &str, condition: &str, change: &str| {
            format!(
                "CREATE TRIGGER stead_redis_{name}_{suffix} {event} ON stead_redis_{name} WHEN {condition}
                BEGIN UPDATE stead_redis_limit SET used_bytes = used_bytes + {change}; END;"
            )
        };
        let insert = match name {
            // Pending entries are written with REPLACE, which fires no trigger for the row that it deletes.
            "pending" => {
                let replaced = self.sum("group_id = new.group_id AND entry = new.entry");
                trigger("insert", "BEFORE INSERT", "1", &format!("{new} - ({replaced})"))
            }
            _ => trigger("insert", "AFTER INSERT", "1", &new),
        };
        let update = self.updated.map(|columns| {
            let event = format!("AFTER UPDATE OF {columns}");
            trigger("update", &event, &format!("{new} != {old}"), &format!("{new} - {old}"))
        });
        insert + &update.unwrap_or_default() + &trigger("delete", "AFTER DELETE", "1", &format!("-{old}"))
    }

    fn drop_triggers(&self) -> String {
        let statement = |suffix| format!("DROP TRIGGER IF EXISTS stead_redis_{}_{suffix};", self.name);
        ["insert", "update", "delete"].map(statement).concat()
    }
}

#[derive(Clone, Copy, Default)]
pub struct Limit {
    /// Zero means no limit.
    pub max_bytes: i64,
    pub policy: Policy,
}

impl Limit {
    /// The table must exist. A policy of a newer release evicts nothing.
    pub fn load(store: &Store) -> Result<Self> {
        let row = store.row("SELECT max_bytes, policy FROM stead_redis_limit", ())?;
        let (max_bytes, policy): (i64, String) = row.unwrap_or_default();
        Ok(Self { max_bytes, policy: Policy::named(policy.as_bytes()).unwrap_or_default() })
    }
}

/// It is only valid while a limit is set.
pub fn used_bytes(store: &Store) -> Result<i64> {
    store.number("SELECT used_bytes FROM stead_redis_limit", ())
}

pub fn key_bytes(store: &Store, key: &Key) -> Result<i64> {
    COUNTED.iter().map(|table| store.number(&table.sum(table.of_key), [key.id])).sum()
}

/// The reply of MEMORY STATS, from which a node also answers INFO and CONFIG GET.
#[derive(Default)]
pub struct Usage {
    pub limit: Limit,
    pub used_bytes: i64,
    pub evicted_keys: i64,
}

impl Usage {
    /// Without a limit nothing is counted, and the size of the database's used pages stands in.
    pub fn load(store: &Store) -> Result<Self> {
        let (limit, pragma) = (store.limit.get(), |sql| store.number(sql, ()));
        Ok(Self {
            limit,
            used_bytes: match limit.max_bytes {
                1.. => used_bytes(store)?,
                _ => {
                    (pragma("PRAGMA page_count")? - pragma("PRAGMA freelist_count")?)
                        * pragma("PRAGMA page_size")?
                }
            },
            evicted_keys: match store.has_table(TABLE)? {
                true => store.number("SELECT evicted_keys FROM stead_redis_limit", ())?,
                false => 0,
            },
        })
    }

    pub fn request() -> crate::batch::Request {
        crate::batch::Request::Command(vec!["memory".into(), "stats".into()])
    }

    /// Reads the reply to [`Self::request`]. An error reply counts as no limit.
    pub fn from_reply(reply: &Reply) -> Self {
        use Reply::{Bulk, Integer};
        let fields = if let Reply::Map(fields) = reply { &fields[..] } else { &[] };
        match fields {
            [
                _,
                Integer(used_bytes),
                _,
                Integer(max_bytes),
                _,
                Bulk(policy),
                _,
                Integer(evicted_keys),
                ..,
            ] => Self {
                limit: Limit { max_bytes: *max_bytes, policy: Policy::named(policy).unwrap_or_default() },
                used_bytes: *used_bytes,
                evicted_keys: *evicted_keys,
            },
            _ => Self::default(),
        }
    }
}

impl From<Usage> for Reply {
    fn from(usage: Usage) -> Self {
        Self::Map(replies![
            "dataset.bytes",
            usage.used_bytes,
            "maxmemory",
            usage.limit.max_bytes,
            "maxmemory-policy",
            usage.limit.policy.name(),
            "evicted.keys",
            usage.evicted_keys,
        ])
    }
}

fn parse_size(text: &[u8]) -> Option<i64> {
    let (digits, unit) = text.split_at(text.iter().take_while(|byte| byte.is_ascii_digit()).count());
    integer(digits)?.checked_mul(match &unit.to_ascii_lowercase()[..] {
        b"" | b"b" => 1,
        b"k" => 1000,
        b"m" => 1_000_000,
        b"g" => 1_000_000_000,
        b"kb" => 1 << 10,
        b"mb" => 1 << 20,
        b"gb" => 1 << 30,
        _ => return None,
    })
}

/// CONFIG SET.
fn configure(store: &Store, args: &mut Args) -> Result {
    let (old, _set) = (store.limit.get(), args.bytes()?);
    let mut new = old;
    for [name, value] in args.pairs()? {
        match printable(name).to_ascii_lowercase().as_str() {
            "maxmemory" => {
                new.max_bytes = parse_size(value).ok_or("maxmemory must be a size such as 500mb, or 0")?;
            }
            "maxmemory-policy" => new.policy = Policy::parse(value)?,
            other => {
                return fail(format!("cannot set '{other}': only maxmemory and maxmemory-policy can be set"));
            }
        }
    }
    store.db.execute_batch(SCHEMA)?;
    if (new.max_bytes > 0) != (old.max_bytes > 0) {
        let mut used_bytes = 0;
        for table in &COUNTED {
            store.db.execute_batch(&table.drop_triggers())?;
            if new.max_bytes > 0 {
                store.db.execute_batch(&table.create_triggers())?;
                used_bytes += store.number(&table.sum("1"), ())?;
            }
        }
        store.execute("UPDATE stead_redis_limit SET used_bytes = ?1", [used_bytes])?;
    }
    crate::eviction::prepare(store, old, new)?;
    let sql = "UPDATE stead_redis_limit SET max_bytes = ?1, policy = ?2";
    store.execute(sql, (new.max_bytes, new.policy.name()))?;
    store.limit.set(new);
    Ok(Reply::Ok)
}

/// The writes that a full database accepts, because they remove data or let clients consume it.
const ALLOWED_WHEN_FULL: &str = "blmpop blpop brpop bzmpop bzpopmax bzpopmin config del expire expireat \
    flushall flushdb getdel getex hdel lmpop lpop lrem ltrim move persist pexpire pexpireat publish rename \
    renamenx rpop smove spop srem unlink xack xautoclaim xclaim xdel xreadgroup xtrim zmpop zpopmax zpopmin \
    zrem zremrangebylex zremrangebyrank zremrangebyscore";

/// Fails if the database is over its limit and the command may add data. A script is checked as it runs.
pub fn admit(store: &Store, command: &Command, words: &[Bytes]) -> Result<()> {
    let grows = || match command.name {
        "xgroup" => words[1].to_ascii_lowercase().starts_with(b"create"),
        name => !ALLOWED_WHEN_FULL.split(' ').any(|allowed| allowed == name),
    };
    match store.full.get() && matches!(command.access, Access::Write | Access::AtomicWrite) && grows() {
        true => Err(exceeded()),
        false => Ok(()),
    }
}

pub fn exceeded() -> Fault {
    Fault::Reply("OOM command not allowed when used memory > 'maxmemory'.".into())
}
