//! Selects the batches that use the database's memtable instead of SQLite: those that only set strings, or only get them.

use crate::args::integer;
use crate::batch::{Job, Outcome, Request};
use crate::cache::{CACHE, Changes};
use crate::commands::expiry;
use crate::primary::PrimaryState;
use crate::reply::Reply;
use bytes::Bytes;
use stead_database::{Entry, Error, Session};
use stead_module::Host;

/// Whether the jobs read nothing but strings by their names.
pub fn only_gets(jobs: &[Job]) -> bool {
    let is_get = |request: &Request| match request {
        Request::Command(words) => is(&words[0], "get") || is(&words[0], "mget"),
        _ => false,
    };
    jobs.iter().all(|job| !job.writes && job.requests.iter().all(is_get))
}

/// Commits jobs that only set strings. Returns `None` if they must run as a batch.
pub async fn write(host: &Host, session: &mut Session, jobs: &[Job]) -> Result<Option<Vec<Outcome>>, Error> {
    let Some(entries) = entries(jobs, host.context().now().as_micros() / 1000) else {
        return Ok(None);
    };
    let database = session.id();
    let on_commit = |version| {
        let now = host.context().clock.instant();
        let primary = PrimaryState::get(database, now);
        let mut changes = Changes::new(database);
        for entry in &entries {
            changes.add(&entry.key);
            primary.record_access(&entry.key, now);
        }
        CACHE.lock().commit(changes, version);

        let mut missing = primary.missing_keys.lock();
        missing.last_write = version;
        entries.iter().for_each(|entry| missing.remove(&entry.key));
    };
    let outcome = |job: &Job| Outcome { replies: vec![Reply::Ok; job.requests.len()], ..Outcome::default() };
    let is_committed = session.put_strings(&entries, on_commit).await?;
    Ok(is_committed.then(|| jobs.iter().map(outcome).collect()))
}

fn is(word: &[u8], name: &str) -> bool {
    word.eq_ignore_ascii_case(name.as_bytes())
}

/// The strings that the jobs set, if they do nothing else.
fn entries(jobs: &[Job], now_ms: i64) -> Option<Vec<Entry>> {
    let mut entries = Vec::new();
    for job in jobs {
        if !job.writes || job.waiter.is_some() {
            return None;
        }
        for request in &job.requests {
            let Request::Command(words) = request else {
                return None;
            };
            parse(words, now_ms, &mut entries)?;
        }
    }
    Some(entries).filter(|entries| !entries.is_empty())
}

/// Adds the strings of a command that needs no earlier state. `None` for others, also for invalid ones.
fn parse(words: &[Bytes], now_ms: i64, entries: &mut Vec<Entry>) -> Option<()> {
    let expires = |amount: &Bytes, unit: &str| {
        let amount = integer(amount).filter(|amount| *amount > 0)?;
        expiry(now_ms, amount, unit).ok()
    };
    let mut add = |key: &Bytes, value: &Bytes, expires_ms| {
        let (key, value) = (key.clone(), value.clone());
        entries.push(Entry { key, value, expires_ms });
    };
    match words {
        [name, key, value] if is(name, "set") => add(key, value, None),
        [name, key, value, unit, amount] if is(name, "set") => {
            let unit = ["ex", "px", "exat", "pxat"].into_iter().find(|known| is(unit, known))?;
            add(key, value, Some(expires(amount, unit)?));
        }
        [name, key, amount, value] if is(name, "setex") => add(key, value, Some(expires(amount, "ex")?)),
        [name, key, amount, value] if is(name, "psetex") => add(key, value, Some(expires(amount, "px")?)),
        [name, rest @ ..] if is(name, "mset") => match rest.as_chunks() {
            (pairs @ [_, ..], []) => pairs.iter().for_each(|[key, value]| add(key, value, None)),
            _ => return None,
        },
        _ => return None,
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn job(command: &str, writes: bool) -> Job {
        let words = command.split(' ').map(|word| Bytes::from(word.to_owned()));
        Job { requests: vec![Request::Command(words.collect())], writes, ..Job::default() }
    }

    #[test]
    fn only_valid_unconditional_writes_of_authorized_clients_are_selected() {
        let expiries = |command| {
            let entries = entries(&[job(command, true)], 1000)?;
            Some(entries.iter().map(|entry| entry.expires_ms).collect::<Vec<_>>())
        };
        assert_eq!(expiries("MSET a 1 b 2"), Some(vec![None, None]));
        for (command, expires_ms) in [
            ("Set a 1", None),
            ("set a 1 EX 2", Some(3000)),
            ("set a 1 pxat 2", Some(2)),
            ("setex a 2 1", Some(3000)),
            ("psetex a 2 1", Some(1002)),
        ] {
            assert_eq!(expiries(command), Some(vec![expires_ms]), "{command}");
        }
        for command in [
            "set a 1 nx",
            "set a 1 nx get",
            "set a 1 ex 0",
            "set a 1 ex 9223372036854775807",
            "setex a x 1",
            "mset a 1 b",
            "getset a 1",
        ] {
            assert_eq!(expiries(command), None, "{command}");
        }
        assert_eq!(entries(&[job("set a 1", true), job("set b 1", false)], 0), None);
        assert!(only_gets(&[job("GET a", false), job("mget a b", false)]));
        assert!(!only_gets(&[job("GET a", false), job("exists a", false)]));
    }
}
