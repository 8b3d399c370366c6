//! Access to single folders: a member's home, and the folders that others have shared.
//!
//! Each folder becomes a generated role policy, so every protocol decides it as it decides any role.

use super::policy::RolePolicy;
use super::{Access, AccessRequest, Action};
use crate::directory::{Account, Directory, FolderShare, Recipient};
use crate::{Identity, ObjectError};
use serde_json::{Value, json};
use stead_event::Position;
use stead_view::modules::StateError;

/// The built-in role that grants a home folder. A custom role of this name replaces it.
pub const MEMBER: &str = "member";
/// The bucket of the home folders.
pub const HOME_BUCKET: &str = "home";

const READ: &[&str] = &["s3:GetObject", "s3:GetObjectAttributes", "s3:GetObjectTagging"];
const WRITE: &[&str] = &[
    "s3:PutObject",
    "s3:DeleteObject",
    "s3:PutObjectTagging",
    "s3:DeleteObjectTagging",
    "s3:AbortMultipartUpload",
    "s3:ListMultipartUploadParts",
];
const VERSIONS: &[&str] = &["s3:GetObjectVersion", "s3:GetObjectVersionAttributes", "s3:DeleteObjectVersion"];

/// A folder that a user may use.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Folder {
    /// Its bucket.
    pub bucket: String,
    /// Empty for the whole bucket; otherwise it ends with a slash.
    pub prefix: String,
    /// Whether the user may change its contents.
    pub writable: bool,
    /// The id of the share that grants it. A home has none.
    pub share: Option<String>,
    /// The user cannot read states that were removed before this position.
    history_start: Position,
    /// The id of the share's owner, if the permissions of the folders above the share bind that user.
    pub(super) bound_owner: Option<String>,
}

impl Folder {
    /// The home of an account. An account that reuses a deleted one's name gets another folder.
    pub fn home(directory: &Directory, account: &Account) -> Result<Self, StateError> {
        let accounts = directory.list::<Account>(&format!("{}/", account.tenant))?;
        let earlier =
            accounts.iter().filter(|other| other.name == account.name && other.number < account.number);
        Ok(Self::home_at(match earlier.count() {
            0 => format!("{}/", account.name),
            // User names cannot contain a plus sign.
            count => format!("{}+{}/", account.name, count + 1),
        }))
    }

    fn home_at(prefix: String) -> Self {
        Self {
            bucket: HOME_BUCKET.into(),
            prefix,
            writable: true,
            share: None,
            history_start: 0,
            bound_owner: None,
        }
    }

    pub(crate) fn shared(directory: &Directory, share: FolderShare) -> Result<Self, StateError> {
        let owner = share.owner.as_ref().map(|id| directory.of_tenant::<Account>(&share.tenant, id));
        let mut bound_owner = None;
        if let Some(owner) = owner.transpose()?.flatten() {
            let is_in_home = Self::home(directory, &owner)?.contains(&share.bucket, &share.prefix);
            let is_bound = !is_in_home && !directory.roles(&owner)?.contains("admin");
            bound_owner = is_bound.then_some(owner.id);
        }

        Ok(Self {
            bucket: share.bucket,
            prefix: share.prefix,
            writable: share.writable,
            share: Some(share.id),
            history_start: share.history_start,
            bound_owner,
        })
    }

    /// Whether a key or prefix is in the folder.
    pub fn contains(&self, bucket: &str, key: &str) -> bool {
        self.bucket == bucket && key.starts_with(&self.prefix)
    }

    /// The name under which `stead access check` reports the folder's policy.
    pub(super) fn role_name(&self) -> String {
        self.share.as_ref().map_or_else(|| MEMBER.to_owned(), |id| format!("share:{id}"))
    }

    pub(super) fn policy(&self) -> RolePolicy {
        let literal = |character| match character {
            '*' | '?' | '$' => format!("${{{character}}}"),
            other => other.to_string(),
        };
        let prefix: String = self.prefix.chars().map(literal).collect();
        RolePolicy::generated(&self.statements(&prefix))
    }

    /// The policy of the `member` role, with a variable in place of the folder's name.
    pub fn member_policy() -> RolePolicy {
        RolePolicy::generated(&Self::home_at(String::new()).statements("${aws:username}/"))
    }

    fn statements(&self, prefix: &str) -> Value {
        let (mut on_objects, mut listings) = (READ.to_vec(), vec!["s3:ListBucket"]);
        if self.writable {
            on_objects.extend(WRITE);
        }
        if self.share.is_none() {
            on_objects.extend(VERSIONS);
            listings.push("s3:ListBucketVersions");
        }
        let bucket = format!("arn:aws:s3:::{}", self.bucket);
        let mut list = json!({ "Effect": "Allow", "Action": listings, "Resource": bucket });
        if !prefix.is_empty() {
            list["Condition"] = json!({ "StringLike": { "s3:prefix": format!("{prefix}*") } });
        }
        json!([
            { "Effect": "Allow", "Action": on_objects, "Resource": format!("{bucket}/{prefix}*") },
            list,
            { "Effect": "Allow", "Action": "s3:GetBucketLocation", "Resource": bucket },
        ])
    }
}

