//! The options of `stead setup`.

use crate::request::{SetupBackup, SetupRequest, TlsChoice};
use clap::ArgGroup;
use clap::builder::BoolishValueParser;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use stead_cli::Secret;
use stead_module::Failure;

#[derive(clap::Subcommand)]
pub(crate) enum Command {
    /// Set up the administrator, name, TLS, services, backup and alerts
    #[command(after_help = "\
Examples:
  stead setup
  stead setup --admin ana --name stead.local --tls auto --all-networks
  stead setup --services apps,files,names
  stead setup --backup-dir /mnt/usb --kit recovery-kit.txt
  stead setup --alert-ntfy https://ntfy.example.org/stead

Without options, the command asks on a terminal, and otherwise shows the status.
Omitted steps stay as they are, so you can repeat it at any time. It restarts
the node if TLS or the listen address changes.")]
    Setup(Box<SetupArgs>),
    /// Restart a node, and keep its apps running
    #[command(after_help = "\
Example:
  stead restart

The node finishes its active requests, then starts again with the same options.")]
    Restart,
}

#[derive(clap::Args)]
#[command(group = ArgGroup::new("backup"), group = ArgGroup::new("alert"))]
pub(crate) struct SetupArgs {
    /// Only show what is already done
    #[arg(long, conflicts_with_all = ["admin", "name", "tls", "all_networks", "services", "snapshots", "backup", "alert"])]
    pub status: bool,
    /// Create or promote this user, with the roles admin and member
    #[arg(long, value_name = "USER")]
    admin: Option<String>,
    /// The cluster's DNS name, such as stead.local
    #[arg(long)]
    name: Option<String>,
    /// The source of certificates
    #[arg(long, value_name = "MODE")]
    tls: Option<TlsChoice>,
    /// Listen on all networks instead of loopback
    #[arg(long)]
    all_networks: bool,
    /// Services to turn on: apps, files, names, remote
    #[arg(long, value_name = "NAME[,NAME]", value_delimiter = ',')]
    services: Vec<String>,
    /// Give homes and shares daily snapshots [default: on, at the first set-up]
    #[arg(long, value_name = "on|off", value_parser = BoolishValueParser::new(), hide_possible_values = true)]
    snapshots: Option<bool>,
    /// Back up to an existing directory, best on another disk
    #[arg(long, value_name = "DIR", group = "backup")]
    backup_dir: Option<PathBuf>,
    /// Back up to S3, with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY
    #[arg(long, value_name = "URL", group = "backup")]
    backup_s3: Option<String>,
    /// Back up to WebDAV, with STEAD_WEBDAV_USER and STEAD_WEBDAV_PASSWORD
    #[arg(long, value_name = "URL", group = "backup")]
    backup_webdav: Option<String>,
    /// The interval between backups [default: 1d, or the current schedule]
    #[arg(long, value_name = "DURATION", requires = "backup", value_parser = stead_units::parse_seconds)]
    backup_every: Option<u64>,
    /// Write the recovery kit to this new file instead of printing it
    #[arg(long, value_name = "FILE", requires = "backup")]
    pub kit: Option<PathBuf>,
    /// Send alerts to this ntfy topic; `-` reads it from standard input
    #[arg(long, value_name = "URL", group = "alert")]
    alert_ntfy: Option<String>,
    /// Post alerts to this URL as JSON
    #[arg(long, value_name = "URL", group = "alert")]
    alert_webhook: Option<String>,
    /// Send alerts by email through smtp://HOST or smtps://HOST
    #[arg(long, value_name = "URL", group = "alert", requires = "alert_email")]
    alert_smtp: Option<String>,
    /// The sender and recipient of those emails
    #[arg(long, value_name = "ADDRESS", requires = "alert_smtp")]
    alert_email: Option<String>,
    /// Validate the steps and list the changes, without making them
    #[arg(long)]
    pub dry_run: bool,
    /// Leave a required restart to you
    #[arg(long)]
    pub no_restart: bool,
}

impl SetupArgs {
    pub fn request(&self) -> Result<SetupRequest, Failure> {
        let backup = self.location()?.map(|location| SetupBackup { location, every_secs: self.backup_every });
        Ok(SetupRequest {
            administrator: self.admin.clone(),
            name: self.name.clone(),
            tls: self.tls,
            all_networks: self.all_networks,
            services: self.services.clone(),
            backup,
            alerts: self.alerts()?,
            snapshots: self.snapshots,
            dry_run: false,
        })
    }

    fn location(&self) -> Result<Option<Value>, Failure> {
        let variable = |name: &str| {
            let missing =
                Failure::usage(format!("{name} is not set")).next("export it and repeat the command");
            std::env::var(name).map_err(|_| missing)
        };
        Ok(Some(match (&self.backup_dir, &self.backup_s3, &self.backup_webdav) {
            (Some(path), ..) => directory(path)?,
            (_, Some(url), _) => json!({
                "type": "s3",
                "url": url,
                "region": variable("AWS_REGION").unwrap_or_else(|_| DEFAULT_REGION.into()),
                "key_id": variable("AWS_ACCESS_KEY_ID")?,
                "secret": variable("AWS_SECRET_ACCESS_KEY")?,
            }),
            (.., Some(url)) => json!({
                "type": "webdav",
                "url": url,
                "user": variable("STEAD_WEBDAV_USER")?,
                "password": variable("STEAD_WEBDAV_PASSWORD")?,
            }),
            _ => return Ok(None),
        }))
    }

    fn alerts(&self) -> Result<Option<Value>, Failure> {
        let (kind, url) = match (&self.alert_ntfy, &self.alert_webhook, &self.alert_smtp) {
            (Some(url), ..) => ("ntfy", url),
            (_, Some(url), _) => ("webhook", url),
            (.., Some(url)) => ("smtp", url),
            _ => return Ok(None),
        };
        let url = match url.as_str() {
            "-" => Secret::from_stdin("URL")?.0,
            url => url.to_owned(),
        };
        Ok(Some(receiver(kind, &url, self.alert_email.as_deref())))
    }
}

pub(super) const DEFAULT_REGION: &str = "us-east-1";

pub(super) fn directory(path: &Path) -> Result<Value, Failure> {
    let path = std::path::absolute(path).map_err(|error| Failure::usage(format!("invalid path: {error}")))?;
    let path = path.to_str().ok_or_else(|| Failure::usage("the path is not UTF-8"))?;
    Ok(json!({ "type": "dir", "path": path }))
}

pub(super) fn receiver(kind: &str, url: &str, email: Option<&str>) -> Value {
    match email {
        Some(email) => json!({ "type": kind, "url": url, "from": email, "to": [email] }),
        None => json!({ "type": kind, "url": url }),
    }
}
