//! Resolves and authorizes the path, the time and the actor of a restore.

use super::timeline::{Actor, History, Origin};
use super::{Job, Mode, Restore};
use crate::service::Result;
use serde::{Deserialize, Serialize};
use stead_event::{Position, Timestamp};
use stead_module::api::{ApiError, Authorizer, StatusCode};
use stead_module::auth::ObjectError;
use stead_module::auth::access::{AccessRequest, Action};
use stead_module::auth::directory::{Account, Credential, Directory};
use stead_module::{codes, text};
use stead_objects::key_stamp::stamp_of;
use stead_objects::{ReadContext, check_bucket_kept, is_pinned};
use stead_view::{ListQuery, Names};

/// The files of a folder that are searched for one that shows its earlier name.
const SAMPLED_FILES: usize = 100;
/// Clients convert `--at 0s` and today's date with their own clock, which may be ahead.
const MAX_CLOCK_SKEW_SECS: i64 = 60;

/// How much of the earlier state the history has.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Completeness {
    /// A snapshot or a pin keeps all of it.
    Protected,
    /// All of it, except for erased files.
    Kept,
    /// Some of it has expired, or exceeded a budget.
    Partial,
}

/// A key or a prefix, as it was named at the time and as it is named now.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Place {
    pub then: String,
    pub now: String,
}

impl Place {
    fn new(path: &str) -> Self {
        Self { then: path.to_owned(), now: path.to_owned() }
    }
}

/// The keys of a restore. A path without a trailing slash covers both, because a file may have replaced a folder.
#[derive(Serialize, Deserialize)]
pub(super) struct Scope {
    pub path: String,
    pub file: Option<Place>,
    pub folder: Option<Place>,
}

/// Whether a folder has any key, now or at a position.
pub(super) fn has_keys(names: &Names, bucket: &str, folder: &str, at: Option<Position>) -> Result<bool> {
    let query = ListQuery { prefix: folder.to_owned(), max: 1, ..ListQuery::default() };
    let page = match at {
        Some(at) => names.list_at(bucket, &query, at)?,
        None => names.list(bucket, &query)?,
    };
    Ok(!page.objects.is_empty())
}

/// Each key is authorized again, with its own permissions.
fn authorize(context: &ReadContext, may: &Authorizer, bucket: &str, path: &str) -> Result<()> {
    may.past_states(bucket, path)?;
    let who = may.identity().without_file_permissions();
    Ok(context.authorize_object(&who, Action::PutObject, bucket, path, None)?)
}

/// Refuses a time before the caller's key or share. The caller could not tell a new file from one with hidden history.
fn authorize_time(
    context: &ReadContext,
    may: &Authorizer,
    (bucket, at): (&str, Position),
    path: &str,
) -> Result<()> {
    may.snapshot(bucket, Some(at))?;
    let request = AccessRequest::object(may.identity(), Action::GetObjectVersion, bucket, path);
    if at + 1 < context.access().check_key_history(&request)? {
        let message = format!("{bucket}/{path} was not yet shared with you at that time");
        let error = ApiError::new(StatusCode::FORBIDDEN, codes::ACCESS_DENIED, message);
        return Err(error.next("choose a later time, or ask its owner to restore it"));
    }
    Ok(())
}

impl Scope {
    pub fn whole_bucket() -> Self {
        Self { path: String::new(), file: None, folder: Some(Place::new("")) }
    }

    /// The meanings of a path that the caller may restore.
    pub fn authorized(context: &ReadContext, may: &Authorizer, bucket: &str, path: &str) -> Result<Self> {
        if path.contains('\0') {
            return Err(ApiError::invalid("a path cannot contain a NUL"));
        }
        if path.is_empty() || path.ends_with('/') {
            authorize(context, may, bucket, path)?;
            return Ok(Self { path: path.to_owned(), file: None, folder: Some(Place::new(path)) });
        }

        let place = |path: &str| authorize(context, may, bucket, path).map(|()| Place::new(path));
        match (place(path), place(&format!("{path}/"))) {
            (Err(error), Err(_)) => Err(error),
            (file, folder) => Ok(Self { path: path.to_owned(), file: file.ok(), folder: folder.ok() }),
        }
    }

    fn places(&self) -> impl Iterator<Item = &Place> {
        self.file.iter().chain(&self.folder)
    }

