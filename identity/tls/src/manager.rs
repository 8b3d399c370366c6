//! Keeps the listeners' certificates current. A source that fails keeps its previous certificate.
//!
//! Loading is local and never waits for the cluster. A separate worker writes to the replicated state.

use crate::authority::{self, Requirements};
use crate::constraints::Constraints;
use crate::health::{CERTIFICATE, Problems, Step};
use crate::names::Names;
use crate::settings::Settings;
use crate::store::{CA, NEXT_CA, Record, Snapshot, Store};
use crate::transport;
use parking_lot::Mutex;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use stead_module::{Failure, Host};
use stead_net::tls::{Certificate, CertificateError, ServerTls, read_pem};
use stead_runtime::{blocking, scaled};
use tokio::time::{sleep, timeout};

/// The id of the certificate from the cluster CA.
pub(crate) const NODE: &str = "node";
/// Poll interval for files, addresses and the replicated state.
pub(crate) const POLL: Duration = Duration::from_secs(2);
/// How long the first start with TLS waits for the cluster CA.
const FIRST_START_TIMEOUT: Duration = Duration::from_secs(30);
const FIRST_START_RETRY: Duration = Duration::from_millis(200);

pub(crate) struct Manager {
    pub host: Host,
    pub store: Store,
    pub tls: ServerTls,
    /// Separate from `tls`, because the console accepts every name in that.
    pub with_apps: ServerTls,
    pub problems: Problems,
    /// The record id of this node's certificate files.
    files_id: String,
    /// Serializes reloads, so that an older snapshot cannot replace a newer one.
    reloading: Mutex<()>,
    sources: Mutex<Sources>,
    served: Mutex<Vec<(String, Certificate)>>,
}

#[derive(Default)]
struct Sources {
    snapshot: Snapshot,
    /// Whether a quorum read has succeeded. Until then, the cache may be newer than the views.
    synced: bool,
    cached: bool,
    shared: BTreeMap<String, Certificate>,
    files: Option<Files>,
    /// Those of the CA in `snapshot`.
    constraints: Option<Constraints>,
    /// Those of its prepared replacement.
    next_constraints: Option<Constraints>,
    /// Whether this node has a name that one of them does not permit.
    needs_wider_ca: bool,
    /// The node's certificates from the cluster CA. The first is the default.
    node: Vec<Certificate>,
    apps: Vec<Certificate>,
}

/// The last valid contents of the operator's files.
#[derive(Clone)]
struct Files {
    chain: String,
    key: String,
    certificate: Certificate,
}

impl Manager {
    pub async fn start(host: Host, store: Store) -> Result<Arc<Self>, Failure> {
        let manager = Arc::new(Self {
            files_id: format!("files-{}", host.context().node.short()),
            host,
            store,
            tls: ServerTls::default(),
            with_apps: ServerTls::default(),
            problems: Problems::default(),
            reloading: Mutex::default(),
            sources: Mutex::default(),
            served: Mutex::default(),
        });
        if !manager.store.has_certificates() {
            // There is no previous certificate to keep.
            manager
                .load_files()
                .map_err(|failure| failure.next("correct the certificate files and start the node again"))?;
        }
        manager.problems.report(Step::Load, manager.adopt(manager.store.read_cache()));
        manager.reload().await;
        let first_certificate = async {
            while manager.ca().is_none() && !manager.problems.report(Step::Share, manager.share().await) {
                sleep(FIRST_START_RETRY).await;
            }
        };
        // After a timeout, handshakes fail and the health check is critical until the workers succeed.
        let _ = timeout(FIRST_START_TIMEOUT, first_certificate).await;
        let (loader, publisher) = (manager.clone(), manager.clone());
        manager.host.spawn("tls reload", async move {
            loop {
                sleep(scaled(POLL)).await;
                loader.reload().await;
            }
        });
        manager.host.spawn("tls share", async move {
            loop {
                publisher.problems.report(Step::Share, publisher.share().await);
                sleep(scaled(POLL)).await;
            }
        });
        Ok(manager)
    }

    /// Cluster time, in Unix seconds.
    pub fn now(&self) -> i64 {
        self.host.context().clock.now_micros() / 1_000_000
    }

