//! `stead cluster upgrade`.

use crate::api::{
    CHECK_PATH, ClusterUpgrade, PACKAGES_PATH, PATH, StartUpgrade, UpgradeCheck, UpgradePackage,
};
use crate::errors::{HALTED, invalid_package, untrusted};
use crate::package::{self, Label, MAX_BYTES};
use crate::state::{Phase, Rollout};
use crate::trust::MAX_SIGNATURE_BYTES;
use futures::TryStreamExt;
use http::Method;
use std::path::{Path, PathBuf};
use std::time::Duration;
use stead_cli::client::{Client, Needs, Url, find, json_request, read, request, streamed};
use stead_cli::{Global, output, progress};
use stead_module::failure::{FAILED, Failure, OK};
use tokio::time::{Instant, sleep};
use tokio_util::io::ReaderStream;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The node may be unreachable for this long besides its trial, because it drains and may roll back.
const RECONNECT_SECS: u64 = 300;
const CHUNK_BYTES: usize = 1 << 20;

/// The options of `stead cluster upgrade`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  gpg --detach-sign stead_0.2.0_amd64.deb
  stead cluster upgrade stead_0.2.0_amd64.deb
  stead cluster upgrade stead_0.2.0_amd64.deb stead_0.2.0_arm64.deb
  stead cluster upgrade --status --wait
  stead cluster upgrade --cancel

Each package needs a signature in PACKAGE.sig or PACKAGE.asc, and each node the
public key in /etc/stead/upgrade-keys. A node that fails rolls back, and the
upgrade stops. The upgrade continues if this command is interrupted.")]
pub struct UpgradeArgs {
    /// A .deb or .tar.gz package for each architecture in the cluster
    #[arg(value_name = "PACKAGE", required_unless_present_any = ["status", "cancel"])]
    packages: Vec<PathBuf>,
    /// Upgrade a cluster that cannot lose a node, such as one of one or two nodes
    #[arg(long)]
    allow_downtime: bool,
    /// How long each node must stay healthy
    #[arg(long, default_value = "30s", value_name = "DURATION", value_parser = parse_wait)]
    soak: u64,
    /// How long each node may take to become healthy
    #[arg(long, default_value = "10m", value_name = "DURATION", value_parser = parse_wait)]
    health_timeout: u64,
    /// Return once the upgrade has started
    #[arg(long)]
    no_wait: bool,
    /// Show the latest upgrade; exit with 1 if it failed
    #[arg(long, conflicts_with_all = ["packages", "cancel"])]
    status: bool,
    /// With --status, wait until the upgrade ends
    #[arg(long, conflicts_with_all = ["packages", "cancel"])]
    wait: bool,
    /// Stop the upgrade, or dismiss a failed one; upgraded nodes keep the new release
    #[arg(long, conflicts_with = "packages")]
    cancel: bool,
}

fn parse_wait(text: &str) -> Result<u64, String> {
    match stead_units::parse_duration(text)?.as_secs() {
        secs @ 1..=86_400 => Ok(secs),
        _ => Err("must be between 1s and 24h".into()),
    }
}

/// Runs the command, and returns its exit code.
pub async fn run(global: &Global, args: &UpgradeArgs) -> Result<u8, Failure> {
    // A pattern such as `stead_*` also matches the signatures.
    let is_signature_of_another = |path: &Path| {
        let is_signature = path
            .extension()
            .is_some_and(|suffix| suffix == "sig" || suffix == "asc");
        is_signature && args.packages.contains(&path.with_extension(""))
    };
    let files: Vec<_> = args
        .packages
        .iter()
        .filter(|path| !is_signature_of_another(path))
        .map(|path| PackageFile::open(path))
        .collect::<Result<_, _>>()?;
    let client = find(global, Needs::Node).await?;
    let (wait, mut status) = match files.is_empty() {
        true if args.cancel => (false, client.delete(Url::new(PATH)).await?),
        true => (args.wait, client.get(Url::new(PATH)).await?),
        false => (!args.no_wait, start(global, &client, args, &files).await?),
    };
    if wait {
        status = follow(global, status).await?;
    }
    match global.json {
        true => output::json(&status),
        false => print(&status),
    }
    match status.upgrade {
        Some(rollout) if rollout.state == Phase::Halted => {
            Err(Failure::new(HALTED.code, rollout.error.unwrap_or_default()))
        }
        Some(rollout) if rollout.state == Phase::Cancelled && wait => Ok(FAILED),
        _ => Ok(OK),
    }
}

struct PackageFile<'a> {
    path: &'a Path,
    size: u64,
    label: Label,
    signature: Vec<u8>,
}

