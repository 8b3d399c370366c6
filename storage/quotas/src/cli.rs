//! `stead quota`.

use crate::api::{BucketQuota, NewFolderQuota, QuotaLimits, QuotaList};
use crate::folders::prefix_of;
use crate::uploads::{self, UnfinishedUpload};
use clap::{ArgGroup, Subcommand};
use http::Method;
use stead_cli::Global;
use stead_cli::client::{Client, Needs, Url, find};
use stead_cli::output::{self, Align, Table};
use stead_cli::path::parse_path;
use stead_module::bucket_history::{OVERVIEW_PATH, Overview};
use stead_module::{Failure, codes, failure};
use stead_units::Size;
use stead_view::names::EACH_HOME;

#[derive(Subcommand)]
pub enum Command {
    /// Limit the size of buckets, homes and folders
    #[command(
        subcommand,
        after_help = "Examples:\n  stead quota set photos --size 500GB\n  stead quota list"
    )]
    Quota(Action),
}

#[derive(Subcommand)]
pub enum Action {
    /// Set the limits of a bucket or folder; a limit that is not given stays as it is
    #[command(group = ArgGroup::new("limit").args(["size", "objects"]).required(true).multiple(true))]
    #[command(after_help = "Examples:\n  stead quota set photos --size 500GB --objects 1000000\n  \
                            stead quota set home/ben --size 200GB\n  stead quota set 'home/*' --size 50GB")]
    Set {
        /// BUCKET, BUCKET/FOLDER, or 'home/*' for each home without a quota of its own
        bucket: String,
        /// The total size of its objects, noncurrent versions and unfinished uploads
        #[arg(long)]
        size: Option<Size>,
        /// The number of its objects
        #[arg(long, value_name = "COUNT")]
        objects: Option<u64>,
    },
    /// List the quotas, their usage, and the part that unfinished uploads take
    #[command(visible_alias = "show", after_help = "Example:\n  stead quota list")]
    List,
    /// List or abort unfinished uploads, which count against quotas
    #[command(after_help = "Examples:\n  stead quota uploads home/kim/\n  \
                            stead quota uploads home/kim/film.mkv --abort")]
    Uploads {
        /// BUCKET, BUCKET/FOLDER or BUCKET/KEY
        path: String,
        /// Abort them and free their space, even if they are still running
        #[arg(long)]
        abort: bool,
    },
    /// Remove the limits of a bucket or folder
    #[command(visible_alias = "rm", after_help = "Example:\n  stead quota remove photos")]
    Remove {
        /// BUCKET, BUCKET/FOLDER, or 'home/*' for each home without a quota of its own
        bucket: String,
    },
}

/// Splits a path into its bucket and its folder's prefix, if it has one.
fn split(path: &str) -> (&str, Option<String>) {
    let (bucket, folder) = path.split_once('/').unwrap_or((path, ""));
    (bucket, (!folder.is_empty()).then(|| prefix_of(folder)))
}

fn current_limits(list: QuotaList, path: &str) -> Option<QuotaLimits> {
    let (bucket, prefix) = split(path);
    let quota = match prefix.as_deref() {
        None => list.quotas.into_iter().find(|quota| quota.bucket == bucket)?,
        Some(EACH_HOME) => return list.home_default,
        Some(prefix) => {
            let mut folders = list.folders.into_iter();
            folders.find(|folder| folder.quota.bucket == bucket && folder.prefix == prefix)?.quota
        }
    };
    Some(quota.limits)
}

async fn save(client: &Client, url: Url, path: &str, limits: QuotaLimits) -> Result<(), Failure> {
    let (bucket, prefix) = split(path);
    let url = url.segment(bucket);
    match prefix {
        Some(prefix) => client.put(url.segment("folders"), &NewFolderQuota { prefix, limits }).await?,
        None => client.put(url, &limits).await?,
    }
    Ok(())
}

