//! Reads the changes of one key since a position: who made them, and which state preceded them.

use crate::service::Result;
use serde::{Deserialize, Serialize};
use std::cell::RefCell;
use std::collections::{BTreeMap, HashMap};
use stead_event::{Body, Position};
use stead_module::api::ApiError;
use stead_module::auth::ObjectError;
use stead_module::log_archive;
use stead_objects::ReadContext;
use stead_objects::key_stamp::recorded_stamp;
use stead_objects::trash::Trash;
use stead_view::{Locations, Names, ObjectRecord};

/// Limits the work of following one file through its names.
const MAX_NAMES: usize = 50;

/// A user, or one of a user's access keys.
#[derive(Serialize, Deserialize)]
pub(super) struct Actor {
    pub name: String,
    /// The [stamp](stead_objects::key_stamp) of the key.
    pub stamp: Option<String>,
}

impl Actor {
    fn is(&self, author: &Author) -> bool {
        author.actor == self.name && (self.stamp.is_none() || self.stamp == author.stamp)
    }

    /// Whether a change by the key's user does not record its key.
    fn may_be(&self, author: &Author) -> bool {
        author.actor == self.name && self.stamp.is_some() && author.stamp.is_none()
    }
}

/// An object, with the key that it had at a position.
pub(super) struct PastObject {
    pub key: String,
    pub at: Position,
    pub record: ObjectRecord,
}

/// The state that a key returns to.
pub(super) enum Earlier {
    Object(Box<PastObject>),
    Absent,
    /// The key had an object, which was erased or discarded.
    Lost,
}

/// Where the file at a key came from.
pub(super) enum Origin {
    /// It existed before, possibly under another name.
    Earlier(Box<PastObject>),
    New,
    /// It was renamed, and the history of its earlier name is gone.
    Unknown,
}

/// The last uninterrupted series of one actor's changes to a key.
pub(super) struct Run {
    pub before: Earlier,
    pub obstacle: Option<Obstacle>,
}

/// Why a run cannot be taken back.
pub(super) enum Obstacle {
    /// The last other actor who has changed the key since.
    LaterChange(String),
    /// The log does not record which key of this user has made a change.
    UnknownKey(String),
}

#[derive(Clone)]
struct Author {
    actor: String,
    stamp: Option<String>,
    is_deletion: bool,
}

/// One change of a key.
pub(super) enum Change<'a> {
    /// It wrote this object or marker.
    State(&'a ObjectRecord),
    /// It ended a state, and its own state is gone.
    Ending,
    /// It renamed a folder above the key.
    Rename,
}

/// The states at the location that a key had at one position.
pub(super) struct Timeline {
    key: String,
    location: String,
    /// Newest first.
    states: Vec<ObjectRecord>,
    renames: Vec<Position>,
}

impl Timeline {
    /// The object at a position.
    pub fn at(&self, position: Position) -> Option<&ObjectRecord> {
        self.states.iter().find(|state| state.existed_at(position)).filter(|state| !state.marker)
    }

    /// Whether any of its states has the content of an object.
    pub fn has_content_of(&self, object: &ObjectRecord) -> bool {
        self.states.iter().any(|state| state.cid == object.cid)
    }

    /// The changes after `since` and up to `until`, by position.
    pub fn changes(&self, since: Position, until: Position) -> BTreeMap<Position, Change<'_>> {
        let is_within = |position: Position| since < position && position <= until;
        let written = self.states.iter().filter(|state| is_within(state.seq));
        let mut changes: BTreeMap<_, _> = written.map(|state| (state.seq, Change::State(state))).collect();

        for (end, _) in self.states.iter().filter_map(|state| state.superseded) {
            // The expiry of a noncurrent version changes nothing.
            let shown = |position| self.at(position).map(|state| state.seq);
            if is_within(end) && !changes.contains_key(&end) && shown(end - 1) != shown(end) {
                changes.insert(end, Change::Ending);
            }
        }

        let renames = self.renames.iter().filter(|position| is_within(**position));
        changes.extend(renames.map(|position| (*position, Change::Rename)));
        changes
    }
}

