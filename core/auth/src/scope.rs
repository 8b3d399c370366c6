//! The limits of an access key or token. Each grant names a kind and a resource, such as `db/shop`.
//!
//! A stored [`Scope`] holds each grant as text. Release 1d823f41 compares that text with bare names, so it gives a
//! grant with a kind no access at all.

use crate::ObjectError;
use std::fmt;
use stead_event::body::Scope;

/// The kind of buckets.
pub const BUCKET: &str = "bucket";
/// The kind of databases.
pub const DATABASE: &str = "db";
/// The kind of models.
pub const MODEL: &str = "model";
/// The kind of named locks. A bucket's grant includes the locks below its name.
pub const LOCK: &str = "lock";

/// The kinds of resources that a grant can name besides buckets, each with the action that uses it.
pub const KINDS: [(&str, &str); 7] = [
    (DATABASE, "databases:Read"),
    ("stream", "streams:Read"),
    ("image", "images:Read"),
    ("fn", "functions:Invoke"),
    (MODEL, "models:Invoke"),
    ("schema", "schemas:Read"),
    ("volume", "volumes:Read"),
];

/// The kinds that a [pending](GrantKind::Pending) grant can take. It may be meant for a bucket, so it never opens a database.
const PENDING_KINDS: [&str; 6] = [BUCKET, LOCK, "stream", "image", "fn", MODEL];

const MAX_GRANTS: usize = 100;
const MAX_GRANT_BYTES: usize = 256;

/// The kind of resource that an action such as `databases:Read` is about. An outside module's service is its own kind.
pub fn kind_of_action(action: &str) -> &str {
    fn service(action: &str) -> &str {
        action.split(':').next().unwrap_or_default()
    }

    match service(action) {
        "locks" => LOCK,
        own => KINDS.iter().find(|(_, known)| service(known) == own).map_or(own, |(kind, _)| *kind),
    }
}

/// The kind of resource that a grant reaches.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum GrantKind {
    /// `KIND/NAME`.
    Named(String),
    /// `*/NAME`: no resource has the name yet. The leader binds the grant to the first one that takes it.
    Pending,
    /// `NAME`: a request that is not resolved yet, or a grant of an earlier release, which reaches every kind. The leader
    /// binds those of keys once all members are upgraded, and those of tokens expire.
    Unbound,
}

impl GrantKind {
    /// Whether it reaches resources of `kind`.
    pub fn reaches(&self, kind: &str) -> bool {
        match self {
            Self::Named(own) => own == kind || (own == BUCKET && kind == LOCK),
            Self::Pending => PENDING_KINDS.contains(&kind),
            Self::Unbound => true,
        }
    }
}

/// Access to one resource, and to those of its kind whose names continue with a slash.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Grant {
    /// The kind of the resource.
    pub kind: GrantKind,
    /// The name of the resource.
    pub name: String,
}

impl Grant {
    /// The grant `KIND/NAME`.
    pub fn new(kind: &str, name: &str) -> Self {
        Self { kind: GrantKind::Named(kind.to_owned()), name: name.to_owned() }
    }

    /// Reads the text that [`fmt::Display`] writes. [`KeyScope::validate`] checks new grants.
    pub fn parse(text: &str) -> Self {
        match text.split_once('/') {
            Some(("*", name)) => Self { kind: GrantKind::Pending, name: name.to_owned() },
            Some((kind, name)) => Self::new(kind, name),
            None => Self { kind: GrantKind::Unbound, name: text.to_owned() },
        }
    }

    /// Whether it names its kind.
    pub fn is_bound(&self) -> bool {
        matches!(self.kind, GrantKind::Named(_))
    }

    /// Whether it reaches a resource.
    pub fn reaches(&self, kind: &str, name: &str) -> bool {
        let has_name = if kind == BUCKET { name == self.name } else { is_at_or_below(name, &self.name) };
        has_name && self.kind.reaches(kind)
    }

