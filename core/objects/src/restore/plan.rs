//! The rule of every restore: it adds no reader.
//!
//! A file returns with its saved permissions only if everybody who can then read it could also read it when it was last
//! present. If it was closed in the meantime, it stays as closed as it was. In any other doubtful case it returns for
//! its owner only, who can reopen it.

use super::audience::{Audience, is_at};
use super::cover;
use super::documents::{place, place_before};
use crate::moves::last_withdrawal;
use crate::{ObjectError, ReadContext};
use std::sync::{Arc, OnceLock};
use stead_auth::Identity;
use stead_auth::access::files::{FilePermissions, FileRules};
use stead_auth::access::{MEMBER, Place};
use stead_auth::directory::Directory;
use stead_event::{Position, TextMap, Timestamp};
use stead_view::{Names, ObjectRecord};

/// The backup that a restore reads.
pub struct Backup {
    /// Its views.
    pub context: ReadContext,
    /// The time of its snapshot.
    pub time: Timestamp,
    /// The source bucket's policy, with the ids that its users have in this cluster.
    pub policy: Option<String>,
}

/// Decides the permissions of the files that one restore writes. Add folders before the keys in them.
pub struct RestorePlan {
    context: ReadContext,
    who: Arc<Identity>,
    source: String,
    target: String,
    backup: Option<Backup>,
    audiences: Vec<Audience>,
    /// Loaded for the first file that changes its path.
    accounts: OnceLock<Vec<Identity>>,
    /// The folders above the last key that the restore writes, and may not have committed yet.
    folders: Vec<(String, Arc<FilePermissions>)>,
    ignores_policies: bool,
}

/// The place and moment at which a file was last present.
struct Origin {
    place: Place,
    folders: Vec<Arc<FilePermissions>>,
    /// The position and time of the event that removed the file.
    end: (Position, Timestamp),
    /// Whether the saved S3 ACL has a grant that the file had lost by then.
    has_revoked_grant: bool,
}

/// A file at its destination.
struct Arrival<'a> {
    rules: &'a FileRules<'a>,
    saved: &'a ObjectRecord,
    place: Place,
    permissions: FilePermissions,
    folders: Vec<Arc<FilePermissions>>,
}

/// The position and time of the event after which a state was never again the current one of its key.
fn end_of(state: &ObjectRecord, states: &[ObjectRecord]) -> Option<(Position, Timestamp)> {
    let removal = |state: &ObjectRecord| state.superseded.map_or(Position::MAX, |(position, _)| position);
    let newer = states.iter().filter(|other| other.seq > state.seq);

    // Each event that can end the state, and the position until which it hides the state.
    let mut ends: Vec<_> = newer.map(|other| (other.seq, other.at, removal(other))).collect();
    ends.extend(state.superseded.map(|(position, time)| (position, time, Position::MAX)));
    ends.sort_unstable();

    // Removing a newer version or a delete marker makes a state current again.
    let mut last = (state.seq + 1, state.at);
    let mut hidden_until = 0;
    for (position, time, until) in ends {
        if hidden_until < position {
            last = (position, time);
        }
        hidden_until = hidden_until.max(until);
    }
    (hidden_until == Position::MAX).then_some(last)
}

/// Content that was encrypted again has another CID, but keeps its ETag.
pub(crate) fn has_same_content(state: &ObjectRecord, saved: &ObjectRecord) -> bool {
    state.cid == saved.cid || (state.size == saved.size && !state.etag.is_empty() && state.etag == saved.etag)
}

/// The path that a key had before the event at `end`, if folders were renamed since.
fn key_before(names: &Names, bucket: &str, key: &str, end: Position) -> Result<String, ObjectError> {
    let Some(locations) = names.locations(bucket, None)? else {
        return Ok(key.to_owned());
    };
    Ok(locations.at(end.saturating_sub(1)).key(&locations.locate(key)?)?)
}

