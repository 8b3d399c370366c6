//! Compares the terms on which two policies let a user read an object, and copies a policy's denials.

use super::{Condition, Key, Policy, Principal, Statement, Values};
use crate::access::{AccessLevel, Action, Users};
use serde_json::Value;
use stead_event::TextMap;

/// The condition keys that are known without a request.
const KNOWN_KEYS: &[&str] = &["aws:userid", "aws:username", "s3:ExistingObjectTag/"];

/// A possible reader of an object.
pub(in crate::access) struct Reader<'a> {
    /// The canonical id and the name, unless the reader is anonymous.
    pub user: Option<(&'a str, &'a str)>,
    /// The object's tags.
    pub tags: &'a TextMap,
}

impl Values for Reader<'_> {
    fn get(&self, key: &Key) -> Option<Vec<String>> {
        let value = match key.name {
            "aws:userid" => self.user.map_or("anonymous", |(id, _)| id),
            "aws:username" => self.user?.1,
            "s3:ExistingObjectTag/" => self.tags.get(key.tag.as_deref()?)?.as_str(),
            _ => return None,
        };
        Some(vec![value.to_owned()])
    }
}

/// The statements that may apply to one reader and object, each as its conditions on the request.
#[derive(Default)]
pub(in crate::access) struct Terms<'a> {
    grants: Vec<Vec<&'a Condition>>,
    denials: Vec<Vec<&'a Condition>>,
}

/// Whether every request that meets one of the `inner` lists of conditions also meets one of the `outer` lists.
fn is_within(inner: &[Vec<&Condition>], outer: &[Vec<&Condition>]) -> bool {
    inner
        .iter()
        .all(|narrow| outer.iter().any(|wide| wide.iter().all(|condition| narrow.contains(condition))))
}

impl Terms<'_> {
    /// Forgets the grants, for a policy that Block Public Access restricts.
    pub fn drop_grants(&mut self) {
        self.grants.clear();
    }

    /// Whether some request may succeed that failed on the `earlier` terms. With `has_other_grants`, the lack of a
    /// denial is enough.
    pub fn exceed(&self, earlier: &Self, has_other_grants: bool) -> bool {
        if self.denials.iter().any(Vec::is_empty) {
            return false;
        }

        let is_granted = has_other_grants || !self.grants.is_empty();
        !is_within(&self.grants, &earlier.grants)
            || (is_granted && !is_within(&earlier.denials, &self.denials))
    }
}

