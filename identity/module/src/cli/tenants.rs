//! `stead tenant`.

use super::{changed, report};
use crate::api::tenants::{TenantLimits, TenantList};
use clap::{Args, Subcommand};
use http::Method;
use stead_cli::Global;
use stead_cli::client::{Needs, Url, find, json_request};
use stead_cli::output::{self, Align, Table};
use stead_module::Failure;
use stead_units::Size;

#[derive(Subcommand)]
pub enum Command {
    /// Manage tenants: separate organisations in one cluster
    #[command(
        subcommand,
        after_help = "Examples:\n  stead tenant create acme --size 500GB\n  stead key create backup --tenant acme\n  stead user create ana --role admin --tenant acme"
    )]
    Tenant(Action),
}

#[derive(Subcommand)]
pub enum Action {
    /// Create a tenant with its own log, names and encryption key
    #[command(after_help = "Example:\n  stead tenant create acme --size 500GB")]
    Create(Limits),
    /// Change a tenant's quota; a limit that is not given stays as it is
    #[command(
        after_help = "Examples:\n  stead tenant set acme --size 1TB\n  stead tenant set acme --unlimited"
    )]
    Set {
        #[command(flatten)]
        limits: Limits,
        /// Remove the limits that are not given
        #[arg(long)]
        unlimited: bool,
    },
    /// Report each tenant's usage and quota
    #[command(visible_aliases = ["ls", "usage"], after_help = "Example:\n  stead tenant list")]
    List,
    /// Delete a tenant and destroy its keys; this cannot be undone
    #[command(visible_alias = "rm", after_help = "Example:\n  stead tenant delete acme --with-data")]
    Delete {
        /// The tenant
        name: String,
        /// Confirm that its data is destroyed
        #[arg(long)]
        with_data: bool,
    },
}

#[derive(Args)]
pub struct Limits {
    /// The tenant
    name: String,
    /// The total size of its objects, noncurrent versions, databases and events
    #[arg(long)]
    size: Option<Size>,
    /// The number of its objects
    #[arg(long, value_name = "COUNT")]
    objects: Option<u64>,
    /// The number of its buckets
    #[arg(long, value_name = "COUNT")]
    buckets: Option<u64>,
}

pub async fn run(global: &Global, Command::Tenant(action): Command) -> Result<u8, Failure> {
    let (client, url) = (find(global, Needs::Node).await?, Url::new("/api/v1/tenants"));
    let (method, verb, new, old) = match action {
        Action::Create(limits) => (Method::POST, "created", limits, None),
        Action::Set { limits, unlimited } => {
            let old = client
                .get::<TenantList>(url.clone())
                .await?
                .tenants
                .into_iter()
                .find(|tenant| tenant.name == limits.name && !unlimited);
            (Method::PUT, "changed", limits, old.map(|tenant| tenant.limits))
        }
        Action::List => return report(global, client.get(url).await?, print_usage),
        Action::Delete { name, with_data } => {
            client
                .call(Method::DELETE, url.segment(&name).maybe("with_data", with_data.then_some("true")))
                .await?;
            return changed(global, "tenant", &name, "deleted");
        }
    };
    let old: TenantLimits = old.unwrap_or_default();
    let limits = TenantLimits {
        bytes: new.size.map(|size| size.0).or(old.bytes),
        objects: new.objects.or(old.objects),
        buckets: new.buckets.or(old.buckets),
    };
    client.send(json_request(method, url.segment(&new.name), &limits)?).await?;
    changed(global, "tenant", &new.name, verb)
}

fn print_usage(list: TenantList) {
    let numbers = ["Size", "Objects", "Buckets", "Users"].map(|name| (name, Align::Right));
    let mut table = Table::new(&[&[("Tenant", Align::Left)], &numbers[..]].concat());
    let usage = |used, limit: Option<u64>, show: fn(u64) -> String| {
        show(used) + &limit.map(|limit| format!(" of {}", show(limit))).unwrap_or_default()
    };
    for tenant in list.tenants {
        table.row([
            tenant.name + if tenant.available { "" } else { " (unavailable)" },
            usage(tenant.used_bytes, tenant.limits.bytes, output::size),
            usage(tenant.used_objects, tenant.limits.objects, |count| count.to_string()),
            usage(tenant.used_buckets, tenant.limits.buckets, |count| count.to_string()),
            tenant.users.to_string(),
        ]);
    }
    table.print();
}

/// Lists the data that `tenant delete` would destroy.
pub fn describe_deletion<'a>(
    global: &'a Global,
    arguments: &'a clap::ArgMatches,
) -> stead_cli::confirm::Description<'a> {
    Box::pin(async move {
        let name = stead_cli::confirm::argument(arguments, "name");
        let url = Url::new("/api/v1/usage").with("estimate", "true").with("tenant", &name);
        let client = stead_cli::client::find(global, stead_cli::client::Needs::Node).await?;
        let usage: serde_json::Value = client.get(url).await.unwrap_or_default();
        let mut text = format!(
            "This permanently deletes tenant {name}, with its users, secrets and data. Its name cannot be used again."
        );
        for row in usage["resources"].as_array().into_iter().flatten() {
            text += &format!(
                "\n  {} ({})",
                row["resource"].as_str().unwrap_or_default(),
                stead_cli::output::size(row["size_bytes"].as_u64().unwrap_or(0))
            );
        }
        Ok(Some(text))
    })
}