impl RestorePlan {
    /// Plans a restore from the history of the bucket `source`, or from a backup of it, into the bucket `target`.
    pub fn new(
        context: &ReadContext,
        who: &Arc<Identity>,
        (source, target): (&str, &str),
        backup: Option<Backup>,
    ) -> Result<Self, ObjectError> {
        Ok(Self {
            context: context.clone(),
            who: who.clone(),
            source: source.to_owned(),
            target: target.to_owned(),
            backup,
            audiences: Audience::list(context)?,
            accounts: OnceLock::new(),
            folders: Vec::new(),
            ignores_policies: false,
        })
    }

    /// Accepts the readers that only a bucket policy adds.
    pub(crate) fn ignoring_policies(self) -> Self {
        Self { ignores_policies: true, ..self }
    }

    /// The `source` of a restored key. The suffix keeps a copy in another bucket from counting as half of a move.
    pub fn source_name(&self, key: &str) -> String {
        let suffix = if self.source == self.target { "" } else { "?restored" };
        format!("{}/{key}{suffix}", self.source)
    }

    /// Narrows the permissions in the `metadata` that a saved state gets at `key`, and returns whether it had to. `from`
    /// is the state's key in the backup, or the key that it had at a position.
    pub fn restrict(
        &mut self,
        from: (&str, Option<Position>),
        saved: &ObjectRecord,
        key: &str,
        metadata: &mut TextMap,
    ) -> Result<bool, ObjectError> {
        let context = self.context.clone();
        let target = self.target.clone();
        let rules = context.access().file_rules(&target)?;
        let rules = rules.ok_or_else(|| ObjectError::NoSuchBucket(target.clone()))?;
        let names = context.views.names()?;
        let source_key = match from {
            (source_key, Some(at)) => names.current_key(&self.source, source_key, at)?,
            (source_key, None) => source_key.to_owned(),
        };
        let states = names.versions(&self.source, &source_key)?;

        let mut limits = self.limits(&rules, &source_key, saved, &states)?;
        let replaced = names.object(&target, key)?.filter(|record| self.is_limit(record));
        limits.extend(replaced.map(|record| rules.of(key, &record)));
        let mut is_narrowed = rules.withhold(&self.who, key, metadata, &limits, false);

        self.folders.retain(|(folder, _)| key.starts_with(folder.as_str()) && key != folder.as_str());
        let permissions = rules.of_metadata(key, metadata);
        // A folder has no content of its own, and closing it would also hide the files that its readers may have.
        if key.ends_with('/') {
            self.folders.push((key.to_owned(), Arc::new(permissions)));
            return Ok(is_narrowed);
        }

        let arrival = Arrival {
            rules: &rules,
            saved,
            place: place(&names, &target, key)?,
            permissions,
            folders: rules.folders_above(key, &self.folders)?,
        };
        if self.is_doubtful(&names, &source_key, &states, &arrival)? {
            is_narrowed |= rules.withhold(&self.who, key, metadata, &limits, true);
        }
        Ok(is_narrowed)
    }

    /// Like [`Self::restrict`], for the last version of a key that returns with a delete marker above it.
    pub fn restrict_deleted(
        &mut self,
        saved: &ObjectRecord,
        key: &str,
        metadata: &mut TextMap,
    ) -> Result<(), ObjectError> {
        self.restrict((key, None), saved, key, metadata)?;

        // A deleted folder does not protect the files below it.
        self.folders.retain(|(folder, _)| folder != key);
        Ok(())
    }

    /// Whether the permissions of a later state limit those of a restored one.
    fn is_limit(&self, state: &ObjectRecord) -> bool {
        let is_ignored = self.ignores_policies && cover::is_for_policy(state);
        !state.marker && !is_ignored
    }

    /// The permissions that the saved state had, and those that its key had last.
    fn limits(
        &self,
        target: &FileRules<'_>,
        key: &str,
        saved: &ObjectRecord,
        states: &[ObjectRecord],
    ) -> Result<Vec<FilePermissions>, ObjectError> {
        let live = self.context.access().file_rules(&self.source)?;
        let live = live.as_ref().unwrap_or(target);
        let backup = self.backup.as_ref().map(|backup| backup.context.access().file_rules(&self.source));
        let backup = backup.transpose()?.flatten();

        let mut limits = vec![backup.as_ref().unwrap_or(live).of(key, saved)];
        limits.extend(states.iter().find(|state| self.is_limit(state)).map(|last| live.of(key, last)));
        Ok(limits)
    }

