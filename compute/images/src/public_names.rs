//! Keeps a pushed repository from taking over the name of a public image, which apps with secrets may use.

use crate::reference::is_digest;
use crate::state::REPOSITORIES;
use crate::store::{Images, contents, tags};
use http::Method;
use std::time::Duration;
use stead_module::auth::Caller;
use stead_module::auth::Permission;
use stead_module::state::Reader;
use stead_module::{Failure, codes};

const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);

/// The cache that a name without a host means, unless the cluster has a repository of that name.
pub(crate) fn hub_repository(path: &str) -> String {
    let namespace = if path.contains('/') { "" } else { "library/" };
    format!("docker.io/{namespace}{path}")
}

/// Whether a repository hides the public image of its name. The blobs of a refused push do not.
pub(crate) fn has_manifest(tables: &Reader, repository: &str) -> Result<bool, Failure> {
    let all = contents(tables, repository)?;
    Ok(all.iter().any(|(_, content)| content.manifest.is_some()))
}

impl Images {
    /// Reserves the first manifest and the first tag under a public name for those who may run privileged apps.
    pub(crate) async fn check_public_name(
        &self,
        caller: &Caller,
        repository: &str,
        version: &str,
    ) -> Result<(), Failure> {
        if Permission::AccessHost.allows(&caller.identity) {
            return Ok(());
        }
        let is_taken = match is_digest(version) {
            true => has_manifest(&self.tables().await?, repository)?,
            false => !tags(&self.tables().await?, repository)?.is_empty(),
        };
        let public = hub_repository(repository);
        if is_taken || !self.is_public(&public).await? {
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
        tracing::warn!(repository, error, "cannot check whether a new repository hides a public image");
        Ok(false)
    }
}
