//! Finds the objects that a link names.
//!
//! A link holds only a CID, which several objects can share. Its targets are the objects that had this
//! content when the link was written, followed through their later renames. Nothing here authorizes.

use crate::Types;
use crate::index::{
    CLOCK, COPIES, INCOMING, NODES, RECREATED, SOURCES, TARGETS, Target, WRITES, Write, ascending, clock_key,
    descending,
};
use crate::links::{MAX_ALIASES, Reference, Written, each_incoming};
use crate::state::key;
use serde::de::DeserializeOwned;
use std::collections::BTreeSet;
use stead_event::Position;
use stead_module::api::ApiError;
use stead_module::state::{Reader, Table};
use stead_view::{Names, ObjectRecord};

/// Limit on the renames that are followed for one target.
const MAX_RENAMES: usize = 1000;

/// A snapshot of the link index and of the objects. Drop it promptly.
pub struct LinkIndex {
    pub(crate) tables: Reader,
    pub(crate) names: Names,
}

impl Types {
    /// The current link index of this node.
    pub fn link_index(&self) -> Result<LinkIndex, ApiError> {
        Ok(LinkIndex { tables: self.tables()?, names: self.host.context().views.names()? })
    }
}

impl LinkIndex {
    /// The links of one content of an object.
    pub fn outgoing(&self, path: &str, cid: &str) -> Result<Vec<Reference>, ApiError> {
        let node = self.tables.get(&NODES, key(&[path, cid]))?;
        let mut links = Vec::new();
        for edge in node.into_iter().flat_map(|node| node.links) {
            let row = self.tables.get(&INCOMING, key(&[&edge.cid, path, cid, &edge.field]))?;
            links.extend(row.map(|row| row.reference(&edge.cid)));
        }
        Ok(links)
    }

    /// Calls `visit` with the path, CID and link of each object that links or linked to `cid`, until it
    /// returns false.
    pub fn incoming(
        &self,
        cid: &str,
        mut visit: impl FnMut(&str, &str, Reference) -> Result<bool, ApiError>,
    ) -> Result<(), ApiError> {
        each_incoming(&self.tables, cid, |row| visit(&row.path, &row.cid, row.reference(cid)))
    }

    /// The CIDs by which a link can name an object: its own, and those of the objects that were copied to it.
    pub fn contents(&self, path: &str) -> Result<BTreeSet<String>, ApiError> {
        let mut cids = BTreeSet::from_iter(self.last_write(path, Position::MAX)?.map(|write| write.cid));
        let (mut pending, mut seen) = (vec![path.to_owned()], BTreeSet::new());
        while let Some(path) = pending.pop()
            && seen.len() < MAX_RENAMES
            && cids.len() < MAX_ALIASES
        {
            let prefix = key(&[&path]);
            if seen.insert(path) {
                let nodes = self.tables.scan(&NODES, prefix.as_bytes(), None, MAX_ALIASES)?;
                cids.extend(nodes.into_iter().map(|(_, node)| node.cid));
                let sources = self.tables.scan(&SOURCES, prefix.as_bytes(), None, MAX_RENAMES)?;
                pending.extend(sources.into_iter().map(|(_, source)| source));
            }
        }
        Ok(cids)
    }

