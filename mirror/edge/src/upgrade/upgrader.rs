//! The agent's part of an upgrade: download and verify the next release, and test the running one.

use super::TRIAL_VARIABLE;
use crate::client::Client;
use crate::protocol::{Identity, Update};
use crate::{HEALTH_PATH, PROBE_USER_AGENT, Site};
use parking_lot::Mutex;
use sha2::{Digest, Sha256};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::os::unix::fs::PermissionsExt;
use std::sync::Arc;
use std::time::Duration;
use stead_mirror_fleet::{Report, Upgrade, UpgradeReport, UpgradeState};
use stead_mirror_sync::verify_signature;
use stead_net::client::{Endpoint, HttpClient};
use stead_release::{Candidate, Releases, State};
use stead_runtime::blocking;
use tokio::io::AsyncWriteExt;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, timeout};

const DOWNLOAD_FILE: &str = "download";
const MAX_CHUNK_FAILURES: u32 = 20;
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
const CHECK_TIMEOUT: Duration = Duration::from_secs(10);

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;
type Latest = Option<Arc<(Identity, Update)>>;

/// Does nothing unless the launcher started this process.
pub(crate) struct Upgrader {
    site: Site,
    releases: Releases,
    bind: Option<IpAddr>,
    keys: Option<String>,
    /// The last update that this process received. A saved one may offer a rollout that has since halted.
    latest: watch::Sender<Latest>,
    report: Mutex<Option<UpgradeReport>>,
    /// Signals a new report.
    pub changed: Notify,
}

impl Upgrader {
    pub fn new(site: Site, bind: Option<IpAddr>, keys: Option<String>) -> Self {
        Self {
            releases: Releases::of(&site.store.0),
            site,
            bind,
            keys,
            latest: watch::Sender::default(),
            report: Mutex::default(),
            changed: Notify::new(),
        }
    }

    pub fn observe(&self, identity: &Identity, update: &Update) {
        self.latest.send_replace(Some(Arc::new((identity.clone(), update.clone()))));
    }

    pub fn report(&self) -> Option<UpgradeReport> {
        self.report.lock().clone()
    }

    fn set_report(&self, report: UpgradeReport) {
        *self.report.lock() = Some(report);
        self.changed.notify_one();
    }

    /// Returns when the agent should exit, so that the launcher can start a new release.
    pub async fn run(&self) {
        let Ok(trial) = std::env::var(TRIAL_VARIABLE) else {
            return std::future::pending().await;
        };
        let mut state = self.releases.load();
        if let Ok(candidate) = serde_json::from_str(&trial) {
            self.test(&mut state, candidate).await;
        }
        let mut updates = self.latest.subscribe();
        let offer = |latest: &Latest| latest.as_ref()?.1.assignment.upgrade.clone();
        loop {
            self.releases.remove_unused(&state);
            let _ = std::fs::remove_file(self.releases.path().join(DOWNLOAD_FILE));
            self.set_report(state.last.clone());
            let is_new = |latest: &Latest| offer(latest).is_some_and(|new| new.rollout != state.last.rollout);
            let latest = updates.wait_for(is_new).await.ok().and_then(|latest| latest.clone());
            let (Some(upgrade), Some((identity, update))) = (offer(&latest), latest.as_deref()) else {
                continue;
            };
            self.set_report(upgrade.progress(UpgradeState::Downloading));
            let mut client = Client::new(identity.clone(), self.site.clone());
            client.set_contact(&update.contact);
            let downloaded = tokio::select! {
                result = self.download(client, &upgrade) => result,
                _ = updates.wait_for(|latest| offer(latest).as_ref() != Some(&upgrade)) => continue,
            };
            let error = match downloaded {
                Ok(()) => {
                    let known_errors = errors(&self.site.report().await).len();
                    state.candidate = Some(Candidate::new(upgrade.clone(), known_errors));
                    match self.save(&state).await {
                        Ok(()) => return tracing::info!(sha256 = upgrade.sha256, "restarting to upgrade"),
                        Err(error) => error.to_string(),
                    }
                }
                Err(error) => error.to_string(),
            };
            tracing::warn!(error, "cannot upgrade");
            (state.candidate, state.last) = (None, upgrade.failed(format!("not installed: {error}")));
            let _ = self.save(&state).await;
        }
    }