    pub fn earlier_path(&self) -> Option<String> {
        self.places().find(|place| place.then != place.now).map(|place| place.then.clone())
    }

    /// Whether the restore covers a key as it was named at the time.
    pub fn covered(&self, key: &str) -> bool {
        self.file.as_ref().is_some_and(|file| file.then == key)
            || self.folder.as_ref().is_some_and(|folder| key.starts_with(&folder.then))
    }

    /// Authorizes the time, and follows the path if it was itself renamed since.
    pub fn resolve(
        &mut self,
        context: &ReadContext,
        may: &Authorizer,
        names: &Names,
        (bucket, at): (&str, Position),
        by: Option<&Actor>,
    ) -> Result<()> {
        for place in self.places() {
            authorize_time(context, may, (bucket, at), &place.now)?;
        }

        // The response names the other path, so closed folders must hide both.
        let files = may.files(bucket)?;
        let is_found = |path: &str| {
            files.as_ref().is_none_or(|files| {
                [files.may_find(path), files.clone().at(at).may_find(path)]
                    .iter()
                    .all(|found| matches!(found, Ok(true)))
            })
        };
        if !self.places().any(|place| is_found(&place.now)) {
            return Ok(());
        }

        let history = History::new(context, names, bucket, at)?;
        let is_allowed = |path: &str| {
            is_found(path)
                && authorize(context, may, bucket, path).is_ok()
                && authorize_time(context, may, (bucket, at), path).is_ok()
        };

        if let Some(file) = &mut self.file
            && history.timeline(&file.now, at)?.at(at).is_none()
            && let Origin::Earlier(old) = history.origin(&file.now, None)?
            && is_allowed(&old.key)
        {
            file.then = old.key;
        }

        let Some(folder) = self.folder.as_mut().filter(|folder| !folder.now.is_empty()) else {
            return Ok(());
        };
        if !has_keys(names, bucket, &folder.now, Some(at))? {
            if let Some(earlier) = earlier_name(&history, &folder.now)?.filter(|name| is_allowed(name)) {
                folder.then = earlier;
            }
        } else if let Some(actor) = by
            && let Some(later) = later_name(&history, &folder.then, actor)?.filter(|name| is_allowed(name))
        {
            self.path.clone_from(&later);
            folder.now = later;
            self.file = None;
        }
        Ok(())
    }
}

/// The name of a folder before it was renamed.
fn earlier_name(history: &History<'_>, folder: &str) -> Result<Option<String>> {
    let History { names, bucket, since, .. } = *history;
    let redirected = history.locations.at(since).key(&history.locations.locate(folder)?)?;
    if redirected != folder && has_keys(names, bucket, &redirected, Some(since))? {
        return Ok(Some(redirected));
    }

    // A folder that was moved key by key has left nothing behind. Otherwise only some files were moved.
    let query = ListQuery { prefix: folder.to_owned(), max: SAMPLED_FILES, ..ListQuery::default() };
    for (key, _) in names.list(bucket, &query)?.objects {
        if let Origin::Earlier(old) = history.origin(&key, None)?
            && let Some(earlier) = old.key.strip_suffix(&key[folder.len()..])
            && earlier.ends_with('/')
            && !has_keys(names, bucket, earlier, None)?
        {
            return Ok(Some(earlier.to_owned()));
        }
    }
    Ok(None)
}

/// The present name of a folder that somebody other than `actor` has renamed, unless its old name is in use.
fn later_name(history: &History<'_>, folder: &str, actor: &Actor) -> Result<Option<String>> {
    let location = history.locations.at(history.since).locate(folder)?;
    let name = history.locations.key(&location)?;
    if history.locations.locate(&name)? != location || has_keys(history.names, history.bucket, folder, None)?
    {
        return Ok(None);
    }

    let mut renames = history.locations.renames("", &name)?;
    renames.retain(|position| *position > history.since);
    for position in &renames {
        if history.is_by(*position, actor)? {
            return Ok(None);
        }
    }
    Ok((!renames.is_empty()).then_some(name))
}

