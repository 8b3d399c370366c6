//! Requests for which a missing response must not pass for an empty one.

use crate::Host;
use crate::registry::NO_HANDLER;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::time::Duration;
use stead_event::NodeId;

/// Why a member has no response.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum MemberError {
    /// The cluster considers the member offline.
    Offline,
    /// The member runs an older release, or does not run the module.
    Unsupported,
    /// The member is online, but timed out or returned an error.
    Failed(String),
}

impl std::fmt::Display for MemberError {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str(match self {
            Self::Offline => "the node is offline",
            Self::Unsupported => NO_HANDLER,
            Self::Failed(error) => error,
        })
    }
}

impl std::error::Error for MemberError {}

impl Host {
    /// Like [`Self::broadcast`], but with a result for every member that stores data and is awake.
    pub async fn request_members<R: DeserializeOwned>(
        &self,
        request: &(impl Serialize + Sync),
        timeout: Duration,
    ) -> Vec<(NodeId, Result<R, MemberError>)> {
        let mut members = self.cluster().nodes().await;
        members.retain(|member| !member.witness && (!member.asleep || member.up == Some(true)));
        let mut requests = Vec::new();
        for member in members {
            requests.push(async move {
                let response = match member.up {
                    Some(false) if member.node != self.context().node => Err(MemberError::Offline),
                    _ => self.request_member(&member.node, request, timeout).await,
                };
                (member.node, response)
            });
        }
        futures::future::join_all(requests).await
    }

    async fn request_member<R: DeserializeOwned>(
        &self,
        node: &NodeId,
        request: &(impl Serialize + Sync),
        timeout: Duration,
    ) -> Result<R, MemberError> {
        let invalid = |error: serde_json::Error| MemberError::Failed(error.to_string());
        let request = serde_json::to_vec(request).map_err(invalid)?;
        let response = if *node == self.context().node {
            self.registry().dispatch(&request).await
        } else {
            let response = self
                .cluster()
                .request_peer(node, self.address_request(request), timeout);
            response.await.map_err(|error| error.to_string())
        };
        match response {
            Ok(bytes) => serde_json::from_slice(&bytes).map_err(invalid),
            Err(error) if error.contains(NO_HANDLER) => Err(MemberError::Unsupported),
            Err(error) => {
                // The member may have gone offline during the request.
                let members = self.cluster().nodes().await;
                match members
                    .iter()
                    .any(|member| member.node == *node && member.up == Some(false))
                {
                    true => Err(MemberError::Offline),
                    false => Err(MemberError::Failed(error)),
                }
            }
        }
    }
}
