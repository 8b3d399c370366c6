//! Parses `BUCKET/KEY` arguments.

use stead_module::Failure;

/// A bucket, with a key or prefix.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObjectPath {
    /// The bucket.
    pub bucket: String,
    /// The key or prefix; may be empty.
    pub key: String,
}

impl std::fmt::Display for ObjectPath {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}/{}", self.bucket, self.key)
    }
}

/// The prefixes that distinguish an object path from a local file name.
const SCHEMES: [&str; 3] = ["stead://", "stead:", "s3://"];

/// Removes a scheme such as `stead:`. Returns `None` if the text has none.
pub fn strip_scheme(text: &str) -> Option<&str> {
    SCHEMES.iter().find_map(|scheme| text.strip_prefix(scheme))
}

/// Parses a bucket with an optional key or prefix.
pub fn parse_path(text: &str) -> Result<ObjectPath, Failure> {
    let path = strip_scheme(text).unwrap_or(text);
    let (bucket, key) = path.split_once('/').unwrap_or((path, ""));
    if bucket.is_empty() {
        return Err(Failure::usage(format!("{text:?} has no bucket name: expected BUCKET/KEY")));
    }
    Ok(ObjectPath { bucket: bucket.to_owned(), key: key.to_owned() })
}

/// Parses a bucket and a key, which must not be empty.
pub fn object(text: &str) -> Result<ObjectPath, Failure> {
    let path = parse_path(text)?;
    if path.key.is_empty() {
        return Err(Failure::usage(format!("{text:?} has no object key: expected BUCKET/KEY")));
    }
    Ok(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_split_into_bucket_and_key() {
        let of = |bucket: &str, key: &str| ObjectPath { bucket: bucket.into(), key: key.into() };
        assert_eq!(object("b/k/e y").unwrap(), of("b", "k/e y"));
        assert_eq!(object("s3://b//k").unwrap(), of("b", "/k"));
        assert_eq!(parse_path("stead:b").unwrap(), of("b", ""));
        assert!(object("b/").is_err() && parse_path("/b").is_err() && parse_path("").is_err());
    }
}