    fn is_doubtful(
        &self,
        names: &Names,
        key: &str,
        states: &[ObjectRecord],
        arrival: &Arrival<'_>,
    ) -> Result<bool, ObjectError> {
        let Some(origin) = self.origin(names, key, states, arrival)? else {
            return Ok(true);
        };
        let (end, time) = origin.end;
        let reached = |audience: &Audience| -> Result<bool, ObjectError> {
            let applied = audience.bucket == self.source && audience.since <= end && audience.created <= time;
            Ok(applied && is_at(&key_before(names, &self.source, &audience.path, end)?, &origin.place.key))
        };
        if origin.has_revoked_grant
            || self.gains_readers(arrival, &origin.place, &origin.folders, &reached)?
        {
            return Ok(true);
        }

        let stays_in_reach = |bucket: &str, key: &str| self.stays_in_reach(names, arrival, bucket, key);
        let path = (self.source.as_str(), key);
        // Finding moves reads the log, which a node that only service keys use can skip.
        let has_readers =
            !self.audiences.is_empty() || arrival.place.policy.is_some() || arrival.rules.has_accounts();
        if has_readers && last_withdrawal(&self.context, names, path, states, end, &stays_in_reach)? > 0 {
            return Ok(true);
        }

        // The present denials of the source also protect its history.
        let source = place(names, &self.source, key)?;
        let has_denials = source.policy.is_some() || source.block.is_some();
        Ok(has_denials && self.documents_add_readers(&source, arrival)?)
    }

    fn documents_add_readers(&self, source: &Place, arrival: &Arrival<'_>) -> Result<bool, ObjectError> {
        let access = self.context.access();
        Ok(!self.ignores_policies && access.documents_add_readers(source, &arrival.place, arrival.saved)?)
    }

    /// Finds the last state that had the saved content and was no more closed. The history may lack one that a backup has.
    fn origin(
        &self,
        names: &Names,
        key: &str,
        states: &[ObjectRecord],
        arrival: &Arrival<'_>,
    ) -> Result<Option<Origin>, ObjectError> {
        let live = self.context.access().file_rules(&self.source)?;
        let is_equivalent = |rules: &FileRules<'_>, state: &ObjectRecord| {
            !state.marker
                && has_same_content(state, arrival.saved)
                && !rules.adds_readers(key, &rules.of(key, state), &arrival.permissions)
        };
        let found = live.as_ref().and_then(|rules| {
            let state = states.iter().find(|state| is_equivalent(rules, state));
            let itself = || states.iter().find(|state| state.event == arrival.saved.event);
            Some((rules, state.or_else(itself)?))
        });
        let Some((rules, state)) = found else {
            return self.origin_in_backup(names, key);
        };

        let removal = end_of(state, states);
        let (end, time) = removal.unwrap_or((Position::MAX, self.context.now()));
        let past_key = key_before(names, &self.source, key, end)?;
        // Without a policy or an ACL at the destination, the past documents cannot matter.
        let needs_documents = arrival.place.policy.is_some() || !arrival.saved.acl.is_empty();
        let place = match removal.filter(|_| needs_documents && !self.ignores_policies) {
            Some(_) => place_before(&self.context, names, (&self.source, &past_key), end)?,
            None => place(names, &self.source, &past_key)?,
        };