/// The history of a bucket since a position.
pub(super) struct History<'a> {
    context: &'a ReadContext,
    pub names: &'a Names,
    pub bucket: &'a str,
    pub since: Position,
    pub locations: Locations,
    /// The events that were read from the log. All keys of a renamed folder share one.
    authors: RefCell<HashMap<Position, Author>>,
}

impl<'a> History<'a> {
    pub fn new(context: &'a ReadContext, names: &'a Names, bucket: &'a str, since: Position) -> Result<Self> {
        let locations = names.locations(bucket, None)?;
        let locations = locations.ok_or_else(|| ObjectError::NoSuchBucket(bucket.to_owned()))?;
        Ok(Self { context, names, bucket, since, locations, authors: RefCell::default() })
    }

    /// The timeline of a key as it was named at a position.
    pub fn timeline(&self, key: &str, at: Position) -> Result<Timeline> {
        let locations = self.locations.at(at);
        let location = locations.locate(key)?;
        Ok(Timeline {
            key: key.to_owned(),
            states: locations.states(&location)?,
            renames: locations.renames("", key)?,
            location,
        })
    }

    fn author(&self, position: Position) -> Result<Author> {
        if let Some(author) = self.authors.borrow().get(&position) {
            return Ok(author.clone());
        }

        let line = log_archive::line(&self.context.tail, &self.context.tenant, position);
        let event = line.map_err(ApiError::log_damaged)?.map(|line| line.event());
        let author = match event.transpose().map_err(ApiError::log_damaged)? {
            Some(event) => Author {
                stamp: recorded_stamp(&event.body),
                is_deletion: matches!(event.body, Body::ObjectDeleted(_)),
                actor: event.actor.0,
            },
            None => Author { actor: "an unknown user".to_owned(), stamp: None, is_deletion: false },
        };
        self.authors.borrow_mut().insert(position, author.clone());
        Ok(author)
    }

    /// A state has its user, but only its event has the key.
    fn author_of(&self, state: &ObjectRecord, actor: &Actor) -> Result<Author> {
        let needs_stamp = actor.stamp.is_some() && state.actor.0 == actor.name;
        let stamp = if needs_stamp { self.author(state.seq)?.stamp } else { None };
        Ok(Author { actor: state.actor.0.clone(), stamp, is_deletion: state.marker })
    }

    /// Whether `actor` appended the event at a position.
    pub fn is_by(&self, position: Position, actor: &Actor) -> Result<bool> {
        Ok(actor.is(&self.author(position)?))
    }

    fn past_object(
        &self,
        timeline: &Timeline,
        at: Position,
        record: &ObjectRecord,
    ) -> Result<Box<PastObject>> {
        let key = self.locations.at(at).key(&timeline.location)?;
        Ok(Box::new(PastObject { key, at, record: record.clone() }))
    }

    /// The state of a timeline at a position.
    pub fn state(&self, timeline: &Timeline, at: Position) -> Result<Earlier> {
        if let Some(record) = timeline.at(at) {
            return Ok(Earlier::Object(self.past_object(timeline, at, record)?));
        }

        // An erasure removes a file's states, but leaves the tombstone of its deletion.
        let next = timeline.states.iter().rev().find(|state| state.seq > at);
        let is_lost = next.is_some_and(|state| state.marker && !state.listed && state.superseded.is_none());
        Ok(if is_lost { Earlier::Lost } else { Earlier::Absent })
    }