impl<'a> PackageFile<'a> {
    fn open(path: &'a Path) -> Result<Self, Failure> {
        let name = path.display();
        let failed = |error| Failure::io(format_args!("cannot read {name}"), &error);
        let metadata = path.metadata().map_err(failed)?;
        if !metadata.is_file() || metadata.len() > MAX_BYTES {
            return Err(invalid_package(format!("{name} must be a file of at most 1 GiB")).into());
        }
        let label = package::inspect(path)
            .map_err(|error| invalid_package(format!("{name} is not a Stead package: {error}")))?;
        let candidates = ["sig", "asc"].map(|suffix| path.with_added_extension(suffix));
        let Some(file) = candidates.iter().find(|file| file.is_file()) else {
            return Err(untrusted(format!(
                "{name} is not signed: there is no .sig or .asc file beside it"
            ))
            .into());
        };
        let failed = |error| Failure::io(format_args!("cannot read {}", file.display()), &error);
        if !(1..=MAX_SIGNATURE_BYTES as u64).contains(&file.metadata().map_err(failed)?.len()) {
            return Err(untrusted(format!(
                "{} is not a detached signature of at most 2 KiB",
                file.display()
            ))
            .into());
        }
        Ok(Self {
            path,
            size: metadata.len(),
            label,
            signature: std::fs::read(file).map_err(failed)?,
        })
    }

    async fn upload(&self, global: &Global, client: &Client) -> Result<UpgradePackage, Failure> {
        let file = tokio::fs::File::open(self.path).await;
        let file =
            file.map_err(|error| Failure::io(format_args!("cannot read {}", self.path.display()), &error))?;
        let bar = progress::bytes(
            &format!("Uploading {}", self.label.architecture),
            self.size,
            global.json,
        );
        let sent = bar.clone();
        let chunks = ReaderStream::with_capacity(file, CHUNK_BYTES)
            .inspect_ok(move |chunk| sent.inc(chunk.len() as u64));
        let url = Url::new(PACKAGES_PATH).with("signature", &hex::encode(&self.signature));
        let response = client.send(request(Method::PUT, url, streamed(chunks))?).await;
        bar.finish_and_clear();
        read(response?).await
    }
}

async fn start(
    global: &Global,
    client: &Client,
    args: &UpgradeArgs,
    files: &[PackageFile<'_>],
) -> Result<ClusterUpgrade, Failure> {
    let mut architectures = Vec::new();
    for PackageFile { label, .. } in files {
        if architectures.contains(&label.architecture) || label.version != files[0].label.version {
            return Err(invalid_package("give one package for each architecture, all of one version").into());
        }
        architectures.push(label.architecture.clone());
    }
    let check = UpgradeCheck {
        architectures: Some(architectures),
        allow_downtime: args.allow_downtime,
    };
    client
        .send(json_request(Method::POST, Url::new(CHECK_PATH), &check)?)
        .await?;
    let mut packages = Vec::new();
    for file in files {
        packages.push(file.upload(global, client).await?.sha256);
    }
    let request = StartUpgrade {
        packages,
        soak_secs: args.soak,
        timeout_secs: args.health_timeout,
        allow_downtime: args.allow_downtime,
    };
    client.post(Url::new(PATH), &request).await
}

/// Polls until the upgrade ends. It reconnects each time, because the node restarts too.
async fn follow(global: &Global, mut status: ClusterUpgrade) -> Result<ClusterUpgrade, Failure> {
    let (mut last_response, mut shown) = (Instant::now(), None);
    while let Some(rollout) = status
        .upgrade
        .as_ref()
        .filter(|rollout| rollout.state == Phase::Running)
    {
        if let Some(waiting) = &status.waiting
            && !global.json
            && shown.replace(waiting.clone()).as_ref() != Some(waiting)
        {
            output::aside(format_args!(
                "[{}/{}] {waiting}",
                rollout.upgraded.len(),
                status.nodes.len()
            ));
        }
        let limit = rollout.soak_secs + rollout.timeout_secs + RECONNECT_SECS;
        sleep(POLL_INTERVAL).await;
        match async { find(global, Needs::Node).await?.get(Url::new(PATH)).await }.await {
            Ok(latest) => (status, last_response) = (latest, Instant::now()),
            Err(failure) if last_response.elapsed().as_secs() > limit => {
                return Err(failure.next("run `stead cluster upgrade --status` on another node"));
            }
            Err(_) => {}
        }
    }
    Ok(status)
}

fn summary(rollout: &Rollout) -> String {
    let state = format!("{:?}", rollout.state).to_lowercase();
    format!("Upgrade to {}: {state}", rollout.version)
}

fn print(status: &ClusterUpgrade) {
    output::line(
        status
            .upgrade
            .as_ref()
            .map_or("No upgrade has been started.".into(), summary),
    );
    if let Some(waiting) = &status.waiting {
        output::line(format_args!("Waiting: {waiting}"));
    }
    let rows = status.nodes.iter().map(|node| {
        let build = node.build.as_ref();
        vec![
            node.name.clone(),
            build.map_or("unknown".into(), ToString::to_string),
            build.map_or("", |build| build.architecture()).to_owned(),
            node.state.clone(),
            node.error.clone().unwrap_or_default(),
        ]
    });
    output::table(
        &["Node", "Release", "Architecture", "State", "Problem"],
        "No nodes.",
        rows,
    );
}