    /// Whether it reaches everything that `other` does.
    pub fn includes(&self, other: &Self) -> bool {
        match &other.kind {
            GrantKind::Named(kind) => self.reaches(kind, &other.name),
            _ => self.name == other.name && (self.kind == other.kind || self.kind == GrantKind::Unbound),
        }
    }

    fn validate(&self) -> Result<(), ObjectError> {
        let is_bucket = self.kind == GrantKind::Named(BUCKET.to_owned());
        let problem = if self.name.split('/').any(str::is_empty) {
            "its name is empty or has an empty part"
        } else if self.name.len() > MAX_GRANT_BYTES {
            "its name is too long"
        } else if self.name.contains(|c: char| c.is_control() || c == '*') {
            "its name contains a wildcard or a control character"
        } else if is_bucket && self.name.contains('/') {
            "a grant covers a whole bucket; use a role or a policy for a folder"
        } else {
            return Ok(());
        };

        let text: String = self.to_string().chars().take(80).collect();
        Err(ObjectError::Invalid(format!("invalid grant {text:?}: {problem}")))
    }
}

impl fmt::Display for Grant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.kind {
            GrantKind::Named(kind) => write!(f, "{kind}/{}", self.name),
            GrantKind::Pending => write!(f, "*/{}", self.name),
            GrantKind::Unbound => f.write_str(&self.name),
        }
    }
}

/// Whether `name` is `parent`, or continues it with a slash.
pub fn is_at_or_below(name: &str, parent: &str) -> bool {
    name.strip_prefix(parent).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// The limits of a key or token.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyScope {
    /// Whether it allows only reads.
    pub read_only: bool,
    /// The only resources that it reaches. Without any, it is not limited to resources.
    pub grants: Vec<Grant>,
}

impl KeyScope {
    /// Whether it is limited to some resources.
    pub fn has_grants(&self) -> bool {
        !self.grants.is_empty()
    }

    /// Whether a resource is within the limits.
    pub fn reaches(&self, kind: &str, name: &str) -> bool {
        !self.has_grants() || self.grants.iter().any(|grant| grant.reaches(kind, name))
    }

    /// The scope that both allow, or `None` if they share no resource.
    pub fn intersect(&self, other: &Self) -> Option<Self> {
        let read_only = self.read_only || other.read_only;
        if !self.has_grants() || !other.has_grants() {
            return Some(Self { read_only, grants: [&self.grants[..], &other.grants[..]].concat() });
        }

        let mut grants = Vec::new();
        for (one, another) in [(self, other), (other, self)] {
            for grant in &one.grants {
                if another.grants.iter().any(|wider| wider.includes(grant)) && !grants.contains(grant) {
                    grants.push(grant.clone());
                }
            }
        }

        // An empty list would mean no limit.
        (!grants.is_empty()).then_some(Self { read_only, grants })
    }

    /// Whether a key still has the grants that it had `earlier`. Binding a grant to its kind is no loss.
    pub(crate) fn keeps(&self, earlier: &Self) -> bool {
        earlier.grants.iter().all(|old| {
            self.grants.iter().any(|grant| grant.includes(old) || (!old.is_bound() && old.includes(grant)))
        })
    }

    /// Refuses malformed grants, and too many of them.
    pub fn validate(&self) -> Result<(), ObjectError> {
        if self.grants.len() > MAX_GRANTS {
            return Err(ObjectError::Invalid(format!("a key or token can have at most {MAX_GRANTS} grants")));
        }
        self.grants.iter().try_for_each(Grant::validate)
    }

    /// Takes each bare name for that of a bucket.
    pub(crate) fn with_buckets(mut self) -> Self {
        for grant in self.grants.iter_mut().filter(|grant| grant.kind == GrantKind::Unbound) {
            grant.kind = GrantKind::Named(BUCKET.to_owned());
        }
        self
    }

    /// The form to store for a new key. A name that no caller has resolved is that of a bucket.
    pub fn for_new_key(scope: &Scope) -> Result<Scope, ObjectError> {
        let scope = Self::from(scope).with_buckets();
        scope.validate()?;
        Ok(scope.stored())
    }

