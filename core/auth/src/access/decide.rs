//! The decision.

use super::policy::{Subject, Values, Verdict};
use super::values::{Known, Said};
use super::{Access, Action, Ask, BucketAccess, Effect, Need, Object, On, Rights, Ruling, Wanted, grants};
use crate::Permission;
use crate::{Identity, ObjectError};
use std::cell::Cell;
use stead_event::TextMap;
use stead_view::ObjectRecord;

impl Access {
    /// Whether somebody may do something.
    ///
    /// # Errors
    /// [`ObjectError::Denied`]; [`ObjectError::NoSuchBucket`], where nothing else forbids it; or what keeps
    /// the view from being read. That an object is not there is not an error here, as long as whoever asks may
    /// know it: the operation says so.
    pub fn check(&self, ask: &Ask<'_>) -> Result<(), ObjectError> {
        if ask.who.is_local() {
            return Ok(());
        }
        in_scope(ask)?;
        if ask.action.need() == Need::Signed {
            // An account needs a role to create buckets, but not to list its own.
            let by_default = ask.who.rights().is_none() || ask.action.on() == On::Service;
            let allowed = self
                .ruling(ask, "", None)
                .map_or(by_default, |ruling| ruling.allows);
            return if allowed && !ask.who.is_anonymous() {
                Ok(())
            } else {
                Err(denied(ask))
            };
        }
        let bucket = self.existing(ask.bucket)?;
        let found;
        let mut ask = *ask;
        if ask.object.is_unread() && ask.action.reveals() && !self.needs_no_object(&ask, &bucket) {
            found = self.object(&ask)?;
            ask.object = found.as_ref().map_or(Object::Missing, Object::There);
        }
        if self.decide(&ask, &bucket)? {
            Ok(())
        } else {
            Err(denied(&ask))
        }
    }

    /// Whether a policy forbids something that is otherwise permitted along with something else: tags that come
    /// with a put that is permitted.
    ///
    /// # Errors
    /// As [`Self::check`].
    pub fn check_not_denied(&self, ask: &Ask<'_>) -> Result<(), ObjectError> {
        if ask.who.is_local() {
            return Ok(());
        }
        let bucket = self.existing(ask.bucket)?;
        if self.judge(ask, &bucket) == Verdict::Deny {
            Err(denied(ask))
        } else {
            Ok(())
        }
    }

    /// Whether the policy denies `s3:GetObject` or `s3:GetObjectVersion` for an object state with these tags.
    ///
    /// # Errors
    /// If the view cannot be read.
    pub fn denies_state(&self, ask: &Ask<'_>, tags: &TextMap) -> Result<bool, ObjectError> {
        if ask.who.is_local() {
            return Ok(false);
        }
        Ok(self.bucket(ask.bucket)?.is_some_and(|bucket| {
            let denies =
                |action| self.judge_with(&Ask { action, ..*ask }, &bucket, Some(tags)) == Verdict::Deny;
            denies(Action::GetObject) || denies(Action::GetObjectVersion)
        }))
    }

    /// Whether whoever may put an object may say with it who else may what: `ask` is for [`Action::PutObjectAcl`].
    /// Whom only a policy lets put needs that action as well, unless the list opens the object to nobody but its
    /// owner and the bucket's, or what lets them put is a statement with conditions on all that the request says of lists.
    ///
    /// # Errors
    /// As [`Self::check`].
    pub fn check_list(&self, ask: &Ask<'_>, wanted: &Wanted) -> Result<(), ObjectError> {
        if ask.who.is_local() {
            return Ok(());
        }
        let bucket = self.existing(ask.bucket)?;
        let put = Ask {
            action: Action::PutObject,
            ..*ask
        };
        let allowed = match self.judge(ask, &bucket) {
            Verdict::Deny => false,
            Verdict::Allow if !restricts(ask, &bucket) => true,
            _ => {
                !wanted.opens(&ask.who.canonical_id, &bucket.owner)
                    || (self.permits_lists(&put, &bucket) && !restricts(&put, &bucket))
                    || self.without_policy(&put, &bucket)?
                    || self.by_role(ask, &bucket)
            }
        };
        if allowed { Ok(()) } else { Err(denied(ask)) }
    }

    /// Whether somebody may do something with an object that is not there yet: what a policy permits, or who
    /// owns the bucket.
    ///
    /// # Errors
    /// As [`Self::check`].
    pub fn check_new(&self, ask: &Ask<'_>) -> Result<(), ObjectError> {
        if ask.who.is_local() {
            return Ok(());
        }
        in_scope(ask)?;
        let bucket = self.existing(ask.bucket)?;
        let allowed = match self.judge(ask, &bucket) {
            Verdict::Deny => false,
            Verdict::Allow if !restricts(ask, &bucket) => true,
            _ => {
                Permission::AccessAllBuckets.allows(ask.who)
                    || bucket.is_owned_by(ask.who)
                    || self.by_scope(ask)?
                    || self.by_role(ask, &bucket)
            }
        };
        if allowed { Ok(()) } else { Err(denied(ask)) }
    }

