//! The roles of one identity, and their combined verdict.

use super::files::parent;
use super::owners::owner_action;
use super::policy::{Decision, Key, RolePolicy, Values};
use super::{AccessLevel, Action, Folder, ShortPath, users};
use crate::Identity;
use std::sync::Arc;
use stead_event::Timestamp;
use stead_runtime::Clock;

/// The roles of an identity. A denial by any role wins, except that nothing limits `admin`.
pub struct Rights {
    /// The policies of the folders come last.
    roles: Vec<(String, Arc<RolePolicy>)>,
    folders: Vec<Folder>,
    short_paths: Vec<ShortPath>,
    clock: Clock,
}

/// The statement that decides a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RoleDecision<'a> {
    /// Whether it allows the request.
    pub allows: bool,
    /// Its role.
    pub role: &'a str,
    /// Its index in the role's policy.
    pub statement: usize,
    /// The action on the resource's owner that is missing, if that overrules the statement.
    pub lacks: Option<&'static str>,
}

impl Rights {
    pub(crate) fn new(mut roles: Vec<(String, Arc<RolePolicy>)>, clock: Clock) -> Self {
        if roles.iter().any(|(name, _)| name == "admin") {
            roles.retain(|(name, _)| name == "admin");
        }
        Self { roles, folders: Vec::new(), short_paths: Vec::new(), clock }
    }

    pub(crate) fn add_folder(&mut self, folder: Folder) {
        self.roles.push((folder.role_name(), Arc::new(folder.policy())));
        self.folders.push(folder);
    }

    pub(crate) fn folders(&self) -> &[Folder] {
        &self.folders
    }

    /// Gives a short path to each shared folder whose parent the rights cannot list. Call it after adding all folders.
    pub(crate) fn shorten_paths(&mut self, who: &Identity) {
        let lists_parent = |path: &ShortPath| {
            let values = ListingValues(CallerValues(who, &self.clock), parent(&path.real));
            self.decide_s3(Action::ListBucket, &path.bucket, &values).is_some_and(|ruling| ruling.allows)
        };
        let mut paths: Vec<_> =
            self.folders.iter().filter_map(ShortPath::of).filter(|path| !lists_parent(path)).collect();

        // The sort is stable, so the first of several shares of one folder names it.
        paths.sort_by(|a, b| (&a.bucket, &a.real).cmp(&(&b.bucket, &b.real)));
        paths.dedup_by(|a, b| a.bucket == b.bucket && a.real == b.real);
        self.short_paths = paths;
    }

    pub(crate) fn short_paths(&self) -> &[ShortPath] {
        &self.short_paths
    }

    /// Whether the rights are those of a home or of shared folders, without any other role.
    pub fn has_only_folders(&self) -> bool {
        !self.folders.is_empty() && self.roles.len() == self.folders.len()
    }

    /// Whether a role allows an action of a module on at least some resources.
    pub fn may_allow(&self, action: &str) -> bool {
        self.roles.iter().any(|(_, policy)| policy.mentions(action))
    }

    /// Whether the roles allow reading, or also changing, everything in a folder. A share does not count.
    pub fn may_share(&self, who: &Identity, bucket: &str, prefix: &str, writable: bool) -> bool {
        let (values, resource) = (CallerValues(who, &self.clock), format!("{bucket}/{prefix}"));
        let actions = [Action::GetObject, Action::PutObject, Action::DeleteObject];
        actions[..if writable { 3 } else { 1 }].iter().all(|action| {
            let ruling = self.decide_s3(*action, &resource, &values);
            ruling.is_some_and(|ruling| ruling.allows && !ruling.role.starts_with("share:"))
                && !self.splits(*action, &resource, &values)
        })
    }

    pub(crate) fn is_administrator(&self) -> bool {
        self.roles.first().is_some_and(|(name, _)| name == "admin")
    }

    /// Whether any role has a Deny statement.
    pub fn has_denials(&self) -> bool {
        self.roles.iter().any(|(_, policy)| policy.has_denials())
    }

    /// Whether these rights certainly allow everything that `earlier` did.
    pub fn include(&self, earlier: &Self) -> bool {
        let has = |rights: &Self, policy: &RolePolicy| {
            rights.roles.iter().any(|(_, own)| own.text() == policy.text())
        };
        std::ptr::eq(self, earlier)
            || self.is_administrator()
            || (earlier.roles.iter().all(|(_, policy)| has(self, policy))
                && self.roles.iter().all(|(_, policy)| !policy.has_denials() || has(earlier, policy)))
    }

