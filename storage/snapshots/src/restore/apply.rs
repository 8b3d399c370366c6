//! Commits a page as one append. If that fails because of single keys, it finds them, and commits the others.

use super::plan::Step;
use super::scope::has_keys;
use super::{Mode, Phase, Restore};
use crate::service::{Restored, Result};
use stead_event::{Cid, cids};
use stead_module::FollowsUndeletes;
use stead_module::api::{ApiError, StatusCode};
use stead_module::auth::ObjectError;
use stead_objects::restore::has_lost_block;
use stead_objects::{Batch, Expect};

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Applied {
    /// Every step has committed, or names its failure.
    All,
    /// Nothing has committed, because newer files use the quota or a name.
    NeedsRoom,
}

fn needs_room(error: &ObjectError) -> bool {
    error.is_quota_exceeded() || matches!(error, ObjectError::NameConflict { .. })
}

/// Adds the steps to a batch, and commits it.
async fn commit(mut batch: Batch, steps: &[Step]) -> std::result::Result<(), ObjectError> {
    for step in steps.iter().filter(|step| step.is_change()) {
        let key = &step.change.key;
        batch.expect(key, step.expected.map_or(Expect::Absent, Expect::Event));
        match &step.write {
            Some((version, _)) => batch.put(key, version.clone())?,
            None => batch.delete(key)?,
        }
    }
    batch.commit().await.map(drop)
}

/// Fails a step. The files of a folder were planned with its permissions, so they must not return without it.
fn fail(steps: &mut [Step], index: usize, reason: String) {
    let key = steps[index].change.key.clone();
    if key.ends_with('/') && steps[index].write.is_some() {
        let below = |step: &&mut Step| step.write.is_some() && step.change.key.starts_with(&key);
        for step in steps[index + 1..].iter_mut().filter(below) {
            step.fail(format!("the folder {key} could not be restored"));
        }
    }
    steps[index].fail(reason);
}

