//! Sync requests from operators and upstreams. They are events, so an offline edge receives them later.

use crate::public::{Response, no_quorum, text};
use crate::service::{Mirror, internal_caller};
use crate::state::{DeletionConfirmed, PushToken, Snapshot, SyncKind, SyncRequested, sync_subject};
use crate::{errors, wire};
use http::header::{AUTHORIZATION, WWW_AUTHENTICATE};
use http::{HeaderMap, HeaderValue, StatusCode};
use sha2::{Digest, Sha256};
use std::time::Duration;
use stead_auth::Caller;
use stead_module::api::ApiError;
use stead_module::{Failure, codes};

/// Pushes within this time become one event, which bounds the growth of the log.
pub const PUSH_WINDOW: Duration = Duration::from_secs(5);

fn hash(token: &str) -> String {
    hex::encode(Sha256::digest(token))
}

/// The assigned pairs of node and project that a request selects.
fn select(snapshot: &Snapshot, request: &wire::Sync) -> Result<Vec<(String, String)>, ApiError> {
    let mut copies = Vec::new();
    for (node, projects) in &snapshot.hosted {
        copies.extend(projects.keys().map(|project| (node.clone(), project.clone())));
    }
    if let Some(wanted) = &request.project {
        errors::require_name("project", wanted, snapshot.fleet.projects.keys())?;
        copies.retain(|(_, project)| project == wanted);
    }
    if let Some(wanted) = &request.node {
        errors::require_name("node", wanted, snapshot.hosted.keys())?;
        copies.retain(|(node, _)| node == wanted);
    }
    match copies.is_empty() {
        true => Err(errors::not_found("nothing to sync: no selected node is assigned a selected project")),
        false => Ok(copies),
    }
}

impl Mirror {
    pub async fn request_sync(
        &self,
        caller: &Caller,
        request: wire::Sync,
    ) -> Result<wire::SyncRequested, ApiError> {
        let copies = select(&*self.applied().await?, &request)?;
        let mut transaction = self.host.state().transaction(caller);
        if request.confirm_deletion {
            let view = self.view();
            let pending = copies.iter().filter_map(|(node, project)| {
                let id = view.project(node, project)?.pending_deletion.clone()?.id;
                Some((format!("deletion/{project}/{node}"), DeletionConfirmed { id }))
            });
            let pending: Vec<_> = pending.collect();
            if pending.is_empty() {
                return Err(ApiError::invalid("no deletion is waiting for confirmation")
                    .next("sync without --confirm-deletion first, to see what would be deleted"));
            }
            for (subject, event) in pending {
                transaction.append(&subject, &event).map_err(Failure::from)?;
            }
        }
        let kind = match (request.checksum, request.full) {
            (true, _) => SyncKind::Checksum,
            (false, true) => SyncKind::Full,
            (false, false) => SyncKind::Normal,
        };
        let subject = sync_subject(kind, request.project.as_deref(), request.node.as_deref());
        transaction.append(&subject, &SyncRequested {}).map_err(Failure::from)?;
        let request = self.commit(transaction).await?;
        Ok(wire::SyncRequested { request, copies })
    }

    pub async fn create_push_token(&self, caller: &Caller, project: &str) -> Result<wire::Token, ApiError> {
        let token = hex::encode(self.host.context().rng.bytes::<24>());
        self.set_push_token(caller, project, Some(&token)).await?;
        let base = self.public_url().unwrap_or_else(|| self.endpoint());
        let url = format!("{base}/trigger/{project}");
        Ok(wire::Token { token, url })
    }

    pub async fn set_push_token(
        &self,
        caller: &Caller,
        project: &str,
        token: Option<&str>,
    ) -> Result<(), ApiError> {
        errors::require_name("project", project, self.applied().await?.fleet.projects.keys())?;
        let sha256 = token.map(hash);
        self.append(caller, &format!("push/{project}"), None, PushToken { sha256 }).await?;
        Ok(())
    }

    /// Handles `POST /trigger/PROJECT`.
    pub async fn push(&self, project: &str, headers: &HeaderMap) -> Response {
        let Some(snapshot) = self.current().await else {
            return no_quorum();
        };
        let token = headers.get(AUTHORIZATION).and_then(|value| value.to_str().ok()?.split_once(' '));
        let valid = token.is_some_and(|(scheme, token)| {
            scheme.eq_ignore_ascii_case("bearer") && snapshot.push_token(project) == Some(&hash(token.trim()))
        });
        if !valid || !snapshot.fleet.projects.contains_key(project) {
            let message = "send this project's push token as `Authorization: Bearer TOKEN`";
            let mut response = text(StatusCode::UNAUTHORIZED, message);
            response.headers_mut().insert(WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
            return response;
        }
        let subject = sync_subject(SyncKind::Normal, Some(project), None);
        let revision = snapshot.sync_request(&subject);
        tokio::time::sleep(stead_runtime::scaled(PUSH_WINDOW)).await;
        let caller = internal_caller("mirror-push");
        match self.append(&caller, &subject, Some(revision), SyncRequested {}).await {
            Err(error) if !error.is(codes::PRECONDITION) => no_quorum(),
            // A conflicting request was stored after this one arrived, and so covers it.
            _ => text(StatusCode::ACCEPTED, "sync requested"),
        }
    }
}
