//! `stead export`.

use crate::api::{ExportList, NewExport};
use clap::Subcommand;
use http::Method;
use stead_cli::Global;
use stead_cli::client::{Needs, Url, find};
use stead_cli::output::{self, Align, Table};
use stead_module::{Failure, failure};

#[derive(Subcommand)]
pub enum Command {
    /// Share buckets over NFS
    #[command(
        subcommand,
        after_help = "Examples:
  stead up --enable nfs
  stead export add photos --allow 192.168.1.0/24
  stead export list"
    )]
    Export(Action),
}

#[derive(Subcommand)]
pub enum Action {
    /// Let networks mount a bucket, or change their rights
    #[command(after_help = "Examples:
  stead export add photos --allow 192.168.1.0/24 --read-only
  stead export add photos --allow 192.168.1.10 --no-root-squash")]
    Add {
        /// The bucket
        bucket: String,
        /// An address or a network; can be repeated
        #[arg(long, value_name = "CIDR", required = true, value_delimiter = ',')]
        allow: Vec<String>,
        /// The access key whose rights the clients have [default: yours]
        #[arg(long, value_name = "ID")]
        key: Option<String>,
        /// Refuse all changes
        #[arg(long)]
        read_only: bool,
        /// Let a client's root user act as root
        #[arg(long)]
        no_root_squash: bool,
        /// Require a source port below 1024, which only root can use
        #[arg(long)]
        secure: bool,
    },
    /// List the exports
    #[command(after_help = "Example:\n  stead export list")]
    List,
    /// Stop exporting a bucket
    #[command(visible_alias = "rm", after_help = "Example:\n  stead export remove photos")]
    Remove {
        /// The bucket
        bucket: String,
        /// Remove only the rule of this network
        #[arg(long, value_name = "CIDR")]
        allow: Option<String>,
    },
}

pub async fn run(global: &Global, Command::Export(action): Command) -> Result<u8, Failure> {
    let (client, url) = (find(global, Needs::Node).await?, Url::new("/api/v1/exports"));
    let message = match action {
        Action::List => None,
        Action::Add { bucket, allow, key, read_only, no_root_squash, secure } => {
            client
                .put(
                    url.clone().segment(&bucket),
                    &NewExport { allow, access_key: key, read_only, no_root_squash, secure },
                )
                .await?;
            Some((bucket, true))
        }
        Action::Remove { bucket, allow } => {
            client
                .call(Method::DELETE, url.clone().segment(&bucket).maybe("allow", allow.as_deref()))
                .await?;
            Some((bucket, false))
        }
    };
    let list: ExportList = client.get(url).await?;
    match message {
        _ if global.json => output::json(&list),
        Some((bucket, true)) => {
            let address =
                list.endpoint.as_deref().and_then(|url| url.strip_prefix("nfs://")?.rsplit_once(':'));
            let (host, port) = address.unwrap_or(("HOST", "2049"));
            let nolock = if list.locks { "" } else { "nolock," };
            output::line(format_args!("Exported {bucket}. Mount it with:"));
            output::line(format_args!(
                "  mount -t nfs -o vers=3,tcp,{nolock}nosuid,nodev,port={port},mountport={port} {host}:/{bucket} /mnt"
            ));
            if !list.locks {
                output::line(format_args!(
                    "Locks will not exclude other machines, because this node runs no portmapper (nfs.portmapper)."
                ));
            }
        }
        Some((bucket, false)) => output::line(format_args!("Removed the export of {bucket}")),
        None => print(&list),
    }
    Ok(failure::OK)
}

fn print(list: &ExportList) {
    let columns = ["Bucket", "Network", "Options", "Access key"].map(|name| (name, Align::Left));
    let mut table = Table::new(&columns).or("No exports. Add one with `stead export add`.");
    for export in &list.exports {
        for rule in &export.rules {
            let mut options = vec![
                if rule.read_only { "ro" } else { "rw" },
                if rule.root_squash { "root_squash" } else { "no_root_squash" },
            ];
            options.extend(rule.secure.then_some("secure"));
            table.row([
                export.bucket.clone(),
                rule.network.to_string(),
                options.join(","),
                rule.access_key.clone(),
            ]);
        }
    }
    table.print();
}