    /// The PEM certificates that clients should trust: the cluster CA, and its replacement if one is prepared.
    pub fn ca(&self) -> Option<String> {
        self.sources.lock().snapshot.trusted()
    }

    /// The PEM certificate of the prepared replacement.
    pub fn next_ca(&self) -> Option<String> {
        Some(self.sources.lock().snapshot.records.get(NEXT_CA)?.chain.clone())
    }

    /// Whether the cluster CA can vouch for any name.
    pub fn is_ca_unconstrained(&self) -> bool {
        let sources = self.sources.lock();
        sources.snapshot.records.contains_key(CA) && sources.constraints.is_none()
    }

    /// The names in this node's certificates from the cluster CA that the prepared replacement does not permit.
    pub fn names_outside_next_ca(&self) -> Vec<String> {
        let sources = self.sources.lock();
        let Some(constraints) = &sources.next_constraints else {
            return Vec::new();
        };

        let names = sources.node.iter().chain(&sources.apps).flat_map(Certificate::names);
        names.filter(|name| !constraints.permits(name)).cloned().collect()
    }

    /// The certificates that clients can receive, with their ids, in order of preference.
    pub fn served(&self) -> Vec<(String, Certificate)> {
        self.served.lock().clone()
    }

    /// A shared certificate and its record.
    pub fn shared(&self, id: &str) -> Option<(Certificate, Record)> {
        let sources = self.sources.lock();
        sources.shared.get(id).cloned().zip(sources.snapshot.records.get(id).cloned())
    }

    /// Reads all sources and updates the listeners.
    pub async fn reload(self: &Arc<Self>) {
        let this = self.clone();
        blocking(move || {
            let _guard = this.reloading.lock();
            this.problems
                .report(Step::Load, this.store.read_local().and_then(|snapshot| this.adopt(snapshot)));
            this.problems.report(Step::Cache, this.write_cache());
            this.problems.report(Step::Files, this.load_files());
            this.problems.report(Step::Issue, this.issue(false));
            this.install();
        })
        .await;
    }

    fn adopt(&self, snapshot: Snapshot) -> Result<(), Failure> {
        let mut sources = self.sources.lock();
        if snapshot == sources.snapshot || (!sources.synced && snapshot.revision < sources.snapshot.revision)
        {
            return Ok(());
        }
        let parsed = snapshot.certificates().map(|(id, record)| {
            let certificate = Certificate::from_pem(&record.chain, &self.store.unseal(record)?);
            Ok((id.clone(), certificate.map_err(|error| unusable(id, error))?))
        });
        sources.shared = parsed.collect::<Result<_, Failure>>()?;
        if snapshot.trusted() != sources.snapshot.trusted() {
            let constraints_of = |id: &str| {
                let constraints = snapshot.records.get(id).map(|ca| Constraints::of(&ca.chain));
                constraints.transpose().map(Option::flatten)
            };
            sources.constraints = constraints_of(CA)?;
            sources.next_constraints = constraints_of(NEXT_CA)?;
            sources.node.clear();
        }
        (sources.snapshot, sources.cached) = (snapshot, false);
        Ok(())
    }

    fn write_cache(&self) -> Result<(), Failure> {
        let mut sources = self.sources.lock();
        if !sources.cached {
            self.store.write_cache(&sources.snapshot)?;
            sources.cached = true;
        }
        Ok(())
    }

    fn load_files(&self) -> Result<(), Failure> {
        let settings = self.host.settings::<Settings>()?;
        let Some((cert_file, key_file)) = settings.cert_file.zip(settings.key_file) else {
            return Ok(());
        };
        let load = || {
            let (chain, key) = (read_pem(&cert_file)?, read_pem(&key_file)?);
            let files = &mut self.sources.lock().files;
            if !files.as_ref().is_some_and(|files| files.chain == chain && files.key == key) {
                let certificate = Certificate::from_pem(&chain, &key)?;
                certificate.check_validity(self.now())?;
                *files = Some(Files { chain, key, certificate });
            }
            Ok(())
        };
        load().map_err(|error| unusable(cert_file.display(), error))
    }