    /// Whether somebody owns a bucket, or has a key that was made for it.
    ///
    /// # Errors
    /// As [`Self::check`].
    pub fn check_owner(&self, who: &Identity, bucket: &str) -> Result<(), ObjectError> {
        if Permission::AccessAllBuckets.allows(who) {
            return Ok(());
        }
        who.check_read(bucket)?;
        let known = self.existing(bucket)?;
        if known.is_owned_by(who) || self.is_scoped(who)? {
            return Ok(());
        }
        Err(ObjectError::Denied {
            who: who.principal.0.clone(),
            what: "read the history of".into(),
            on: bucket.to_owned(),
        })
    }

    /// Like [`Self::check_owner`], but also accepts a role that may list all versions in the bucket.
    pub fn check_history(&self, who: &Identity, bucket: &str) -> Result<(), ObjectError> {
        let list = Ask::bucket(who, Action::ListBucketVersions, bucket);
        match self.check_owner(who, bucket) {
            Err(ObjectError::Denied { .. })
                if who.may_read(bucket) && self.by_role(&list, &*self.existing(bucket)?) =>
            {
                Ok(())
            }
            result => result,
        }
    }

    /// The statement of the caller's roles that decides a request, if any does. `owner` is the bucket's.
    pub(super) fn ruling<'a>(
        &self,
        ask: &Ask<'a>,
        owner: &str,
        tags: Option<&TextMap>,
    ) -> Option<Ruling<'a>> {
        // An error grants nothing. `judge_with` turns it into a denial.
        self.try_ruling(ask, owner, tags).ok().flatten()
    }

    fn try_ruling<'a>(
        &self,
        ask: &Ask<'a>,
        owner: &str,
        tags: Option<&TextMap>,
    ) -> Result<Option<Ruling<'a>>, ObjectError> {
        let Some(rights) = ask.who.rights() else {
            return Ok(None);
        };
        self.put_to(ask, owner, tags, |_, resource, values| {
            rights.rule_on_s3(ask.action, resource, values)
        })
    }

    /// A scoped key cannot use a role to change permissions.
    fn by_role(&self, ask: &Ask<'_>, bucket: &BucketAccess) -> bool {
        let in_scope =
            !ask.who.is_restricted() || matches!(ask.action.effect(), Effect::Reads | Effect::Writes);
        in_scope
            && self
                .ruling(ask, &bucket.owner, None)
                .is_some_and(|ruling| ruling.allows)
    }

    /// Whether the scope of somebody's key is also its permission.
    ///
    /// # Errors
    /// Where the view cannot be read.
    pub fn is_scoped(&self, who: &Identity) -> Result<bool, ObjectError> {
        Ok(who.is_restricted() && self.is_scoped_in(who, &*self.users()?))
    }

    /// Whether the object's state does not matter: no policy, and somebody who may everything.
    fn needs_no_object(&self, ask: &Ask<'_>, bucket: &BucketAccess) -> bool {
        bucket.policy.is_none()
            && Permission::AccessAllBuckets.allows(ask.who)
            && !bucket.is_owned_by(ask.who)
    }

    /// The state that an action is about.
    pub(super) fn object(&self, ask: &Ask<'_>) -> Result<Option<ObjectRecord>, ObjectError> {
        let Some(key) = ask.key else { return Ok(None) };
        let names = self.views.names()?;
        let found = match ask.version {
            Some(version) => names.version(ask.bucket, key, version)?,
            None => names.object(ask.bucket, key)?,
        };
        Ok(found.filter(|record| !record.marker))
    }

    /// The verdict of the bucket policy, unless a role denies the request.
    pub(super) fn judge(&self, ask: &Ask<'_>, bucket: &BucketAccess) -> Verdict {
        self.judge_with(ask, bucket, None)
    }

    /// Evaluates the policy, with `tags` in place of the object's if given.
    fn judge_with(&self, ask: &Ask<'_>, bucket: &BucketAccess, tags: Option<&TextMap>) -> Verdict {
        self.try_judge(ask, bucket, tags).unwrap_or_else(|error| {
            tracing::warn!(bucket = ask.bucket, %error, "cannot read an object's tags; denying the request");
            Verdict::Deny
        })
    }

    fn try_judge(
        &self,
        ask: &Ask<'_>,
        bucket: &BucketAccess,
        tags: Option<&TextMap>,
    ) -> Result<Verdict, ObjectError> {
        if ask.who.rights().is_some_and(|rights| rights.has_denials())
            && self
                .try_ruling(ask, &bucket.owner, tags)?
                .is_some_and(|ruling| !ruling.allows)
        {
            return Ok(Verdict::Deny);
        }
        match &bucket.policy {
            None => Ok(Verdict::Silent),
            Some(Ok(policy)) => self.put_to(ask, &bucket.owner, tags, |who, resource, values| {
                policy.judge(who, ask.action, resource, values)
            }),
            Some(Err(error)) => {
                tracing::error!(bucket = ask.bucket, %error, "cannot parse a stored policy; denying all requests");
                Ok(Verdict::Deny)
            }
        }
    }

    /// Whether the policy permits something under conditions on the list that comes along.
    fn permits_lists(&self, ask: &Ask<'_>, bucket: &BucketAccess) -> bool {
        let Some(Ok(policy)) = &bucket.policy else {
            return false;
        };
        let permits = self.put_to(ask, &bucket.owner, None, |who, resource, values| {
            policy.permits_lists(who, ask.action, resource, values)
        });
        permits.unwrap_or(false)
    }

    /// Evaluates `policy` for a request. Fails if it needs tags that are unreadable, because a denial may depend on them.
    pub(super) fn put_to<T>(
        &self,
        ask: &Ask<'_>,
        owner: &str,
        tags: Option<&TextMap>,
        policy: impl FnOnce(Subject<'_>, &str, &dyn Values) -> T,
    ) -> Result<T, ObjectError> {
        let resource = match ask.key.filter(|_| ask.action.on() == On::Object) {
            Some(key) => format!("{}/{key}", ask.bucket),
            None => ask.bucket.to_owned(),
        };
        let read_error: Cell<Option<ObjectError>> = Cell::new(None);
        let tag = |name: &str| match ask.object {
            _ if tags.is_some() => tags?.get(name).cloned(),
            Object::There(record) => record.tags.get(name).cloned(),
            Object::Missing => None,
            Object::Unread => match self.object(ask) {
                Ok(record) => record?.tags.get(name).cloned(),
                Err(error) => {
                    read_error.set(Some(error));
                    None
                }
            },
        };
        let values = Known {
            ask,
            owner,
            now: stead_event::Timestamp::from_micros(self.clock.now_micros()),
            tag,
        };
        let id = (!ask.who.is_anonymous()).then_some(ask.who.canonical_id.as_str());
        let outcome = policy(Subject { id }, &resource, &values);
        read_error.take().map_or(Ok(outcome), Err)
    }

    fn decide(&self, ask: &Ask<'_>, bucket: &BucketAccess) -> Result<bool, ObjectError> {
        let owns = bucket.is_owned_by(ask.who);
        let verdict = self.judge(ask, bucket);
        // Nobody can lock the owner out of the policy itself.
        let keeps = (owns || Permission::AdministerTenant.allows(ask.who)) && about_policy(ask.action);
        if verdict == Verdict::Deny && !keeps {
            return Ok(false);
        }
        let by_policy = verdict == Verdict::Allow && !restricts(ask, bucket) && !is_anothers(ask, bucket);
        let allowed = by_policy || self.by_role(ask, bucket) || self.without_policy(ask, bucket)?;
        match (ask.action.reveals(), ask.object) {
            // Who may not list is not told what is there.
            (true, Object::Missing) => self.may_list(ask, bucket),
            _ => Ok(allowed),
        }
    }

    /// What is permitted without a policy: to the administrator, by a key's scope, by ownership, by lists.
    fn without_policy(&self, ask: &Ask<'_>, bucket: &BucketAccess) -> Result<bool, ObjectError> {
        Ok(
            (Permission::AccessAllBuckets.allows(ask.who) && !lists_itself(ask, bucket))
                || self.by_scope(ask)?
                || self.by_ownership(ask, bucket)?,
        )
    }

    fn may_list(&self, ask: &Ask<'_>, bucket: &BucketAccess) -> Result<bool, ObjectError> {
        let (key, mut folders) = (ask.key.unwrap_or_default(), ask.who.folders().iter());
        if folders.any(|folder| folder.contains(ask.bucket, key)) {
            return Ok(true);
        }
        let said = Said {
            action: ask.action,
            values: ask.values,
        };
        let list = Ask {
            action: Action::ListBucket,
            key: None,
            version: None,
            values: &said,
            ..*ask
        };
        self.decide(&list, bucket)
    }

    /// The scope of a key that the administrator made for just this.
    fn by_scope(&self, ask: &Ask<'_>) -> Result<bool, ObjectError> {
        let who = ask.who;
        let data = matches!(ask.action.effect(), Effect::Reads | Effect::Writes);
        if !who.is_restricted() || !data {
            return Ok(false);
        }
        Ok(self.is_scoped_in(who, &*self.users()?))
    }

    fn by_ownership(&self, ask: &Ask<'_>, bucket: &BucketAccess) -> Result<bool, ObjectError> {
        let owns = bucket.is_owned_by(ask.who);
        let need = ask.action.need();
        let object = match ask.object {
            Object::There(record) => Some(record),
            _ => None,
        };
        let owns_object = object.is_some_and(|record| bucket.object_is_owned_by(record, ask.who));
        // An upload to a folder must not outlast its share, or let its writer publish it through an ACL.
        if owns_object && !owns && ask.who.rights().is_some_and(Rights::has_only_folders) {
            return Ok(false);
        }
        Ok(match need {
            Need::Signed => !ask.who.is_anonymous(),
            Need::BucketOwner => owns,
            Need::EitherOwner => owns || owns_object,
            Need::BucketRead | Need::BucketWrite | Need::BucketReadAcp | Need::BucketWriteAcp => {
                by_list(ask, bucket, &bucket.acl, &bucket.owner)
            }
            Need::Upload => by_list(ask, bucket, &bucket.acl, &bucket.owner) || owns || self.began(ask)?,
            Need::ObjectRead | Need::ObjectReadAcp | Need::ObjectWriteAcp => object.is_some_and(|record| {
                let owner = bucket.owner_of(record.owner.as_deref());
                let orphan = owner == super::ANONYMOUS_ID && owns_object;
                orphan || by_list(ask, bucket, &record.acl, owner)
            }),
        })
    }

    /// Whether somebody began the upload.
    fn began(&self, ask: &Ask<'_>) -> Result<bool, ObjectError> {
        let (Some(key), Some(upload), false) = (ask.key, ask.upload, ask.who.is_anonymous()) else {
            return Ok(false);
        };
        let found = self.views.names()?.upload(ask.bucket, key, upload)?;
        Ok(found.is_some_and(|upload| upload.actor == ask.who.principal))
    }
}

