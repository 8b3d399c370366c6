//! Commands.

pub mod audit;
pub mod login;
pub mod offboarding;
pub mod roles;
pub mod secrets;
pub mod tenants;
pub mod users;

use clap::Args;
use serde::Serialize;
use stead_cli::client::{Client, Needs, Url, find};
use stead_cli::{Global, output};
use stead_module::{Failure, failure};

#[derive(Args)]
pub struct InTenant {
    /// The tenant [default: your own]
    #[arg(long, global = true, value_name = "NAME")]
    tenant: Option<String>,
}

impl InTenant {
    async fn connect(&self, global: &Global, path: &str) -> Result<(Client, Url), Failure> {
        Ok((find(global, Needs::Node).await?, Url::new(path).maybe("tenant", self.tenant.as_deref())))
    }
}

/// Prints `value` for programs, or calls `print` for people.
fn report<T: Serialize>(global: &Global, value: T, print: impl FnOnce(T)) -> Result<u8, Failure> {
    match global.json {
        true => output::json(&value),
        false => print(value),
    }
    Ok(failure::OK)
}

/// Confirms a change, such as "user ana deleted".
fn changed(global: &Global, kind: &str, name: &str, verb: &str) -> Result<u8, Failure> {
    report(global, serde_json::json!({ kind: name, verb: true }), |_| {
        output::line(format_args!("{kind} {name} {verb}"))
    })
}

fn joined(items: impl IntoIterator<Item = String>) -> String {
    Some(Vec::from_iter(items).join(", ")).filter(|text| !text.is_empty()).unwrap_or_else(|| "-".into())
}
