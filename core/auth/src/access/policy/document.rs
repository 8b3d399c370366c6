//! Parses and validates policy documents.

use super::json::Json;
use super::pattern::{Pattern, Syntax};
use super::{Negatable, POLICY_MAX, Policy, PolicyError, Statement, condition, fault, principal};
use crate::access::{Action, ResourceType, Users};
use stead_codes::characters;

/// Extracts `bucket` or `bucket/key` from an ARN, which has no region or account. `*` means the bucket and its objects.
fn resource(text: &str) -> Option<&str> {
    if text == "*" {
        return Some(text);
    }
    let mut parts = text.strip_prefix("arn:aws:s3:")?.splitn(3, ':');
    let (region, account, name) = (parts.next()?, parts.next()?, parts.next()?);
    let none = |part: &str| part.is_empty() || part == "*";
    (none(region) && none(account)).then_some(name)
}

/// Names the pasted character that makes a policy invalid: in the JSON syntax, or invisible inside a string.
pub(super) fn character_hint(text: &str, is_valid: impl Fn(&str) -> bool) -> Option<String> {
    /// Each candidate costs one parse.
    const MAX_CANDIDATES: usize = 8;
    if let Err(error) = serde_json::from_str::<Json>(text) {
        return characters::json_hint(text, error.line(), error.column()).filter(|_| error.is_syntax());
    }
    let invisible = |c| c != '\r' && characters::is_invisible(c);
    let mut candidates = text.match_indices(invisible).take(MAX_CANDIDATES).peekable();
    let valid_if_cleaned_from =
        |at: usize| is_valid(&(text[..at].to_owned() + &text[at..].replace(invisible, "")));
    candidates.peek().filter(|(first, _)| valid_if_cleaned_from(*first))?;
    let (offset, _) = candidates.find(|(at, found)| !valid_if_cleaned_from(at + found.len()))?;
    characters::hint_at(text, offset)
}

impl Policy {
    /// Parses a bucket policy. Its principals must be among `users`.
    ///
    /// # Errors
    /// S3's `MalformedPolicy`: invalid JSON, or a missing or unknown element.
    pub fn parse(text: &str, bucket: &str, users: &Users) -> Result<Self, PolicyError> {
        if text.len() > POLICY_MAX {
            return Err(fault("Policy exceeds the maximum allowed document size."));
        }
        Self::parse_json(text, bucket, users).map_err(|error| {
            match character_hint(text, |text| Self::parse_json(text, bucket, users).is_ok()) {
                Some(hint) => fault(format!("{}. {hint}.", error.0.trim_end_matches('.'))),
                None => error,
            }
        })
    }

    fn parse_json(text: &str, bucket: &str, users: &Users) -> Result<Self, PolicyError> {
        let (list, variables) = statements(text)?;
        let reader = Reader { bucket, users, variables };
        let statements = list.into_iter().map(|json| reader.statement(json));
        Ok(Self { statements: statements.collect::<Result<_, _>>()? })
    }

    /// Rejects a condition key that applies to none of its statement's actions. This is separate from [`Self::parse`]
    /// so that stored policies remain valid.
    pub fn check_keys(&self) -> Result<(), PolicyError> {
        for statement in &self.statements {
            let mut keys = statement.conditions.iter().map(|condition| &condition.key);
            let named = |action: &&Action| statement.names(**action);
            if !keys.all(|key| Action::ALL.iter().filter(named).any(|action| key.is_of(*action))) {
                return Err(fault(
                    "Conditions do not apply to combination of actions and resources in statement",
                ));
            }
        }
        Ok(())
    }
}

/// The statements of a document, and whether its version has variables.
pub(super) fn statements(text: &str) -> Result<(Vec<Json>, bool), PolicyError> {
    let json: Json = match serde_json::from_str(text) {
        Ok(json @ Json::Map(_)) => json,
        Ok(_) => {
            return Err(fault("Policies must be valid JSON and the first byte must be '{'"));
        }
        Err(error) => {
            return Err(fault(format!(
                "Policies must be valid JSON and the first byte must be '{{': {error}"
            )));
        }
    };
    let Json::Map(fields) = json else {
        return Err(fault("Invalid policy syntax."));
    };
    let mut variables = false;
    let mut list = None;
    for (name, value) in fields {
        match name.as_str() {
            "Version" => variables = version(&value)?,
            "Id" if matches!(value, Json::Text(_)) => {}
            "Statement" => list = Some(value),
            "Id" => return Err(fault("Invalid policy syntax: Id is not a string.")),
            _ => return Err(fault(format!("Unknown field {name}"))),
        }
    }
    let list = match list {
        Some(Json::List(list)) if !list.is_empty() => list,
        Some(statement @ Json::Map(_)) => vec![statement],
        Some(Json::List(_)) => return Err(fault("Could not parse the policy: Statement is empty!")),
        Some(_) => return Err(fault("Invalid policy syntax: Statement is not an object.")),
        None => return Err(fault("Missing required field Statement")),
    };
    Ok((list, variables))
}

/// Whether the version of the language has variables.
fn version(value: &Json) -> Result<bool, PolicyError> {
    match value {
        Json::Text(text) if text == "2012-10-17" => Ok(true),
        Json::Text(text) if text == "2008-10-17" => Ok(false),
        _ => Err(fault("The policy must contain a valid version string")),
    }
}

struct Reader<'a> {
    bucket: &'a str,
    users: &'a Users,
    variables: bool,
}