impl Policy {
    /// The terms on which a reader may get `BUCKET/KEY`.
    pub(in crate::access) fn terms(&self, reader: &Reader<'_>, resource: &str) -> Terms<'_> {
        let is_reader = |principal: &Principal| match principal {
            Principal::Everyone => true,
            Principal::User(id) => reader.user.is_some_and(|(own, _)| own == id),
            Principal::Service => false,
        };

        let mut terms = Terms::default();
        for statement in &self.statements {
            let (known, open): (Vec<_>, Vec<_>) =
                statement.conditions.iter().partition(|condition| KNOWN_KEYS.contains(&condition.key.name));
            let applies = statement.names(Action::GetObject)
                && statement.principals.includes(is_reader)
                && statement.resources.includes(|pattern| pattern.matches(resource, reader, false))
                && known.iter().all(|condition| condition.holds(reader));
            if applies {
                let list = if statement.allows { &mut terms.grants } else { &mut terms.denials };
                list.push(open);
            }
        }
        terms
    }
}

fn concerns_reading(statement: &Statement) -> bool {
    let mut reads = Action::ALL.iter().filter(|action| matches!(action.access_level(), AccessLevel::Read));
    reads.any(|action| statement.names(*action))
}

/// Replaces the bucket in one ARN or a list of them. A wildcard at the end of its name also matches the keys.
fn rename(resources: &mut Value, bucket: &str) {
    match resources {
        Value::Array(list) => list.iter_mut().for_each(|resource| rename(resource, bucket)),
        Value::String(arn) => {
            let Some(name) = arn.splitn(6, ':').nth(5) else {
                return;
            };
            let (old, key) = name.split_at(name.find('/').unwrap_or(name.len()));
            let wildcard = old.find('*').map_or("", |start| &old[start..]);
            *arn = format!("arn:aws:s3:::{bucket}{wildcard}{key}");
        }
        _ => {}
    }
}

/// The policy for a copy of a bucket: the statements that deny reading, and no grants. `None` if there are none.
pub fn denials_for_copy(text: &str, bucket: &str, copy: &str, users: &Users) -> Option<String> {
    // A policy that does not parse denies everything, and so must its copy.
    let (Ok(policy), Ok(mut document)) =
        (Policy::parse(text, bucket, users), serde_json::from_str::<Value>(text))
    else {
        return Some(text.to_owned());
    };
    let written = match document["Statement"].take() {
        Value::Array(list) => list,
        single => vec![single],
    };

    let mut denials = Vec::new();
    for (mut json, statement) in written.into_iter().zip(&policy.statements) {
        if statement.allows || !concerns_reading(statement) {
            continue;
        }
        for field in ["Resource", "NotResource"] {
            if let Some(resources) = json.get_mut(field) {
                rename(resources, copy);
            }
        }
        denials.push(json);
    }
    if denials.is_empty() {
        return None;
    }

    document["Statement"] = denials.into();
    Some(document.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn statement(effect: &str, action: &str, keys: &str) -> Value {
        json!({"Effect": effect, "Principal": "*", "Action": action, "Resource": format!("arn:aws:s3:::box/{keys}")})
    }

    fn text(statements: &[&Value]) -> String {
        json!({"Version": "2012-10-17", "Statement": statements}).to_string()
    }

    fn adds_reader(before: &[&Value], after: &[&Value]) -> bool {
        let reader = Reader { user: None, tags: &TextMap::new() };
        let parse = |statements| Policy::parse(&text(statements), "box", &Users::default()).unwrap();
        let before = parse(before);
        let after = parse(after);
        after.terms(&reader, "box/a/file").exceed(&before.terms(&reader, "box/a/file"), false)
    }

    #[test]
    fn only_a_wider_grant_or_a_lost_denial_adds_a_reader() {
        let all = statement("Allow", "s3:GetObject", "*");
        let own = statement("Allow", "s3:GetObject", "a/*");
        let other = statement("Allow", "s3:GetObject", "b/*");
        let denial = statement("Deny", "s3:GetObject", "a/*");
        let mut office = all.clone();
        office["Condition"] = json!({"IpAddress": {"aws:SourceIp": "192.0.2.0/24"}});

        assert!(adds_reader(&[&other], &[&all]));
        assert!(adds_reader(&[&other], &[&office]));
        assert!(adds_reader(&[&office], &[&all]));
        assert!(adds_reader(&[&all, &denial], &[&all]));

        assert!(!adds_reader(&[&own], &[&all]));
        assert!(!adds_reader(&[&all], &[&office]));
        assert!(!adds_reader(&[&office], &[&office, &other]));
        assert!(!adds_reader(&[&other], &[&all, &denial]));
    }

    #[test]
    fn a_copy_gets_only_the_denials_of_reading() {
        let grant = statement("Allow", "s3:GetObject", "*");
        let unreadable = statement("Deny", "s3:GetObject", "box/*");
        let unwritable = statement("Deny", "s3:PutObject", "*");
        let copy = |statements| denials_for_copy(&text(statements), "box", "copy", &Users::default());

        let mut expected = unreadable.clone();
        expected["Resource"] = "arn:aws:s3:::copy/box/*".into();
        let all = [&grant, &unreadable, &unwritable];
        assert_eq!(copy(&all[..]), Some(text(&[&expected])));
        assert_eq!(copy(&all[..1]), None);
    }
}
