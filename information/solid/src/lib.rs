//! Buckets as [Solid](https://solidproject.org/TR/protocol) pods.
//!
//! A resource is an object, a container is a prefix, and the ACL of `KEY` is the object `KEY.acl`. A pod acts with one
//! access key, so the bucket's policy applies first. Web Access Control then narrows that to each WebID.

mod access;
mod conditions;
mod contexts;
mod oidc;
mod patch;
mod pods;
mod rdf;
mod read;
mod resource;
mod server;
mod write;

pub use patch::fuzz;

use http::StatusCode;
use std::sync::Arc;
use stead_module::api::ApiError;
use stead_module::{Failure, Host, Manifest, Module, async_trait, codes, net};

const NAME: &str = "solid";

stead_module::settings! {
    /// Settings of the Solid server.
    struct Settings in "solid" {
        /// The address that clients use, if it is not the listener's ([ipfs.md](ipfs.md#solid-pods)).
        live url: Option<String> = None, format("`http[s]://HOST[:PORT]`");
        /// Fetch WebID profiles and issuers' keys from private addresses, and over plain HTTP.
        live allow_private_issuers: bool = false;
    }
    check |settings: &Self| match settings.url.as_deref().map(url::Url::parse) {
        None => Ok(()),
        Some(Ok(url)) if matches!(url.scheme(), "http" | "https") && url.path() == "/" => Ok(()),
        Some(_) => Err("solid.url must be https://HOST[:PORT] or http://HOST[:PORT], without a path".to_owned()),
    };
}

/// The service of the `solid` module.
struct Solid {
    host: Host,
    verifier: oidc::Verifier,
}

impl Solid {
    fn settings(&self) -> Result<Settings, Failure> {
        Ok(self.host.watch_settings::<Settings>()?.current().clone())
    }

    /// The origin of all resource URLs. It never comes from a request, because proofs and ACLs depend on it.
    fn origin(&self) -> Result<String, Failure> {
        let url = self.settings()?.url.or_else(|| self.host.registry().cluster_url(NAME));
        Ok(url
            .and_then(|url| url::Url::parse(&url).ok())
            .map(|url| url.origin().ascii_serialization())
            .unwrap_or_default())
    }
}

fn refuse(status: StatusCode, message: impl Into<String>) -> ApiError {
    let code = match status.as_u16() {
        401 | 403 => codes::ACCESS_DENIED,
        404 => codes::NO_SUCH_KEY,
        409 | 412 => codes::PRECONDITION,
        _ => codes::INVALID,
    };
    ApiError::new(status, code, message).next("")
}

/// The `solid` module.
pub struct SolidModule;

#[async_trait]
impl Module for SolidModule {
    fn manifest(&self) -> Manifest {
        Manifest::new(NAME, "Serves buckets as Solid pods")
            .sentences(
                "bucket/{subject}",
                &[
                    ("set?pod", "made bucket {subject} a Solid pod of {pod.owner}"),
                    ("set", "stopped serving bucket {subject} as a Solid pod"),
                ],
            )
            .listen("http", 7308)
            .settings::<Settings>()
            .state(pods::schema())
            .routes(pods::routes())
            .declare(stead_cli::Commands::new(pods::run).group(stead_cli::Group::Data))
    }

    async fn start(&self, host: &Host) -> Result<(), Failure> {
        let solid = Arc::new(Solid { host: host.clone(), verifier: Default::default() });
        let this = solid.clone();
        host.health_check(move || this.checks());
        host.provide(solid.clone());
        host.serve(
            NAME,
            net::serve(host.listener()?, server::Server(solid), host.listen_options(), host.runtime()),
        );
        Ok(())
    }
}