    /// The stored form.
    pub fn stored(&self) -> Scope {
        Scope { read_only: self.read_only, buckets: self.grants.iter().map(Grant::to_string).collect() }
    }
}

impl From<&Scope> for KeyScope {
    fn from(scope: &Scope) -> Self {
        Self {
            read_only: scope.read_only,
            grants: scope.buckets.iter().map(|text| Grant::parse(text)).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use stead_runtime::Rng;

    fn scope(grants: &[&str]) -> KeyScope {
        KeyScope { read_only: false, grants: grants.iter().map(|text| Grant::parse(text)).collect() }
    }

    fn all_kinds() -> impl Iterator<Item = &'static str> {
        KINDS.into_iter().map(|(kind, _)| kind).chain([BUCKET, LOCK, "kv"])
    }

    #[test]
    fn a_grant_reaches_only_its_kind() {
        for granted in all_kinds() {
            for kind in all_kinds() {
                let expected = granted == kind || (granted, kind) == (BUCKET, LOCK);
                assert_eq!(Grant::new(granted, "home").reaches(kind, "home"), expected, "{granted} {kind}");
            }
        }
        assert!(!scope(&["*/home"]).reaches(DATABASE, "home"));
    }

    #[test]
    fn a_grant_reaches_the_names_below_it() {
        let team = scope(&["image/team/app", "bucket/box"]);

        assert!(team.reaches("image", "team/app") && team.reaches("image", "team/app/web"));
        assert!(!team.reaches("image", "team") && !team.reaches("image", "team/apple"));
        assert!(team.reaches(LOCK, "box/nightly") && !team.reaches(BUCKET, "box/nightly"));
    }

    #[test]
    fn a_bare_name_selects_the_grants_of_that_name() {
        let key = scope(&["db/home", "bucket/films"]);

        assert_eq!(key.intersect(&scope(&["home"])), Some(scope(&["db/home"])));
        assert_eq!(key.intersect(&scope(&["bucket/home"])), None);
    }

    #[test]
    fn narrowing_is_a_loss_but_binding_is_not() {
        assert!(scope(&["db/a", "stream/b"]).keeps(&scope(&["a", "*/b"])));
        assert!(!scope(&["db/a"]).keeps(&scope(&["db/a", "bucket/a"])));
    }

    #[test]
    fn a_new_key_stores_no_bare_or_malformed_name() {
        let store = |text: &str| KeyScope::for_new_key(&scope(&[text]).stored());

        assert_eq!(store("box").unwrap().buckets, ["bucket/box"]);
        for text in ["", "db/", "stream/a//b", "stream/a*", "bucket/box/folder", "db/a\n"] {
            assert!(store(text).is_err(), "{text:?}");
        }
    }

    #[test]
    fn random_scopes_survive_storage_and_are_never_widened() {
        const PARTS: [&str; 8] = ["a", "b", "*", "", BUCKET, DATABASE, LOCK, "stream"];
        let rng = Rng::seeded(109);
        let below = |limit: usize| usize::from(rng.bytes::<1>()[0]) % limit;
        let text = || Vec::from_iter((0..=below(3)).map(|_| PARTS[below(PARTS.len())])).join("/");
        let random = || Scope { read_only: below(2) == 0, buckets: (0..below(5)).map(|_| text()).collect() };

        for _ in 0..5000 {
            let stored = random();
            let one = KeyScope::from(&stored);
            let other = KeyScope::from(&random());
            assert_eq!(one.stored(), stored);

            let Some(both) = one.intersect(&other) else { continue };
            assert_eq!(both.read_only, one.read_only || other.read_only);
            for kind in all_kinds() {
                for name in ["a", "b", "a/b", "b/a"].into_iter().filter(|name| both.reaches(kind, name)) {
                    assert!(one.reaches(kind, name) && other.reaches(kind, name), "{one:?} {other:?}");
                }
            }
        }
    }
}