    /// Finds the last changes that `actor` made to a key. `earlier_key` is its name before the restored path was renamed.
    ///
    /// A folder's rename by the actor is a change of every key in it, unless it `is_renamed_back`. After another
    /// user's rename, the search follows the file to its earlier name.
    pub fn last_run(
        &self,
        (earlier_key, key): (&str, &str),
        actor: &Actor,
        is_renamed_back: bool,
    ) -> Result<Option<Run>> {
        let mut timeline = self.timeline(key, Position::MAX)?;
        let mut earlier_key = Some(earlier_key).filter(|earlier| *earlier != key);
        let mut follows_file = is_renamed_back;
        let mut until = Position::MAX;
        let mut has_run = false;
        let mut obstacle = None;

        loop {
            let mut renamed = None;
            for (position, change) in timeline.changes(self.since, until).into_iter().rev() {
                let author = match change {
                    Change::State(state) => self.author_of(state, actor)?,
                    Change::Ending | Change::Rename => self.author(position)?,
                };
                if actor.may_be(&author) {
                    let obstacle = Some(Obstacle::UnknownKey(author.actor));
                    return Ok(Some(Run { before: self.state(&timeline, self.since)?, obstacle }));
                }

                let is_own = actor.is(&author);
                let is_rename = matches!(change, Change::Rename);
                if is_rename && (follows_file || !is_own) {
                    follows_file = true;
                    continue;
                }

                if has_run && !is_own {
                    let before = self.left_by(&timeline, position, &author, actor)?;
                    return Ok(Some(Run { before, obstacle }));
                }
                has_run |= is_own;
                if !is_own {
                    obstacle.get_or_insert(Obstacle::LaterChange(author.actor));
                }

                until = position - 1;
                if is_rename {
                    renamed = Some(timeline.key.clone());
                    break;
                }
            }

            match renamed.as_deref().or_else(|| earlier_key.take().filter(|_| !follows_file)) {
                Some(key) => timeline = self.timeline(key, until)?,
                None if has_run => {
                    return Ok(Some(Run { before: self.state(&timeline, self.since)?, obstacle }));
                }
                None => return Ok(None),
            }
        }
    }

    /// The state that another user's change left. If that is gone, the newest one that is not the actor's.
    fn left_by(
        &self,
        timeline: &Timeline,
        position: Position,
        author: &Author,
        actor: &Actor,
    ) -> Result<Earlier> {
        if author.is_deletion || timeline.at(position).is_some() {
            return self.state(timeline, position);
        }

        let mut fallback = self.since;
        for state in timeline.states.iter().filter(|state| self.since < state.seq && state.seq < position) {
            if !state.marker && !actor.is(&self.author_of(state, actor)?) {
                fallback = state.seq;
                break;
            }
        }

        match self.state(timeline, fallback)? {
            Earlier::Absent => Ok(Earlier::Lost),
            earlier => Ok(earlier),
        }
    }

    /// Whether the file at a key was restored from one that existed at the time, and whose state of then is erased. That
    /// state can have had any of the file's old and new names.
    pub fn is_lost_elsewhere(&self, key: &str) -> Result<bool> {
        let trash = Trash::open(self.context, self.names, self.bucket)?;
        let versions = trash.versions(key)?;
        if versions.iter().all(|version| version.record.seq > self.since) {
            return Ok(false);
        }

        let past = self.locations.at(self.since);
        for location in trash.heir_locations(&Vec::from_iter(&versions))? {
            let timeline = self.timeline(&past.key(&location)?, self.since)?;
            if matches!(self.state(&timeline, self.since)?, Earlier::Lost) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Follows the file at a key back through its renames. With `by`, a file that others wrote is not new either.
    pub fn origin(&self, key: &str, by: Option<&Actor>) -> Result<Origin> {
        let mut timeline = self.timeline(key, Position::MAX)?;
        let mut until = Position::MAX;

        for _ in 0..MAX_NAMES {
            let states = timeline.states.iter().filter(|state| state.seq <= until);
            // A delete marker that was removed does not end a file.
            let states = states.filter(|state| !state.marker || state.superseded.is_none());
            let mut first = None;
            for state in states.take_while(|state| !state.marker) {
                let is_by_another =
                    |actor: &Actor| self.author_of(state, actor).map(|author| !actor.is(&author));
                if state.seq <= self.since || by.map_or(Ok(false), is_by_another)? {
                    return Ok(Origin::Earlier(self.past_object(
                        &timeline,
                        state.seq.max(self.since),
                        state,
                    )?));
                }
                first = Some(state);
            }

            let Some(first) = first else {
                return Ok(if until == Position::MAX { Origin::New } else { Origin::Unknown });
            };
            until = first.seq;

            // A rename is a copy that is directly followed by the deletion of its source.
            let source = first
                .source
                .as_deref()
                .and_then(|source| source.strip_prefix(self.bucket)?.strip_prefix('/'));
            let Some(source) = source else {
                return Ok(Origin::New);
            };
            timeline = self.timeline(source, until)?;
            if !timeline.states.iter().any(|state| state.marker && state.seq == until + 1) {
                return Ok(Origin::New);
            }
        }
        Ok(Origin::Unknown)
    }
}
