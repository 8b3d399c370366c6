//! WATCH on the client's node. It keeps the version of each key, and the primary compares them at EXEC.

use crate::batch::Request;
use crate::connection::{Binding, Connection};
use crate::missing_keys::UNKNOWN;
use crate::parser::{self, Words};
use crate::reply::{Fault, Reply, Result, fail};
use crate::store::{Watch, check_key};
use bytes::Bytes;

const MAX_WATCHED_BYTES: usize = 1 << 20;

/// The keys of one WATCH command.
struct Group {
    database: Binding,
    keys: Vec<Watch>,
}

#[derive(Default)]
pub struct Watches {
    groups: Vec<Group>,
    size: usize,
    /// A pipelined EXEC follows a WATCH whatever its reply, and must not run unguarded.
    has_failed: bool,
}

fn discarded(reason: &str) -> Fault {
    Fault::Reply(format!("EXECABORT Transaction discarded because {reason}"))
}

impl Connection {
    pub async fn watch(&mut self, keys: &[Bytes]) -> Result<()> {
        let result = self.add_watches(keys).await;
        self.state.watches.has_failed |= result.is_err();
        result
    }

    async fn add_watches(&mut self, names: &[Bytes]) -> Result<()> {
        names.iter().try_for_each(|name| check_key(name))?;
        let size = self.state.watches.size + parser::size(names);
        if size > MAX_WATCHED_BYTES {
            return fail("the names of the watched keys exceed 1 MiB");
        }

        let database = self.bind().await?;
        let mut versions = self.versions(&database, names, false).await?;
        // The write lock excludes concurrent writes. A read-only client may not take it, so its EXEC aborts.
        if versions.contains(&Reply::Integer(UNKNOWN)) && database.session.authorize(true).is_ok() {
            versions = self.versions(&database, names, true).await?;
        }

        let mut keys = Vec::new();
        for (name, version) in names.iter().zip(versions) {
            let Reply::Integer(version) = version else {
                return Err(Fault::Reply(
                    "TRYAGAIN the database's primary cannot watch a missing key until it is upgraded".into(),
                ));
            };
            keys.push(Watch(Bytes::copy_from_slice(name), Some(version)));
        }

        self.state.watches.size = size;
        self.state.watches.groups.push(Group { database, keys });
        Ok(())
    }

    async fn versions(&mut self, database: &Binding, names: &[Bytes], locks: bool) -> Result<Vec<Reply>> {
        match self.call_in(database, Request::Versions(names.to_vec()), locks).await? {
            Reply::Array(versions) => Ok(versions),
            _ => fail("the primary sent an invalid reply"),
        }
    }

    /// Runs the commands as one transaction in the selected database. Returns nil if a watched key has changed.
    pub async fn run_watched(&mut self, watches: Watches, commands: Vec<Words>, writes: bool) -> Result {
        if watches.has_failed {
            return Err(discarded("WATCH failed"));
        }

        let selected = self.bind().await?.session.id();
        let (own, others): (Vec<_>, Vec<_>) =
            watches.groups.into_iter().partition(|group| group.database.session.id() == selected);
        let own = own.into_iter().flat_map(|group| group.keys).collect();

        // Databases share no transaction, so a key of another could change between its check and the commit.
        if writes && !others.is_empty() {
            return match self.has_any_changed(others).await? {
                true => Ok(Reply::NilArray),
                false => Err(discarded("it writes, and watches a key of another database")),
            };
        }

        // For reads, a later check is enough: a key that is unchanged then was unchanged during them.
        let reply = self.call(Request::Transaction(own, commands), writes).await?;
        Ok(if self.has_any_changed(others).await? { Reply::NilArray } else { reply })
    }

    async fn has_any_changed(&mut self, groups: Vec<Group>) -> Result<bool> {
        for Group { database, keys } in groups {
            let check = Request::Transaction(keys, Vec::new());
            if self.call_in(&database, check, false).await? == Reply::NilArray {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
