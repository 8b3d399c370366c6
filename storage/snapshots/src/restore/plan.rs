//! Decides what happens to each key of one page. It writes nothing, so a preview and a restore share it.

mod markers;

use super::api::{RestoreAction, RestoreChange};
use super::folders::FolderRenames;
use super::scope::{Completeness, has_keys};
use super::timeline::{Change, Earlier, History, Obstacle, Origin, PastObject, Run, Timeline};
use super::{Mode, PAGE_KEYS, Phase, Restore};
use crate::service::Result;
use stead_event::{EventId, Position, TextMap};
use stead_files::{Comparison, Share};
use stead_module::Failure;
use stead_module::auth::ObjectError;
use stead_module::auth::access::{AclSpec, Action, HOME_BUCKET};
use stead_objects::moves::changes_owner;
use stead_objects::restore::{RestorePlan, missing_parents};
use stead_objects::{Version, check_bucket_kept, trash};
use stead_view::names::{FolderComparison, restored_source};
use stead_view::{Names, ObjectRecord};

/// Keeps a page below the size limit of an append.
const PAGE_BYTES: usize = 3 << 20;
/// The approximate size of one part of a multipart upload in an event.
const PART_BYTES: usize = 100;
const LOST_STATE: &str = "its earlier state was erased or has expired";

/// The change of one key.
pub(super) struct Step {
    pub change: RestoreChange,
    /// The event of the object that the key must still have.
    pub expected: Option<EventId>,
    /// The version to write, and its source.
    pub write: Option<(Version, Box<PastObject>)>,
    pub is_committed: bool,
}

impl Step {
    fn new(key: &str, action: RestoreAction, current: Option<&ObjectRecord>) -> Self {
        let expected = current.map(|record| record.event);
        Self { change: RestoreChange::new(key, action), expected, write: None, is_committed: false }
    }

    fn keep(key: &str, reason: impl Into<String>) -> Self {
        let mut step = Self::new(key, RestoreAction::Keep, None);
        step.change.reason = Some(reason.into());
        step
    }

    pub fn fail(&mut self, reason: impl Into<String>) {
        self.change = RestoreChange::new(&self.change.key, RestoreAction::Fail);
        self.change.reason = Some(reason.into());
        self.write = None;
    }

    /// Whether it puts or deletes its key.
    pub fn is_change(&self) -> bool {
        matches!(self.change.action, RestoreAction::Restore | RestoreAction::Revert | RestoreAction::Trash)
    }

    fn bytes(&self) -> usize {
        let written = self.write.as_ref().map_or(0, |(version, past)| {
            let texts = version.metadata.values().chain(version.headers.values());
            texts.map(String::len).sum::<usize>() + past.record.parts.len() * PART_BYTES
        });
        self.change.key.len() + written
    }
}

#[derive(Default)]
pub(super) struct Page {
    pub steps: Vec<Step>,
    /// Whether it has a newer key, which a later phase removes.
    pub has_removals: bool,
    pub next: Option<String>,
}

struct Planner<'a> {
    restore: &'a Restore<'a>,
    completeness: Completeness,
    names: &'a Names,
    past: History<'a>,
    present: History<'a>,
    shares: (&'a Share, &'a Share),
    files: Comparison<'a>,
    permissions: RestorePlan,
    /// The renames that a preview assumes.
    renames: FolderRenames,
    /// The last folder that was found to lose all its keys.
    emptied: Option<String>,
    page: Page,
}

/// Tells a refusal from a failure.
fn is_allowed(checked: Result<()>) -> Result<bool> {
    match checked {
        Err(error) if error.status.is_client_error() => Ok(false),
        checked => checked.map(|()| true),
    }
}

