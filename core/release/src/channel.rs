//! The address of a release channel, which images store and nodes read.

use url::Url;

/// Parses the URL of a channel file. It appears in messages, so it must hold no secret.
pub fn channel_url(text: &str) -> Result<Url, String> {
    let is_valid = |url: &Url| {
        let has_credentials = !url.username().is_empty() || url.password().is_some();
        let is_web = ["http", "https"].contains(&url.scheme());
        is_web && url.path().ends_with(".json") && !has_credentials && url.query().is_none()
    };
    // The parser would silently join several lines.
    let is_one_word = !text.contains(char::is_whitespace);
    let url = Url::parse(text).ok().filter(|url| is_one_word && is_valid(url));
    url.ok_or_else(|| {
        "expected one URL such as https://example.org/stable.json, without credentials or a query".into()
    })
}
