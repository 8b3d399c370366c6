//! Keeps a pushed repository from taking over the name of a public image, which apps with secrets may use.

use crate::state::REPOSITORIES;
use crate::store::{Images, tags};
use http::Method;
use std::time::Duration;
use stead_module::auth::Caller;
use stead_module::internal::Permission;
use stead_module::{Failure, codes};

const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);

/// The cache that a name without a host means, unless the cluster has a repository of that name.
pub(crate) fn hub_repository(path: &str) -> String {
    let namespace = if path.contains('/') { "" } else { "library/" };
    format!("docker.io/{namespace}{path}")
}

impl Images {
    /// Reserves the first tag of a repository that hides a public one for those who may run privileged apps.
    pub(crate) async fn check_first_tag(&self, caller: &Caller, repository: &str) -> Result<(), Failure> {
        if Permission::AccessHost.allows(&caller.identity) {
            return Ok(());
        }
        let has_tags = !tags(&self.tables().await?, repository)?.is_empty();
        let public = hub_repository(repository);
        if has_tags || !self.is_public(&public).await? {
            return Ok(());
        }
        let message = format!("{repository} would hide the public image {public}");
        Err(Failure::new(codes::ACCESS_DENIED, message)
            .next("push to another name, or let an administrator push the first tag"))
    }

    /// Pushes must work without the internet, so only the cache decides while the upstream is unreachable.
    async fn is_public(&self, repository: &str) -> Result<bool, Failure> {
        if self.tables().await?.get(&REPOSITORIES, repository)?.is_some() {
            return Ok(true);
        }
        let Some(upstream) = self.upstream(repository)? else {
            return Ok(false);
        };
        let lookup = self.get(&upstream, Method::GET, repository, ("tags", "list?n=1"), 0);
        let error = match tokio::time::timeout(LOOKUP_TIMEOUT, lookup).await {
            Ok(Ok(_)) => return Ok(true),
            Ok(Err(problem)) if !problem.is_temporary => return Ok(false),
            Ok(Err(problem)) => Failure::from(problem).message,
            Err(elapsed) => elapsed.to_string(),
        };
        tracing::warn!(
            repository,
            error,
            "cannot check whether a new repository hides a public image"
        );
        Ok(false)
    }
}
