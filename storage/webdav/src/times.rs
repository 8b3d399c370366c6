//! Modification times that clients set: `X-OC-Mtime` on an upload, and Windows's `Win32LastModifiedTime` property.

use crate::server::Refusal;
use http::{HeaderMap, StatusCode};
use jiff::fmt::rfc2822::DateTimeParser;
use xmltree::{Element, XMLNode};

pub const HEADER: &str = "x-oc-mtime";
const MICROSOFT: &str = "urn:schemas-microsoft-com:";
const PROPERTY: &str = "Win32LastModifiedTime";

/// The time of an upload in nanoseconds. The header has seconds, with an optional fraction.
pub fn of_upload(headers: &HeaderMap) -> Result<Option<i64>, Refusal> {
    let Some(value) = headers.get(HEADER) else {
        return Ok(None);
    };
    let text = format!("PT{}S", String::from_utf8_lossy(value.as_bytes()));
    let is_number = value.as_bytes().iter().all(|byte| b"-.0123456789".contains(byte));
    let text = text.strip_prefix("PT-").map_or(text.clone(), |rest| format!("-PT{rest}"));
    let since_epoch = text.parse::<jiff::SignedDuration>().ok().filter(|_| is_number);
    let nanos = since_epoch.and_then(|duration| i64::try_from(duration.as_nanos()).ok());
    let message = "X-OC-Mtime must be a number of seconds since 1970, for a time before the year 2262";
    nanos.map(Some).ok_or_else(|| (StatusCode::BAD_REQUEST, message.into()))
}

/// The time that a `PROPPATCH` sets. `dav-server` accepts the property, but does not pass it on.
pub fn of_patch(xml: &[u8]) -> Result<Option<i64>, Refusal> {
    let Ok(update) = Element::parse(xml) else {
        return Ok(None);
    };
    let property = children(&update, "set")
        .flat_map(|set| children(set, "prop"))
        .flat_map(|properties| children(properties, PROPERTY))
        .filter(|property| property.namespace.as_deref() == Some(MICROSOFT))
        .last();
    let Some(text) = property.and_then(Element::get_text) else {
        return Ok(None);
    };
    let time = DateTimeParser::new()
        .relaxed_weekday(true)
        .parse_timestamp(text.trim())
        .map_err(|_| (StatusCode::BAD_REQUEST, format!("{PROPERTY} must be an HTTP date")))?;
    // Windows sends the year 1601 for a file without a time, and would fail the copy on an error.
    Ok(Some(time.as_nanosecond().clamp(i64::MIN.into(), i64::MAX.into()) as i64))
}

/// Whether a `PROPPATCH` response reports success for every property.
pub fn is_applied(response: &[u8]) -> bool {
    Element::parse(response).is_ok_and(|statuses| {
        children(&statuses, "response")
            .flat_map(|response| children(response, "propstat"))
            .flat_map(|group| children(group, "status"))
            .all(|status| status.get_text().is_some_and(|line| line.contains(" 200 ")))
    })
}

fn children<'a>(parent: &'a Element, name: &'static str) -> impl Iterator<Item = &'a Element> {
    let elements = parent.children.iter().filter_map(XMLNode::as_element);
    elements.filter(move |child| child.name == name)
}
