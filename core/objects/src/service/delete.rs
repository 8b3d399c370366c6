//! Deleting and tagging.

mod covers;

use super::{DeleteOutput, DeleteRequest, DeleteTarget, ObjectError, Objects, TagRequest, put, rules};
use crate::SizeLimit;
use crate::file_protocols::Changes;
use covers::VersionedKey;
use futures::future::BoxFuture;
use stead_auth::access::Action;
use stead_auth::{Caller, Identity};
use stead_event::body::{ObjectDeleted, ObjectTagged, Versioning};
use stead_event::{Body, EventId, Via};
use stead_log::{Draft, Expect, Precondition};
use stead_view::{Names, ObjectRecord};

/// The maximum attempts of a conditional delete whose key changes between the check and the append.
const ATTEMPTS: usize = 4;

/// One delete, decided.
struct Plan {
    done: DeleteOutput,
    /// The deletion, unless there is nothing to delete or a cover replaces the version.
    event: Option<Draft>,
    require: Vec<Precondition>,
}

type Planned = Result<Plan, ObjectError>;

impl Plan {
    fn removed_version(&self) -> Option<&str> {
        match &self.event.as_ref()?.body {
            Body::ObjectDeleted(deleted) => deleted.version.as_deref(),
            _ => None,
        }
    }
}

impl Objects {
    /// Deletes the current object or one version. As in S3, deleting a missing key succeeds.
    pub async fn delete(&self, request: DeleteRequest) -> Result<DeleteOutput, ObjectError> {
        let DeleteRequest { bucket, target, caller } = request;
        match self.delete_many(&bucket, vec![target], caller).await?.pop() {
            Some(done) => done,
            None => Err(ObjectError::Internal("a delete returned no result".into())),
        }
    }

    /// Deletes many in one append; each has its own outcome, in order.
    pub async fn delete_many(
        &self,
        bucket: &str,
        targets: Vec<DeleteTarget>,
        caller: Caller,
    ) -> Result<Vec<Result<DeleteOutput, ObjectError>>, ObjectError> {
        self.context.check_caller(&caller.identity)?;
        caller.identity.check_write(bucket)?;
        let max = self.context().limits.delete_many;
        if targets.len() > max {
            let (size, max) = (targets.len() as u64, max as u64);
            return Err(ObjectError::TooLarge { what: SizeLimit::Keys, size, max });
        }
        for attempt in 1.. {
            match self.try_delete_many(bucket, &targets, &caller).await {
                Err(
                    ObjectError::Precondition(_)
                    | ObjectError::Locked { .. }
                    | ObjectError::NoSuchVersion { .. },
                ) if attempt < ATTEMPTS => {}
                done => return done,
            }
        }
        Err(ObjectError::Busy)
    }

