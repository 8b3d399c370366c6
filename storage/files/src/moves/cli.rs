//! `stead mv`.

use super::transfer::{self, FileTransfer, FilesTransferred};
use super::{FileMove, PATH};
use clap::Subcommand;
use stead_cli::client::{Client, Needs, Url, find};
use stead_cli::path::{ObjectPath, parse_path};
use stead_cli::{Global, output};
use stead_module::api::wire;
use stead_module::{Failure, codes, failure};
use stead_objects::moves::changes_owner;

const EXAMPLES: &str = "Examples:
  stead mv photos/cat.jpg photos/tom.jpg    rename a file
  stead mv photos/cat.jpg photos/2026/      move it into a folder
  stead mv photos/new photos/2026           rename a folder
  stead mv home/ana/Trip/ family/Trip/      move a folder to another bucket
  stead mv --keep-source home/ana/a family  copy a file with its date

A move never overwrites a file. Between buckets, and between homes above 10,000
files, it moves one file at a time, and --merge continues it after an
interruption. Any other move is atomic.";

#[derive(Subcommand)]
pub enum Command {
    /// Rename or move a file or folder
    #[command(after_help = EXAMPLES)]
    Mv {
        /// BUCKET/KEY or BUCKET/FOLDER
        from: String,
        /// The new path, in a folder that exists
        to: String,
        /// Copy instead of moving
        #[arg(long)]
        keep_source: bool,
        /// Add to a destination that exists, and skip the files that differ
        #[arg(long)]
        merge: bool,
    },
}

pub async fn run(global: &Global, command: Command) -> Result<u8, Failure> {
    let Command::Mv { from, to, keep_source, merge } = command;
    let (mut from, mut to) = (parse_path(&from)?, parse_path(&to)?);
    let client = find(global, Needs::Node).await?;
    if !from.key.is_empty() && !from.key.ends_with('/') && is_folder(&client, &from).await {
        // As for a file, a destination with a trailing slash is the new parent.
        if to.key.is_empty() || to.key.ends_with('/') {
            to.key += from.key.rsplit('/').next().unwrap_or_default();
        }
        from.key.push('/');
        to.key.push('/');
    }
    if !from.key.ends_with('/') && (to.key.is_empty() || to.key.ends_with('/')) {
        to.key += from.key.rsplit('/').next().unwrap_or_default();
    }
    let continues_move = merge && changes_owner(&from.bucket, &from.key, &to.key);
    if keep_source || from.bucket != to.bucket || continues_move {
        let request = FileTransfer {
            bucket: from.bucket,
            from: from.key,
            to_bucket: to.bucket,
            to: to.key,
            delete_source: !keep_source,
            merge,
            cursor: None,
        };
        return run_transfer(global, request).await;
    }
    if merge {
        return Err(Failure::usage("--merge requires another bucket or home, or --keep-source"));
    }
    let request = FileMove { bucket: from.bucket, from: from.key, to: to.key };
    let moved: FileMove = client.post(Url::new(PATH), &request).await?;
    output::report(global, moved, |FileMove { bucket, from, to }| {
        output::line(format!("Moved {bucket}/{from} to {bucket}/{to}"));
    });
    Ok(failure::OK)
}

/// Whether a path without a trailing slash is a folder and not a file. After an error, the move reports the cause.
async fn is_folder(client: &Client, path: &ObjectPath) -> bool {
    let first_key = async |prefix: &str| {
        let url = Url::new("/api/v1/objects").segment(&path.bucket);
        let listing: wire::Listing = client.get(url.with("prefix", prefix).with("limit", "1")).await.ok()?;
        Some(listing.items.into_iter().next()?.key)
    };
    first_key(&path.key).await.as_ref() != Some(&path.key)
        && first_key(&format!("{}/", path.key)).await.is_some()
}

async fn run_transfer(global: &Global, mut request: FileTransfer) -> Result<u8, Failure> {
    let client = find(global, Needs::Node).await?;
    let mut total = FilesTransferred::default();
    loop {
        let page: FilesTransferred = match client.post(Url::new(transfer::PATH), &request).await {
            Ok(page) => page,
            Err(error) if error.is(codes::CONFLICT) => {
                return Err(error.next("choose another name, or add --merge to add to the destination"));
            }
            Err(error) if request.cursor.is_some() => {
                let files = output::count(total.files, "file");
                return Err(error.next(format!("{files} arrived; fix the cause, and continue with --merge")));
            }
            Err(error) => return Err(error),
        };
        for file in &page.skipped {
            output::notice(format!("Skipped {}: {}", file.key, file.reason));
        }
        total.files += page.files;
        total.bytes += page.bytes;
        total.skipped.extend(page.skipped);
        request.cursor = page.next;
        if request.cursor.is_none() {
            break;
        }
    }
    let files = output::count(total.files, "file");
    if !total.skipped.is_empty() {
        let message = format!("transferred {files}, but skipped {}", total.skipped.len());
        let next = "the skipped files remain in the source; fix the causes, and continue with --merge";
        return Err(Failure::new(codes::PARTIAL, message).next(next));
    }
    let verb = if request.delete_source { "Moved" } else { "Copied" };
    output::report(global, total, |total| {
        let size = output::size(total.bytes);
        output::line(format!("{verb} {files} ({size}) to {}/{}", request.to_bucket, request.to));
    });
    Ok(failure::OK)
}
