//! The host name and path of an ingress route, and the matching of request paths.

use crate::spec::{is_word, require};
use percent_encoding::percent_decode_str;
use serde::{Deserialize, Serialize};
use std::fmt;

/// The requests that a route matches. Its text is `HOST`, `HOST/PATH`, or `HOST/PATH/` to strip the path.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "String", into = "String")]
pub struct Location {
    /// The host name.
    pub host: String,
    /// The path prefix, without a final slash. It is empty for the whole host.
    pub path: String,
    /// The server gets requests without the prefix.
    pub strip: bool,
}

impl fmt::Display for Location {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}{}", self.host, self.url_path())
    }
}

impl Location {
    /// Splits its text. [`check_routes`] validates the result.
    pub fn parse(text: &str) -> Self {
        let (host, path) = text.split_at(text.find('/').unwrap_or(text.len()));
        Self {
            host: host.to_owned(),
            path: path.strip_suffix('/').unwrap_or(path).to_owned(),
            strip: path.ends_with('/'),
        }
    }

    /// Builds it from a user's settings.
    pub fn new(host: &str, path: &str, strip: bool) -> Result<Self, String> {
        require(!host.contains('/'), || format!("invalid host name {host:?}"))?;
        let path = path.strip_suffix('/').unwrap_or(path);
        check_path(path)?;

        Ok(Self { host: host.to_ascii_lowercase(), path: path.to_owned(), strip: strip && !path.is_empty() })
    }

    /// The path of its URL. A stripped prefix needs a final slash, so that relative links stay below it.
    pub fn url_path(&self) -> String {
        let slash = if self.strip { "/" } else { "" };
        format!("{}{slash}", self.path)
    }

    /// A key that no two routes may share.
    pub fn claim(&self) -> String {
        format!("{}{}", self.host, self.path).to_lowercase()
    }

    /// Whether it is at or below another location.
    pub fn is_within(&self, other: &Self) -> bool {
        self.host == other.host && other.matches(&self.path)
    }

    /// Whether a request's path starts with the prefix, in whole segments.
    pub fn matches(&self, path: &str) -> bool {
        let rest = path.strip_prefix(&self.path);
        self.path.is_empty() || rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    }

    /// Whether any server might read a [folded](fold_path) path as having the prefix. Servers normalize paths
    /// differently, so the first difference must be a character that none of them drops or splits at.
    pub fn may_match(&self, folded: &str) -> bool {
        let prefix = self.path.to_ascii_lowercase() + "/";
        let pairs = prefix.bytes().zip(folded.bytes());
        let common = pairs.take_while(|(one, other)| one == other).count();
        let ends_segment = prefix[common..].starts_with('/');
        let is_boundary = ends_segment || prefix[..common].ends_with('/');
        match folded.as_bytes()[common..] {
            _ if common == prefix.len() => true,
            [] => common == self.path.len(),
            [b'.', next, ..] if next.is_ascii_alphanumeric() => false,
            [b'.', ..] => ends_segment,
            [b'/' | b'\\' | b';' | b'?' | b'#' | b' ', ..] => is_boundary,
            [byte, ..] => byte == b'%' || byte.is_ascii_control(),
        }
    }
}

fn check_path(path: &str) -> Result<(), String> {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-._~".contains(c);
    let is_segment = |text: &str| !text.is_empty() && !text.ends_with('.') && text.chars().all(is_allowed);
    let mut segments = path.split('/');
    let is_valid = path.len() <= 200 && segments.next() == Some("") && segments.all(is_segment);
    require(is_valid, || {
        format!("invalid path {path:?}: use a form like /api/v1, with up to 200 letters, digits and -._~")
    })
}

/// Checks routes, each given as its location, its server and its sign-in.
pub fn check_routes<S: PartialEq>(routes: &[(&Location, S, Option<&str>)]) -> Result<(), String> {
    for (location, server, sign_in) in routes {
        let Location { host, path, strip } = *location;
        let is_valid = is_word(host, 253, ".-") && *host == host.to_ascii_lowercase();
        require(is_valid, || format!("invalid host name {host:?}"))?;
        check_path(path)?;
        require(sign_in.iter().all(|name| is_word(name, 64, "._-")), || {
            "sign_in must name an OIDC application".into()
        })?;
        // A route that strips its path reaches every page of its server.
        let bypass = routes.iter().find(|(other, other_server, other_sign_in)| {
            *strip && other_server == server && other_sign_in != sign_in && other.host == *host
        });
        if let Some((other, ..)) = bypass {
            return Err(format!("{location} and {other} reach the same pages, and need the same sign_in"));
        }
    }
    Ok(())
}

/// Decodes a request's path, and folds its case. `None` if it has a dot segment, which could leave a prefix,
/// or is encoded more than three times.
pub fn fold_path(path: &str) -> Option<String> {
    let decode = |text: &str| percent_decode_str(text).decode_utf8_lossy().into_owned();
    let decoded = decode(&decode(&decode(path)));
    let is_dots = |part: &str| part.contains('.') && part.bytes().all(|byte| byte == b'.' || byte <= b' ');
    let has_dot_segment = decoded.split(['/', '\\', ';', '?', '#', '\0']).any(is_dots);
    (!has_dot_segment && decode(&decoded) == decoded).then(|| decoded.to_uppercase().to_lowercase())
}

/// Asserts that a path which a lenient server reads as `/a/b` is refused or may match that prefix.
pub fn fuzz_path(path: &str) {
    let location = Location::parse("host/a/b");
    let decoded = percent_decode_str(path).decode_utf8_lossy().to_lowercase();
    let segments = decoded.split(['/', '\\']).filter_map(|part| part.split(';').next());
    let is_inside = segments.filter(|part| !["", "."].contains(part)).take(2).eq(["a", "b"]);
    let is_caught = fold_path(&format!("/{path}")).is_none_or(|folded| location.may_match(&folded));
    assert!(is_caught || !is_inside, "{path}");
}

#[cfg(test)]
proptest::proptest! {
    #![proptest_config(proptest::test_runner::Config {
        rng_seed: proptest::test_runner::RngSeed::Fixed(1), ..Default::default()
    })]
    #[test]
    fn no_spelling_avoids_a_prefix(path in r"([/.;\\]{0,2}(a|A|%61|b|%42|é)(;x)?(/|%2f|\\)){1,3}") {
        fuzz_path(&path);
    }
}
