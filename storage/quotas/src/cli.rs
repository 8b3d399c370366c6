//! `stead quota`.

use crate::api::{QuotaLimits, QuotaList};
use clap::{ArgGroup, Subcommand};
use stead_cli::Global;
use stead_cli::client::{Needs, Url, find};
use stead_cli::output::{self, Align, Table};
use stead_module::internal::bucket_history::{OVERVIEW_PATH, Overview};
use stead_module::{Failure, failure};
use stead_units::Size;

#[derive(Subcommand)]
pub enum Command {
    /// Limit the size of buckets
    #[command(
        subcommand,
        after_help = "Examples:\n  stead quota set photos --size 500GB\n  stead quota list"
    )]
    Quota(Action),
}

#[derive(Subcommand)]
pub enum Action {
    /// Set a bucket's limits; a limit that is not given stays as it is
    #[command(group = ArgGroup::new("limit").args(["size", "objects"]).required(true).multiple(true))]
    #[command(after_help = "Example:\n  stead quota set photos --size 500GB --objects 1000000")]
    Set {
        /// The bucket
        bucket: String,
        /// The total size of its objects and their noncurrent versions
        #[arg(long)]
        size: Option<Size>,
        /// The number of its objects
        #[arg(long, value_name = "COUNT")]
        objects: Option<u64>,
    },
    /// List the quotas and their usage
    #[command(visible_alias = "ls", after_help = "Example:\n  stead quota list")]
    List,
    /// Remove a bucket's limits
    #[command(visible_alias = "rm", after_help = "Example:\n  stead quota remove photos")]
    Remove {
        /// The bucket
        bucket: String,
    },
}

pub async fn run(global: &Global, Command::Quota(action): Command) -> Result<u8, Failure> {
    let (client, url) = (find(global, Needs::Node).await?, Url::new("/api/v1/quotas"));
    let list = async || client.get::<QuotaList>(url.clone()).await;
    match action {
        Action::List => {}
        Action::Set {
            bucket,
            size,
            objects,
        } => {
            let old = list()
                .await?
                .quotas
                .into_iter()
                .find(|quota| quota.bucket == bucket)
                .map(|quota| quota.limits)
                .unwrap_or_default();
            let limits = QuotaLimits {
                bytes: size.map(|size| size.0).or(old.bytes),
                objects: objects.or(old.objects),
            };
            client.put(url.clone().segment(&bucket), &limits).await?;
            // Older nodes have neither budgets nor this route.
            let history: Overview = client.get(Url::new(OVERVIEW_PATH)).await.unwrap_or_default();
            if let Some(status) = history
                .get(&bucket)
                .filter(|status| status.from_quota && !global.json)
            {
                output::aside(format_args!(
                    "History limit: {status}. Content from before the quota is exempt. \
                     Change it with `stead bucket set {bucket} --history-size SIZE`."
                ));
            }
        }
        Action::Remove { bucket } => {
            client
                .put(url.clone().segment(&bucket), &QuotaLimits::default())
                .await?
        }
    }
    let list = list().await?;
    if global.json {
        output::json(&list);
        return Ok(failure::OK);
    }
    let numbers = ["Size", "Size limit", "Objects", "Object limit"].map(|name| (name, Align::Right));
    let mut table =
        Table::new(&[&[("Bucket", Align::Left)], &numbers[..]].concat()).or("No bucket has a quota.");
    for quota in list.quotas {
        let (size, objects) = (
            quota.limits.bytes.map(output::size),
            quota.limits.objects.map(|count| count.to_string()),
        );
        let [size, objects] = [size, objects].map(|limit| limit.unwrap_or_else(|| "none".into()));
        table.row([
            quota.bucket,
            output::size(quota.used_bytes),
            size,
            quota.used_objects.to_string(),
            objects,
        ]);
    }
    table.print();
    Ok(failure::OK)
}