    /// Issues this node's certificates if their names or dates require it, or if forced.
    pub fn issue(&self, force: bool) -> Result<(), Failure> {
        let names = Names::current(&self.host)?;
        let mut sources = self.sources.lock();
        let Some((ca, trusted)) = sources.snapshot.records.get(CA).zip(sources.snapshot.trusted()) else {
            return Ok(());
        };
        let constraints = sources.constraints.as_ref();
        let ensure = |names: &Vec<String>| {
            let required = Requirements::for_names(&self.host, names);
            match sources.node.iter().find(|own| !force && required.are_met_by(own)) {
                Some(current) => Ok(current.clone()),
                None => self.sign(&required, ca, &trusted),
            }
        };
        let issued: Result<_, Failure> = names.certificates(constraints).iter().map(ensure).collect();
        let is_too_narrow = |own: &Constraints| !names.required.iter().all(|name| own.permits(name));
        let needs_wider_ca = sources.constraints.iter().chain(&sources.next_constraints).any(is_too_narrow);

        sources.needs_wider_ca = needs_wider_ca;
        sources.node = issued?;
        Ok(())
    }

    /// Issues a certificate from the cluster CA, if the cluster has one that permits the names.
    pub fn issue_for(&self, required: &Requirements) -> Result<Option<Certificate>, Failure> {
        let ca = {
            let sources = self.sources.lock();
            let permits = |own: &Constraints| required.names.iter().all(|name| own.permits(name));
            let is_permitted = sources.constraints.as_ref().is_none_or(permits);
            sources.snapshot.records.get(CA).filter(|_| is_permitted).cloned().zip(sources.snapshot.trusted())
        };
        ca.map(|(ca, trusted)| self.sign(required, &ca, &trusted)).transpose()
    }

    /// The certificate records all `trusted` CAs, so that mirror edges learn of a replacement in time.
    fn sign(&self, required: &Requirements, ca: &Record, trusted: &str) -> Result<Certificate, Failure> {
        Ok(required.issue(&ca.chain, &self.store.unseal(ca)?)?.with_private_ca(trusted))
    }

    pub fn set_app_certificates(&self, certificates: Vec<Certificate>) {
        self.sources.lock().apps = certificates;
        self.install();
    }

    /// Prefers this node's files, then valid shared certificates from newest to oldest, then the cluster CA's.
    fn install(&self) {
        let (sources, now) = (self.sources.lock(), self.now());
        let is_own = |id: &str| id == self.files_id && self.host.is_set("tls.cert_file");
        let mut candidates = sources.shared.clone();
        candidates
            .extend(sources.files.iter().map(|files| (self.files_id.clone(), files.certificate.clone())));
        let mut candidates = Vec::from_iter(candidates);
        candidates.sort_by_key(|(id, certificate)| {
            (!is_own(id), certificate.check_validity(now).is_err(), Reverse(certificate.not_before()))
        });
        let mut served = Vec::<(String, Certificate)>::new();
        for (id, certificate) in candidates {
            let superseded = |name: &String| served.iter().any(|(_, preferred)| preferred.covers(name));
            if !certificate.names().iter().all(superseded) {
                served.push((id, certificate));
            }
        }
        // The default comes last, because the others are for clients that send their name.
        for (index, certificate) in sources.node.iter().enumerate().rev() {
            let id = match index {
                0 => NODE.to_owned(),
                _ => format!("{NODE}-{}", index + 1),
            };
            served.push((id, certificate.clone()));
        }

        // Clients that connect by IP address send no server name, so the default must cover this node's address.
        let is_own_address = |name: &String| {
            name.parse::<IpAddr>().is_ok() && sources.node.first().is_some_and(|node| node.covers(name))
        };
        if let Some((_, default)) = served
            .iter()
            .find(|(id, certificate)| is_own(id) || certificate.names().iter().any(is_own_address))
        {
            self.tls.set(default.clone());
            self.with_apps.set(default.clone());
        }
        let by_name = Vec::from_iter(served.iter().map(|(_, certificate)| certificate.clone()));
        self.with_apps.set_by_name([&by_name[..], &sources.apps].concat());
        self.tls.set_by_name(by_name);
        let mut previous = self.served.lock();
        for (id, certificate) in served.iter().filter(|entry| !previous.contains(entry)) {
            tracing::info!(id, serial = certificate.serial(), names = ?certificate.names(), "TLS certificate loaded");
        }
        *previous = served;
    }

