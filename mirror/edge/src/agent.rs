//! The edge agent: enrols, polls for assignments, and applies and saves them.
//!
//! Only a signed revocation or assignment stops an edge from serving. After any failure it continues with its last assignment.

use crate::Site;
use crate::certificates::{CertificateFiles, Certificates};
use crate::client::{Client, Response};
use crate::errors::{NOT_ENROLLED, REVOKED, failure};
use crate::listeners::{DRAIN, Listeners};
use crate::protocol::{Identity, Poll, Reply, Token, Update};
use crate::store::Store;
use crate::upgrade::Upgrader;
use serde::{Deserialize, Serialize};
use std::convert::Infallible;
use std::fs::File;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use stead_module::Failure;
use stead_net::Runtime;
use stead_runtime::{Rng, TaskKind};
use tokio::time::sleep;

const STATE_FILE: &str = "edge.json";
/// The key for the latest token. It is saved before its first use, so an interrupted enrolment can be repeated.
const ENROLMENT_FILE: &str = "enrolment.json";
/// Limits the rate of reports while many syncs start and end.
const REPORT_DELAY: Duration = Duration::from_millis(250);

/// The local configuration of an edge. Everything else comes from the fleet file.
#[derive(Default)]
pub struct EdgeOptions {
    /// The data directory.
    pub dir: PathBuf,
    /// The text of an enrolment token. A token that this edge has already used is ignored.
    pub token: Option<String>,
    /// The address to listen on, instead of all.
    pub bind: Option<IpAddr>,
    /// A certificate to use instead of ACME.
    pub certificate: Option<CertificateFiles>,
    /// Armored OpenPGP keys, one of which must sign each [upgrade](crate::upgrade).
    pub upgrade_keys: Option<String>,
}

#[derive(Serialize, Deserialize)]
struct State {
    identity: Identity,
    /// The last signed update or revocation.
    response: String,
}

/// A mirror node outside the cluster.
pub struct Edge {
    site: Site,
    listeners: Listeners,
    upgrader: Arc<Upgrader>,
    token: Option<Token>,
    revision: Option<String>,
    /// State that is in effect, but not yet on disk.
    unsaved: Option<State>,
    _lock: File,
}

impl Edge {
    /// Validates the options and locks the data directory.
    pub fn open(options: EdgeOptions, runtime: Runtime) -> Result<Self, Failure> {
        let token = options.token.as_deref().map(Token::decode).transpose();
        let token = token.map_err(|error| failure(NOT_ENROLLED, error))?;
        let (certificates, dir) = (Certificates::new(options.certificate)?, options.dir);
        if token.is_none() && matches!(dir.join(STATE_FILE).try_exists(), Ok(false)) {
            return Err(failure(NOT_ENROLLED, format!("{} has no enrolled edge", dir.display())));
        }
        let _lock = Store(dir.clone()).lock()?;
        let site = Site::open(&dir, runtime)
            .map_err(|error| Failure::io(format_args!("cannot open {}", dir.display()), &error))?;
        Ok(Self {
            listeners: Listeners::new(site.clone(), options.bind, certificates),
            upgrader: Arc::new(Upgrader::new(site.clone(), options.bind, options.upgrade_keys)),
            site,
            token,
            revision: None,
            unsaved: None,
            _lock,
        })
    }

    /// Runs until `stop` completes or the edge is revoked or upgraded, and then shuts down the runtime's tasks.
    pub async fn run(mut self, stop: impl Future<Output = ()>) -> Result<(), Failure> {
        let upgrader = self.upgrader.clone();
        let result = tokio::select! {
            () = stop => Ok(()),
            () = upgrader.run() => Ok(()),
            Err(failure) = self.follow_cluster() => Err(failure),
        };
        let tasks = &self.site.runtime.tasks;
        tasks.shutdown();
        tasks.drain(TaskKind::Listener, DRAIN).await;
        drop(self.listeners);
        tasks.drain(TaskKind::Background, DRAIN).await;
        result
    }

    async fn follow_cluster(&mut self) -> Result<Infallible, Failure> {
        let mut client = self.start().await?;
        let mut long_poll = false;
        loop {
            self.save().await;
            // Details that are older than the report only delay the turns of other edges.
            let details = self.site.details();
            let claims = self.site.supervisor.claims();
            let mut report = self.site.report().await;
            report.certificate = self.listeners.certificate();
            report.upgrade = self.upgrader.report();
            let poll = Poll {
                // Without a revision, the member responds at once.
                revision: self.revision.clone().filter(|_| long_poll),
                report: Some(report),
                details,
                claims: Some(claims),
                ..Poll::default()
            };
            let changed = async {
                sleep(REPORT_DELAY).await;
                tokio::select! {
                    () = self.site.changed() => {}
                    () = self.upgrader.changed.notified() => {}
                }
            };
            let result = tokio::select! {
                result = client.poll(poll) => result,
                () = changed, if long_poll => {
                    // The next poll runs to completion, so frequent changes cannot hide an update or a timeout.
                    long_poll = false;
                    continue;
                }
            };
            long_poll = result.is_ok();
            match result {
                Ok(response) => self.handle(&mut client, response).await?,
                Err(error) => client.fail_over(&error).await,
            }
        }
    }