    /// The current paths of a link's targets. It has several if they had equal content when it was written.
    pub fn targets(&self, link: &Reference) -> Result<BTreeSet<String>, ApiError> {
        let rows = self.tables.scan(&TARGETS, key(&[&link.cid]).as_bytes(), None, MAX_ALIASES)?;
        let candidates: Vec<Target> = rows
            .into_iter()
            .map(|(_, target)| target)
            .filter(|target| link.expected.as_ref().is_none_or(|own| *own == target.r#type))
            .collect();
        let mut paths = BTreeSet::new();
        for (path, since) in self.original_targets(link, &candidates)? {
            paths.extend(self.follow(path, since)?);
        }
        if paths.is_empty() {
            paths.extend(self.unrecorded_rename(&link.cid, &candidates)?);
        }
        Ok(paths)
    }

    /// The targets' paths, each with a position at which the target had that path.
    fn original_targets<'a>(
        &self,
        link: &Reference,
        candidates: &'a [Target],
    ) -> Result<Vec<(&'a str, Position)>, ApiError> {
        let at_first_write = |target: &'a Target| (target.path.as_str(), target.first);
        let written = match link.written {
            Written::Position(position) => position,
            Written::Time(time) => {
                let after = clock_key(time, Position::MAX);
                let last = self.tables.scan(&CLOCK, b"", Some(&after), 1)?.pop();
                last.map_or(0, |(_, position)| position)
            }
            Written::Unknown => return Ok(candidates.iter().map(at_first_write).collect()),
        };
        let earlier = || candidates.iter().filter(|target| target.first <= written);
        let mut found = Vec::new();
        for target in earlier() {
            if self.had_content(&target.path, &link.cid, written)? {
                found.push((target.path.as_str(), written));
            }
        }
        if found.is_empty() {
            // The link named an old version.
            found.extend(earlier().map(at_first_write));
        }
        if found.is_empty() {
            // The link preceded its target, which collections and untyped links allow.
            let first = candidates.iter().min_by_key(|target| target.first);
            found.extend(first.map(at_first_write));
        }
        Ok(found)
    }

    /// Whether an object had this content at a position.
    fn had_content(&self, path: &str, cid: &str, position: Position) -> Result<bool, ApiError> {
        let Some(write) = self.last_write(path, position)?.filter(|write| write.cid == cid) else {
            // The index misses a return to earlier content by an older release, or by the deletion of a
            // version.
            let is_missed = self.last_write(path, Position::MAX)?.is_some_and(|last| last.cid != cid);
            let current = self.object(path)?;
            return Ok(is_missed && current.is_some_and(|own| own.seq <= position && has_cid(&own, cid)));
        };
        Ok(match self.recreated_after(path, position)? {
            Some((_, Some(deleted))) => deleted > position,
            None if self.object(path)?.is_some() => true,
            // It was deleted at an unknown time. If it was copied before `position`, that was a rename.
            _ => self.last(&COPIES, path, position)?.is_none_or(|(copied, _)| copied < write.position),
        })
    }

    /// The current path of the object that had `path` at a position. `None` if it was deleted.
    ///
    /// A rename is a copy followed by the deletion of its source, which is also how S3 clients do it.
    fn follow(&self, path: &str, position: Position) -> Result<Option<String>, ApiError> {
        let mut pending = vec![(path.to_owned(), position)];
        for _ in 0..MAX_RENAMES {
            let Some((path, since)) = pending.pop() else { break };
            let recreated = self.recreated_after(&path, since)?;
            if recreated.is_none() && self.object(&path)?.is_some() {
                return Ok(Some(path));
            }
            let end = recreated.map_or(Position::MAX, |(position, _)| position - 1);
            let written = self.last_write(&path, end)?.map_or(0, |write| write.position);
            if written > since {
                // An object that changed under its new name was no editor's backup, so its old names are
                // unrelated.
                pending.clear();
            }
            let copy = self.last(&COPIES, &path, end)?;
            // An undeleted or replaced object is the target, unless the original still exists under another
            // name.
            if let Some((position, Some(_))) = recreated {
                pending.push((path, position));
            }
            if let Some((copied, destination)) = copy.filter(|(copied, _)| *copied > since.max(written)) {
                pending.push((destination, copied));
            }
        }
        Ok(None)
    }

    /// Older releases did not index renames. A server-side copy that one of them indexed stands in for a
    /// deleted target.
    fn unrecorded_rename(&self, cid: &str, candidates: &[Target]) -> Result<Option<String>, ApiError> {
        for Target { path, .. } in candidates {
            if self.last_write(path, Position::MAX)?.is_some_and(|own| !own.has_origin)
                && self.object(path)?.is_some_and(|own| own.source.is_some() && has_cid(&own, cid))
            {
                return Ok(Some(path.clone()));
            }
        }
        Ok(None)
    }

    /// The current object. The empty file that a file protocol creates before it writes does not count.
    pub(crate) fn object(&self, path: &str) -> Result<Option<ObjectRecord>, ApiError> {
        let Some((bucket, key)) = path.split_once('/') else {
            return Ok(None);
        };
        Ok(self.names.object(bucket, key)?.filter(|record| record.size > 0))
    }

    pub(crate) fn last_write(&self, path: &str, until: Position) -> Result<Option<Write>, ApiError> {
        self.last(&WRITES, path, until)
    }

    /// The newest row of a path at or before a position, in a table with [`descending`] keys.
    fn last<V: DeserializeOwned>(
        &self,
        table: &Table<V>,
        path: &str,
        until: Position,
    ) -> Result<Option<V>, ApiError> {
        let after = until.checked_add(1).map(|next| descending(path, next));
        let mut rows = self.tables.scan(table, key(&[path]).as_bytes(), after.as_deref(), 1)?;
        Ok(rows.pop().map(|(_, row)| row))
    }

    /// The first row of [`RECREATED`] after a position.
    pub(crate) fn recreated_after(
        &self,
        path: &str,
        position: Position,
    ) -> Result<Option<(Position, Option<Position>)>, ApiError> {
        let (prefix, after) = (key(&[path]), ascending(path, position));
        let mut rows = self.tables.scan(&RECREATED, prefix.as_bytes(), Some(&after), 1)?;
        Ok(rows.pop().map(|(_, row)| row))
    }
}

pub fn has_cid(record: &ObjectRecord, cid: &str) -> bool {
    record.cid.is_some_and(|own| own.to_string() == cid)
}
