//! Enrolment, revocation and the cluster's side of the edge protocol.

use crate::public::{Response, no_quorum, respond, text};
use crate::service::{Mirror, internal_caller};
use crate::state::{Edge, KeyCreated, SIGNING_KEY, Snapshot};
use crate::{errors, wire};
use http::StatusCode;
use stead_auth::Caller;
use stead_mirror_edge::protocol::{
    Contact, MAX_WAIT, OUTDATED_EDGE, PublicKey, Reply, Request, SecretKey, Token, Update, Verifier,
};
use stead_mirror_fleet::{Assignment, Verdicts};
use stead_module::api::ApiError;
use stead_module::state::{Position, StateError};
use stead_module::{Failure, codes};
use stead_net::tls::ServerTls;

const DAY_SECS: u64 = 86_400;
const DEFAULT_TOKEN_SECS: u64 = 30 * DAY_SECS;
const MAX_TOKEN_SECS: u64 = 365 * DAY_SECS;
/// Binds the sealed key to its purpose.
const SEAL_LABEL: &str = "mirror/signing-key";
/// Limits how often the turns of a waiting edge are computed.
const TURN_DELAY: std::time::Duration = std::time::Duration::from_millis(100);
/// The number of siblings that an edge tries if the upstream is unreachable.
const MAX_FALLBACKS: usize = 3;
const REMOVED: &str = "the node is not in the fleet file";

/// What a key and a token prove about the node that their sender claims to be.
#[derive(Debug, PartialEq)]
enum Credential {
    Key,
    Token,
    Revoked,
    Invalid(&'static str),
}

impl Edge {
    fn check(&self, key: PublicKey, token: PublicKey, now_secs: u64) -> Credential {
        if self.revoked.contains(&key) {
            Credential::Revoked
        } else if self.key == Some(key) {
            Credential::Key
        } else if self.token != Some(token) {
            Credential::Invalid("the token was already used, was replaced, or belongs to another node")
        } else if now_secs >= self.token_expires {
            Credential::Invalid("the token has expired")
        } else {
            Credential::Token
        }
    }

    /// Revokes the current key and token.
    fn replace_key(mut self, key: Option<PublicKey>) -> Self {
        self.revoked.extend(self.key);
        Self { key, revoked: self.revoked, ..Self::default() }
    }
}

impl Mirror {
    /// Returns `None` until the first token has created the signing key.
    fn verifier(&self) -> Result<Option<&Verifier>, Failure> {
        if let (None, Some(sealed)) = (self.verifier.get(), &self.snapshot().sealed_key) {
            let context = self.host.context();
            let json = context.secrets.unseal(SEAL_LABEL, sealed).map_err(StateError::invalid)?;
            let key = serde_json::from_str(&json).map_err(StateError::invalid)?;
            self.verifier.get_or_init(|| Verifier::new(key, context.rng.clone()));
        }
        Ok(self.verifier.get())
    }

    /// The public half of the signing key, which is created on first use.
    async fn cluster_key(&self, caller: &Caller) -> Result<PublicKey, Failure> {
        loop {
            if let Some(verifier) = self.verifier()? {
                return Ok(verifier.public_key());
            }
            let context = self.host.context();
            let json =
                serde_json::to_string(&SecretKey::generate(&context.rng)).map_err(StateError::invalid)?;
            let sealed = context.secrets.seal(SEAL_LABEL, &json, &context.rng);
            match self.append(caller, SIGNING_KEY, Some(0), KeyCreated { sealed }).await {
                Err(error) if !error.is(codes::PRECONDITION) => return Err(error),
                // A concurrent request may have created the key instead.
                _ => {}
            }
        }
    }

    fn contact(&self, snapshot: &Snapshot) -> Contact {
        let tls = self.host.registry().service::<ServerTls>();
        let members = self.member_urls.lock();
        let urls = snapshot.fleet.site.url.iter().chain(members.values());
        Contact {
            urls: urls.map(|url| url.trim_end_matches('/').into()).collect(),
            ca: tls.and_then(|tls| Some(tls.certificate()?.private_ca()?.into())),
        }
    }

    async fn set_edge(
        &self,
        caller: &Caller,
        node: &str,
        revision: Position,
        edge: Edge,
    ) -> Result<(), Failure> {
        self.append(caller, &format!("edge/{node}"), Some(revision), edge).await.map(drop)
    }

