//! The syntax of single values. It is strict because they reach command lines, headers and generated files.

use crate::selection::is_within;
use std::net::IpAddr;

pub type Verdict = Result<(), String>;

pub fn expect(valid: bool, value: &str, expected: &str) -> Verdict {
    if valid {
        return Ok(());
    }
    Err(format!("expected {expected}, found {:?}", value.chars().take(80).collect::<String>()))
}

pub fn is_word(value: &str, punctuation: &str) -> bool {
    value.len() <= 63
        && value.starts_with(|c: char| c.is_ascii_alphanumeric())
        && value.chars().all(|c| c.is_ascii_alphanumeric() || punctuation.contains(c))
}

/// Checks the name of a project or a node.
pub fn name(value: &str) -> Verdict {
    expect(
        is_word(value, "-_"),
        value,
        "up to 63 letters, digits, `-` or `_`, starting with a letter or digit",
    )
}

pub fn hostname(value: &str) -> Verdict {
    let is_name = value.len() <= 253 && value.split('.').all(|label| is_word(label, "-_"));
    expect(
        is_name || value.parse::<IpAddr>().is_ok(),
        value,
        "a DNS name or IP address without a scheme or port",
    )
}

pub fn text(value: &str) -> Verdict {
    expect(
        (1..=500).contains(&value.len()) && !value.contains(char::is_control),
        value,
        "one line of 1 to 500 bytes",
    )
}

pub fn email(value: &str) -> Verdict {
    let valid =
        value.split_once('@').is_some_and(|(user, host)| is_word(user, "-_.+'") && hostname(host).is_ok());
    expect(valid, value, "an email address")
}

pub fn pattern(value: &str) -> Verdict {
    text(value)?;
    expect(
        value != "!" && !value.starts_with("+ ") && !value.starts_with("- "),
        value,
        "an rsync pattern without a rule prefix",
    )
}

pub fn path(value: &str) -> Verdict {
    text(value)?;
    let valid = value.split('/').all(|part| !matches!(part, "" | "." | ".."))
        && !value.contains(['*', '?', '[', '\\']);
    expect(valid, value, "a relative path without `..`, wildcards or a trailing slash")
}

pub fn disjoint<'a>(paths: impl IntoIterator<Item = &'a String>) -> Verdict {
    let mut paths: Vec<_> = paths.into_iter().collect();
    paths.sort_by(|a, b| a.split('/').cmp(b.split('/')));
    match paths.windows(2).find(|pair| is_within(pair[1], pair[0])) {
        Some(pair) => Err(format!("{:?} overlaps {:?}", pair[1], pair[0])),
        None => Ok(()),
    }
}

pub fn web_url(value: &str) -> Verdict {
    url(value, &["https", "http"])
}

pub fn upstream(value: &str) -> Verdict {
    url(value, &["rsync", "https", "http"])?;
    if value.contains(['?', '#']) {
        return Err("the URL must not have a query or fragment".into());
    }
    let has_module =
        value.strip_prefix("rsync://").is_none_or(|rest| rest.trim_end_matches('/').contains('/'));
    expect(has_module, value, "rsync://HOST/MODULE")
}

pub fn url(value: &str, schemes: &[&str]) -> Verdict {
    let (scheme, rest) = value.split_once("://").unwrap_or(("", value));
    let authority = rest.split(['/', '?', '#']).next().unwrap_or_default();
    if authority.contains('@') {
        return Err("the URL must not contain credentials, because it is logged and published".into());
    }
    expect(
        schemes.contains(&scheme),
        value,
        &format!("a URL that starts with {}://", schemes.join(":// or ")),
    )?;
    let host = authority
        .rsplit_once(':')
        .filter(|(_, port)| port.parse::<u16>().is_ok())
        .map_or(authority, |(host, _)| host);
    let plain = value.len() <= 500 && value.chars().all(|c| c.is_ascii_graphic() && !"\"<>\\`".contains(c));
    expect(plain && hostname(host.trim_matches(['[', ']'])).is_ok(), value, "a valid URL")
}
