//! Condition keys that do not depend on the gateway: the caller, the time and stored tags.

use super::policy::{Key, Values};
use super::{AccessRequest, Action, ObjectState, users};
use stead_event::Timestamp;

/// The values of one question.
pub(super) struct RequestValues<'a, F> {
    pub(super) request: &'a AccessRequest<'a>,
    /// The canonical id of the bucket's owner.
    pub(super) owner: &'a str,
    pub(super) now: Timestamp,
    /// Looks up a tag of the object on demand.
    pub(super) tag: F,
}

/// Restricts a request's values to those of its own action, while another action is evaluated.
pub(super) struct ActionValues<'a> {
    pub(super) action: Action,
    pub(super) values: &'a dyn Values,
}

impl Values for ActionValues<'_> {
    fn get(&self, key: &Key) -> Option<Vec<String>> {
        match key.is_of(self.action) {
            true => self.values.get(key),
            false => None,
        }
    }
}

impl<F: Fn(&str) -> Option<String>> Values for RequestValues<'_, F> {
    fn is_already_evaluated(&self, key: &Key) -> bool {
        self.request.values.is_already_evaluated(key)
    }

    fn get(&self, key: &Key) -> Option<Vec<String>> {
        // A client can add headers and parameters that do not apply to the action.
        if !key.is_of(self.request.action) {
            return None;
        }
        let who = self.request.who;
        let signed = |value: &dyn Fn() -> String| (!who.is_anonymous()).then(|| vec![value()]);
        match key.name {
            "aws:username" => signed(&|| who.principal.0.clone()),
            "aws:userid" => match who.is_anonymous() {
                true => Some(vec!["anonymous".into()]),
                false => signed(&|| who.canonical_id.clone()),
            },
            "aws:PrincipalArn" => signed(&|| users::arn(&who.principal.0)),
            // A node has no accounts: each user is one.
            "aws:PrincipalAccount" => signed(&|| who.canonical_id.clone()),
            "aws:ResourceAccount" | "s3:ResourceAccount" => Some(vec![self.owner.to_owned()]),
            "aws:PrincipalIsAWSService" | "aws:ViaAWSService" => Some(vec!["false".into()]),
            "aws:PrincipalType" => Some(vec![match who.is_anonymous() {
                true => "Anonymous".into(),
                false => "User".into(),
            }]),
            "aws:CurrentTime" => Some(vec![self.now.to_string()]),
            "aws:EpochTime" => Some(vec![self.now.as_secs().to_string()]),
            "s3:VersionId" => self.request.version.map(|version| vec![version.to_owned()]),
            "s3:ExistingObjectTag/" => (self.tag)(key.tag.as_deref()?).map(|value| vec![value]),
            _ => self.request.values.get(key),
        }
    }
}

impl ObjectState<'_> {
    /// Whether the object still has to be loaded.
    pub(super) fn is_unknown(self) -> bool {
        matches!(self, Self::Unknown)
    }
}