    pub async fn create_token(
        &self,
        caller: &Caller,
        node: &str,
        ttl_secs: Option<u64>,
    ) -> Result<wire::Token, ApiError> {
        let ttl_secs = ttl_secs.unwrap_or(DEFAULT_TOKEN_SECS);
        if !(1..=MAX_TOKEN_SECS).contains(&ttl_secs) {
            return Err(ApiError::invalid("a token's lifetime must be between 1 second and 365 days"));
        }
        let snapshot = self.applied().await?;
        errors::require_name("node", node, snapshot.fleet.nodes.keys())?;
        self.discover_members().await;
        let contact = self.contact(&snapshot);
        let url = contact.urls.first().cloned().ok_or_else(|| {
            ApiError::invalid(
                "the URL for edges is unknown, because the mirror endpoint listens on all addresses",
            )
            .next("set `url` under [fleet] in the fleet file, or mirror.url on each member")
        })?;
        let token = Token::generate(node, self.cluster_key(caller).await?, contact, &self.host.context().rng);
        let (revision, mut edge) = snapshot.edge(node);
        (edge.token, edge.token_expires) = (Some(token.id()), self.now_secs() + ttl_secs);
        self.set_edge(caller, node, revision, edge).await?;
        Ok(wire::Token { token: token.encode(), url })
    }

    /// Also works for a node that was removed from the fleet file.
    pub async fn revoke(&self, caller: &Caller, node: &str) -> Result<(), ApiError> {
        match self.applied().await?.edge(node) {
            (0, _) => Err(errors::not_found(format!("no edge named {node:?} has a key or a token"))),
            (revision, edge) => Ok(self.set_edge(caller, node, revision, edge.replace_key(None)).await?),
        }
    }

    /// Handles an edge's long poll.
    pub async fn poll(&self, body: &[u8]) -> Response {
        let verifier = match self.verifier() {
            Ok(Some(verifier)) => verifier,
            Ok(None) => {
                return text(StatusCode::SERVICE_UNAVAILABLE, "this cluster has issued no enrolment token");
            }
            Err(error) => return text(StatusCode::INTERNAL_SERVER_ERROR, error.message),
        };
        let mut request = match verifier.open(body) {
            Ok(request) => request,
            Err(error) => return text(StatusCode::BAD_REQUEST, error),
        };
        self.reply(verifier, &mut request).await.unwrap_or_else(no_quorum)
    }

    /// Returns `None` without a quorum, so that the edge tries another member. Its report is still recorded.
    async fn reply(&self, verifier: &Verifier, request: &mut Request) -> Option<Response> {
        let signed = |request: &Request, reply: Reply| {
            respond(StatusCode::OK, "application/json", verifier.reply(request, reply))
        };
        if let Err(reply) = self.authenticate(request).await?.and_then(|()| verifier.check_sequence(request))
        {
            return Some(signed(request, reply));
        }

        let is_listed = self.snapshot().fleet.nodes.contains_key(&request.node);
        if let Some(report) = request.report.take().filter(|_| is_listed) {
            let claims = std::mem::take(&mut request.claims);
            self.record_claims(&request.node, claims.clone());
            // The details free the upstream slot. By then, the next edge must be able to fill from this one.
            self.confirm_manifests(&request.node).await;
            let report = self.record(&request.node, report);
            let details = self.record_details(&request.node, request.details.clone());
            self.share(&request.node, report, details, claims);
        }

        // This is no `Reply::Refused`, for which the edge would advise a new token.
        let assignment = self.current().await?.assignment(&request.node);
        if assignment.is_some_and(|assignment| request.must_refuse(&assignment)) {
            return Some(text(StatusCode::FORBIDDEN, OUTDATED_EDGE));
        }

        let mut snapshots = self.subscribe();
        let mut stop = self.host.tasks().shutdown_signal();
        let mut reports = self.reported.subscribe();
        let deadline = tokio::time::Instant::now() + MAX_WAIT;
        let is_waiting = request.details.values().any(|copy| copy.waiting.is_some());
        let mut reply = self.update(request);
        while matches!(reply, Reply::Unchanged) && tokio::time::Instant::now() < deadline {
            tokio::select! {
                _ = tokio::time::timeout_at(deadline, snapshots.changed()) => {}
                // The report of another edge may free a slot.
                _ = reports.changed(), if is_waiting => tokio::time::sleep(TURN_DELAY).await,
                () = stop.wait() => break,
            }
            reply = self.update(request);
        }
        Some(signed(request, reply))
    }

