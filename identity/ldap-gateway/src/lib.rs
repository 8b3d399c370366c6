//! A read-only LDAP directory of users and groups, for applications that cannot use OpenID Connect.
//!
//! A connection sees only the tenant that it has bound to. Entries are built from the accounts for each search.

mod bind;
mod connection;
mod entries;
mod filter;

use std::sync::Arc;
use stead_accounts::Accounts;
use stead_metrics::prometheus_client::metrics::counter::Counter;
use stead_module::accounts::PolicyActions;
use stead_module::api::ApiError;
use stead_module::{Failure, Host, Manifest, Module, async_trait, net};

/// The action that reveals all users and groups of a tenant. Without it, users see only themselves.
const READ: &str = "directory:Read";

stead_module::settings! {
    /// The LDAP directory.
    struct Settings in "ldap" {
        /// The suffix of all entries ([sso.md](sso.md#ldap-directory)).
        shared base: String = "dc=stead".to_owned();
        /// Accept passwords from other machines without TLS.
        shared allow_plaintext: bool = false;
    }
    check |settings: &Self| match settings.base.split(',').all(|part| part.split_once('=').is_some_and(|(name, value)| !name.is_empty() && !value.is_empty())) {
        true => Ok(()),
        false => Err("ldap.base must be a distinguished name, such as dc=example,dc=org".to_owned()),
    };
}

/// The `ldap` module.
pub struct LdapModule;

struct Server {
    accounts: Arc<Accounts>,
    base: String,
    /// Whether connections use TLS, or the operator has declared them safe without it.
    is_secure: bool,
    requests: Counter,
}

/// A result code of RFC 4511 and its message.
struct Outcome(u32, String);

impl Outcome {
    const SUCCESS: Self = Self(0, String::new());
    const PROTOCOL_ERROR: u32 = 2;
    const SIZE_LIMIT_EXCEEDED: u32 = 4;
    const COMPARE_FALSE: u32 = 5;
    const COMPARE_TRUE: u32 = 6;
    const METHOD_NOT_SUPPORTED: u32 = 7;
    const UNAVAILABLE_CRITICAL_EXTENSION: u32 = 12;
    const CONFIDENTIALITY_REQUIRED: u32 = 13;
    const NO_SUCH_OBJECT: u32 = 32;
    const INVALID_CREDENTIALS: u32 = 49;
    const INSUFFICIENT_ACCESS: u32 = 50;
    const UNAVAILABLE: u32 = 52;
    const UNWILLING: u32 = 53;

    fn malformed() -> Self {
        Self(Self::PROTOCOL_ERROR, "malformed request".into())
    }
}

impl<E: Into<ApiError>> From<E> for Outcome {
    fn from(error: E) -> Self {
        let error = error.into();
        Self(
            if stead_accounts::errors::has_code(&error, stead_module::codes::PLAINTEXT) {
                Self::CONFIDENTIALITY_REQUIRED
            } else if matches!(error.status.as_u16(), 401 | 403) {
                Self::INVALID_CREDENTIALS
            } else {
                Self::UNAVAILABLE
            },
            error.body.detail,
        )
    }
}

#[async_trait]
impl Module for LdapModule {
    fn manifest(&self) -> Manifest {
        Manifest::new("ldap", "Serves users and groups as a read-only LDAP directory")
            .listen("ldap", 3389)
            .settings::<Settings>()
            .declare(PolicyActions(&[READ]))
    }

    async fn start(&self, host: &Host) -> Result<(), Failure> {
        let (listener, settings, requests) =
            (host.listener()?, host.settings::<Settings>()?, Counter::default());
        host.context().metrics.register(host.name(), |registry| {
            registry.register("requests", "Requests received", requests.clone())
        });
        let server = Arc::new(Server {
            accounts: host.require()?,
            base: stead_ldap::normalize(&settings.base),
            is_secure: settings.allow_plaintext || listener.tls().is_some(),
            requests,
        });
        let mut shutdown = host.tasks().shutdown_signal();
        let handler = move |stream, peer| async move {
            tokio::select! {
                () = connection::serve(server, stream, peer) => {}
                () = shutdown.wait() => {}
            }
        };
        host.serve("ldap", net::serve_tcp(listener, host.listen_options(), host.runtime(), handler));
        Ok(())
    }
}

/// Checks that decoding is the inverse of encoding, and that no filter makes the matcher panic.
pub fn fuzz_requests(input: &[u8]) {
    for element in stead_ldap::Element::decode(input).unwrap_or_default() {
        filter::matches(&element, &entries::root("dc=stead"));
        assert_eq!(stead_ldap::Element::decode(&element.encode()).ok(), Some(vec![element]));
    }
}
