//! Lists and approves join requests.

use super::{JoinSecrets, Membership};
use crate::code::plain;
use crate::error::ClusterError;
use crate::join::PendingJoin;
use crate::mesh::{MeshError, Reply, Request};

use futures::future::BoxFuture;
use std::time::Duration;
use stead_event::NodeId;
use tokio::time::Instant;

const LIST_TIMEOUT: Duration = Duration::from_secs(15);
/// Timeout of an approval, which includes a membership change.
const ADMIT: Duration = Duration::from_secs(50);
/// How long an approved node counts as a newcomer. A client starts to follow its progress at once.
const NEWCOMER_TTL: Duration = Duration::from_secs(20);

impl Membership {
    pub(crate) fn set_join_secrets(&self, shared: JoinSecrets) {
        let _ = self.shared.set(shared);
    }

    pub(crate) fn pending_joins(&self) -> BoxFuture<'_, Vec<PendingJoin>> {
        Box::pin(async move {
            let mut all = self.joins.waiting();
            for (node, reply) in self.consensus.request_all(&Request::Waiting, LIST_TIMEOUT).await {
                match reply {
                    Ok(Reply::Waiting(waiting)) => all.extend(waiting),
                    Ok(_) | Err(_) => tracing::debug!(%node, "cannot list a peer's join requests"),
                }
            }
            let of = |(node, label, code)| PendingJoin { node, label, code };
            all.into_iter().map(of).collect()
        })
    }

    pub(crate) async fn approve(&self, code: &str) -> Result<NodeId, ClusterError> {
        let members = self.consensus.others();
        let node = self.approve_anywhere(code).await?;

        // The approval may repeat that of an existing member.
        if !members.contains(&node) {
            let mut newcomers = self.newcomers.lock();
            newcomers.retain(|_, approved| approved.elapsed() < NEWCOMER_TTL);
            newcomers.insert(node.clone(), Instant::now());
        }
        Ok(node)
    }

    /// Whether an approval on this node has just made `node` a member.
    pub(super) fn is_newcomer(&self, node: &NodeId) -> bool {
        self.newcomers.lock().get(node).is_some_and(|approved| approved.elapsed() < NEWCOMER_TTL)
    }

    /// Approves the join request on the member that holds it.
    fn approve_anywhere<'a>(&'a self, code: &'a str) -> BoxFuture<'a, Result<NodeId, ClusterError>> {
        Box::pin(async move {
            if let Some(node) = self.handle_approve(code).await? {
                return Ok(node);
            }
            let mut silent = None;
            for (_, reply) in self.consensus.request_all(&Request::Approve(code.to_owned()), ADMIT).await {
                match reply {
                    Ok(Reply::Approved(Some(node))) => return Ok(node),
                    Err(MeshError::Refused { why, .. }) => return Err(ClusterError::answered(why)),
                    Err(error @ MeshError::Lost { .. }) => silent = Some(error),
                    _ => {}
                }
            }
            let code = plain(code);
            Err(match silent {
                Some(error) => ClusterError::Mesh(format!(
                    "{error}; a join request with code {code} may still be approved there; check `stead node list`"
                )),
                None => ClusterError::Refused(format!("no pending join request has the code {code}")),
            })
        })
    }

    /// Approves the join request if this member holds it.
    pub(crate) async fn handle_approve(&self, code: &str) -> Result<Option<NodeId>, ClusterError> {
        let Some((node, message)) = self.joins.find(code)? else {
            return Ok(None);
        };
        match self.admit_node(&node, &message).await {
            Ok(grant) => {
                tracing::info!(%node, name = self.consensus.display_name(&node), "node was admitted");
                self.joins.decide(&node, Reply::Grant(grant));
                Ok(Some(node))
            }
            // The request stays pending, so that the operator can retry.
            Err(error) => Err(error),
        }
    }
}