    /// A new CA with a new key, for private names and this node's.
    pub fn create_ca(&self) -> Result<Record, Failure> {
        let id = format!("{:08x}", self.host.context().rng.below(1 << 32));
        let constraints = Constraints::private().extended(&Names::current(&self.host)?.required);

        let (certificate, key) = authority::create(&id, Some(&constraints))?;
        Ok(self.store.seal(certificate, &key, None))
    }

    /// A copy of a CA that also permits this node's names, or `None` if it permits them already.
    fn extend_ca(&self, ca: &Record) -> Result<Option<Record>, Failure> {
        // The CA of an earlier release has no constraints, so it permits every name.
        let Some(current) = Constraints::of(&ca.chain)? else {
            return Ok(None);
        };
        let wanted = current.clone().extended(&Names::current(&self.host)?.required);
        if wanted == current {
            return Ok(None);
        }

        let key = self.store.unseal(ca)?;
        Ok(Some(self.store.seal(authority::extend(&ca.chain, &key, &wanted)?, &key, None)))
    }

    /// Creates the CA, or extends its constraints and those of its replacement to this node's names.
    async fn update_ca(&self, snapshot: &Snapshot) -> Result<(), Failure> {
        let is_requested = transport::is_requested(&self.host)?;
        let mut change = self.store.change(&self.store.node, Some(snapshot.revision));

        if !snapshot.records.contains_key(CA) {
            if !is_requested && !self.host.cluster().peer_ids().is_empty() {
                change = change.set_optional(true)?;
            }
            return change.put(CA, self.create_ca()?)?.commit().await;
        }

        let ends_optional = snapshot.is_optional && is_requested;
        if ends_optional {
            change = change.set_optional(false)?;
        }

        let mut is_extended = false;
        for (id, ca) in [CA, NEXT_CA].into_iter().filter_map(|id| snapshot.records.get_key_value(id)) {
            if let Some(record) = self.extend_ca(ca)? {
                change = change.put(id, record)?;
                is_extended = true;
            }
        }

        if ends_optional || is_extended {
            change.commit().await?;
        }
        if is_extended {
            tracing::warn!(
                "extended the cluster CA; to use this node's new names, install its certificate again"
            );
        }

        Ok(())
    }

    /// Updates the CA if necessary, and stores this node's files if they changed.
    async fn share(self: &Arc<Self>) -> Result<(), Failure> {
        let (synced, needs_wider_ca, changed) = {
            let sources = self.sources.lock();
            let stored = sources.shared.get(&self.files_id);
            (
                sources.synced,
                sources.needs_wider_ca,
                sources.files.clone().filter(|files| stored != Some(&files.certificate)),
            )
        };
        let has_work = changed.is_some() || needs_wider_ca || self.ca().is_none();
        if synced && !has_work {
            return Ok(());
        }
        let snapshot = match self.store.read().await {
            Ok(snapshot) => snapshot,
            Err(failure) if has_work => return Err(failure),
            // The cluster's own health check reports a missing quorum.
            Err(_) => return Ok(()),
        };
        self.update_ca(&snapshot).await?;
        if let Some(files) = changed {
            // Only the certificates are stored in the clear: the same file may also contain the key.
            let record = self.store.seal(files.certificate.chain_pem(), &files.key, None);
            if snapshot.records.get(&self.files_id).is_none_or(|stored| stored.chain != record.chain) {
                self.store.put(&self.files_id, record, None).await?;
            }
        }
        self.sources.lock().synced = true;
        self.reload().await;
        Ok(())
    }
}

pub(crate) fn unusable(source: impl std::fmt::Display, error: CertificateError) -> Failure {
    Failure::new(CERTIFICATE, format!("cannot use certificate {source}: {error}"))
}
