//! The commands that span databases. A tenant's numbered databases act as one Redis server, and each other
//! database as a server of its own.
//!
//! Only the administrator can create a numbered database, so they all have the same owner.

use crate::args::{Args, integer};
use crate::batch::Request;
use crate::connection::{Binding, Connection};
use crate::dispatcher::unrestricted;
use crate::parser::Words;
use crate::reply::{Fault, Reply, Result, fail};
use bytes::Bytes;

pub const COUNT: u8 = 16;
pub const FLUSH_ALL_REFUSED: &str = "a transaction or script cannot empty several databases; use FLUSHDB";

/// The Stead database that has this number.
pub fn name(number: u8) -> String {
    match number {
        0 => "redis".to_owned(),
        _ => format!("redis-{number}"),
    }
}

/// The inverse of [`name`].
pub fn number(name: &str) -> Option<u8> {
    let suffix = name.strip_prefix("redis")?;
    if suffix.is_empty() {
        return Some(0);
    }

    let number = integer(suffix.strip_prefix('-')?.as_bytes())?;
    u8::try_from(number).ok().filter(|number| (1..COUNT).contains(number))
}

fn request(words: &[&'static str]) -> Request {
    Request::Command(words.iter().copied().map(Bytes::from).collect())
}

/// Whether a script's source or arguments name FLUSHALL. Only then is it worth listing the databases.
pub fn may_flush_all(request: &Request) -> bool {
    let names_it = |word: &Bytes| {
        [b"flushall", b"FLUSHALL"].iter().any(|name| memchr::memmem::find(word, *name).is_some())
    };
    let is_such_script = |words: &Words| words[0].eq_ignore_ascii_case(b"eval") && words.iter().any(names_it);
    match request {
        Request::Command(words) => is_such_script(words),
        Request::Transaction(_, commands) => commands.iter().any(is_such_script),
        Request::Versions(_) => false,
    }
}

impl Connection {
    /// Whether FLUSHALL is the same as FLUSHDB.
    pub async fn has_one_database(&mut self) -> Result<bool> {
        Ok(self.server_databases().await?.len() == 1)
    }

    /// The existing databases of the selected one's server, whether or not the client may use them.
    async fn server_databases(&mut self) -> Result<Vec<String>> {
        let session = self.bind().await?.session;
        if number(session.database()).is_none() {
            return Ok(vec![session.database().to_owned()]);
        }

        let mut names = session.databases().names(&unrestricted()).await?;
        names.retain(|name| number(name).is_some());
        names.sort_by_key(|name| number(name));
        Ok(names)
    }

    async fn readable_databases(&mut self) -> Result<Vec<Binding>> {
        let session = self.bind().await?.session;
        let mut databases = Vec::new();
        for name in self.server_databases().await? {
            if session.may_read(&name)? {
                databases.push(self.connect(&name).await?);
            }
        }
        Ok(databases)
    }

    /// FLUSHALL. Databases share no transaction, so it checks the rights to all of them before it empties the first.
    pub async fn flush_all(&mut self, words: &Words) -> Result {
        let mut args = Args::new("flushall", -1, words)?;
        args.optional(|args| args.either("sync", "async"))?;
        args.end()?;

        let mut databases = Vec::new();
        for name in self.server_databases().await? {
            let database = self.connect(&name).await.and_then(|database| {
                database.session.authorize(true)?;
                Ok(database)
            });
            databases.push(database.map_err(|fault| match fault {
                Fault::Database(error) if error.is("42501") || error.is("25006") => Fault::Reply(
                    "NOPERM FLUSHALL needs write access to every database; FLUSHDB empties only one".into(),
                ),
                fault => fault,
            })?);
        }

        for (emptied, database) in databases.iter().enumerate() {
            match self.call_in(database, request(&["flushdb"]), true).await {
                Ok(_) => {}
                Err(fault) if emptied == 0 => return Err(fault),
                Err(fault) => {
                    let name = database.session.database();
                    let cause = stead_database::Error::from(fault);
                    return Err(Fault::Reply(format!(
                        "OUTCOMEUNKNOWN FLUSHALL emptied some databases, and stopped at {name}; repeat it: {cause}"
                    )));
                }
            }
        }
        Ok(Reply::Ok)
    }

    /// Redis has one set of function libraries for all databases, but here each database stores its own. So
    /// FUNCTION fails if it would miss those of another. DELETE stays possible, as the way to resolve that.
    pub async fn check_function_command(&mut self, words: &Words) -> Result<()> {
        if words[1].eq_ignore_ascii_case(b"delete") {
            return Ok(());
        }

        let selected = self.bind().await?.session.id();
        for database in self.readable_databases().await? {
            if database.session.id() == selected {
                continue;
            }

            let libraries = self.call_in(&database, request(&["function", "list"]), false).await?;
            if libraries != Reply::Array(Vec::new()) {
                return fail(format!(
                    "only one numbered database can have function libraries, and {} has some; \
                    select it, or remove them with FUNCTION DELETE",
                    database.session.database()
                ));
            }
        }
        Ok(())
    }

    /// The lines of `INFO keyspace`: one for each database that has keys, and that the client may read.
    pub async fn keyspace(&mut self) -> Result<Vec<String>> {
        let mut lines = Vec::new();
        for database in self.readable_databases().await? {
            let name = database.session.database();
            let label = number(name).map_or_else(|| name.to_owned(), |number| format!("db{number}"));
            if let Reply::Status(counts) = self.call_in(&database, request(&["info"]), false).await? {
                lines.push(format!("{label}:{counts}"));
            }
        }
        Ok(lines)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_sixteen_exact_names_have_numbers() {
        for expected in 0..COUNT {
            assert_eq!(number(&name(expected)), Some(expected));
        }
        for other in ["redis-0", "redis-01", "redis-16", "redis-257", "redis1", "redis-", "redis--1", "shop"]
        {
            assert_eq!(number(other), None, "{other}");
        }
    }
}