impl Restore<'_> {
    pub(super) fn plan_page(&self) -> Result<Page> {
        let context = self.context();
        let at = self.job.at;
        context.check_caller(&self.caller.identity)?;

        let names = context.views.names()?;
        let completeness = self.check_history(&names)?;
        let source = self.share(self.source)?;
        let target = self.share(self.target)?;
        let mut planner = Planner {
            restore: self,
            completeness,
            names: &names,
            past: History::new(context, &names, self.source, at)?,
            present: History::new(context, &names, self.target, at)?,
            shares: (&source, &target),
            files: source.compare(at, &target, 0).map_err(Failure::from)?,
            permissions: RestorePlan::new(context, &self.caller.identity, (self.source, self.target), None)?,
            renames: if self.is_preview() { self.find_renames(&names)? } else { FolderRenames::default() },
            emptied: None,
            page: Page::default(),
        };

        if self.job.after.is_none() {
            planner.add_parents()?;
        }
        let parents = planner.page.steps.len();
        planner.add_keys()?;

        let mut page = planner.page;
        if page.steps[parents..].iter().all(|step| step.write.is_none()) {
            page.steps.drain(..parents);
        }
        Ok(page)
    }

    /// Whether the caller may learn of a present object.
    pub(super) fn sees(&self, key: &str, record: &ObjectRecord) -> Result<bool> {
        match self.mode {
            Mode::Path { may, .. } => may.sees(self.target, key, record),
            Mode::Snapshot(_) => Ok(true),
        }
    }

    fn may_read(&self, past: &PastObject) -> Result<bool> {
        let Mode::Path { may, .. } = self.mode else {
            return Ok(true);
        };
        if !is_allowed(may.read_past(self.source, &past.key, &past.record))? {
            return Ok(false);
        }

        let files = may.files(self.source)?;
        Ok(files.map_or(Ok(true), |files| files.at(past.at).may_find_past(&past.key, &past.record))?)
    }
}