impl Restore<'_> {
    pub(super) async fn apply(&mut self, steps: &mut [Step]) -> Result<Applied> {
        if !steps.iter().any(Step::is_change) {
            return Ok(Applied::All);
        }

        let applied = match self.mode {
            Mode::Path { .. } => self.commit_separable(steps).await?,
            Mode::Snapshot(name) => self.commit_whole(name, steps).await?,
        };
        if applied == Applied::All && self.source == self.target {
            self.find_unreadable(steps).await?;
        }
        Ok(applied)
    }

    async fn commit_whole(&self, name: &str, steps: &[Step]) -> Result<Applied> {
        let event = Restored { into: self.target.to_owned() };
        let batch = self.service.guarded(&self.caller, self.target, (self.source, name), &event).await?;

        let changed = || {
            let target = self.target;
            let message = format!(
                "{target} or the snapshot changed during the restore; stop its writers and restore again"
            );
            ApiError::from(ObjectError::Precondition(message))
        };
        if self.service.find(self.source, name)?.position != self.job.at {
            return Err(changed());
        }

        match commit(batch, steps).await {
            Ok(()) => Ok(Applied::All),
            Err(error) if self.job.phase == Phase::Write && needs_room(&error) => Ok(Applied::NeedsRoom),
            Err(ObjectError::Precondition(_)) => Err(changed()),
            Err(ObjectError::InUse { bucket, key, reason }) => {
                let reason = format!("{reason}. The restore is partial, and must be repeated");
                Err(ObjectError::InUse { bucket, key, reason }.into())
            }
            Err(error) => Err(error.into()),
        }
    }

    async fn commit_separable(&self, steps: &mut [Step]) -> Result<Applied> {
        // A state that is still in the history after this is a root of any GC run that missed the pin.
        let sources = steps.iter().filter_map(|step| Some(&step.write.as_ref()?.1.record));
        let roots: Vec<Cid> =
            sources.flat_map(|record| record.cid.into_iter().chain(record.stripes)).collect();
        let _pin = self.context().store.pin(&roots);
        self.fail_discarded(steps)?;

        let objects = self.service.objects();
        let mut may_defer = self.job.phase == Phase::Write;
        let mut ranges = vec![(0, steps.len())];
        while let Some((start, end)) = ranges.pop() {
            if !steps[start..end].iter().any(Step::is_change) {
                continue;
            }

            let mut outcome = commit(objects.batch(self.target, &self.caller), &steps[start..end]).await;
            if std::mem::take(&mut may_defer) && outcome.as_ref().is_err_and(needs_room) {
                return Ok(Applied::NeedsRoom);
            }
            if let Err(ObjectError::NameConflict { name, .. }) = &outcome
                && end - start == 1
                && self.was_file_and_folder(name)?
            {
                let batch = objects.without_name_rule().batch(self.target, &self.caller);
                outcome = commit(batch, &steps[start..end]).await;
            }

            match outcome {
                Ok(()) => self.finish(&mut steps[start..end]).await,
                Err(error) => {
                    let reason = reason_of_key(error)?;
                    if end - start == 1 {
                        fail(steps, start, reason);
                    } else {
                        let middle = start.midpoint(end);
                        ranges.extend([(middle, end), (start, middle)]);
                    }
                }
            }
        }
        Ok(Applied::All)
    }

    fn fail_discarded(&self, steps: &mut [Step]) -> Result<()> {
        let names = self.context().views.names()?;
        for index in 0..steps.len() {
            if let Some((_, past)) = &steps[index].write
                && names
                    .object_at(self.source, &past.key, past.at)?
                    .is_none_or(|kept| kept.seq != past.record.seq)
            {
                fail(steps, index, "its earlier state has just expired".to_owned());
            }
        }
        Ok(())
    }

    /// S3 clients can give a file the name of a folder. A restore reproduces such a pair, but creates no new one.
    fn was_file_and_folder(&self, name: &str) -> Result<bool> {
        let names = self.context().views.names()?;
        let file = names.object_at(self.source, name, self.job.at)?;
        Ok(file.is_some_and(|file| !file.marker)
            && has_keys(&names, self.source, &format!("{name}/"), Some(self.job.at))?)
    }

    /// Marks the steps of an append as committed, and joins the hard links among them.
    async fn finish(&self, steps: &mut [Step]) {
        let followers = self.service.host.registry().services::<Box<dyn FollowsUndeletes>>();
        for step in steps.iter_mut().filter(|step| step.is_change()) {
            step.is_committed = true;
            if step.write.as_ref().is_some_and(|(version, _)| !version.metadata.is_empty()) {
                for follower in &followers {
                    follower.undeleted(&self.caller, self.target, &step.change.key).await;
                }
            }
        }
    }

    /// Asking the peers for a lost block takes seconds, so one finding ends the search.
    async fn find_unreadable(&mut self, steps: &[Step]) -> Result<()> {
        let context = self.context();
        let is_local_leaf = |cid: Cid| cid.codec() == cids::RAW && context.store.contains(&cid);

        for step in steps {
            if let Some((_, past)) = &step.write
                && self.unreadable.is_none()
                && !past.record.cid.is_some_and(is_local_leaf)
                && has_lost_block(context, &past.record).await?
            {
                self.unreadable = Some(step.change.key.clone());
            }
        }
        Ok(())
    }
}

/// The description of an error that single keys can cause. Any other error ends the restore.
fn reason_of_key(error: ObjectError) -> Result<String> {
    match error {
        ObjectError::Precondition(_) => Ok("it changed during the restore".to_owned()),
        error if error.is_quota_exceeded() => Ok(error.to_string()),
        error => {
            let error = ApiError::from(error);
            match error.status.is_client_error() && error.status != StatusCode::NOT_FOUND {
                true => Ok(error.body.detail),
                false => Err(error),
            }
        }
    }
}
