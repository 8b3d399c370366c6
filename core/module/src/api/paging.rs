//! Pagination: opaque cursors and page sizes.

use super::{ApiError, wire};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// The default page size.
pub const DEFAULT_LIMIT: usize = 100;
/// The maximum page size.
pub const MAX_LIMIT: usize = 1000;

/// The query parameters of a paginated list.
#[derive(serde::Deserialize, schemars::JsonSchema)]
pub struct Paging {
    /// `next` of the previous page.
    pub cursor: Option<String>,
    /// The page size: 1 to 1,000, 100 by default.
    pub limit: Option<usize>,
}

/// Clamps the requested page size.
pub fn limit(requested: Option<usize>) -> usize {
    requested.unwrap_or(DEFAULT_LIMIT).clamp(1, MAX_LIMIT)
}

/// Encodes the position at which the next page begins as opaque text.
pub fn cursor<T: Serialize>(position: &T) -> String {
    // Positions consist of strings and numbers, so encoding cannot fail.
    BASE64.encode(serde_json::to_vec(position).unwrap_or_default())
}

/// Decodes a [`cursor`].
pub fn parse_cursor<T: DeserializeOwned>(cursor: Option<&str>) -> Result<Option<T>, ApiError> {
    let Some(cursor) = cursor.filter(|cursor| !cursor.is_empty()) else {
        return Ok(None);
    };
    let invalid = || ApiError::invalid("invalid cursor for this list");
    let bytes = BASE64.decode(cursor).map_err(|_| invalid())?;
    serde_json::from_slice(&bytes).map(Some).map_err(|_| invalid())
}

/// Returns one page of an in-memory list that is sorted by `name`.
pub fn page<T>(all: Vec<T>, name: impl Fn(&T) -> &str, after: Option<String>, limit: usize) -> wire::Page<T> {
    let mut items = all;
    if let Some(after) = after {
        items.retain(|item| name(item) > after.as_str());
    }
    let more = items.len() > limit;
    items.truncate(limit);
    let next = items.last().filter(|_| more).map(|last| cursor(&name(last)));
    wire::Page { items, next }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pages_follow_on_each_other_and_foreign_cursors_are_refused() {
        let all = || ["a", "b", "c", "d", "e"].map(str::to_owned).to_vec();
        let (mut seen, mut after) = (Vec::new(), None);
        loop {
            let page = page(all(), |name| name, parse_cursor(after.as_deref()).unwrap(), 2);
            seen.extend(page.items);
            after = page.next;
            if after.is_none() {
                break;
            }
        }
        assert_eq!(seen, all());
        assert!(parse_cursor::<String>(Some("%")).is_err());
        assert!(parse_cursor::<(String, u64)>(Some(&cursor(&"x"))).is_err());
    }
}
