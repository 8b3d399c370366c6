//! API routes. The account service authorizes each call, within the caller's tenant.

pub mod account;
pub mod audit;
pub mod keys;
pub mod offboarding;
pub mod roles;
pub mod secrets;
pub mod signin;
pub mod tenants;
pub mod users;

use stead_accounts::{Accounts, Result};
use stead_module::api::{ApiError, Service, StatusCode};
use stead_module::codes;

/// The OpenAPI tag. No role can be given the administrator's routes of this tag.
const TAG: &str = "access";

type Directory = Service<Accounts>;

fn no_content((): ()) -> StatusCode {
    StatusCode::NO_CONTENT
}

fn console_url(accounts: &Accounts) -> Result<String> {
    accounts.host().registry().console_url().ok_or_else(|| {
        ApiError::new(StatusCode::CONFLICT, codes::MODULE_DISABLED, "this node has no console")
            .next("set web.url to the address of a node that has one")
    })
}
