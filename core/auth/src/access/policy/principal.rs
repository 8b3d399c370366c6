//! The principals of policy statements.

use super::json::Json;
use super::{Negatable, PolicyError, fault};
use crate::access::{Users, users};

/// A principal that a statement applies to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Principal {
    /// All callers, including anonymous ones.
    Everyone,
    /// A user of this node, by canonical id.
    User(String),
    /// An AWS service. It never matches a caller.
    Service,
}

/// Reads a `Principal` or `NotPrincipal` element.
pub(super) fn parse(element: Json, not: bool, users: &Users) -> Result<Negatable<Principal>, PolicyError> {
    let invalid = || fault("Invalid principal in policy");
    let mut list = Vec::new();
    match element {
        Json::Text(text) if text == "*" => list.push(Principal::Everyone),
        Json::Map(kinds) if !kinds.is_empty() => {
            for (kind, names) in kinds {
                let names = names.texts().ok_or_else(invalid)?;
                for name in names {
                    let found = match kind.as_str() {
                        "AWS" => by_name(&name, users),
                        "CanonicalUser" => users.knows(&name).then(|| Principal::User(name.clone())),
                        "Service" => is_service(&name).then_some(Principal::Service),
                        // `Federated` principals are not supported.
                        _ => None,
                    };
                    list.push(found.ok_or_else(|| fault(format!("Invalid principal in policy: {name:?}")))?);
                }
            }
        }
        _ => return Err(invalid()),
    }
    if not && list.contains(&Principal::Everyone) {
        return Err(fault("Invalid principal in policy: NotPrincipal cannot be a wildcard"));
    }
    Ok(Negatable { not, list })
}

/// Whether it names a service, such as `logging.s3.amazonaws.com`.
fn is_service(name: &str) -> bool {
    let legal = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || b"-.".contains(&byte);
    let before = name.strip_suffix(".amazonaws.com");
    before.is_some_and(|before| !before.is_empty() && before.bytes().all(legal))
}

/// Resolves `*`, the ARN of a user or an account, or an account name.
fn by_name(text: &str, users: &Users) -> Option<Principal> {
    if text == "*" {
        return Some(Principal::Everyone);
    }
    let user = |name: &str| users.id_of(name).map(|id| Principal::User(id.to_owned()));
    let Some(rest) = text.strip_prefix("arn:aws:iam::") else {
        return user(text);
    };
    let (account, resource) = rest.split_once(':')?;
    match resource.split_once('/') {
        // An IAM path may precede the name.
        Some(("user", path)) if is_account(account, users) => user(path.rsplit('/').next()?),
        None if resource == "root" => user(account),
        _ => None,
    }
}

/// The ARN that the requests of a user have, from any that a principal can name it by; of a pattern for several users
/// (`arn:aws:iam::123456789012:user/team-*`) the one that fits those.
pub(super) fn arn(text: &str, users: &Users) -> Option<String> {
    let rest = text.strip_prefix("arn:aws:iam::")?;
    if let Some(Principal::User(id)) = by_name(text, users) {
        return users.name_of(&id).map(users::arn);
    }
    let (account, names) = rest.split_once(":user/")?;
    is_number(account).then(|| users::arn(names))
}

/// Stead has no AWS accounts, so it accepts any twelve digits, an empty string or a user.
fn is_account(text: &str, users: &Users) -> bool {
    text.is_empty() || is_number(text) || users.id_of(text).is_some()
}

/// Whether a text is the number of an account of Amazon's.
fn is_number(text: &str) -> bool {
    text.len() == 12 && text.bytes().all(|b| b.is_ascii_digit())
}