    /// Accepts the node's key, or enrols a new one. Only the former works without a quorum.
    async fn authenticate(&self, request: &Request) -> Option<Result<(), Reply>> {
        let node = &request.node;
        let check = |snapshot: &Snapshot| match snapshot.edge(node).1.check(
            request.key,
            request.token,
            self.now_secs(),
        ) {
            Credential::Token if !snapshot.fleet.nodes.contains_key(node) => Credential::Invalid(REMOVED),
            credential => credential,
        };
        if check(&self.snapshot()) == Credential::Key {
            return Some(Ok(()));
        }
        let snapshot = self.current().await?;
        Some(match check(&snapshot) {
            Credential::Key => Ok(()),
            Credential::Revoked => Err(Reply::Revoked),
            Credential::Invalid(reason) => Err(Reply::Refused(reason.into())),
            Credential::Token => {
                let (caller, (revision, edge)) = (internal_caller("mirror-edge"), snapshot.edge(node));
                if let Err(error) =
                    self.set_edge(&caller, node, revision, edge.replace_key(Some(request.key))).await
                {
                    tracing::warn!(node, error = error.message, "cannot enrol mirror edge");
                    return None;
                }
                tracing::info!(node, "mirror edge enrolled");
                Ok(())
            }
        })
    }

    fn update(&self, request: &Request) -> Reply {
        let view = self.view();
        if view.snapshot.edge(&request.node).1.key != Some(request.key) {
            return Reply::Revoked;
        }

        // A removed edge keeps its key and continues to poll, so it resumes service when it is added again.
        let is_listed = view.snapshot.fleet.nodes.contains_key(&request.node);
        let assignment = view.snapshot.assignment(&request.node).filter(|_| is_listed);
        let mut assignment = assignment.unwrap_or_else(|| Assignment::removed(&request.node));

        let turns = self.turns(&view, &request.node);
        let mut verdicts = Verdicts::new();
        for (name, project) in &mut assignment.projects {
            let verdict = verdicts.entry(name.clone()).or_default();
            if turns.get(name).is_some_and(|turn| turn.sibling.is_none()) {
                verdict.witnesses = view.witnesses(&request.node, name, &project.siblings);
            }

            project.siblings.retain(|sibling| {
                view.supplied(&sibling.name, name).is_some()
                    && view.snapshot.options.may_supply(&sibling.name, name)
                    && view.in_rotation(&sibling.name, name)
            });
            project.siblings.truncate(MAX_FALLBACKS);

            let granted = turns.get(name).and_then(|turn| turn.sibling.as_ref());
            verdict.repair = view.repair(&request.node, name);
            for sibling in project.siblings.iter().chain(granted) {
                if let Some(manifest) = view.supplied(&sibling.name, name) {
                    verdict.siblings.insert(sibling.name.clone(), manifest.clone());
                }
            }
        }

        let options = view.snapshot.options.for_node(&request.node);
        let update = Update::new(assignment, self.contact(&view.snapshot), options, turns, verdicts);
        match request.revision.as_ref() == Some(&update.revision) {
            true => Reply::Unchanged,
            false => Reply::Update(Box::new(update)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_enrols_one_key_before_it_expires() {
        let rng = stead_runtime::Rng::system();
        let [token, old, new, other] = [(); 4].map(|()| SecretKey::generate(&rng).public());
        let invalid = |credential| matches!(credential, Credential::Invalid(_));
        let edge = Edge { key: Some(old), token: Some(token), token_expires: 100, revoked: Vec::new() };
        assert_eq!(edge.check(new, token, 99), Credential::Token);
        assert!(invalid(edge.check(new, token, 100)) && invalid(edge.check(new, other, 0)));

        let edge = edge.replace_key(Some(new));
        assert_eq!(edge.check(new, token, 200), Credential::Key);
        assert_eq!(edge.check(old, token, 0), Credential::Revoked);
        assert!(invalid(edge.check(other, token, 0)));
    }
}
