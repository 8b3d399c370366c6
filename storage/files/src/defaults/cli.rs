//! `stead file-defaults`.

use super::FileDefaults;
use super::api::FileDefaultsList;
use clap::{ArgGroup, Subcommand};
use stead_cli::Global;
use stead_cli::client::{Needs, Url, find};
use stead_cli::output::{self, Align, Table};
use stead_module::{Failure, failure};

#[derive(Subcommand)]
pub enum Command {
    /// Set the owner and mode of files from S3 and WebDAV
    #[command(
        subcommand,
        after_help = "Examples:\n  stead file-defaults set photos --uid 1000 --gid 100\n  stead file-defaults list"
    )]
    FileDefaults(Action),
}

#[derive(Subcommand)]
pub enum Action {
    /// Set a bucket's defaults; a value that is not given stays as it is
    #[command(group = ArgGroup::new("value").args(["uid", "gid", "file_mode", "directory_mode"]).required(true).multiple(true))]
    #[command(after_help = "Example:\n  stead file-defaults set photos --uid 1000 --gid 100 --file-mode 664")]
    Set {
        /// The bucket
        bucket: String,
        /// The numeric user id of the owner
        #[arg(long)]
        uid: Option<u32>,
        /// The numeric group id
        #[arg(long)]
        gid: Option<u32>,
        /// The permissions of files, in octal
        #[arg(long, value_name = "MODE")]
        file_mode: Option<String>,
        /// The permissions of directories, in octal
        #[arg(long, value_name = "MODE")]
        directory_mode: Option<String>,
    },
    /// List the buckets that have defaults
    #[command(after_help = "Example:\n  stead file-defaults list")]
    List,
    /// Remove a bucket's defaults
    #[command(visible_alias = "rm", after_help = "Example:\n  stead file-defaults remove photos")]
    Remove {
        /// The bucket
        bucket: String,
    },
}

pub async fn run(global: &Global, Command::FileDefaults(action): Command) -> Result<u8, Failure> {
    let (client, url) = (find(global, Needs::Node).await?, Url::new("/api/v1/file-defaults"));
    let list = async || client.get::<FileDefaultsList>(url.clone()).await;
    match action {
        Action::List => {}
        Action::Set { bucket, uid, gid, file_mode, directory_mode } => {
            let old = list().await?.buckets.remove(&bucket).unwrap_or_default();
            let new = FileDefaults {
                uid: uid.or(old.uid),
                gid: gid.or(old.gid),
                file_mode: file_mode.or(old.file_mode),
                directory_mode: directory_mode.or(old.directory_mode),
            };
            client.put(url.clone().segment(&bucket), &new).await?;
        }
        Action::Remove { bucket } => {
            client.put(url.clone().segment(&bucket), &FileDefaults::default()).await?
        }
    }
    let list = list().await?;
    if global.json {
        output::json(&list);
        return Ok(failure::OK);
    }
    let columns = ["Bucket", "User", "Group", "File mode", "Directory mode"].map(|name| (name, Align::Left));
    let mut table = Table::new(&columns).or("No bucket has file defaults.");
    for (bucket, defaults) in list.buckets {
        let [uid, gid] = [defaults.uid, defaults.gid].map(|id| id.map(|id| id.to_string()));
        let cells = [Some(bucket), uid, gid, defaults.file_mode, defaults.directory_mode];
        table.row(cells.map(|cell| cell.unwrap_or_else(|| "not set".into())));
    }
    table.print();
    Ok(failure::OK)
}
