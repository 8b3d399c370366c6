//! The names of the directory that a `--direct-io` mount last listed without attributes.
//!
//! Samba reads a whole directory for each new file, to find names that differ only in case. The mount adds the files that
//! it creates to this list, so that filling a directory does not fetch it again each time.

use crate::listing::DOTS;
use crate::mount::{Mount, Result, TTL, file_type};
use fuser::{FileHandle, INodeNo, ReplyDirectory};
use std::collections::{BTreeMap, HashMap};
use std::ffi::OsStr;
use std::ops::Bound;
use std::os::unix::ffi::OsStrExt;
use std::time::{Duration, Instant};
use stead_files::wire::{Request, cookie_of_new_file};
use stead_files::{DirEntry, Kind, Node, Stat, decode_name};

/// Each new file keeps the list valid for this long, up to [`MAX_AGE`].
const EXTENSION: Duration = Duration::from_secs(5);
const MAX_AGE: Duration = Duration::from_secs(30);
/// The rest of a larger directory is fetched for each listing.
const MAX_ENTRIES: usize = 200_000;
/// More than the kernel takes at once.
const CHUNK: usize = 256;

#[derive(Clone, Copy)]
pub struct Name {
    cookie: u64,
    node: Node,
    kind: Kind,
}

pub struct Scan {
    directory: Node,
    /// In the node's order, in which the name of a directory ends with a slash.
    entries: BTreeMap<String, Name>,
    keys: HashMap<u64, String>,
    is_complete: bool,
    fetched: Instant,
    until: Instant,
}

fn entry(name: &str, cookie: u64, stat: &Stat) -> (String, Name) {
    let (node, kind) = (stat.node, stat.kind);
    let suffix = if kind == Kind::Directory { "/" } else { "" };
    (format!("{name}{suffix}"), Name { cookie, node, kind })
}

impl Scan {
    fn insert(&mut self, (key, name): (String, Name)) {
        self.keys.insert(name.cookie, key.clone());
        self.entries.insert(key, name);
    }

    /// Adds a file that this mount has created.
    pub fn created(&mut self, directory: Node, name: &str, stat: &Stat, now: Instant) {
        if self.directory == directory && self.is_complete && now < self.until {
            self.insert(entry(name, cookie_of_new_file(stat.node), stat));
            self.until = (now + EXTENSION).min(self.fetched + MAX_AGE);
        } else if self.directory == directory {
            self.until = now;
        }
    }

    /// The next entries after a cookie, if they are known. `key` is the cookie's, if the mount knows it otherwise.
    fn after(&self, cookie: u64, key: Option<&String>) -> Option<Vec<(String, Name)>> {
        let start = match cookie <= DOTS.len() as u64 {
            true => Bound::Unbounded,
            false => Bound::Excluded(self.keys.get(&cookie).or(key)?),
        };
        let rest = self
            .entries
            .range::<String, _>((start, Bound::Unbounded))
            .take(CHUNK);
        let chunk = Vec::from_iter(rest.map(|(key, name)| (key.clone(), *name)));
        (self.is_complete || !chunk.is_empty()).then_some(chunk)
    }
}

impl Mount {
    async fn fetch_names(&self, directory: Node, cookie: u64) -> Result<(Vec<(String, Name)>, bool)> {
        let (page, is_last): (Vec<DirEntry>, bool) = self.call(Request::List(directory, cookie)).await?;
        let names = page
            .iter()
            .map(|found| entry(&found.name, found.cookie, &found.stat));
        Ok((names.collect(), is_last))
    }

    /// The kernel keeps this mount from changing the directory meanwhile.
    async fn fetch_scan(&self, directory: Node) -> Result<Scan> {
        let (mut names, mut is_complete) = (Vec::<(String, Name)>::new(), false);
        while !is_complete && names.len() < MAX_ENTRIES {
            let cookie = names.last().map_or(0, |(_, name)| name.cookie);
            let page;
            (page, is_complete) = self.fetch_names(directory, cookie).await?;
            names.extend(page);
        }
        let fetched = self.clock.instant();
        let mut scan = Scan {
            directory,
            entries: BTreeMap::new(),
            keys: HashMap::new(),
            is_complete,
            fetched,
            until: fetched + TTL,
        };
        names.into_iter().for_each(|name| scan.insert(name));
        Ok(scan)
    }

    /// The entries that follow a cookie.
    pub async fn names(
        &self,
        number: INodeNo,
        handle: FileHandle,
        cookie: u64,
    ) -> Result<Vec<(String, Name)>> {
        let (directory, key) = (self.node(number), self.listings.entry(handle, cookie));
        let key = key.map(|(name, stat)| entry(&name, cookie, &stat).0);
        let cached = |scan: &Scan| {
            (scan.directory == directory && self.clock.instant() < scan.until)
                .then(|| scan.after(cookie, key.as_ref()))
        };
        let known = self.listings.scan.lock().as_ref().and_then(cached);
        let chunk = match known {
            Some(chunk) => chunk,
            // A listing that has outlasted the cache continues page by page.
            None if key.is_none() && cookie > DOTS.len() as u64 => None,
            None => {
                let scan = self.fetch_scan(directory).await?;
                self.listings.scan.lock().insert(scan).after(cookie, key.as_ref())
            }
        };
        match chunk {
            Some(chunk) => Ok(chunk),
            None => Ok(self.fetch_names(directory, cookie).await?.0),
        }
    }

    /// Adds entries to a reply until it is full.
    pub fn fill_names(
        &self,
        reply: &mut ReplyDirectory,
        number: INodeNo,
        cookie: u64,
        names: &[(String, Name)],
    ) {
        let dots = DOTS.into_iter().filter(|(own, _)| *own > cookie);
        let dots = dots.map(|(own, name)| (number, own, Kind::Directory, name));
        let names = names.iter().map(|(key, name)| {
            (
                self.number(name.node),
                name.cookie,
                name.kind,
                key.trim_end_matches('/'),
            )
        });
        let _is_full = dots.chain(names).any(|(number, cookie, kind, name)| {
            reply.add(
                number,
                cookie,
                file_type(kind),
                OsStr::from_bytes(&decode_name(name)),
            )
        });
    }
}
