//! Accepts the connections of friends, and authenticates each request.

use super::{Address, MAX_MESSAGE_BYTES, Request, Response, token_hash};
use crate::kit::Destination;
use crate::service::{Backups, own_caller};
use crate::state::{Grant, Schedule, subject};
use serde_bytes::ByteArray;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use stead_cluster::{GuestHandler, GuestStream, Relay, Ticket};
use stead_module::roles::{Fit, Role};
use stead_module::stores::MESH_PORT_FILE;
use stead_module::{Failure, codes};
use stead_remote::timeout_for;
use tokio::time::{Instant, timeout};

/// The limits on a request before its token is checked.
const HEADER_BYTES: usize = 4096;
const HEADER_TIMEOUT: Duration = Duration::from_secs(10);
const MAINTENANCE_INTERVAL: Duration = Duration::from_secs(3600);
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

impl Backups {
    fn own_grants(&self) -> Vec<(String, Grant)> {
        let mut grants = self
            .grants()
            .inspect_err(|error| tracing::warn!(%error, "cannot list the grants of friends"))
            .unwrap_or_default();
        grants.retain(|(_, grant)| grant.node == self.host.context().node);
        grants
    }

    /// The hosting of each friend. It cannot move, so `stead cluster can-lose` lists it for its node.
    pub fn friend_roles(&self) -> Vec<Role> {
        let describe = |(name, grant): (String, Grant)| {
            let role = Role::new(format!("backups of friend {name}"));
            match grant.node == self.host.context().node {
                true => role.held(true),
                false => role.limit(Fit::Unable, "it does not have the friend's files"),
            }
        };

        // `own_grants` logs this error.
        let grants = self.grants().unwrap_or_default().into_iter();
        grants.filter(|(_, grant)| grant.expires.is_none()).map(describe).collect()
    }

    pub async fn friend_usage(&self, name: &str) -> Option<u64> {
        let (_, grant) = self.own_grants().into_iter().find(|(other, _)| other == name)?;
        self.hosting.maintain(grant, false).await.ok()
    }

