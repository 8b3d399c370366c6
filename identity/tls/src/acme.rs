//! Orders the cluster's ACME certificate when it is missing or due.
//!
//! The online node with the lowest id among those that can order does so. The leader might not have the DNS hook.

use crate::challenges::{AllNodes, RPC_TIMEOUT};
use crate::health::{RENEWAL, RETRY, Step};
use crate::manager::{Manager, POLL, unusable};
use crate::settings::{AcmeSettings, Method, canonical_names};
use crate::store::{ACCOUNT, ACME};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Instant;
use stead_acme::{AcmeError, Directory, DnsHook, Issued};
use stead_module::addresses::ClusterSettings;
use stead_module::roles::{Election, Fit, Role};
use stead_module::settings::Watch;
use stead_module::{Failure, Host};
use stead_net::tls::Certificate;
use stead_runtime::scaled;
use tokio::sync::Mutex;

const ROLE: &str = "certificate renewal";

stead_module::requests! {
    TlsOrderStatus -> OrderStatus;
}

#[derive(Serialize, Deserialize)]
struct OrderStatus {
    can_order: bool,
    ordering: bool,
}

/// Consecutive failed orders.
struct Backoff {
    failures: u32,
    retry_at: Instant,
    /// The certificate to replace. The retries end if another node replaces it.
    current: Option<Certificate>,
}

pub(crate) struct Renewer {
    manager: Arc<Manager>,
    election: Election,
    /// Locked for the duration of an order.
    backoff: Mutex<Option<Backoff>>,
}

impl Renewer {
    pub fn start(manager: Arc<Manager>) -> Result<Arc<Self>, Failure> {
        let host = manager.host.clone();
        let renewer = Arc::new(Self { manager, election: Election::new(ROLE), backoff: Mutex::default() });
        host.handle(&renewer, |this, TlsOrderStatus| {
            std::future::ready(Ok(OrderStatus {
                can_order: AcmeSettings::resolve(&this.manager.host)
                    .is_ok_and(|settings| settings.can_order()),
                ordering: this.backoff.try_lock().is_err(),
            }))
        });

        let offered = host.clone();
        host.offer_roles(move || Vec::from_iter(role(&offered)));

        let (registry, renewals) =
            (host.registry().clone(), renewer.clone().run(host.watch_settings()?, host.watch_settings()?));
        host.spawn("acme", async move {
            registry.promoted().await;
            renewals.await;
        });
        Ok(renewer)
    }

    async fn run(self: Arc<Self>, mut acme: Watch<AcmeSettings>, mut cluster: Watch<ClusterSettings>) {
        loop {
            let settings = match AcmeSettings::resolve(&self.manager.host) {
                Ok(settings) => settings,
                Err(failure) => {
                    // Default settings would end the renewals until the next change.
                    tracing::warn!(error = failure.message, "cannot read the ACME settings; retrying");
                    tokio::time::sleep(scaled(POLL)).await;
                    continue;
                }
            };
            let changed = async {
                tokio::select! {
                    _ = acme.changed() => {}
                    _ = cluster.changed(), if settings.cluster_name => {}
                }
            };
            tokio::select! {
                () = changed => {
                    *self.backoff.lock().await = None;
                    self.manager.problems.report(Step::Renew, Ok(()));
                }
                () = tokio::time::sleep(scaled(POLL)), if !settings.domains.is_empty() => self.tick(&settings).await,
            }
        }
    }

    async fn tick(&self, settings: &AcmeSettings) {
        let Manager { host, problems, store, .. } = &*self.manager;
        let current = self.current();
        let retry_at = {
            let mut backoff = self.backoff.lock().await;
            backoff.take_if(|backoff| backoff.current != current);
            backoff.as_ref().map(|backoff| backoff.retry_at)
        };
        match retry_at {
            Some(at) if host.context().clock.instant() < at => return,
            None if !self.is_due(settings) => {
                problems.report(Step::Renew, Ok(()));
                return;
            }
            _ => {}
        }
        let peers = self.peers().await;
        let candidates = peers.iter().filter(|(_, status)| status.can_order);
        let Some(elected) = self.election.elect(candidates.map(|(node, _)| node)) else {
            problems.report(Step::Renew, Err(failed("DNS-01 requires acme.dns_hook on an online node")));
            return;
        };
        let responsible = *elected == host.context().node || retry_at.is_some();
        // Without a quorum the result could not be stored, and would only count against rate limits.
        if responsible && !peers.iter().any(|(_, status)| status.ordering) && store.read().await.is_ok() {
            self.manager.reload().await;
            if self.current() == current {
                // The health check reports the error.
                let _ = self.attempt(settings).await;
            }
        }
    }

