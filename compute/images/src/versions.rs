//! Asks an image's registry for updates. Unlike a pull, a check never falls back to the cache.

use crate::UPSTREAM;
use crate::reference::{is_digest, split};
use crate::store::{Images, not_found};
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

/// A tag such as `v1.27-alpine`.
struct Version<'a> {
    tag: &'a str,
    /// Never empty.
    numbers: Vec<u64>,
    /// The prefix, the count of numbers, and the suffix.
    shape: (&'a str, usize, &'a str),
}

impl<'a> Version<'a> {
    fn parse(tag: &'a str) -> Option<Self> {
        let (prefix, rest) = tag.split_at(tag.find(|c: char| c.is_ascii_digit())?);
        let dotted = rest.split(|c: char| !c.is_ascii_digit() && c != '.').next()?;
        let dotted = dotted.trim_end_matches('.');
        let numbers = dotted.split('.').map(|number| number.parse().ok());
        let numbers: Vec<u64> = numbers.collect::<Option<_>>()?;
        let shape = (prefix, numbers.len(), &rest[dotted.len()..]);
        Some(Self { tag, numbers, shape })
    }

    fn successors(&self, tags: impl Iterator<Item = &'a str>) -> Vec<String> {
        let major = self.numbers[0];
        // A far higher number is a date or a build number in a repository that also has versions.
        let major_limit = major.saturating_mul(2).saturating_add(100);
        let mut newer: Vec<_> = tags
            .filter_map(Self::parse)
            .filter(|other| other.shape == self.shape)
            .filter(|other| other.numbers > self.numbers && other.numbers[0] < major_limit)
            .collect();
        newer.sort_by(|one, other| one.numbers.cmp(&other.numbers));
        let minor_update = newer.iter().rfind(|other| other.numbers[0] == major);
        let major_update = newer.last().filter(|other| other.numbers[0] != major);
        let updates = minor_update.into_iter().chain(major_update);
        updates.map(|version| version.tag.to_owned()).collect()
    }
}

/// Checks that the first tag of a list is never newer than one of its successors.
pub fn fuzz_tags(text: &str) {
    let first = text.split(' ').next().unwrap_or_default();
    let successors = Version::parse(first).map(|own| own.successors(text.split(' ')));
    for newer in successors.unwrap_or_default() {
        let reverse = Version::parse(&newer).map(|own| own.successors([first].into_iter()));
        assert_eq!(reverse, Some(Vec::new()), "{text}");
    }
}

#[cfg(test)]
mod tests {
    use super::Version;

    #[test]
    fn random_tags_are_ordered_consistently() {
        let rng = stead_runtime::Rng::seeded(1);
        for _ in 0..5000 {
            let text = rng.bytes::<40>().map(|byte| b"0129..v-  \xff"[usize::from(byte) % 11]);
            super::fuzz_tags(&String::from_utf8_lossy(&text));
        }
    }

    #[test]
    fn successors_have_the_same_shape_and_higher_numbers() {
        let tags = "1.9 1.10 1.11-rc1 1.11.0 2.0 3.1 2024.1 v1.12 1.12-slim 17 1..2 99999999999999999999.1";
        for (tag, expected) in [
            ("1.8", "1.10 3.1"),
            ("3.1", ""),
            ("v1.2", "v1.12"),
            ("1.2-slim", "1.12-slim"),
            ("16", "17"),
            ("2023.12", "2024.1"),
        ] {
            let found = Version::parse(tag).unwrap().successors(tags.split(' '));
            assert_eq!(found.join(" "), expected, "{tag}");
        }
    }
}