    /// Serves and maintains the grants on this node. Without any, it opens no port.
    pub async fn host_friends(self: Arc<Self>) {
        let (mut maintained, mut local_problem) = (None::<Instant>, None);
        loop {
            let is_full = || !self.own_grants().is_empty() && self.hosting.check_space().is_err();
            if local_problem.is_some()
                || is_full()
                || maintained.is_none_or(|at| at.elapsed() > MAINTENANCE_INTERVAL)
            {
                (maintained, local_problem) = (Some(Instant::now()), self.maintain_grants().await);
            }
            *self.hosting.problem.lock() = self.lost_grant().await.or(local_problem.clone());
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }

    async fn maintain_grants(self: &Arc<Self>) -> Option<(String, String)> {
        let mut problem = None;
        for (_, grant) in self.own_grants() {
            let listening = self.listen().await.map(drop).map_err(|failure| failure.message);
            let maintained =
                self.hosting.maintain(grant, false).await.and_then(|_| self.hosting.check_space());
            problem = problem.or(listening.and(maintained.map_err(|error| error.to_string())).err());
        }
        let next = "check friends.directory and mesh.listen; if the files are permanently lost, run `stead friend invite --renew`";
        problem.map(|problem| (problem, next.to_owned()))
    }

    /// A friend whose node was removed, or belonged to the cluster that this one was restored from.
    async fn lost_grant(&self) -> Option<(String, String)> {
        let grants = self.grants().ok().filter(|grants| !grants.is_empty())?;
        let members = self.host.cluster().nodes().await;
        let (name, grant) =
            grants.into_iter().find(|(_, grant)| members.iter().all(|member| member.node != grant.node))?;
        Some((
            format!("the node that hosted {name} is no longer a member"),
            format!(
                "copy {} from its friends directory to this node's, if you can, and run `stead friend invite {name} --renew --quota SIZE`",
                grant.directory
            ),
        ))
    }

    /// Opens the mesh to friends, and keeps its port for later starts.
    pub(super) async fn listen(self: &Arc<Self>) -> Result<(Ticket, Option<Relay>), Failure> {
        let backups = Arc::downgrade(self);
        let handler: GuestHandler = Box::new(move |stream| {
            let backups = backups.upgrade();
            Box::pin(async move {
                let Some(backups) = backups else { return false };
                matches!(timeout(timeout_for(MAX_MESSAGE_BYTES), backups.serve(stream)).await, Ok(Ok(true)))
            })
        });
        let cluster = self.host.require::<stead_node::ClusterHandle>()?;
        let opened = cluster
            .serve_guests(handler)
            .await
            .map_err(|error| Failure::new(codes::CLUSTER, error.to_string()))?;
        let (path, port) =
            (self.host.data().join(MESH_PORT_FILE), cluster.mesh_port().unwrap_or(0).to_string());
        if std::fs::read_to_string(&path).ok().as_ref() != Some(&port) {
            let written = stead_module::files::write_private(self.host.mirror(), &path, port.as_bytes());
            written.map_err(|error| Failure::io(format_args!("cannot write {}", path.display()), &error))?;
        }
        Ok(opened)
    }

    /// Returns whether the token was valid.
    async fn serve(&self, mut stream: GuestStream) -> io::Result<bool> {
        let (token, request): (ByteArray<32>, Request) =
            timeout(HEADER_TIMEOUT, stream.read(HEADER_BYTES)).await??;
        let (hash, now) = (token_hash(&token), self.host.context().now());
        let is_valid =
            |grant: &Grant| grant.token_hash == hash && grant.expires.is_none_or(|expires| now < expires);
        let Some((name, grant)) = self.own_grants().into_iter().find(|(_, grant)| is_valid(grant)) else {
            let why = "the invitation has expired or was used, or the friendship was removed";
            stream.write(&Response::Refused(why.into())).await?;
            let _ = timeout(HEADER_TIMEOUT, stream.flush()).await;
            return Ok(false);
        };
        let response = match (request, grant.expires.is_some()) {
            (Request::Accept { token_hash, offer }, true) => {
                let accepted =
                    self.record_acceptance(&name, Grant { token_hash, expires: None, ..grant }, offer).await;
                accepted.map_or_else(|failure| Response::Refused(failure.message), |()| Response::Done)
            }
            (Request::Hello, _) => Response::Done,
            (_, true) => Response::Refused("the invitation has not been accepted".into()),
            (Request::Put { .. }, _) if self.host.cluster().is_removed() => Response::Refused(
                "its node was removed from its cluster; ask for a renewed invitation".into(),
            ),
            (request @ Request::Put { .. }, _) => {
                self.hosting.serve(grant, request, stream.read(MAX_MESSAGE_BYTES).await?).await
            }
            (request, _) => self.hosting.serve(grant, request, Default::default()).await,
        };
        stream.write(&response).await.map(|()| true)
    }

    async fn record_acceptance(
        &self,
        name: &str,
        grant: Grant,
        offer: Option<Address>,
    ) -> Result<(), Failure> {
        let (subject, tables) = (subject("friend", name), self.tables()?);
        let is_open =
            tables.get(&crate::state::GRANTS, name)?.is_some_and(|current| current.expires.is_some());
        if !is_open || grant.token_hash.len() != 64 {
            return Err(Failure::new(codes::INVALID, "the invitation was used"));
        }
        if offer.is_some() {
            self.check_new_target(name)?;
        }
        self.append(&own_caller(), &subject, Some(tables.revision(&subject)?), &grant).await?;
        tracing::info!(name, "a friend accepted the invitation");
        match offer {
            Some(address) => {
                self.add_target(&own_caller(), name, Destination::Friend(address), Schedule::default()).await
            }
            None => Ok(()),
        }
    }
}