impl Directory {
    /// Whether an account has the built-in `member` role.
    pub fn is_member(&self, account: &Account) -> Result<bool, StateError> {
        Ok(self.roles(account)?.contains(MEMBER) && !self.replaces_member(&account.tenant)?)
    }

    /// Whether a tenant has a custom role named `member`.
    pub fn replaces_member(&self, tenant: &stead_event::Tenant) -> Result<bool, StateError> {
        Ok(self.of_tenant::<crate::directory::Role>(tenant, MEMBER)?.is_some())
    }

    /// The recipients that stand for an account: itself and its groups.
    pub fn recipients(&self, account: &Account) -> Result<Vec<Recipient>, StateError> {
        let mut recipients = vec![Recipient::User(account.id.clone())];
        for name in &account.groups {
            let group = self.of_tenant::<crate::directory::Group>(&account.tenant, name)?;
            recipients.extend(group.map(|group| Recipient::Group(group.number)));
        }
        Ok(recipients)
    }
}

/// Whether a key is in the home among a user's folders.
pub(super) fn is_in_home(folders: &[Folder], bucket: &str, key: &str) -> bool {
    folders.iter().any(|folder| folder.share.is_none() && folder.contains(bucket, key))
}

impl Identity {
    /// Whether a key or prefix is in the user's own home.
    pub fn is_in_home(&self, bucket: &str, key: &str) -> bool {
        is_in_home(self.folders(), bucket, key)
    }

    /// The user's home and the folders that are shared with it.
    pub fn folders(&self) -> &[Folder] {
        self.rights().map_or(&[], |rights| rights.folders())
    }

    /// The user's folders below a prefix: sorted, and without those inside others.
    pub fn folders_below(&self, bucket: &str, prefix: &str) -> Vec<&str> {
        let mut below: Vec<&str> = self
            .folders()
            .iter()
            .filter(|folder| folder.bucket == bucket && folder.prefix.starts_with(prefix))
            .map(|folder| folder.prefix.as_str())
            .collect();
        below.sort_unstable();
        below.dedup_by(|later, earlier| later.starts_with(*earlier));
        below
    }
}

impl Access {
    /// Whether a listing of `prefix` shows only the way to the caller's folders, because it may not see the rest.
    /// `request` is for [`Action::ListBucket`], with the prefix among its values.
    pub fn lists_only_folders(&self, request: &AccessRequest<'_>, prefix: &str) -> bool {
        let is_above = |folder: &str| folder.len() > prefix.len();
        let shows_folder =
            request.who.listed_folders(request.bucket, prefix).iter().any(|(shown, _)| is_above(shown));
        // A hidden folder opens only by its whole name. Otherwise, a user could guess the name letter by letter.
        let is_on_way = prefix.ends_with('/')
            && request.who.folders_below(request.bucket, prefix).into_iter().any(is_above);

        (shows_folder || is_on_way)
            && request.who.may_read(request.bucket)
            && self.check(request).is_err()
            && self.check_not_denied(request).is_ok()
    }

    /// Authorizes the history of `request.key`, and returns the position before which removed states are hidden.
    ///
    /// Besides the readers of the bucket's history, it accepts a role that may read the key's versions, or may read,
    /// write and delete the key.
    pub fn check_key_history(&self, request: &AccessRequest<'_>) -> Result<Position, ObjectError> {
        let denial = match self.check_history(request.who, request.bucket) {
            Err(denial @ ObjectError::Denied { .. }) if request.who.may_read(request.bucket) => denial,
            result => return result.map(|()| 0),
        };
        let (bucket, key) = (self.existing(request.bucket)?, request.key.unwrap_or_default());
        let by_own_role = |action| {
            self.role_decision(&AccessRequest { action, ..*request }, &bucket.owner, None)
                .is_some_and(|ruling| ruling.allows && !ruling.role.starts_with("share:"))
        };
        let edits = [Action::GetObject, Action::PutObject, Action::DeleteObject];
        if by_own_role(Action::GetObjectVersion) || edits.into_iter().all(by_own_role) {
            return Ok(0);
        }
        let folders = request.who.folders().iter();
        folders
            .filter(|folder| folder.writable && folder.contains(request.bucket, key))
            .map(|folder| folder.history_start)
            .min()
            .ok_or(denial)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::access::policy::Decision;

    #[test]
    fn wildcards_and_variables_in_a_folder_name_are_literal() {
        let who = Identity::anonymous();
        for (prefix, other) in [("a*/", "ab/"), ("a?/", "ab/"), ("${aws:userid, 'x'}/", "x/")] {
            let policy = Folder::home_at(prefix.into()).policy();
            let verdict = |prefix| {
                let arn = format!("arn:aws:s3:::home/{prefix}file");
                policy.evaluate(Ok(Action::GetObject), &arn, (&*who, true)).0
            };
            assert_eq!((verdict(prefix), verdict(other)), (Decision::Allow, Decision::NotApplicable));
        }
    }
}
