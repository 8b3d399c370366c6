//! The policy of a role. It has the grammar of a bucket policy without `Principal`, and covers every module.

use super::condition::{self, Condition};
use super::document::{Found, character_hint, statements};
use super::json::Json;
use super::pattern::{Pattern, Syntax};
use super::{Decision, Negatable, Nothing, POLICY_MAX, PolicyError, Values, fault};
use crate::access::{Action, Users};
use serde_json::json;
use std::sync::{Arc, LazyLock};

/// The name, description and allowed actions of each built-in role.
pub const BUILT_IN_ROLES: [(&str, &str, &[&str]); 4] = [
    ("admin", "Everything in the tenant; in main, also the cluster", &["*"]),
    (
        "operator",
        "Monitors and maintains the cluster, without access to data or credentials",
        &[
            "node:*",
            "cluster:*",
            "upkeep:*",
            "alerts:*",
            "plan:*",
            "compute:Read",
            "mirror:Read",
            "backup:Read",
            "stores:Read",
            "resources:Read",
        ],
    ),
    (
        "writer",
        "Reads and changes all data, and creates buckets",
        &[
            "s3:Get*",
            "s3:List*",
            "s3:CreateBucket",
            "s3:PutObject",
            "s3:PutObject*Tagging",
            "s3:DeleteObject*",
            "s3:AbortMultipartUpload",
            "databases:*",
            "locks:*",
            "volumes:*",
            "images:*",
            "streams:Read",
            "streams:Write",
            "schemas:Read",
            "snapshots:Read",
        ],
    ),
    (
        "reader",
        "Reads all data",
        &[
            "s3:Get*",
            "s3:List*",
            "databases:Read",
            "locks:Read",
            "volumes:Read",
            "images:Read",
            "streams:Read",
            "schemas:Read",
            "snapshots:Read",
        ],
    ),
];

/// A parsed role policy.
#[derive(Debug)]
pub struct RolePolicy {
    text: String,
    statements: Vec<Statement>,
}

#[derive(Debug)]
struct Statement {
    allows: bool,
    actions: Negatable<(String, Pattern)>,
    /// One bit for each S3 action that `actions` includes, which spares the pattern match on the data path.
    s3_actions: u128,
    /// `None` is `*`.
    resources: Negatable<Option<Pattern>>,
    conditions: Vec<Condition>,
}

const _: () = assert!(Action::ALL.len() <= u128::BITS as usize);

impl RolePolicy {
    /// Parses a policy. Use [`Self::unknown_action`] to check the actions of modules.
    pub fn parse(text: &str) -> Result<Self, PolicyError> {
        if text.len() > POLICY_MAX {
            return Err(fault("The policy exceeds 20 KiB"));
        }
        Self::parse_json(text).map_err(|error| {
            match character_hint(text, |text| Self::parse_json(text).is_ok()) {
                Some(hint) => fault(format!("{}. {hint}", error.0.trim_end_matches('.'))),
                None => error,
            }
        })
    }

    fn parse_json(text: &str) -> Result<Self, PolicyError> {
        let (list, variables) = statements(text)?;
        let statements = list.into_iter().map(|json| Statement::parse(json, variables));
        Ok(Self { text: text.to_owned(), statements: statements.collect::<Result<_, _>>()? })
    }

    /// A policy from the log. If this release cannot parse it, it denies everything.
    pub(crate) fn stored(text: &str) -> Self {
        Self::parse(text).unwrap_or_else(|error| {
            tracing::error!(%error, "cannot parse a role's policy; denying all requests");
            Self::of_actions("Deny", &["*"])
        })
    }

    /// The policy of a built-in role.
    pub fn built_in(name: &str) -> Option<Arc<Self>> {
        static POLICIES: LazyLock<[Arc<RolePolicy>; 4]> = LazyLock::new(|| {
            BUILT_IN_ROLES.map(|(_, _, actions)| Arc::new(RolePolicy::of_actions("Allow", actions)))
        });
        BUILT_IN_ROLES.iter().position(|(role, ..)| *role == name).map(|index| POLICIES[index].clone())
    }