/// The position that a time, a position or a snapshot's name stands for.
pub(super) fn position(names: &Names, bucket: &str, at: &str, now: Timestamp) -> Result<Position> {
    let record = names.bucket(bucket)?.ok_or_else(|| ObjectError::NoSuchBucket(bucket.to_owned()))?;
    let position = match (at.parse::<Position>(), at.parse::<Timestamp>()) {
        (Ok(position), _) => Some(position),
        (_, Ok(time)) if time > now.plus_secs(MAX_CLOCK_SKEW_SECS) => {
            let message = format!("{} is in the future; it is now {}", text::moment(time), text::moment(now));
            return Err(ApiError::invalid(message).next("give the time in UTC, or an age such as 3h"));
        }
        (_, Ok(time)) => Some(names.position_at(time)?),
        _ => names.snapshots(bucket)?.iter().find(|snapshot| snapshot.name == at).map(|found| found.position),
    };

    let head = names.position()?;
    let Some(position) = position.filter(|position| *position <= head) else {
        return Err(ApiError::invalid(format!(
            "{at:?} is not a time, a log position or a snapshot of {bucket}"
        ))
        .next("use a UTC time such as 2026-11-20T09:00:00Z, or run `stead snapshot list`"));
    };
    if position < record.id {
        let error = ApiError::invalid(format!("bucket {bucket} did not exist at that time"));
        return Err(error.next(format!("choose a time after {}", record.created)));
    }
    Ok(position)
}

/// The actor that a user's name or an access key id stands for.
pub(super) fn actor(context: &ReadContext, by: &str) -> Result<Actor> {
    if by.is_empty() {
        return Err(ApiError::invalid("`by` must name a user or an access key"));
    }

    let directory = Directory::open(&context.views)?;
    let keys = if context.is_main() { context.views.keys()?.keys()? } else { Vec::new() };
    if let Some(key) = keys.iter().find(|key| key.access_key == by) {
        // The name identifies a service key, unless it has an account or a second key.
        let is_shared = keys.iter().filter(|other| other.name == key.name).count() > 1
            || directory.account_named(&context.tenant, &key.name)?.is_some();
        return Ok(Actor { name: key.name.clone(), stamp: is_shared.then(|| stamp_of(by)) });
    }

    if let Some(credential) = directory.get::<Credential>(by)?
        && let Some(account) = directory.of_tenant::<Account>(&context.tenant, &credential.user)?
    {
        return Ok(Actor { name: account.name, stamp: Some(stamp_of(by)) });
    }

    // Service keys, tokens and deleted users have no account.
    let account = directory.account_named(&context.tenant, by)?;
    Ok(Actor { name: account.map_or_else(|| by.to_owned(), |account| account.name), stamp: None })
}

impl Restore<'_> {
    /// Fails if the earlier state has gaps that the caller has not accepted. Every page checks it, because GC runs meanwhile.
    pub(super) fn check_history(&self, names: &Names) -> Result<Completeness> {
        let Job { scope, at, .. } = &self.job;
        let Mode::Path { allows_gaps, .. } = self.mode else {
            return Ok(Completeness::Protected);
        };

        // A pinned folder also answers for a file of its name, which cannot have existed beside it.
        let widest = scope.places().last().map_or("", |place| &place.then);
        if is_pinned(names, self.source, widest, *at)?
            || names.snapshots(self.source)?.iter().any(|snapshot| snapshot.position == *at)
        {
            return Ok(Completeness::Protected);
        }

        for place in scope.places() {
            match check_bucket_kept(names, self.source, &place.then, *at) {
                Err(ObjectError::HistoryExpired { .. }) if allows_gaps => return Ok(Completeness::Partial),
                Err(error @ ObjectError::HistoryExpired { .. }) => {
                    return Err(ApiError::from(error).next(self.alternatives(names, widest)?));
                }
                checked => checked?,
            }
        }
        Ok(Completeness::Kept)
    }

    /// The next step after a gap, with the nearest complete state.
    fn alternatives(&self, names: &Names, path: &str) -> Result<String> {
        let snapshots = names.snapshots(self.source)?.into_iter().map(|snapshot| snapshot.position);
        let pins = names.folder_pins(self.source)?.into_iter().filter(|pin| path.starts_with(&pin.folder));
        let kept = snapshots.chain(pins.map(|pin| pin.position));
        let nearest = kept.min_by_key(|position| (*position > self.job.at, position.abs_diff(self.job.at)));

        let choice = match nearest {
            Some(position) => format!("use `--at {position}`, the nearest snapshot or pin"),
            None => "choose a later time, or use `stead backup restore-files`".to_owned(),
        };
        Ok(format!("{choice}; `stead restore --allow-incomplete` restores what is left of that time"))
    }
}