pub async fn run(global: &Global, Command::Quota(action): Command) -> Result<u8, Failure> {
    let (client, url) = (find(global, Needs::Node).await?, Url::new("/api/v1/quotas"));
    let list = async || client.get::<QuotaList>(url.clone()).await;
    match action {
        Action::List => {}
        Action::Uploads { path, abort } => return unfinished_uploads(global, &client, &path, abort).await,
        Action::Set { bucket, size, objects } => {
            let old = current_limits(list().await?, &bucket).unwrap_or_default();
            let limits = QuotaLimits {
                bytes: size.map(|size| size.0).or(old.bytes),
                objects: objects.or(old.objects),
            };
            save(&client, url.clone(), &bucket, limits).await?;
            // The quota is set, so a failure only omits the hint. The caller may lack access to this route.
            let history: Overview = client.get(Url::new(OVERVIEW_PATH)).await.unwrap_or_default();
            if let Some(status) = history.get(&bucket).filter(|status| status.from_quota && !global.json) {
                output::notice(format_args!(
                    "History limit: {status}. Content from before the quota is exempt. \
                     Change it with `stead bucket set {bucket} --history-size SIZE`."
                ));
            }
        }
        Action::Remove { bucket } => save(&client, url.clone(), &bucket, QuotaLimits::default()).await?,
    }
    let list = list().await?;
    if global.json {
        output::json(&list);
        return Ok(failure::OK);
    }
    let numbers =
        ["Size", "Unfinished", "Size limit", "Objects", "Object limit"].map(|name| (name, Align::Right));
    let mut table =
        Table::new(&[&[("Path", Align::Left)], &numbers[..]].concat()).or("No bucket has a quota.");
    for quota in &list.quotas {
        table.row(row(quota.bucket.clone(), &quota.limits, Some(quota)));
    }
    if let Some(limits) = &list.home_default {
        table.row(row(format!("home/{EACH_HOME}"), limits, None));
    }
    for folder in &list.folders {
        let note = if folder.is_default { " (default)" } else { "" };
        let path = format!("{}/{}{note}", folder.quota.bucket, folder.prefix);
        table.row(row(path, &folder.quota.limits, Some(&folder.quota)));
    }
    table.print();
    Ok(failure::OK)
}

async fn unfinished_uploads(
    global: &Global,
    client: &Client,
    path: &str,
    abort: bool,
) -> Result<u8, Failure> {
    let place = parse_path(path)?;
    let url = Url::new(uploads::PATH).with("path", &format!("{}/{}", place.bucket, place.key));
    let page = client.all::<UnfinishedUpload>(url).await?;

    for upload in page.items.iter().filter(|_| abort) {
        let url = Url::new(uploads::PATH).segment(&upload.upload);
        match client.call(Method::DELETE, url.with("bucket", &upload.bucket).with("key", &upload.key)).await {
            // It has ended since the listing.
            Err(failure) if failure.is(codes::NO_SUCH_UPLOAD) => {}
            result => result?,
        }
    }

    output::report(global, page, |page| {
        let columns = [("Path", Align::Left), ("Started", Align::Left), ("Size", Align::Right)];
        let mut table = Table::new(&columns).or("No unfinished uploads.");
        for UnfinishedUpload { bucket, key, started, bytes, .. } in &page.items {
            table.row([format!("{bucket}/{key}"), output::moment(*started), output::size(*bytes)]);
        }
        table.print();

        if abort && !page.items.is_empty() {
            output::line(format_args!("aborted {}", output::count(page.items.len() as u64, "upload")));
        }
    });
    Ok(failure::OK)
}

fn row(path: String, limits: &QuotaLimits, usage: Option<&BucketQuota>) -> [String; 6] {
    [
        path,
        usage.map(|usage| output::size(usage.used_bytes)).unwrap_or_default(),
        usage.map(|usage| output::size(usage.upload_bytes)).unwrap_or_default(),
        limits.bytes.map_or_else(|| "none".into(), output::size),
        usage.map(|usage| usage.used_objects.to_string()).unwrap_or_default(),
        limits.objects.map_or_else(|| "none".into(), |count| count.to_string()),
    ]
}