    fn of_actions(effect: &str, actions: &[&str]) -> Self {
        let statement = json!({ "Effect": effect, "Action": actions, "Resource": "*" });
        Self::generated(&json!([statement]))
    }

    /// A policy whose statements this crate has built.
    pub(crate) fn generated(statements: &serde_json::Value) -> Self {
        let document = json!({ "Version": "2012-10-17", "Statement": statements });
        Self::parse_json(&format!("{document:#}")).expect("the document is valid")
    }

    /// The document.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// The first action that matches neither an action of S3 nor one of `known`.
    pub fn unknown_action(&self, known: &[String]) -> Option<&str> {
        let is_known = |(_, pattern): &&(String, Pattern)| {
            let mut names =
                Action::ALL.iter().map(|action| action.name()).chain(known.iter().map(String::as_str));
            names.any(|name| pattern.matches(name, &Nothing, true))
        };
        let mut actions = self.statements.iter().flat_map(|statement| &statement.actions.list);
        actions.find(|action| !is_known(action)).map(|(text, _)| text.as_str())
    }

    /// Whether any statement allows an action of a module, on whichever resource.
    pub(crate) fn mentions(&self, action: &str) -> bool {
        self.statements.iter().any(|statement| statement.allows && names(&statement.actions, action))
    }

    pub(crate) fn has_denials(&self) -> bool {
        self.statements.iter().any(|statement| !statement.allows)
    }

    /// Whether the verdict on the ARN `prefix` may be more favourable than that on an ARN that starts with it.
    pub(crate) fn splits(&self, action: Action, prefix: &str, values: &dyn Values) -> bool {
        self.statements.iter().any(|statement| {
            let mut patterns = statement.resources.list.iter().flatten();
            statement.actions.includes(|(_, pattern)| pattern.matches(action.name(), values, true))
                && patterns.any(|pattern| pattern.splits(prefix, values))
                && (!statement.allows || statement.applies(Ok(action), prefix, (values, true)))
        })
    }

    /// The verdict on an action of S3 or of a module, and the index of the statement that decides it. If the flag of
    /// `values` is false, conditions favour the caller.
    pub(crate) fn evaluate(
        &self,
        action: Result<Action, &str>,
        arn: &str,
        values: (&dyn Values, bool),
    ) -> (Decision, usize) {
        let applies = |statement: &Statement| statement.applies(action, arn, values);
        let first = |allows| {
            self.statements.iter().position(|statement| statement.allows == allows && applies(statement))
        };
        let denied = first(false).map(|index| (Decision::Deny, index));
        denied.or_else(|| Some((Decision::Allow, first(true)?))).unwrap_or((Decision::NotApplicable, 0))
    }
}

impl Statement {
    fn parse(json: Json, variables: bool) -> Result<Self, PolicyError> {
        let found = Found::of(json)?;
        if found.principals.is_some() {
            return Err(fault("A role's policy has no Principal: it applies to the users who have the role"));
        }
        let missing = |name: &str| fault(format!("Missing required field {name}"));
        let texts = |name, field: Option<(Json, bool)>| {
            let (json, not) = field.ok_or_else(|| missing(name))?;
            let list =
                json.texts().ok_or_else(|| fault(format!("{name} must be a string or a list of strings")))?;
            Ok::<_, PolicyError>((list.into_iter(), not))
        };
        let (list, not) = texts("Action", found.actions)?;
        let action = |text: String| {
            Ok((text.clone(), Pattern::parse(&text, Syntax { wildcards: true, variables: false })?))
        };
        let actions = Negatable { not, list: list.map(action).collect::<Result<_, PolicyError>>()? };
        let (list, not) = texts("Resource", found.resources)?;
        let resources =
            Negatable { not, list: list.map(|text| resource(&text, variables)).collect::<Result<_, _>>()? };
        let included = Action::ALL.iter().filter(|action| names(&actions, action.name()));
        Ok(Self {
            allows: found.allows.ok_or_else(|| missing("Effect"))?,
            s3_actions: included.fold(0, |bits, action| bits | 1 << *action as u32),
            actions,
            resources,
            conditions: found
                .conditions
                .map_or(Ok(Vec::new()), |json| condition::parse(json, variables, &Users::default()))?,
        })
    }

