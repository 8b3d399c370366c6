//! Lists and approves join requests.

use super::{JoinSecrets, Membership};
use crate::code::plain;
use crate::error::ClusterError;
use crate::join::PendingJoin;
use crate::mesh::{MeshError, Reply, Request};

use futures::future::BoxFuture;
use std::time::Duration;
use stead_event::NodeId;

const LIST_TIMEOUT: Duration = Duration::from_secs(15);
/// Timeout of an approval, which includes a membership change.
const ADMIT: Duration = Duration::from_secs(50);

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

    pub(crate) fn approve<'a>(&'a self, code: &'a str) -> BoxFuture<'a, Result<NodeId, ClusterError>> {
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
                tracing::info!(%node, name = self.consensus.display_name(&node), "node joined");
                self.joins.decide(&node, Reply::Grant(grant));
                Ok(Some(node))
            }
            // The request stays pending, so that the operator can retry.
            Err(error) => Err(error),
        }
    }
}
