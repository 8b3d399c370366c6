//! The error codes of accounts and sign-ins.

use stead_module::api::{ApiError, StatusCode};
use stead_module::auth::{Caller, ObjectError};
use stead_module::codes::{Code, Page};

/// A sign-in was refused.
pub const SIGN_IN: Code = Code(800);
/// The password is right, and a code must follow.
pub const CODE_REQUIRED: Code = Code(801);
/// Sign-ins are blocked.
pub const THROTTLED: Code = Code(802);
/// The change needs a recent sign-in.
pub const SIGN_IN_AGAIN: Code = Code(803);
/// A user, group, role, tenant, secret, provider or client does not exist.
pub const NOT_FOUND: Code = Code(804);
/// A change conflicts with the current state.
pub const CONFLICT: Code = Code(805);
/// An external provider cannot be used.
pub const PROVIDER: Code = Code(806);
/// A device's sign-in has not been approved yet.
pub const PENDING: Code = Code(807);

const fn page(code: Code, title: &'static str, meaning: &'static str, next: &'static str) -> Page {
    Page { code, title, meaning, next }
}

pub(crate) const PAGES: [Page; 8] = [
    page(
        SIGN_IN,
        "Sign-in refused",
        "The password, code, passkey, link or token is wrong, expired or already used, or the account is disabled.",
        "try again; an administrator can see the cause with `stead audit --failed`",
    ),
    page(
        CODE_REQUIRED,
        "Second factor required",
        "The account uses an authenticator app.",
        "repeat the sign-in with its current code, or with a recovery code",
    ),
    page(
        THROTTLED,
        "Too many failed sign-ins",
        "A client or an account is blocked for a few minutes.",
        "see `stead audit --failed`; `stead access unblock` lifts all blocks",
    ),
    page(
        SIGN_IN_AGAIN,
        "Recent sign-in required",
        "Changes to an account's credentials need a session that is less than 15 minutes old.",
        "sign in again, in the console or with `stead login`",
    ),
    page(
        NOT_FOUND,
        "Not found",
        "The user, group, role, tenant, secret, provider or client does not exist in this tenant.",
        "check the name; for another tenant, give --tenant TENANT instead of TENANT/NAME",
    ),
    page(
        CONFLICT,
        "Change refused",
        "The name is taken, the item is in use, a limit is reached, or no administrator would remain.",
        "resolve the conflict that the message names",
    ),
    page(
        PROVIDER,
        "Identity provider unavailable",
        "An external OIDC or LDAP server is unreachable or misconfigured. Local accounts are not affected.",
        "run `stead sso test NAME`",
    ),
    page(
        PENDING,
        "Waiting for approval",
        "The device's code has not been approved yet.",
        "approve it in the browser",
    ),
];

/// A refused sign-in.
pub fn refused(reason: impl Into<String>) -> ApiError {
    ApiError::new(StatusCode::UNAUTHORIZED, SIGN_IN, reason)
}

/// The sign-in of a disabled account.
pub fn disabled(name: &str) -> ApiError {
    refused(format!("the account {name} is disabled")).next("ask an administrator")
}

/// A missing item.
pub fn not_found(kind: &str, name: &str) -> ApiError {
    let name: String = name.chars().take(128).collect();
    ApiError::new(StatusCode::NOT_FOUND, NOT_FOUND, format!("{kind} {name:?} does not exist"))
}

/// A change that the current state does not allow.
pub fn conflict(reason: impl Into<String>) -> ApiError {
    ApiError::new(StatusCode::CONFLICT, CONFLICT, reason)
}

/// A name that is taken.
pub fn exists(kind: &str, name: &str) -> ApiError {
    conflict(format!("{kind} {name} already exists")).next("choose another name")
}

/// An action that the caller may not perform.
pub fn denied(caller: &Caller, what: &str, on: &str) -> ApiError {
    ObjectError::Denied { who: caller.identity.principal.0.clone(), what: what.into(), on: on.into() }.into()
}

/// Whether an error has this code.
pub fn has_code(error: &ApiError, code: Code) -> bool {
    error.body.code == code.to_string()
}