    async fn peers(&self) -> Vec<(stead_event::NodeId, OrderStatus)> {
        let responses = self.manager.host.request_all(&TlsOrderStatus, RPC_TIMEOUT).await;
        responses.into_iter().filter_map(|(node, status)| Some((node, status.ok()?))).collect()
    }

    fn current(&self) -> Option<Certificate> {
        Some(self.manager.shared(ACME)?.0)
    }

    fn is_due(&self, settings: &AcmeSettings) -> bool {
        self.manager.shared(ACME).is_none_or(|(certificate, record)| {
            certificate.renewal_due(self.manager.now())
                || record.directory.as_ref() != Some(&settings.directory)
                || canonical_names(certificate.names()) != canonical_names(&settings.domains)
        })
    }

    /// Orders from this node now, if ACME is configured.
    pub async fn renew_now(self: Arc<Self>) -> Result<(), Failure> {
        let host = self.manager.host.clone();
        let settings = AcmeSettings::resolve(&host)?;
        if settings.domains.is_empty() {
            return Ok(());
        }
        if !settings.can_order() {
            return Err(
                failed("this node has no acme.dns_hook").next("run the command on a node that has the hook")
            );
        }
        if self.peers().await.iter().any(|(_, status)| status.ordering) {
            return Err(
                failed("an ACME order is already in progress").next("wait, then run `stead tls status`")
            );
        }
        // A separate task removes the challenges even if the client disconnects.
        let (sender, result) = tokio::sync::oneshot::channel();
        host.spawn("acme order", async move { _ = sender.send(self.attempt(&settings).await) });
        result.await.map_err(|_| failed("the node is stopping"))?
    }

    async fn attempt(&self, settings: &AcmeSettings) -> Result<(), Failure> {
        let mut backoff = self.backoff.lock().await;
        let result = self.replace(settings).await;
        let failures = backoff.as_ref().map_or(0, |backoff| backoff.failures) + 1;
        *backoff = result.is_err().then(|| Backoff {
            failures,
            retry_at: self.manager.host.context().clock.instant()
                + scaled(stead_acme::RETRY.delay(failures, &self.manager.host.context().rng)),
            current: self.current(),
        });
        self.manager.problems.report(Step::Renew, result.clone());
        result
    }

    async fn replace(&self, settings: &AcmeSettings) -> Result<(), Failure> {
        let store = &self.manager.store;
        let Issued { chain, key } = self.order(settings).await?;
        Certificate::from_pem(&chain, &key)
            .and_then(|certificate| certificate.check_validity(self.manager.now()))
            .map_err(|error| unusable("from the ACME server", error))?;
        store.put(ACME, store.seal(chain, &key, Some(settings.directory.clone())), None).await?;
        self.manager.reload().await;
        // Counting this as a failure applies the backoff, so that a wrong clock cannot cause a loop of orders.
        match self.is_due(settings) {
            true => {
                Err(failed("the new certificate is already due for renewal; check the clock and its names"))
            }
            false => Ok(()),
        }
    }

    /// Orders with the stored account, or with a new one if this server knows none.
    async fn order(&self, settings: &AcmeSettings) -> Result<Issued, Failure> {
        let Manager { host, store, .. } = &*self.manager;
        let names = &canonical_names(&settings.domains);
        let directory = &Directory {
            url: settings.directory.clone(),
            ca: settings.ca_file.clone(),
            email: settings.email.clone(),
        };
        tracing::info!(?names, directory = directory.url, "ordering a certificate");
        let order = |account: String| async move {
            match (settings.challenge, &settings.dns_hook) {
                (Method::Dns, Some(hook)) => {
                    directory.order(&account, names, &DnsHook(hook.clone()), host.tasks()).await
                }
                _ => directory.order(&account, names, &AllNodes(host.clone()), host.tasks()).await,
            }
        };
        let stored = store.read().await?.records.remove(ACCOUNT);
        if let Some(account) = stored.filter(|account| account.directory.as_ref() == Some(&directory.url)) {
            match order(store.unseal(&account)?).await {
                Err(AcmeError::UnknownAccount) => {}
                result => return result.map_err(failed),
            }
        }
        let account = directory.register(host.tasks()).await.map_err(failed)?;
        store.put(ACCOUNT, store.seal(String::new(), &account, Some(directory.url.clone())), None).await?;
        order(account).await.map_err(failed)
    }
}

/// `None` unless ACME is in use. The renewal loop logs unreadable settings.
fn role(host: &Host) -> Option<Role> {
    let settings = AcmeSettings::resolve(host).ok().filter(|settings| !settings.domains.is_empty())?;
    Some(match settings.can_order() {
        true => Role::new(ROLE),
        false => Role::new(ROLE).limit(Fit::Unable, "it has no acme.dns_hook"),
    })
}

fn failed(reason: impl ToString) -> Failure {
    Failure::new(RENEWAL, reason.to_string()).next(RETRY)
}
