//! `stead import s3` and `stead key import`.

use crate::INCOMPLETE;
use crate::api::{ImportKeyRequest, ImportRequest};
use crate::report::ImportReport;
use clap::{Args, Subcommand};
use http::Method;
use std::path::PathBuf;
use std::time::Duration;
use stead_cli::client::{Needs, Url, find, json_request};
use stead_cli::output::{self, count, size};
use stead_cli::{Global, Secret, progress};
use stead_module::encoding;
use stead_module::failure::{self, Failure};

/// Interval between progress lines when standard error is not a terminal.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Subcommand)]
pub(crate) enum Command {
    /// Copy buckets from another server
    #[command(subcommand, after_help = "Example:\n  stead import s3 https://minio.example.org:9000")]
    Import(Protocol),
}

#[derive(Subcommand)]
pub(crate) enum Protocol {
    /// Copy S3 buckets with their versions, metadata, tags and policies
    S3(ImportS3),
}

#[derive(Args)]
#[command(after_help = "\
Examples:
  stead import s3 https://minio.example.org:9000
  stead import s3 https://minio.example.org:9000/photos --concurrency 16

Set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY to the source's credentials.
Repeat the command to resume, or to copy what has changed.")]
pub(crate) struct ImportS3 {
    /// The source as the node reaches it, optionally followed by /BUCKET
    url: String,
    /// The source's region
    #[arg(long, env = "AWS_REGION", default_value = "us-east-1")]
    region: String,
    /// Trust the certificate authorities in this PEM file for the source
    #[arg(long, value_name = "FILE")]
    source_ca: Option<PathBuf>,
    /// Number of keys to copy at once, up to 64
    #[arg(long, value_name = "N", default_value_t = 8)]
    concurrency: usize,
    /// Replace local changes that conflict with the source
    #[arg(long)]
    overwrite: bool,
    /// Verify only sizes, for a source whose ETags are not MD5 checksums
    #[arg(long)]
    size_only: bool,
}

pub(crate) async fn run(
    global: &Global,
    Command::Import(Protocol::S3(args)): Command,
) -> Result<u8, Failure> {
    let variable = |name: &str| {
        let value = std::env::var(name).ok().filter(|value| !value.is_empty());
        value.ok_or_else(|| {
            Failure::usage(format!("{name} is not set"))
                .next("set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY to the source's credentials")
        })
    };
    let read = |path: PathBuf| {
        std::fs::read(&path).and_then(encoding::utf8).map_err(|error| Failure::io(path.display(), &error))
    };
    let request = ImportRequest {
        url: args.url,
        region: args.region,
        access_key: variable("AWS_ACCESS_KEY_ID")?,
        secret_key: variable("AWS_SECRET_ACCESS_KEY")?,
        session_token: variable("AWS_SESSION_TOKEN").ok(),
        ca: args
            .source_ca
            .map(read)
            .transpose()?
            // A bundle of concatenated files has a byte order mark before each certificate.
            .map(|pem| pem.replace('\u{feff}', "")),
        concurrency: args.concurrency,
        overwrite: args.overwrite,
        size_only: args.size_only,
    };
    let report = follow(global, &request).await?;
    if global.json {
        output::json(&report)
    } else {
        print(&report)
    }
    match (report.failures.count, report.conflicts.count) {
        (0, 0) => Ok(failure::OK),
        (failures, conflicts) => {
            let message = format!(
                "the import is incomplete: {}, {}",
                count(failures, "failure"),
                count(conflicts, "conflict")
            );
            Err(Failure::new(INCOMPLETE.code, message).next(INCOMPLETE.next))
        }
    }
}

async fn follow(global: &Global, request: &ImportRequest) -> Result<ImportReport, Failure> {
    let client = find(global, Needs::Node).await?;
    let request = json_request(Method::POST, Url::new("/api/v1/import/s3"), request)?;
    let bar = progress::bytes("importing", 0, global.json);
    let mut next_line = LOG_INTERVAL;
    let report = client.steps(request, |step| {
        progress::follow(&bar)(step);
        if bar.is_hidden() && !global.json && bar.elapsed() >= next_line {
            next_line = bar.elapsed() + LOG_INTERVAL;
            output::notice(format_args!("importing: {} of {}", size(step.done), size(step.total)));
        }
    });
    let report = report.await;
    bar.finish_and_clear();
    report
}

fn print(report: &ImportReport) {
    for (kind, problems) in
        [("warning", &report.warnings), ("conflict", &report.conflicts), ("failure", &report.failures)]
    {
        for problem in &problems.items {
            output::line(output::escape_line(&format!("{kind}: {}: {}", problem.resource, problem.reason)));
        }
        if let more @ 1.. = problems.count - problems.items.len() as u64 {
            output::line(format_args!("{kind}: {more} more are in the node's log"));
        }
    }
    output::line(format_args!(
        "{}: copied {} ({}), {} already present, {} updated.",
        count(report.buckets, "bucket"),
        count(report.copied, "version"),
        size(report.bytes),
        report.skipped,
        report.updated,
    ));
    if report.size_only > 0 {
        output::line(format_args!("Verified by size only: {}.", count(report.size_only, "version")));
    }
    if report.copied > 0 {
        output::line("Copies have new version ids and modification times, and no object ACLs.");
    }
}

/// The arguments of `stead key import`.
#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  stead key import backup restic-key --bucket backups < secret.txt

The secret key is read from standard input. Imported buckets belong to `root`,
so other users need --bucket or a bucket policy to access them.")]
pub struct ImportKey {
    /// The user who owns the key; `root` is the administrator
    name: String,
    /// The existing access key
    #[arg(value_name = "ACCESS_KEY")]
    key: String,
    /// Allow only reads
    #[arg(long)]
    read_only: bool,
    /// Allow only this bucket; may be repeated
    #[arg(long, value_name = "BUCKET")]
    bucket: Vec<String>,
}

/// Runs `stead key import`.
pub async fn import_key(global: &Global, args: ImportKey) -> Result<(), Failure> {
    let client = find(global, Needs::Node).await?;
    let key = ImportKeyRequest {
        name: args.name,
        access_key: args.key,
        secret_key: Secret::from_stdin("secret key")?.0,
        read_only: args.read_only,
        buckets: args.bucket,
    };
    client.send(json_request(Method::POST, Url::new("/api/v1/import/keys"), &key)?).await?;
    match global.json {
        true => output::json(
            &serde_json::json!({ "access_key": key.access_key, "name": key.name, "imported": true }),
        ),
        false => output::line(format_args!("Imported access key {} for {}.", key.access_key, key.name)),
    }
    Ok(())
}