/// What a list, as it is kept, permits; where lists do not count, the owner everything.
fn by_list(ask: &Ask<'_>, bucket: &BucketAccess, kept: &[stead_event::body::Grant], owner: &str) -> bool {
    let Some(wanted) = grants::permission(ask.action.need()) else {
        return false;
    };
    if !bucket.owns().has_lists() {
        return bucket.is_owned_by(ask.who);
    }
    let private = bucket.blocks().ignore_public_acls;
    grants::permits(kept, owner, ask.who, wanted, private)
}

/// Whether somebody said itself who may do what with something, itself included: what the administrator took
/// from itself in a list of its own does not come back for being the administrator.
fn lists_itself(ask: &Ask<'_>, bucket: &BucketAccess) -> bool {
    match (ask.action.need(), ask.object) {
        (Need::BucketRead | Need::BucketWrite, _) => bucket.is_owned_by(ask.who),
        (Need::ObjectRead, Object::There(record)) => bucket.object_is_owned_by(record, ask.who),
        _ => false,
    }
}

/// Whether what the policy permits does not count for somebody: it lets everybody in, and the bucket's public
/// access block restricts such a bucket to its owner.
fn restricts(ask: &Ask<'_>, bucket: &BucketAccess) -> bool {
    bucket.blocks().restrict_public_buckets
        && !bucket.is_owned_by(ask.who)
        && matches!(&bucket.policy, Some(Ok(policy)) if policy.is_public())
}