impl Planner<'_> {
    fn writes(&self) -> bool {
        matches!(self.restore.job.phase, Phase::Write | Phase::FinalWrite)
    }

    /// Adds the missing folders above the path, whose permissions protect its files.
    fn add_parents(&mut self) -> Result<()> {
        let restore = self.restore;
        if !self.writes() {
            return Ok(());
        }

        for folder in missing_parents(restore.context(), restore.target, &restore.job.scope.path)? {
            let timeline = self.past.timeline(&folder, restore.job.at)?;
            if let Earlier::Object(past) = self.past.state(&timeline, restore.job.at)?
                && restore.may_read(&past)?
            {
                let step = self.write(&folder, past, None)?;
                self.page.steps.extend(step);
            }
        }
        Ok(())
    }

    fn add_keys(&mut self) -> Result<()> {
        let Restore { source, target, job, .. } = self.restore;
        if let Some(file) = job.scope.file.as_ref().filter(|_| job.after.is_none()) {
            self.add_key(&file.then, &file.now)?;
        }
        let Some(folder) = &job.scope.folder else {
            return Ok(());
        };

        let folders =
            FolderComparison { then: (source, &folder.then), at: job.at, now: (target, &folder.now) };
        let changed = self.names.changed_keys(&folders, job.after.as_deref(), PAGE_KEYS)?;
        self.page.next = changed.next;

        let mut bytes = 0;
        for name in changed.names {
            bytes += self.add_key(&format!("{}{name}", folder.then), &format!("{}{name}", folder.now))?;
            if bytes > PAGE_BYTES {
                self.page.next = Some(name);
                break;
            }
        }
        Ok(())
    }

    /// Returns the size that the key adds to the append.
    fn add_key(&mut self, earlier_key: &str, key: &str) -> Result<usize> {
        let Some(mut step) = self.plan_key(earlier_key, key)? else {
            return Ok(0);
        };

        if !self.adjust_for_folder(earlier_key, &mut step)? {
            return Ok(0);
        }

        let restore = self.restore;
        if restore.is_preview() && step.is_change() {
            let action = if step.write.is_some() { Action::PutObject } else { Action::DeleteObject };
            let who = &restore.caller.identity;
            match restore.context().authorize_object(who, action, restore.target, key, None) {
                Err(denial @ ObjectError::Denied { .. }) => step.fail(denial.to_string()),
                checked => checked?,
            }
        }
        if let Some(renamed) = self.renames.renamed(key) {
            step.change.key = renamed;
        }

        let bytes = step.bytes();
        self.page.steps.push(step);
        Ok(bytes)
    }

    /// The state that a key returns to, or `None` if the restore does not concern it.
    fn wanted_state(&self, (earlier_key, key): (&str, &str), timeline: &Timeline) -> Result<Option<Run>> {
        let restore = self.restore;
        let is_renamed_back = self.renames.renamed(key).is_some();
        if !is_renamed_back && self.renames.returns(earlier_key) {
            return Ok(None);
        }

        // Without renames, both states are at one location.
        let is_in_place =
            (restore.source, earlier_key) == (restore.target, key) && !self.present.locations.is_redirected();
        let at = restore.job.at;
        let before = match &restore.job.by {
            Some(actor) => return self.present.last_run((earlier_key, key), actor, is_renamed_back),
            None if is_renamed_back || is_in_place => self.present.state(timeline, at)?,
            None => self.past.state(&self.past.timeline(earlier_key, at)?, at)?,
        };
        Ok(Some(Run { before, obstacle: None }))
    }

    fn plan_key(&mut self, earlier_key: &str, key: &str) -> Result<Option<Step>> {
        let restore = self.restore;
        let timeline = self.present.timeline(key, Position::MAX)?;
        let current = timeline.at(Position::MAX);
        let Some(Run { before: earlier, obstacle }) = self.wanted_state((earlier_key, key), &timeline)?
        else {
            return Ok(None);
        };

        // Each key belongs to one phase, so it is reported once.
        let is_due = match (&earlier, current) {
            (Earlier::Object(_), _) => self.writes(),
            (_, None) => false,
            (_, Some(_)) => {
                self.page.has_removals = true;
                restore.is_preview() || !self.writes()
            }
        };
        if !is_due || !current.map_or(Ok(true), |current| restore.sees(key, current))? {
            return Ok(None);
        }

        let step = match (earlier, current) {
            (Earlier::Object(past), _) if restore.may_read(&past)? => self.write(key, past, current)?,
            (_, None) => None,
            (Earlier::Object(past), Some(current)) => (past.record.event != current.event)
                .then(|| Step::keep(key, "you may not read its earlier state")),
            (earlier, Some(current)) => self.remove((earlier_key, key), &earlier, current)?,
        };

        Ok(step.map(|mut step| match obstacle {
            Some(Obstacle::LaterChange(actor)) => Step::keep(key, format!("{actor} has changed it since")),
            Some(Obstacle::UnknownKey(user)) => {
                step.fail(format!(
                    "the log does not record which key {user} has used; `--by {user}` covers all of them"
                ));
                step
            }
            None if self.has_changed_since_plan(&timeline) => {
                Step::keep(key, "it changed after the restore was planned")
            }
            None => step,
        }))
    }

    fn has_changed_since_plan(&self, timeline: &Timeline) -> bool {
        let Restore { job, mode, .. } = self.restore;
        let is_own = |position, change: &Change<'_>| {
            matches!(change, Change::Rename) && (job.started + 1..=job.renamed).contains(position)
        };

        let changes = timeline.changes(job.planned, Position::MAX);
        matches!(mode, Mode::Path { .. })
            && changes.iter().any(|(position, change)| !is_own(position, change))
    }

    /// The step that gives a key an earlier state, unless it has it.
    fn write(
        &mut self,
        key: &str,
        mut past: Box<PastObject>,
        current: Option<&ObjectRecord>,
    ) -> Result<Option<Step>> {
        let restore = self.restore;
        if restore.source != restore.target {
            // An S3 ACL is a grant, which another bucket does not get.
            past.record.acl.clear();
        } else if !past.record.acl.is_empty() && current.is_some_and(|current| current.acl != past.record.acl)
        {
            // The batch drops an ACL that the bucket refuses, so rewriting the key would not restore it.
            let wanted = AclSpec::Grants(past.record.acl.clone());
            let accepted =
                restore.context().access().new_object_acl(&restore.caller.identity, restore.target, &wanted);
            past.record.acl = accepted.map(|belongs| belongs.acl).unwrap_or_default();
        }

        let Some(metadata) = self.differing_metadata(key, &past, current).map_err(Failure::from)? else {
            return Ok(None);
        };
        let mut version = Version::of(&past.record)?;
        version.metadata = metadata;
        version.source = Some(self.source_name(key, &past)?);
        let from = (past.key.as_str(), Some(past.at));
        let is_closed = self.permissions.restrict(from, &past.record, key, &mut version.metadata)?;

        // An earlier restore has already returned and closed it.
        let is_same =
            |current: &ObjectRecord| current.cid == past.record.cid && current.metadata == version.metadata;
        if is_closed && current.is_some_and(is_same) {
            return Ok(None);
        }

        let action = if current.is_some() { RestoreAction::Revert } else { RestoreAction::Restore };
        let mut step = Step::new(key, action, current);
        step.change.closed = is_closed;
        step.write = Some((version, past));
        Ok(Some(step))
    }

    /// The `source` of a put, by which the restored file finds its versions. It must name a state that the key never had,
    /// as happens if the restored folder was renamed key by key.
    fn source_name(&self, key: &str, past: &PastObject) -> Result<String> {
        let Restore { service, source, target, .. } = *self.restore;
        let names_state = past.key != key
            && source == target
            && past.record.superseded.is_some()
            && !changes_owner(target, &past.key, key)
            && !self.present.timeline(key, Position::MAX)?.has_content_of(&past.record)
            && service.host.cluster().members_lacking(trash::FEATURE).is_empty();
        if !names_state {
            return Ok(self.permissions.source_name(key));
        }

        let written = past.record.seq;
        let location = self.past.locations.at(past.at).locate(&past.key)?;
        Ok(restored_source(source, &self.past.locations.at(written).key(&location)?, written))
    }

    /// The metadata that gives a key the attributes of a past object, or `None` if the key equals that object.
    fn differing_metadata(
        &self,
        key: &str,
        past: &PastObject,
        current: Option<&ObjectRecord>,
    ) -> stead_files::Result<Option<TextMap>> {
        // Attributes are signed for a location, which depends on the position.
        let (source, target) = self.shares;
        let at_own_position =
            (past.at != self.restore.job.at).then(|| source.compare(past.at, target, 0)).transpose()?;
        let files = at_own_position.as_ref().unwrap_or(&self.files);

        let old = (past.key.as_str(), &past.record);
        if let Some(current) = current
            && files.is_same(old, (key, current))?
            && !files.is_relinked(old, (key, current))?
        {
            return Ok(None);
        }
        files.metadata_for_target(&past.key, key, &past.record.metadata).map(Some)
    }

    /// The step for a key without an earlier state. Only a file that is known to be newer goes to the trash.
    fn remove(
        &self,
        (earlier_key, key): (&str, &str),
        earlier: &Earlier,
        current: &ObjectRecord,
    ) -> Result<Option<Step>> {
        let restore = self.restore;
        if key.ends_with('/') && self.is_needed_folder(earlier_key, key)? {
            return Ok(None);
        }

        let trash = Step::new(key, RestoreAction::Trash, Some(current));
        if matches!(restore.mode, Mode::Snapshot(_)) {
            return Ok(Some(trash));
        }

        let is_protected = self.completeness == Completeness::Protected;
        let has_gap = self.completeness == Completeness::Partial
            && match check_bucket_kept(self.names, restore.source, earlier_key, restore.job.at) {
                Err(ObjectError::HistoryExpired { .. }) => true,
                checked => checked.map(|()| false)?,
            };
        if has_gap || (matches!(earlier, Earlier::Lost) && !is_protected) {
            return Ok(Some(Step::keep(key, LOST_STATE)));
        }

        // A renamed file goes only if it returns under its earlier name.
        Ok(Some(match self.present.origin(key, restore.job.by.as_ref())? {
            Origin::Unknown if !is_protected => Step::keep(key, LOST_STATE),
            Origin::New if !is_protected && self.present.is_lost_elsewhere(key)? => {
                Step::keep(key, LOST_STATE)
            }
            Origin::Earlier(past) if !restore.may_read(&past)? => {
                Step::keep(key, "it was moved here from another place")
            }
            Origin::Earlier(past) if !restore.job.scope.covered(&past.key) && past.key != key => {
                Step::keep(key, format!("it was moved here from {}", past.key))
            }
            _ => trash,
        }))
    }

    /// Whether a marker is that of a home, or closes a folder that had files without it.
    fn is_needed_folder(&self, earlier_key: &str, key: &str) -> Result<bool> {
        let restore = self.restore;
        if matches!(restore.mode, Mode::Path { .. })
            && restore.target == HOME_BUCKET
            && key.matches('/').count() == 1
        {
            return Ok(true);
        }

        let Some(rules) = restore.context().access().file_rules(restore.target)? else {
            return Ok(false);
        };
        let without_marker = rules.of_metadata(key, &TextMap::new());
        Ok(rules.adds_readers(key, &*rules.folder(key)?, &without_marker)
            && has_keys(self.names, restore.source, earlier_key, Some(restore.job.at))?)
    }
}
