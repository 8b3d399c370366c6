//! Obtains certificates from an ACME server (RFC 8555). The caller stores the account and the certificates, and
//! orders again when [`Certificate::renewal_due`](stead_net::tls::Certificate::renewal_due).

mod solver;
mod transport;

pub use solver::{Challenge, ChallengeKind, DnsHook, HttpTokens, Solver};

use instant_acme::{
    Account, AccountBuilder, AuthorizationStatus, ChallengeType, Identifier, NewAccount, NewOrder, Order,
    OrderStatus, RetryPolicy,
};
use std::path::PathBuf;
use std::time::Duration;
use stead_net::client::TcpEndpoint;
use stead_runtime::Backoff;
use stead_runtime::Tasks;
use transport::Transport;

/// The directory URL of Let's Encrypt.
pub const LETS_ENCRYPT: &str = "https://acme-v02.api.letsencrypt.org/directory";

const POLL: RetryPolicy = RetryPolicy::new().timeout(Duration::from_secs(180));

/// The reason that an order failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum AcmeError {
    /// The stored account is unusable. Register a new one.
    #[error("the ACME server does not recognize the account")]
    UnknownAccount,
    /// The server is unreachable or refused a request.
    #[error("ACME request failed: {0}")]
    Request(String),
    /// A challenge could not be published, or failed validation.
    #[error("ACME challenge failed: {0}")]
    Challenge(String),
}

impl From<instant_acme::Error> for AcmeError {
    fn from(error: instant_acme::Error) -> Self {
        const UNKNOWN: Option<&str> = Some("urn:ietf:params:acme:error:accountDoesNotExist");
        match error {
            instant_acme::Error::Api(problem) if problem.r#type.as_deref() == UNKNOWN => Self::UnknownAccount,
            error => Self::Request(error.to_string()),
        }
    }
}

/// A new certificate.
pub struct Issued {
    /// The PEM chain, server certificate first.
    pub chain: String,
    /// The PEM private key, generated for this order.
    pub key: String,
}

/// An ACME server.
#[derive(Clone, Debug)]
pub struct Directory {
    /// The `https://` URL of its directory.
    pub url: String,
    /// A PEM file of CAs that replace the system's for connections to it.
    pub ca: Option<PathBuf>,
    /// The contact address for a new account.
    pub email: Option<String>,
}

impl Directory {
    /// Creates an account and accepts the server's terms of service. The result contains the account's private key.
    pub async fn register(&self, tasks: &Tasks) -> Result<String, AcmeError> {
        // `instant-acme` panics on a malformed URL.
        TcpEndpoint::from_url(&self.url)
            .map_err(|error| AcmeError::Request(format!("invalid directory URL: {error}")))?;
        let contact = self.email.as_ref().map(|email| format!("mailto:{email}"));
        let contact = contact.as_deref();
        let account = NewAccount {
            contact: contact.as_slice(),
            terms_of_service_agreed: true,
            only_return_existing: false,
        };
        let (_, credentials) = self.client(tasks).create(&account, self.url.clone(), None).await?;
        Ok(serde_json::to_string(&credentials).map_err(instant_acme::Error::from)?)
    }

    /// Orders one certificate for all `names`, with an account from this directory's [`Self::register`].
    pub async fn order(
        &self,
        account: &str,
        names: &[String],
        solver: &impl Solver,
        tasks: &Tasks,
    ) -> Result<Issued, AcmeError> {
        let credentials = serde_json::from_str(account).map_err(|_| AcmeError::UnknownAccount)?;
        let account = self.client(tasks).from_credentials(credentials).await?;
        let identifier =
            |name: &String| name.parse().map_or_else(|_| Identifier::Dns(name.clone()), Identifier::Ip);
        let identifiers: Vec<_> = names.iter().map(identifier).collect();
        let mut order = account.new_order(&NewOrder::new(&identifiers)).await?;
        let challenges = pending_challenges(&mut order, solver.kind()).await?;
        let validated = match solver.present(&challenges).await {
            Ok(()) => validate(&mut order, solver.kind()).await,
            Err(reason) => Err(AcmeError::Challenge(reason)),
        };
        solver.cleanup(&challenges).await;
        validated?;
        let key = order.finalize().await?;
        Ok(Issued { chain: order.poll_certificate(&POLL).await?, key })
    }

    fn client(&self, tasks: &Tasks) -> AccountBuilder {
        Account::builder_with_http(Box::new(Transport { ca: self.ca.clone(), tasks: tasks.clone() }))
    }
}

/// The delay after consecutive failed orders: 1, 4, 16 and 64 minutes, then about 4 hours.
pub const RETRY: Backoff = Backoff::new(Duration::from_mins(1), Duration::from_mins(256)).factor(4);

fn challenge_type(kind: ChallengeKind) -> ChallengeType {
    match kind {
        ChallengeKind::Http01 => ChallengeType::Http01,
        ChallengeKind::Dns01 => ChallengeType::Dns01,
    }
}

async fn pending_challenges(order: &mut Order, kind: ChallengeKind) -> Result<Vec<Challenge>, AcmeError> {
    let (mut challenges, mut authorizations) = (Vec::new(), order.authorizations());
    while let Some(mut authorization) = authorizations.next().await.transpose()? {
        if authorization.status != AuthorizationStatus::Pending {
            continue;
        }
        let name = authorization.identifier().to_string();
        let challenge = authorization.challenge(challenge_type(kind)).ok_or_else(|| {
            AcmeError::Challenge(format!(
                "the server does not offer {kind:?} for {name}; wildcards require DNS-01"
            ))
        })?;
        let proof = challenge.key_authorization();
        challenges.push(match kind {
            ChallengeKind::Http01 => Challenge {
                location: format!("/.well-known/acme-challenge/{}", challenge.token),
                value: proof.as_str().to_owned(),
            },
            ChallengeKind::Dns01 => Challenge {
                location: format!("_acme-challenge.{}.", name.trim_start_matches("*.")),
                value: proof.dns_value(),
            },
        });
    }
    Ok(challenges)
}

/// Asks the server to check the published challenges, and waits for the result.
async fn validate(order: &mut Order, kind: ChallengeKind) -> Result<(), AcmeError> {
    let mut authorizations = order.authorizations();
    while let Some(mut authorization) = authorizations.next().await.transpose()? {
        if authorization.status == AuthorizationStatus::Pending
            && let Some(mut challenge) = authorization.challenge(challenge_type(kind))
        {
            challenge.set_ready().await?;
        }
    }
    let error = match order.poll_ready(&POLL).await {
        Ok(OrderStatus::Ready) => return Ok(()),
        Ok(_) => AcmeError::Challenge("the server rejected the order".into()),
        Err(error) => error.into(),
    };
    // The failed challenge names the cause; the order often does not.
    let mut authorizations = order.authorizations();
    while let Some(Ok(mut authorization)) = authorizations.next().await {
        let state = authorization.refresh().await?;
        if let Some(detail) =
            state.challenges.iter().find_map(|challenge| challenge.error.as_ref()?.detail.as_ref())
        {
            return Err(AcmeError::Challenge(format!("{}: {detail}", state.identifier())));
        }
    }
    Err(error)
}