        Ok(Some(Origin {
            place,
            folders: rules.past_folders_above(key, state, end)?,
            end: (end, time),
            // Only a backup keeps an earlier ACL of a state.
            has_revoked_grant: self.backup.is_some()
                && arrival.saved.acl.iter().any(|grant| !state.acl.contains(grant)),
        }))
    }

    fn origin_in_backup(&self, names: &Names, key: &str) -> Result<Option<Origin>, ObjectError> {
        let Some(backup) = &self.backup else {
            // The source bucket was deleted, so nobody counts as an earlier reader.
            return Ok(Some(Origin {
                place: Place { bucket: self.source.clone(), key: key.to_owned(), policy: None, block: None },
                folders: Vec::new(),
                end: (0, Timestamp::default()),
                has_revoked_grant: false,
            }));
        };
        let Some(rules) = backup.context.access().file_rules(&self.source)? else {
            return Ok(None);
        };

        let saved = place(&backup.context.views.names()?, &self.source, key)?;
        Ok(Some(Origin {
            place: Place { policy: backup.policy.clone(), ..saved },
            folders: rules.folders_above(key, &[])?,
            end: (names.position_at(backup.time)? + 1, backup.time),
            has_revoked_grant: false,
        }))
    }

    /// Whether a file gets a reader at its destination that it lacks at another place.
    fn gains_readers(
        &self,
        arrival: &Arrival<'_>,
        place: &Place,
        folders: &[Arc<FilePermissions>],
        reaches: &dyn Fn(&Audience) -> Result<bool, ObjectError>,
    ) -> Result<bool, ObjectError> {
        if arrival.rules.folders_add_readers(&arrival.permissions, folders, &arrival.folders)
            || self.documents_add_readers(place, arrival)?
            || self.roles_add_readers(place, arrival)?
        {
            return Ok(true);
        }

        for audience in
            self.audiences.iter().filter(|audience| audience.covers(&self.target, &arrival.place.key))
        {
            let mut had_access = audience.owns(&place.bucket, &place.key);
            for grant in self.audiences.iter().filter(|grant| grant.readers == audience.readers) {
                had_access = had_access || reaches(grant)?;
            }
            if !had_access {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Whether the readers at the destination can also read a file at a key that it was moved to.
    fn stays_in_reach(
        &self,
        names: &Names,
        arrival: &Arrival<'_>,
        bucket: &str,
        key: &str,
    ) -> Result<bool, ObjectError> {
        let mut folders = Vec::new();
        if let Some(rules) = self.context.access().file_rules(bucket)? {
            let moved = names.versions(bucket, key)?.into_iter().find(|state| !state.marker);
            if moved
                .is_some_and(|moved| rules.adds_readers(key, &rules.of(key, &moved), &arrival.permissions))
            {
                return Ok(false);
            }
            folders = rules.folders_above(key, &[])?;
        }

        let reaches = |audience: &Audience| Ok(audience.covers(bucket, key));
        Ok(!self.gains_readers(arrival, &place(names, bucket, key)?, &folders, &reaches)?)
    }

    fn roles_add_readers(&self, source: &Place, arrival: &Arrival<'_>) -> Result<bool, ObjectError> {
        if source.has_path_of(&arrival.place) {
            return Ok(false);
        }
        if self.accounts.get().is_none() {
            let accounts = self.read_accounts()?;
            self.accounts.get_or_init(|| accounts);
        }

        let access = self.context.access();
        let gains =
            |who: &Identity| access.roles_add_reader(who, source, &arrival.place, &arrival.saved.tags);
        Ok(self.accounts.get().into_iter().flatten().any(gains))
    }

    fn read_accounts(&self) -> Result<Vec<Identity>, ObjectError> {
        // Only the root user can authenticate on a node without the directory.
        let Ok(directory) = Directory::open(&self.context.views) else {
            return Ok(Vec::new());
        };

        let unreadable = |error: &dyn ToString| ObjectError::State(error.to_string());
        let mut identities = Vec::new();
        for account in directory.accounts(&self.context.tenant).map_err(|error| unreadable(&error))? {
            // A plain member has only folders, which the audiences cover.
            let roles = directory.roles(&account).map_err(|error| unreadable(&error))?;
            let is_member = directory.is_member(&account).map_err(|error| unreadable(&error))?;
            if roles.iter().all(|role| role == MEMBER && is_member) {
                continue;
            }

            let identity = self.context.credentials().of_account(&directory, &account, None);
            identities.push(identity.map_err(|error| unreadable(&error))?);
        }
        Ok(identities)
    }
}
