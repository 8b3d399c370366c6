//! The roles of one identity, and their combined verdict.

use super::policy::{Decision, Key, RolePolicy, Values};
use super::{AccessLevel, Action, Folder, users};
use crate::Identity;
use std::sync::Arc;
use stead_event::Timestamp;
use stead_runtime::Clock;

/// The roles of an identity. A denial by any role wins, except that nothing limits `admin`.
pub struct Rights {
    /// The policies of the folders come last.
    roles: Vec<(String, Arc<RolePolicy>)>,
    folders: Vec<Folder>,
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
}

impl Rights {
    pub(crate) fn new(mut roles: Vec<(String, Arc<RolePolicy>)>, clock: Clock) -> Self {
        if roles.iter().any(|(name, _)| name == "admin") {
            roles.retain(|(name, _)| name == "admin");
        }
        Self { roles, folders: Vec::new(), clock }
    }

    pub(crate) fn add_folder(&mut self, folder: Folder) {
        self.roles.push((folder.role_name(), Arc::new(folder.policy())));
        self.folders.push(folder);
    }

    pub(crate) fn folders(&self) -> &[Folder] {
        &self.folders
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
        let service = action.split(':').next().unwrap_or_default();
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

    fn rule(
        &self,
        action: Result<Action, &str>,
        arn: &str,
        values: (&dyn Values, bool),
    ) -> Option<RoleDecision<'_>> {
        let rulings = self
            .roles
            .iter()
            .filter(|(role, _)| role != "writer" || !changes_managed_database(action, arn))
            .filter_map(|(role, policy)| match policy.evaluate(action, arn, values) {
                (Decision::NotApplicable, _) => None,
                (verdict, statement) => {
                    Some(RoleDecision { allows: verdict == Decision::Allow, role, statement })
                }
            });
        rulings.min_by_key(|ruling| ruling.allows)
    }
}

/// Whether a request changes the archived WAL or a volume of a managed PostgreSQL database.
/// The role `writer` has no access to those databases, and a server would replay what it wrote there.
fn changes_managed_database(action: Result<Action, &str>, arn: &str) -> bool {
    match action {
        Ok(action) => arn.strip_prefix("arn:aws:s3:::postgres-wal-").is_some_and(|rest| {
            let id = rest.split('/').next().unwrap_or_default();
            let is_archive = id.len() == 8 && id.bytes().all(|byte| byte.is_ascii_hexdigit());
            is_archive && !matches!(action.access_level(), AccessLevel::Read)
        }),
        Err(action) => action == "volumes:Write" && arn.starts_with("arn:stead:volumes:::PG-"),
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
