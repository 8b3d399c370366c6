//! Repository names, tags and digests.

use crate::invalid;
use sha2::{Digest, Sha256};
use stead_module::Failure;

pub fn digest_of(bytes: &[u8]) -> String {
    format!("sha256:{}", hex::encode(Sha256::digest(bytes)))
}

/// Accepts only SHA-256 digests.
pub fn check_digest(digest: &str) -> Result<(), Failure> {
    let is_valid = digest
        .strip_prefix("sha256:")
        .is_some_and(|hex| hex.len() == 64 && hex.bytes().all(|c| matches!(c, b'0'..=b'9' | b'a'..=b'f')));
    is_valid.then_some(()).ok_or_else(|| {
        invalid(format!("invalid digest {digest:.80}: expected sha256: and 64 hexadecimal digits"))
    })
}

/// Accepts lowercase path segments that start and end with a letter or digit.
pub fn check_repository(name: &str) -> Result<(), Failure> {
    let is_plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    let is_segment = |text: &str| {
        text.starts_with(is_plain)
            && text.ends_with(is_plain)
            && text.chars().all(|c| is_plain(c) || "._-".contains(c))
    };
    let is_valid = name.len() <= 255 && name.split('/').all(is_segment);
    is_valid.then_some(()).ok_or_else(|| {
        invalid(format!("invalid repository name {name:.255}: use lowercase letters, digits and . _ - /"))
    })
}

pub fn is_digest(version: &str) -> bool {
    version.contains(':')
}

/// Accepts a tag or a digest.
pub fn check_version(version: &str) -> Result<(), Failure> {
    let is_tag = (1..=128).contains(&version.len())
        && !version.starts_with(['.', '-'])
        && version.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c));
    match is_digest(version) {
        true => check_digest(version),
        false => is_tag.then_some(()).ok_or_else(|| {
            invalid(format!("invalid tag \"{version:.128}\": use 1 to 128 letters, digits and . _ -"))
        }),
    }
}

/// Splits `NAME[:TAG][@DIGEST]` into the name and the digest or tag. The name may start with a host and port.
pub fn split(reference: &str) -> Result<(&str, &str), Failure> {
    let (rest, digest) =
        reference.split_once('@').map_or((reference, None), |(rest, digest)| (rest, Some(digest)));
    let (name, tag) = rest.rsplit_once(':').filter(|(_, tag)| !tag.contains('/')).unwrap_or((rest, "latest"));
    let version = digest.unwrap_or(tag);
    check_version(version).map(|()| (name, version))
}

/// Splits a name into its registry, which may be empty, and its path.
pub fn split_host(name: &str) -> (&str, &str) {
    name.split_once('/')
        .filter(|(host, _)| host.contains(['.', ':']) || *host == "localhost")
        .unwrap_or(("", name))
}
