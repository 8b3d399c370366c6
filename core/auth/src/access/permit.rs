//! Permits: decisions that were made earlier in the same request.
//!
//! Services always authorize. A protocol that must refuse before it parses the rest of a request calls
//! [`Access::permit`] first. That stores a permit in the caller, and the service does not evaluate the policy again.
//! Only a successful decision creates a permit, and it covers one action on one resource.

use super::policy::Key;
use super::{Access, AccessRequest, AclRequirement, AclSpec, Action, ResourceType};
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
    /// The ACL of a new object: see [`Access::check_new_acl`].
    NewAcl(&'a AclSpec),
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
    fn new(request: &AccessRequest<'_>, requirement: Requirement<'_>) -> Self {
        let prefix = Key { name: "s3:prefix", tag: None };
        let key = match request.action.resource_type() {
            ResourceType::Object => request.key.map(str::to_owned),
            _ if prefix.is_of(request.action) => {
                request.values.get(&prefix).and_then(|mut values| values.pop())
            }
            _ => None,
        };
        let id = match request.action {
            action if action.acl_requirement() == AclRequirement::Upload => request.upload,
            action if action.reveals_existence() || action == Action::DeleteObjectVersion => request.version,
            _ => None,
        };
        Self {
            key: key.unwrap_or_default(),
            bucket: request.bucket.to_owned(),
            id: id.map(str::to_owned),
            action: request.action as usize,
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

impl AccessRequest<'_> {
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
    pub fn permit(
        &self,
        request: &AccessRequest<'_>,
        requirement: Requirement<'_>,
    ) -> Result<(), ObjectError> {
        self.evaluate(request, requirement)?;
        if let Some(mut permits) = request.who.permits().and_then(|permits| permits.0.lock().ok()) {
            let permit = Permit::new(request, requirement);
            if let Err(index) = permits.binary_search(&permit)
                && permits.len() < PERMITS_MAX
            {
                permits.insert(index, permit);
            }
        }
        Ok(())
    }

    /// Accepts a permit, or decides now.
    pub fn require(
        &self,
        request: &AccessRequest<'_>,
        requirement: Requirement<'_>,
    ) -> Result<(), ObjectError> {
        if request.has_permit(requirement) {
            return Ok(());
        }
        self.evaluate(request, requirement)
    }

    fn evaluate(&self, request: &AccessRequest<'_>, requirement: Requirement<'_>) -> Result<(), ObjectError> {
        match requirement {
            Requirement::Allowed => self.check(request),
            Requirement::NotDenied => self.check_not_denied(request),
            Requirement::OnBucket => self.check_new(request),
            Requirement::NewAcl(acl) => self.check_new_acl(request, acl),
        }
    }
}