    fn try_delete_many<'a>(
        &'a self,
        bucket: &'a str,
        targets: &'a [DeleteTarget],
        caller: &'a Caller,
    ) -> BoxFuture<'a, Result<Vec<Result<DeleteOutput, ObjectError>>, ObjectError>> {
        Box::pin(async move {
            let mut plans = Vec::with_capacity(targets.len());
            let (versioning, keys) = {
                let names = self.context().views.names()?;
                let Some(record) = names.bucket(bucket)? else {
                    return Err(ObjectError::NoSuchBucket(bucket.to_owned()));
                };
                for target in targets {
                    let plan = self
                        .authorize_delete(&caller.identity, bucket, target)
                        .and_then(|()| self.plan_delete(&names, record.versioning, bucket, target, caller));
                    plans.push(plan);
                }
                (record.versioning, VersionedKey::list(&names, bucket, targets, &plans)?)
            };

            self.refuse_files_in_use(&caller.identity, &mut plans).await?;

            // New covers come first, so that an older version is current at no position of the log.
            let mut events = Vec::with_capacity(targets.len());
            for key in &keys {
                events.extend(self.add_cover(caller, key, versioning, &mut plans));
            }

            let mut require = vec![Precondition::BucketExists(bucket.to_owned())];
            let mut outcomes = Vec::with_capacity(targets.len());
            for plan in plans {
                outcomes.push(plan.map(|plan| {
                    let at = plan.event.is_some().then_some(events.len() as u64);
                    events.extend(plan.event);
                    require.extend(plan.require);
                    (plan.done, at)
                }));
            }

            let first =
                if events.is_empty() { 0 } else { self.append(require, events, Vec::new()).await?.first };
            let placed = |(done, at): (DeleteOutput, Option<u64>)| DeleteOutput {
                position: at.map(|at| first + at),
                ..done
            };
            Ok(outcomes.into_iter().map(|outcome| outcome.map(placed)).collect())
        })
    }

    /// Fails the plans of open and locked files, so that the other keys of the request are still deleted.
    async fn refuse_files_in_use(&self, who: &Identity, plans: &mut [Planned]) -> Result<(), ObjectError> {
        let changes = Changes::of(who, plans.iter().flatten().filter_map(|plan| plan.event.as_ref()));
        let holds = self.holds(&changes).await?;

        let mut refusals = Vec::new();
        for (index, plan) in plans.iter().enumerate() {
            if let Ok(plan) = plan
                && let Some(hold) = holds.iter().find(|hold| hold.key == plan.done.key)
            {
                refusals.push((index, self.in_use(&changes, hold)));
            }
        }

        for (index, error) in refusals {
            plans[index] = Err(error);
        }
        Ok(())
    }

    fn authorize_delete(
        &self,
        who: &Identity,
        bucket: &str,
        target: &DeleteTarget,
    ) -> Result<(), ObjectError> {
        let (key, version) = (&target.key, target.version.as_deref());
        self.context.authorize_object(who, Action::DeleteObject, bucket, key, version)?;
        if target.bypass {
            self.authorize_bypass(who, bucket, key)?;
        }
        Ok(())
    }

    fn plan_delete(
        &self,
        names: &Names,
        versioning: Versioning,
        bucket: &str,
        target: &DeleteTarget,
        caller: &Caller,
    ) -> Result<Plan, ObjectError> {
        let DeleteTarget { key, version, expect, bypass } = target;
        rules::path(key)?;
        let current = match version {
            Some(version) => names.version(bucket, key, version)?,
            None => names.object(bucket, key)?,
        };
        match expect {
            // In S3, a condition applies to the current object even if the request names a version.
            Some(expect) if version.is_some() => {
                check_expect(bucket, key, expect, names.object(bucket, key)?.as_ref())?;
            }
            Some(expect) => check_expect(bucket, key, expect, current.as_ref())?,
            None => {}
        }
        let nothing =
            || DeleteOutput { key: key.clone(), version: version.clone(), marker: false, position: None };
        let makes_marker = version.is_none() && versioning != Versioning::Off;
        let is_missing = current.is_none() && !makes_marker;
        if is_missing || self.removes_home(&caller.identity, bucket, key, version.as_deref())? {
            return Ok(Plan { done: nothing(), event: None, require: Vec::new() });
        }
        if version.is_none() && !makes_marker && current.as_ref().is_some_and(|record| record.marker) {
            return Ok(Plan { done: nothing(), event: None, require: Vec::new() });
        }
        let draft = self.deletion(&caller.identity, caller.via.clone(), bucket, target);
        // Check the lock here, so that a locked key does not fail the other keys of the request.
        let locked = |record: &ObjectRecord| record.hold || self.active_retention(record, *bypass).is_some();
        if !makes_marker && current.as_ref().is_some_and(locked) {
            return Err(ObjectError::Locked { bucket: bucket.to_owned(), key: key.clone() });
        }
        let done = match version {
            Some(_) => DeleteOutput { marker: current.is_some_and(|record| record.marker), ..nothing() },
            None => DeleteOutput {
                version: makes_marker.then(|| marker_version(versioning, draft.id)),
                marker: makes_marker,
                ..nothing()
            },
        };
        let condition = |expect: &Expect| Precondition::Object {
            bucket: bucket.to_owned(),
            key: key.clone(),
            expect: expect.clone(),
        };
        let require = expect.iter().map(condition).collect();
        Ok(Plan { done, event: Some(draft), require })
    }

    fn deletion(&self, who: &Identity, via: Via, bucket: &str, target: &DeleteTarget) -> Draft {
        let DeleteTarget { key, version, bypass, .. } = target.clone();
        self.draft(who, ObjectDeleted { bypass, bucket: bucket.to_owned(), key, version, via })
    }

    /// Replaces the tags of the current object or one version. Returns the version id.
    pub async fn tag(&self, request: TagRequest) -> Result<Option<String>, ObjectError> {
        let TagRequest { bucket, key, version, tags, caller } = request;
        let Caller { identity, via } = caller;
        self.authorize_tagging(&identity, &bucket, &key, version.as_deref(), &tags)?;
        put::check_tags(&self.context().limits, &tags)?;
        let record = self.lookup(&super::GetRequest {
            who: &identity,
            bucket: &bucket,
            key: &key,
            version: version.as_deref(),
            at: None,
            range: None,
        })?;
        let exists = match &version {
            Some(version) => Precondition::VersionExists {
                bucket: bucket.clone(),
                key: key.clone(),
                version: version.clone(),
            },
            None => Precondition::Object {
                bucket: bucket.clone(),
                key: key.clone(),
                expect: Expect::Event(record.event),
            },
        };
        let require = vec![Precondition::BucketExists(bucket.clone()), exists];
        let answer = version.clone().or(record.version);
        self.append_one(&identity, require, ObjectTagged { bucket, key, tags, version, via }).await?;
        Ok(answer)
    }
}

fn marker_version(versioning: Versioning, event: EventId) -> String {
    if versioning == Versioning::Enabled { event.to_string() } else { "null".into() }
}

fn check_expect(
    bucket: &str,
    key: &str,
    expect: &Expect,
    current: Option<&ObjectRecord>,
) -> Result<(), ObjectError> {
    let current = current.filter(|record| !record.marker);
    let met = match (expect, current) {
        (Expect::Absent, current) => current.is_none(),
        (_, None) => {
            return Err(ObjectError::NoSuchKey { bucket: bucket.to_owned(), key: key.to_owned() });
        }
        (Expect::Present, Some(_)) => true,
        (Expect::ETag(etag), Some(record)) => record.etag == *etag,
        (Expect::Event(event), Some(record)) => record.event == *event,
    };
    if met {
        Ok(())
    } else {
        Err(ObjectError::Precondition(format!("{bucket}/{key} does not match the request's conditions")))
    }
}
