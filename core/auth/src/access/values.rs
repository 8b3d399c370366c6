//! What a condition can know without the gateway: who asks, when, and what is stored.

use super::policy::{Key, Values};
use super::{Action, Ask, Object, users};
use stead_event::Timestamp;

/// The values of one question.
pub(super) struct Known<'a, F> {
    pub(super) ask: &'a Ask<'a>,
    /// The canonical id of the bucket's owner.
    pub(super) owner: &'a str,
    pub(super) now: Timestamp,
    /// Looks up the tags of the object, where they are asked for.
    pub(super) tag: F,
}

/// What a request for one action says, where another is asked about: nothing that only the other's have.
pub(super) struct Said<'a> {
    pub(super) action: Action,
    pub(super) values: &'a dyn Values,
}

impl Values for Said<'_> {
    fn get(&self, key: &Key) -> Option<Vec<String>> {
        match key.is_of(self.action) {
            true => self.values.get(key),
            false => None,
        }
    }
}

impl<F: Fn(&str) -> Option<String>> Values for Known<'_, F> {
    fn is_judged(&self, key: &Key) -> bool {
        self.ask.values.is_judged(key)
    }

    fn get(&self, key: &Key) -> Option<Vec<String>> {
        // Anybody can add a header or a parameter that means nothing to what is asked.
        if !key.is_of(self.ask.action) {
            return None;
        }
        let who = self.ask.who;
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
            "s3:VersionId" => self.ask.version.map(|version| vec![version.to_owned()]),
            "s3:ExistingObjectTag/" => (self.tag)(key.tag.as_deref()?).map(|value| vec![value]),
            _ => self.ask.values.get(key),
        }
    }
}

impl Object<'_> {
    /// Whether there is one, as far as is known.
    pub(super) fn is_unread(self) -> bool {
        matches!(self, Self::Unread)
    }
}