/// Whether an action is one that only an object's owner can permit, and that is not the bucket's owner: what the
/// bucket's policy permits does not count there. What it forbids does.
fn is_anothers(ask: &Ask<'_>, bucket: &BucketAccess) -> bool {
    match (ask.action.need(), ask.object) {
        (Need::ObjectRead | Need::ObjectReadAcp | Need::ObjectWriteAcp, Object::There(record)) => {
            !bucket.opens_object(record)
        }
        _ => false,
    }
}

fn about_policy(action: Action) -> bool {
    matches!(
        action,
        Action::GetBucketPolicy | Action::PutBucketPolicy | Action::DeleteBucketPolicy
    )
}

/// What the scope of the key covers.
fn in_scope(ask: &Ask<'_>) -> Result<(), ObjectError> {
    if ask.action.on() == On::Service {
        return Ok(());
    }
    match ask.action.effect() {
        Effect::Reads => ask.who.check_read(ask.bucket),
        Effect::Writes | Effect::Permits => ask.who.check_write(ask.bucket),
        Effect::Administers => ask.who.check_administer(),
    }
}

fn denied(ask: &Ask<'_>) -> ObjectError {
    let on = match ask.key {
        Some(key) => format!("{}/{key}", ask.bucket),
        None => ask.bucket.to_owned(),
    };
    ObjectError::Denied {
        who: ask.who.principal.0.clone(),
        what: ask.action.name().to_owned(),
        on,
    }
}
