//! Permits: decisions that were made earlier in the same request.
//!
//! Services always authorize. A protocol that must refuse before it parses the rest of a request calls
//! [`Access::permit`] first. That stores a permit in the caller, and the service does not evaluate the policy again.
//! Only a successful decision creates a permit, and it covers one action on one resource.

use super::policy::Key;
use super::{Access, Action, Ask, Need, On, Wanted};
use crate::ObjectError;
use std::sync::Mutex;

/// Permits per request: enough for two per key of a batch delete. Further actions are evaluated again.
const PERMITS_MAX: usize = 2048;

/// How an action must be granted.
#[derive(Clone, Copy, Debug)]
pub enum Requirement<'a> {
    /// The normal case: see [`Access::check`].
    Allowed,
    /// Part of another, allowed action: see [`Access::check_not_denied`].
    NotDenied,
    /// By policy or bucket ownership, whatever the object's state: see [`Access::check_new`].
    OnBucket,
    /// The ACL of a new object: see [`Access::check_list`].
    NewAcl(&'a Wanted),
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Permit {
    /// The object's key, or the prefix of a listing.
    key: String,
    bucket: String,
    /// The version or upload, if the decision depends on it.
    id: Option<String>,
    action: usize,
    requirement: u8,
}

impl Permit {
    fn new(ask: &Ask<'_>, requirement: Requirement<'_>) -> Self {
        let prefix = Key {
            name: "s3:prefix",
            tag: None,
        };
        let key = match ask.action.on() {
            On::Object => ask.key.map(str::to_owned),
            _ if prefix.is_of(ask.action) => ask.values.get(&prefix).and_then(|mut values| values.pop()),
            _ => None,
        };
        let id = match ask.action {
            action if action.need() == Need::Upload => ask.upload,
            action if action.reveals() || action == Action::DeleteObjectVersion => ask.version,
            _ => None,
        };
        Self {
            key: key.unwrap_or_default(),
            bucket: ask.bucket.to_owned(),
            id: id.map(str::to_owned),
            action: ask.action as usize,
            requirement: match requirement {
                Requirement::Allowed => 0,
                Requirement::NotDenied => 1,
                Requirement::OnBucket => 2,
                Requirement::NewAcl(_) => 3,
            },
        }
    }
}

/// The permits of one request, sorted.
#[derive(Default)]
pub(crate) struct Permits(Mutex<Vec<Permit>>);

impl Ask<'_> {
    /// Whether [`Access::permit`] allowed this earlier in the caller's request.
    pub fn has_permit(&self, requirement: Requirement<'_>) -> bool {
        let permits = self.who.permits().and_then(|permits| permits.0.lock().ok());
        permits.is_some_and(|permits| {
            !permits.is_empty() && permits.binary_search(&Permit::new(self, requirement)).is_ok()
        })
    }
}

impl Access {
    /// Decides now, and stores a permit if the caller was built [for one request](crate::Caller::for_request).
    pub fn permit(&self, ask: &Ask<'_>, requirement: Requirement<'_>) -> Result<(), ObjectError> {
        self.evaluate(ask, requirement)?;
        if let Some(mut permits) = ask.who.permits().and_then(|permits| permits.0.lock().ok()) {
            let permit = Permit::new(ask, requirement);
            if let Err(index) = permits.binary_search(&permit)
                && permits.len() < PERMITS_MAX
            {
                permits.insert(index, permit);
            }
        }
        Ok(())
    }

    /// Accepts a permit, or decides now.
    pub fn require(&self, ask: &Ask<'_>, requirement: Requirement<'_>) -> Result<(), ObjectError> {
        if ask.has_permit(requirement) {
            return Ok(());
        }
        self.evaluate(ask, requirement)
    }

    fn evaluate(&self, ask: &Ask<'_>, requirement: Requirement<'_>) -> Result<(), ObjectError> {
        match requirement {
            Requirement::Allowed => self.check(ask),
            Requirement::NotDenied => self.check_not_denied(ask),
            Requirement::OnBucket => self.check_new(ask),
            Requirement::NewAcl(acl) => self.check_list(ask, acl),
        }
    }
}