    async fn download(&self, mut client: Client, upgrade: &Upgrade) -> Result {
        let path = self.releases.path().join(DOWNLOAD_FILE);
        let mut file = tokio::fs::File::create(&path).await?;
        let (mut hasher, mut offset, mut failures) = (Sha256::new(), 0, 0);
        while offset < upgrade.size {
            match client.get(&format!("{}/{}/{offset}", Upgrade::PATH, upgrade.sha256)).await {
                Ok(chunk) if chunk.is_empty() => break,
                Ok(chunk) => {
                    hasher.update(&chunk);
                    file.write_all(&chunk).await?;
                    (offset, failures) = (offset + chunk.len() as u64, 0);
                }
                Err(error) if failures == MAX_CHUNK_FAILURES => return Err(error),
                Err(error) => {
                    failures += 1;
                    client.fail_over(&error.to_string()).await;
                }
            }
        }
        file.flush().await?;
        if hex::encode(hasher.finalize()) != upgrade.sha256 {
            return Err("the download does not match the signed digest".into());
        }
        if let Some(keys) = self.keys.clone() {
            let signature = hex::decode(upgrade.signature.as_ref().ok_or("this edge requires --signature")?)?;
            let (path, scratch) = (path.clone(), self.releases.path().to_owned());
            blocking(move || verify_signature(&keys, &path, &signature, &scratch)).await?;
        }
        file.set_permissions(PermissionsExt::from_mode(0o700)).await?;
        file.sync_all().await?;
        Ok(std::fs::rename(path, self.releases.executable(upgrade))?)
    }

    /// Installs the running release once it has stayed healthy. The launcher enforces the deadline.
    async fn test(&self, state: &mut State, candidate: Candidate) {
        let (upgrade, known_errors) = (candidate.upgrade, candidate.known_errors);
        self.set_report(upgrade.progress(UpgradeState::Testing));
        let mut healthy_since = None;
        loop {
            sleep(CHECK_INTERVAL).await;
            if let Err(error) = self.check_health(known_errors).await {
                tracing::warn!(%error, "the new release is not healthy yet");
                healthy_since = None;
            } else if healthy_since.get_or_insert_with(Instant::now).elapsed().as_secs() >= upgrade.soak_secs
            {
                break;
            }
        }
        state.accept(upgrade);
        while self.save(state).await.is_err() {
            sleep(CHECK_INTERVAL).await;
        }
    }

    async fn check_health(&self, known_errors: usize) -> Result {
        let latest = self.latest.borrow().clone().ok_or("the cluster has not responded")?;
        let (node, report) = (&latest.1.assignment.node, self.site.report().await);
        let errors = errors(&report);
        if errors.len() > known_errors {
            return Err(errors.join("; ").into());
        }
        let ip = self.bind.or(node.hostname.parse().ok().filter(IpAddr::is_loopback));
        let address = SocketAddr::new(ip.unwrap_or(Ipv4Addr::LOCALHOST.into()), node.http_port);
        let client: HttpClient =
            HttpClient::new(Endpoint::tcp(&address.to_string()), self.site.runtime.tasks.clone());
        let published = report.projects.iter().filter(|(_, project)| project.revision.is_some());
        let paths: Vec<_> =
            published.map(|(name, _)| format!("/{name}/")).chain([HEALTH_PATH.into()]).collect();
        for path in paths {
            let request = http::Request::head(&path).header(http::header::USER_AGENT, PROBE_USER_AGENT);
            let status =
                timeout(CHECK_TIMEOUT, client.send(request.body(Default::default())?)).await??.status();
            if !status.is_success() {
                return Err(format!("{path}: HTTP status {status}").into());
            }
        }
        Ok(())
    }

    async fn save(&self, state: &State) -> std::io::Result<()> {
        let (releases, state) = (self.releases.clone(), state.clone());
        let result = blocking(move || releases.save(&state)).await;
        result.inspect_err(|error| tracing::warn!("{error}"))
    }
}

fn errors(report: &Report) -> Vec<String> {
    let syncs = report.projects.values().filter_map(|project| Some(&project.error.as_ref()?.message));
    report.errors.iter().chain(syncs).cloned().collect()
}