    /// Applies the saved assignment, and then enrols if the token is new.
    async fn start(&mut self) -> Result<Client, Failure> {
        let mut client = Err(failure(NOT_ENROLLED, "the edge has no token"));
        let store = self.site.store.clone();
        if let Some(State { identity, response }) = store.load(STATE_FILE)? {
            self.token.take_if(|token| token.id() == identity.token_id());
            client = match identity.open(response.as_bytes(), None) {
                Ok(Reply::Update(update)) => {
                    let mut client = Client::new(identity, self.site.clone());
                    self.apply(&mut client, *update).await;
                    Ok(client)
                }
                Ok(Reply::Revoked) => Err(revoked(&identity)),
                _ => Err(store.damaged(STATE_FILE)),
            };
        }
        let Some(token) = self.token.take() else {
            return client;
        };
        match self.enrol(&token).await {
            Err(failure) if client.is_ok() => {
                tracing::warn!("{}; keeping the current key", failure.message);
                client
            }
            result => result,
        }
    }

    async fn enrol(&mut self, token: &Token) -> Result<Client, Failure> {
        let saved: Option<Identity> = self.site.store.load(ENROLMENT_FILE)?;
        let saved = saved.filter(|identity| identity.token_id() == token.id());
        let identity = saved.unwrap_or_else(|| Identity::generate(token, &Rng::system()));
        self.site.store.save(ENROLMENT_FILE, &identity).await?;
        let mut client = Client::new(identity, self.site.clone());
        let response = loop {
            match client.poll(Poll::default()).await {
                Ok(response) => break response,
                Err(error) => client.fail_over(&error).await,
            }
        };
        match &response.reply {
            Reply::Refused(reason) => {
                return Err(failure(NOT_ENROLLED, format!("the cluster refused the token: {reason}")));
            }
            Reply::Revoked => return Err(revoked(&client.identity)),
            _ => tracing::info!(node = token.node, key = %client.identity.public_key(), "enrolled"),
        }
        self.revision = None;
        self.handle(&mut client, response).await?;
        Ok(client)
    }

    async fn handle(&mut self, client: &mut Client, response: Response) -> Result<(), Failure> {
        let state = State { identity: client.identity.clone(), response: response.signed };
        if let Reply::Update(update) = &response.reply {
            self.upgrader.observe(&client.identity, update);
        }
        match response.reply {
            Reply::Update(update) if self.revision.as_ref() != Some(&update.revision) => {
                self.unsaved = Some(state);
                self.save().await;
                self.apply(client, *update).await;
            }
            Reply::Revoked => {
                self.unsaved = Some(state);
                self.save().await;
                return Err(revoked(&client.identity));
            }
            // The cluster may have been restored from a backup that predates this edge.
            Reply::Refused(reason) => {
                let error = format!("refused: {reason}; {}", NOT_ENROLLED.next);
                client.fail_over(&error).await;
            }
            Reply::Update(_) | Reply::Unchanged => self.site.supervisor.confirm_turns(),
            Reply::Retry(_) => {}
        }
        Ok(())
    }

    async fn apply(&mut self, client: &mut Client, update: Update) {
        let assignment = &update.assignment;
        tracing::debug!(
            node = assignment.name,
            projects = assignment.projects.len(),
            "applying an assignment"
        );
        if assignment.is_removed() {
            tracing::warn!(
                node = assignment.name,
                "the node is not in the fleet file; serving nothing and keeping its files until it is added back"
            );
        }

        client.set_contact(&update.contact);
        self.site.configure(&update.options);
        self.site.supervisor.set_turns(update.turns, update.verdicts);
        self.site.apply(assignment).await;
        self.listeners.apply(assignment);
        self.revision = Some(update.revision);
    }

    /// A failure is only reported: on a full disk, the new assignment may be what frees space.
    async fn save(&mut self) {
        let Some(state) = &self.unsaved else { return };
        let result = self.site.store.save(STATE_FILE, state).await;
        self.unsaved.take_if(|_| result.is_ok());
        self.site.set_error("state", result.err().map(|failure| failure.message));
    }
}

fn revoked(identity: &Identity) -> Failure {
    failure(REVOKED, format!("the cluster revoked the key of edge {}", identity.node))
}