    /// Whether the roles allow an action of a module, such as `databases:Read`, on a resource of that module.
    pub fn allows(&self, who: &Identity, action: &str, resource: &str) -> bool {
        self.decide(who, action, resource).is_some_and(|ruling| ruling.allows)
    }

    /// The statement that decides an action of a module, if any does.
    pub fn decide(&self, who: &Identity, action: &str, resource: &str) -> Option<RoleDecision<'_>> {
        let service = service_of(action);
        self.rule(
            Err(action),
            &format!("arn:stead:{service}:::{resource}"),
            (&CallerValues(who, &self.clock), true),
        )
    }

    /// `resource` is `BUCKET` or `BUCKET/KEY`.
    pub(super) fn decide_s3(
        &self,
        action: Action,
        resource: &str,
        values: &dyn Values,
    ) -> Option<RoleDecision<'_>> {
        self.rule(Ok(action), &format!("arn:aws:s3:::{resource}"), (values, true))
    }

    /// Whether a role may treat the objects below `BUCKET/PREFIX` less favourably than the prefix itself.
    pub(super) fn splits(&self, action: Action, prefix: &str, values: &dyn Values) -> bool {
        let arn = format!("arn:aws:s3:::{prefix}");
        self.roles.iter().any(|(_, policy)| policy.splits(action, &arn, values))
    }

    /// Whether the caller may list some part of a bucket.
    pub(super) fn may_list(&self, who: &Identity, bucket: &str) -> bool {
        let values = CallerValues(who, &self.clock);
        self.rule(Ok(Action::ListBucket), &format!("arn:aws:s3:::{bucket}"), (&values, false))
            .is_some_and(|ruling| ruling.allows)
    }

    /// The verdict of the statements. A resource that has an [owner](super::owners) also needs an action on that.
    fn rule(
        &self,
        action: Result<Action, &str>,
        arn: &str,
        values: (&dyn Values, bool),
    ) -> Option<RoleDecision<'_>> {
        let ruling = self.evaluate(action, arn, values)?;
        let (service, writes) = match action {
            Ok(action) => ("s3", !matches!(action.access_level(), AccessLevel::Read)),
            Err(action) => (service_of(action), !action.ends_with(":Read")),
        };
        let resource = arn.splitn(6, ':').last().unwrap_or_default();
        let Some((needed, owner)) = owner_action(service, resource, writes).filter(|_| ruling.allows) else {
            return Some(ruling);
        };

        let owner = format!("arn:stead:{}:::{owner}", service_of(needed));
        let allows = self.evaluate(Err(needed), &owner, values).is_some_and(|ruling| ruling.allows);
        Some(RoleDecision { allows, lacks: (!allows).then_some(needed), ..ruling })
    }

    fn evaluate(
        &self,
        action: Result<Action, &str>,
        arn: &str,
        values: (&dyn Values, bool),
    ) -> Option<RoleDecision<'_>> {
        let rulings =
            self.roles.iter().filter_map(|(role, policy)| match policy.evaluate(action, arn, values) {
                (Decision::NotApplicable, _) => None,
                (verdict, statement) => {
                    Some(RoleDecision { allows: verdict == Decision::Allow, role, statement, lacks: None })
                }
            });
        rulings.min_by_key(|ruling| ruling.allows)
    }
}

fn service_of(action: &str) -> &str {
    action.split(':').next().unwrap_or_default()
}

/// The condition keys of the listing of a prefix.
struct ListingValues<'a>(CallerValues<'a>, &'a str);

impl Values for ListingValues<'_> {
    fn get(&self, key: &Key) -> Option<Vec<String>> {
        match key.name {
            "s3:prefix" => Some(vec![self.1.to_owned()]),
            _ => self.0.get(key),
        }
    }
}

/// The condition keys of a request that is not about a bucket.
struct CallerValues<'a>(&'a Identity, &'a Clock);

impl Values for CallerValues<'_> {
    fn get(&self, key: &Key) -> Option<Vec<String>> {
        let (who, now) = (self.0, || Timestamp::from_micros(self.1.now_micros()));
        Some(vec![match key.name {
            "aws:username" => who.principal.0.clone(),
            "aws:userid" => who.canonical_id.clone(),
            "aws:PrincipalArn" => users::arn(&who.principal.0),
            "aws:CurrentTime" => now().to_string(),
            "aws:EpochTime" => now().as_secs().to_string(),
            _ => return who.get(key),
        }])
    }
}