/// The fields of a statement as they are found.
#[derive(Default)]
pub(super) struct Found {
    pub allows: Option<bool>,
    pub principals: Option<(Json, bool)>,
    pub actions: Option<(Json, bool)>,
    pub resources: Option<(Json, bool)>,
    pub conditions: Option<Json>,
}

impl Found {
    pub fn of(json: Json) -> Result<Self, PolicyError> {
        let Json::Map(fields) = json else {
            return Err(fault("Invalid policy syntax: a statement is not an object."));
        };
        let mut found = Self::default();
        for (name, value) in fields {
            let not = name.starts_with("Not");
            match name.as_str() {
                "Sid" if matches!(value, Json::Text(_)) => {}
                "Sid" => return Err(fault("Invalid policy syntax: Sid is not a string.")),
                "Effect" => found.allows = Some(effect(&value)?),
                "Principal" | "NotPrincipal" => once(&mut found.principals, (value, not), &name)?,
                "Action" | "NotAction" => once(&mut found.actions, (value, not), &name)?,
                "Resource" | "NotResource" => once(&mut found.resources, (value, not), &name)?,
                "Condition" => found.conditions = Some(value),
                _ => return Err(fault(format!("Unknown field {name}"))),
            }
        }
        Ok(found)
    }
}

/// An element and its negation exclude each other.
fn once<T>(place: &mut Option<T>, value: T, name: &str) -> Result<(), PolicyError> {
    match place.replace(value) {
        None => Ok(()),
        Some(_) => Err(fault(format!("Invalid policy syntax: {name} cannot be combined with its negation."))),
    }
}

fn effect(value: &Json) -> Result<bool, PolicyError> {
    match value {
        Json::Text(text) if text == "Allow" => Ok(true),
        Json::Text(text) if text == "Deny" => Ok(false),
        Json::Text(text) => Err(fault(format!("Invalid effect : {text}"))),
        _ => Err(fault("Invalid effect")),
    }
}

impl Reader<'_> {
    fn statement(&self, json: Json) -> Result<Statement, PolicyError> {
        let found = Found::of(json)?;
        let missing = |name: &str| fault(format!("Missing required field {name}"));
        let allows = found.allows.ok_or_else(|| missing("Effect"))?;
        let (principals, not) = found.principals.ok_or_else(|| missing("Principal"))?;
        let principals = principal::parse(principals, not, self.users)?;
        if allows && not {
            return Err(fault("Invalid policy syntax: Allow with NotPrincipal is not supported."));
        }
        let (actions, not) = found.actions.ok_or_else(|| missing("Action"))?;
        let actions = Negatable { not, list: actions_of(actions)? };
        let (resources, not) = found.resources.ok_or_else(|| missing("Resource"))?;
        let resources = Negatable { not, list: self.resources(resources)? };
        let conditions = match found.conditions {
            Some(conditions) => condition::parse(conditions, self.variables, self.users)?,
            None => Vec::new(),
        };
        let statement = Statement { allows, principals, actions, resources, conditions };
        self.fits(&statement)?;
        Ok(statement)
    }

    fn resources(&self, json: Json) -> Result<Vec<Pattern>, PolicyError> {
        let invalid = || fault("Policy has invalid resource");
        let syntax = Syntax { wildcards: true, variables: self.variables };
        let mut list = Vec::new();
        for text in json.texts().ok_or_else(invalid)? {
            let pattern = Pattern::parse(resource(&text).ok_or_else(invalid)?, syntax)?;
            if !self.is_bucket(&pattern) && !self.is_object(&pattern) {
                return Err(invalid());
            }
            list.push(pattern);
        }
        Ok(list)
    }

    fn is_bucket(&self, pattern: &Pattern) -> bool {
        pattern.matches(self.bucket, &super::Nothing, false)
    }

    fn is_object(&self, pattern: &Pattern) -> bool {
        pattern.reaches(&format!("{}/", self.bucket))
    }

    /// Every action must be about one of the resources: a statement that can never apply is a mistake.
    fn fits(&self, statement: &Statement) -> Result<(), PolicyError> {
        if statement.actions.not || statement.resources.not {
            return Ok(());
        }
        let bucket = statement.resources.list.iter().any(|pattern| self.is_bucket(pattern));
        let object = statement.resources.list.iter().any(|pattern| self.is_object(pattern));
        for pattern in &statement.actions.list {
            let mut named =
                Action::ALL.iter().filter(|action| pattern.matches(action.name(), &super::Nothing, true));
            let applies = named.any(|action| match action.resource_type() {
                ResourceType::Bucket => bucket,
                ResourceType::Object => object,
                ResourceType::Service => false,
            });
            if !applies {
                return Err(fault("Action does not apply to any resource(s) in statement"));
            }
        }
        Ok(())
    }
}

fn actions_of(json: Json) -> Result<Vec<Pattern>, PolicyError> {
    let invalid = || fault("Policy has invalid action");
    let syntax = Syntax { wildcards: true, variables: false };
    let mut list = Vec::new();
    for text in json.texts().ok_or_else(invalid)? {
        let pattern = Pattern::parse(&text, syntax)?;
        let service = text.split_once(':').is_some_and(|(service, _)| service.eq_ignore_ascii_case("s3"));
        let known = Action::ALL.iter().any(|action| pattern.matches(action.name(), &super::Nothing, true));
        if !known || !(service || text == "*") {
            return Err(invalid());
        }
        list.push(pattern);
    }
    Ok(list)
}