    fn applies(
        &self,
        action: Result<Action, &str>,
        arn: &str,
        (values, conditional): (&dyn Values, bool),
    ) -> bool {
        let named = match action {
            Ok(action) => self.s3_actions & 1 << action as u32 != 0,
            Err(name) => names(&self.actions, name),
        };
        let holds = |condition: &Condition| match !conditional || values.is_already_evaluated(&condition.key)
        {
            true => self.allows,
            false => condition.holds(values),
        };
        named
            && self.resources.includes(|pattern| {
                pattern.as_ref().is_none_or(|pattern| pattern.matches(arn, values, false))
            })
            && self.conditions.iter().all(holds)
    }
}

fn names(actions: &Negatable<(String, Pattern)>, name: &str) -> bool {
    actions.includes(|(_, pattern)| pattern.matches(name, &Nothing, true))
}

fn resource(text: &str, variables: bool) -> Result<Option<Pattern>, PolicyError> {
    let of_module = text.strip_prefix("arn:stead:").is_some_and(|rest| rest.contains(":::"));
    match text {
        "*" => Ok(None),
        _ if of_module || text.starts_with("arn:aws:s3:::") => {
            Pattern::parse(text, Syntax { wildcards: true, variables }).map(Some)
        }
        _ => Err(fault(format!(
            "Invalid resource {text:?}: use *, arn:aws:s3:::BUCKET[/KEY] or arn:stead:SERVICE:::NAME"
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::access::policy::testing::Table;

    fn policy(statement: &str) -> Result<RolePolicy, PolicyError> {
        RolePolicy::parse(&format!(r#"{{"Version": "2012-10-17", "Statement": [{statement}]}}"#))
    }

    #[test]
    fn a_deny_wins_and_variables_apply() {
        let policy = policy(
            r#"{"Effect": "Allow", "Action": ["s3:*Object", "databases:Read"], "Resource": ["arn:aws:s3:::home/${aws:username}/*", "arn:stead:databases:::app-*"]},
               {"Effect": "Deny", "Action": "s3:DeleteObject", "Resource": "*"}"#,
        );
        let (policy, values) = (policy.unwrap(), Table::of(&[("aws:username", "ana")]));
        for (action, arn, expected) in [
            (Ok(Action::GetObject), "arn:aws:s3:::home/ana/a", (Decision::Allow, 0)),
            (Ok(Action::GetObject), "arn:aws:s3:::home/ben/a", (Decision::NotApplicable, 0)),
            (Ok(Action::DeleteObject), "arn:aws:s3:::home/ana/a", (Decision::Deny, 1)),
            (Err("databases:Read"), "arn:stead:databases:::app-1", (Decision::Allow, 0)),
            (Err("databases:Write"), "arn:stead:databases:::app-1", (Decision::NotApplicable, 0)),
        ] {
            assert_eq!(policy.evaluate(action, arn, (&values, true)), expected, "{action:?} {arn}");
        }
    }

    #[test]
    fn mistakes_are_named() {
        let error = |statement| policy(statement).unwrap_err().0;
        assert!(
            error(r#"{"Effect": "Allow", "Principal": "*", "Action": "*", "Resource": "*"}"#)
                .contains("Principal")
        );
        assert!(error(r#"{"Effect": "Allow", "Action": "*", "Resource": "photos"}"#).contains("arn:aws:s3"));
        let typo =
            policy(r#"{"Effect": "Deny", "Action": ["kv:Get", "locks:*", "locks:Wirte"], "Resource": "*"}"#)
                .unwrap();
        assert_eq!(typo.unknown_action(&["locks:Write".into(), "kv:Get".into()]), Some("locks:Wirte"));
    }
}
