//! `stead cluster upgrade`.

use crate::api::{
    CHANNEL_PATH, CHECK_PATH, ClusterUpgrade, DOWNLOAD_PATH, DownloadRelease, DownloadedRelease,
    PACKAGES_PATH, PATH, StartUpgrade, UpgradeCheck, UpgradePackage,
};
use crate::channel::ChannelRelease;
use crate::errors::{HALTED, invalid_package, untrusted};
use crate::package::{self, Label, MAX_BYTES};
use crate::state::{Phase, Rollout};
use crate::trust::MAX_SIGNATURE_BYTES;
use futures::TryStreamExt;
use http::Method;
use std::collections::BTreeMap;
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
  stead cluster upgrade --check
  stead cluster upgrade
  stead cluster upgrade stead_0.2.0_amd64.deb stead_0.2.0_arm64.deb
  stead cluster upgrade --status --wait
  stead cluster upgrade --cancel

Without a package, it installs the release in the channel that the node's file
/etc/stead/upgrade-channel names. A package needs a signature in PACKAGE.sig or
PACKAGE.asc. Each node needs the public key in /etc/stead/upgrade-keys. A node
that fails rolls back, and the upgrade stops. The upgrade continues if this
command is interrupted.")]
pub struct UpgradeArgs {
    /// A .deb package or tarball for each architecture in the cluster [default: those of the channel]
    #[arg(value_name = "PACKAGE")]
    packages: Vec<PathBuf>,
    /// Show the channel's release, and install nothing
    #[arg(long, conflicts_with_all = ["packages", "status", "cancel"])]
    check: bool,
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
    #[arg(long, requires = "status", conflicts_with_all = ["packages", "cancel", "check"])]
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
        let is_signature = path.extension().is_some_and(|suffix| suffix == "sig" || suffix == "asc");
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
        true if args.status => (args.wait, client.get(Url::new(PATH)).await?),
        true => {
            let release: ChannelRelease = client.post(Url::new(CHANNEL_PATH), &()).await?;
            if args.check {
                output::report(global, &release, output::line);
                return Ok(OK);
            }
            if !release.is_newer {
                let status: ClusterUpgrade = client.get(Url::new(PATH)).await?;
                output::report(global, status, |_| output::line(&release));
                return Ok(OK);
            }
            let packages = download(global, &client, args, release.version).await?;
            (!args.no_wait, start(&client, args, packages).await?)
        }
        false => {
            let packages = upload(global, &client, args, &files).await?;
            (!args.no_wait, start(&client, args, packages).await?)
        }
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
            return Err(
                untrusted(format!("{name} is not signed: there is no .sig or .asc file beside it")).into()
            );
        };
        let failed = |error| Failure::io(format_args!("cannot read {}", file.display()), &error);
        if !(1..=MAX_SIGNATURE_BYTES as u64).contains(&file.metadata().map_err(failed)?.len()) {
            return Err(untrusted(format!(
                "{} is not a detached signature of at most 2 KiB",
                file.display()
            ))
            .into());
        }
        Ok(Self { path, size: metadata.len(), label, signature: std::fs::read(file).map_err(failed)? })
    }

    async fn upload(&self, global: &Global, client: &Client) -> Result<UpgradePackage, Failure> {
        let file = tokio::fs::File::open(self.path).await;
        let file =
            file.map_err(|error| Failure::io(format_args!("cannot read {}", self.path.display()), &error))?;
        let bar = progress::bytes(&format!("Uploading {}", self.label.architecture), self.size, global.json);
        let sent = bar.clone();
        let chunks = ReaderStream::with_capacity(file, CHUNK_BYTES)
            .inspect_ok(move |chunk| sent.inc(chunk.len() as u64));
        let url = Url::new(PACKAGES_PATH).with("signature", &hex::encode(&self.signature));
        let response = client.send(request(Method::PUT, url, streamed(chunks))?).await;
        bar.finish_and_clear();
        read(response?).await
    }
}

/// Fails before a transfer if the upgrade could not start after it.
async fn check(
    client: &Client,
    args: &UpgradeArgs,
    architectures: Option<Vec<String>>,
) -> Result<(), Failure> {
    let check = UpgradeCheck { architectures, allow_downtime: args.allow_downtime };
    let request = json_request(Method::POST, Url::new(CHECK_PATH), &check)?;
    client.send(request).await.map(drop)
}

async fn download(
    global: &Global,
    client: &Client,
    args: &UpgradeArgs,
    version: String,
) -> Result<Vec<UpgradePackage>, Failure> {
    check(client, args, None).await?;
    let spinner = progress::spinner(&format!("Downloading Stead {version}"), global.json);
    let request = DownloadRelease { version };
    let release = client.post::<DownloadedRelease>(Url::new(DOWNLOAD_PATH), &request).await;
    spinner.finish_and_clear();
    Ok(release?.packages)
}

async fn upload(
    global: &Global,
    client: &Client,
    args: &UpgradeArgs,
    files: &[PackageFile<'_>],
) -> Result<Vec<UpgradePackage>, Failure> {
    let mut architectures = Vec::new();
    for PackageFile { label, .. } in files {
        if architectures.contains(&label.architecture) || label.version != files[0].label.version {
            return Err(invalid_package("give one package for each architecture, all of one version").into());
        }
        architectures.push(label.architecture.clone());
    }
    check(client, args, Some(architectures)).await?;
    let mut packages = Vec::new();
    for file in files {
        packages.push(file.upload(global, client).await?);
    }
    Ok(packages)
}

async fn start(
    client: &Client,
    args: &UpgradeArgs,
    packages: Vec<UpgradePackage>,
) -> Result<ClusterUpgrade, Failure> {
    let request = StartUpgrade {
        packages: packages.into_iter().map(|package| package.sha256).collect(),
        soak_secs: args.soak,
        timeout_secs: args.health_timeout,
        allow_downtime: args.allow_downtime,
    };
    client.post(Url::new(PATH), &request).await
}

/// Polls until the upgrade ends. It reconnects each time, because the node restarts too.
async fn follow(global: &Global, mut status: ClusterUpgrade) -> Result<ClusterUpgrade, Failure> {
    let (mut last_response, mut shown) = (Instant::now(), None);
    while let Some(rollout) = status.upgrade.as_ref().filter(|rollout| rollout.state == Phase::Running) {
        if let Some(waiting) = &status.waiting
            && !global.json
            && shown.replace(waiting.clone()).as_ref() != Some(waiting)
        {
            output::notice(format_args!("[{}/{}] {waiting}", rollout.upgraded.len(), status.nodes.len()));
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
    output::line(status.upgrade.as_ref().map_or("No upgrade has been started.".into(), summary));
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
    output::table(&["Node", "Release", "Architecture", "State", "Problem"], "No nodes.", rows);
}

/// The release of each member that reports one, by node id: its version, and its commit if known.
pub async fn releases(client: &Client) -> Result<BTreeMap<String, String>, Failure> {
    let status: ClusterUpgrade = client.get(Url::new(PATH)).await?;

    let releases = status.nodes.into_iter().filter_map(|node| {
        let build = node.build?;
        let commit = build.commit.map(|commit| format!("+{commit:.8}")).unwrap_or_default();
        Some((node.id, build.version + &commit))
    });
    Ok(releases.collect())
}
