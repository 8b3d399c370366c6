//! Asks an image's registry for updates. Unlike a pull, a check never falls back to the cache.

use crate::UPSTREAM;
use crate::reference::{is_digest, split};
use crate::store::{Images, not_found};
use crate::tag::Version;
use std::collections::BTreeMap;
use std::time::Duration;
use stead_module::Failure;
use stead_module::auth::Caller;
use tokio::time::timeout;

const LISTING_TIMEOUT: Duration = Duration::from_secs(45);

impl Images {
    /// Returns the `REPOSITORY@DIGEST` that a reference means now.
    pub async fn current_image(&self, caller: &Caller, reference: &str) -> Result<String, Failure> {
        let (name, version) = split(reference)?;
        let repository = self.readable_repository(caller, name).await?;
        if is_digest(version) {
            return Ok(format!("{repository}@{version}"));
        }
        if let Some(upstream) = self.upstream(&repository)? {
            let cached = self.find(&repository, version).await?;
            let cached = cached.as_ref().map(|(digest, _)| digest.as_str());
            self.fetch_manifest(&upstream, &repository, version, cached).await?;
        }
        let found = self.find(&repository, version).await?;
        let (digest, _) = found.ok_or_else(|| not_found(format_args!("image {repository}:{version}")))?;
        Ok(format!("{repository}@{digest}"))
    }

    /// Returns the highest newer tag of the same major version, and the highest of all.
    /// `listings` caches the tags of each upstream repository.
    pub async fn newer_tags(
        &self,
        caller: &Caller,
        reference: &str,
        listings: &mut BTreeMap<String, Result<Vec<String>, Failure>>,
    ) -> Result<Vec<String>, Failure> {
        let (name, tag) = split(reference.split('@').next().unwrap_or(reference))?;
        let Some(version) = Version::parse(tag) else {
            return Ok(Vec::new());
        };
        let repository = self.readable_repository(caller, name).await?;
        let Some(upstream) = self.upstream(&repository)? else {
            let tags = self.tags(caller, &repository).await?;
            return Ok(version.successors(tags.iter().map(|(tag, _)| tag.as_str())));
        };
        if !listings.contains_key(&repository) {
            let listing = timeout(LISTING_TIMEOUT, self.fetch_tags(&upstream, &repository)).await;
            let tags = listing.unwrap_or_else(|_| Err(Failure::new(UPSTREAM, "listing the tags timed out")));
            listings.insert(repository.clone(), tags);
        }
        let tags = listings[&repository].clone()?;
        Ok(version.successors(tags.iter().map(String::as_str)))
    }
}
