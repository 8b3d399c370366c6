//! Lists the source's buckets, and the versions in a bucket grouped by key.

use crate::error::{Error, Result};
use crate::source::{Source, bucket_url, parse};
use serde::Deserialize;
use std::collections::BTreeMap;
use stead_client::Url;
use stead_event::Timestamp;

/// All versions of a key are held in memory, because S3 lists them newest first.
const MAX_VERSIONS: usize = 100_000;

/// An object version or a delete marker.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Version {
    pub key: String,
    pub version_id: Option<String>,
    last_modified: Timestamp,
    #[serde(default, rename = "ETag")]
    pub etag: String,
    #[serde(default)]
    pub size: u64,
    #[serde(default)]
    is_latest: bool,
    #[serde(skip)]
    pub marker: bool,
}

impl Version {
    /// Whether this is the version that a write replaces when versioning is off or suspended.
    pub fn is_null(&self) -> bool {
        self.version_id.as_ref().is_none_or(|id| id == "null")
    }

    /// Identifies the version across imports. The log stores this text, so its format must not change.
    pub fn identity(&self) -> String {
        let id = self.version_id.as_deref().unwrap_or("null");
        let modified_ms = (self.last_modified.as_micros() / 1000).to_string();
        let etag = self.is_null().then_some(self.etag.as_str());
        Url::new("").with("version", id).with("modified", &modified_ms).maybe("etag", etag).to_string()
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Page {
    is_truncated: bool,
    encoding_type: Option<String>,
    next_key_marker: Option<String>,
    next_version_id_marker: Option<String>,
    next_continuation_token: Option<String>,
}

/// A second view of a page that keeps the order of versions and delete markers.
#[derive(Deserialize)]
struct Entries {
    #[serde(default, rename = "$value")]
    entries: Vec<Entry>,
}

#[derive(Deserialize)]
enum Entry {
    Contents(Version),
    Version(Version),
    DeleteMarker(Version),
    #[serde(other)]
    Other,
}

pub(crate) struct Listing {
    base: Url,
    next: Option<Url>,
    /// Keys whose versions may continue on the next page.
    open: BTreeMap<String, Vec<Version>>,
}

impl Listing {
    pub fn new(bucket: &str, versioned: bool) -> Self {
        let base = match versioned {
            true => bucket_url(bucket).with("versions", ""),
            false => bucket_url(bucket).with("list-type", "2"),
        };
        let base = base.with("encoding-type", "url");
        Self { next: Some(base.clone()), base, open: BTreeMap::new() }
    }

    /// The next keys, each with all its versions, oldest first.
    pub async fn next_page(&mut self, source: &Source) -> Result<Option<Vec<Vec<Version>>>> {
        let Some(url) = &self.next else { return Ok(None) };
        let page = source.document(url).await?;
        self.add(&page).map(Some)
    }

    fn add(&mut self, xml: &[u8]) -> Result<Vec<Vec<Version>>> {
        let page: Page = parse(xml)?;
        let decode = |text: String| match page.encoding_type.as_deref() {
            Some("url") => percent_encoding::percent_decode_str(&text.replace('+', " "))
                .decode_utf8()
                .map(String::from)
                .map_err(|_| Error::Invalid(format!("the key {text} is not UTF-8"))),
            _ => Ok(text),
        };
        for entry in parse::<Entries>(xml)?.entries {
            let mut version = match entry {
                Entry::Contents(version) | Entry::Version(version) => version,
                Entry::DeleteMarker(version) => Version { marker: true, ..version },
                Entry::Other => continue,
            };
            version.key = decode(version.key)?;
            version.etag = version.etag.trim_matches('"').to_owned();
            let versions = self.open.entry(version.key.clone()).or_default();
            if versions.len() == MAX_VERSIONS {
                return Err(Error::Invalid(format!("{} has more than {MAX_VERSIONS} versions", version.key)));
            }
            versions.push(version);
        }
        let marker = page.next_key_marker.filter(|_| page.is_truncated).map(decode).transpose()?;
        let next = self
            .base
            .clone()
            .maybe("key-marker", marker.as_deref())
            .maybe("version-id-marker", page.next_version_id_marker.as_deref().filter(|id| !id.is_empty()))
            .maybe("continuation-token", page.next_continuation_token.as_deref());
        if page.is_truncated
            && self.next.iter().chain([&self.base]).any(|url| url.to_string() == next.to_string())
        {
            return Err(Error::invalid("the source's listing does not advance"));
        }
        self.next = page.is_truncated.then_some(next);
        // MinIO appends its own cursor to the last key.
        let is_open = |key: &str| marker.as_ref().is_some_and(|marker| marker.starts_with(key));
        let complete = self.open.extract_if(.., |key, _| !is_open(key));
        Ok(complete.map(|(_, versions)| oldest_first(versions)).collect())
    }
}

fn oldest_first(mut versions: Vec<Version>) -> Vec<Version> {
    versions.reverse();
    // Some servers list delete markers separately. The sort is stable, so the listing decides between equal times.
    if versions.iter().any(|version| version.marker) {
        versions.sort_by_key(|version| (version.is_latest, version.last_modified));
    }
    versions
}

pub(crate) async fn buckets(source: &Source) -> Result<Vec<String>> {
    #[derive(Deserialize)]
    #[serde(rename_all = "PascalCase")]
    struct Document {
        buckets: Buckets,
    }
    #[derive(Deserialize)]
    struct Buckets {
        #[serde(default, rename = "Bucket")]
        list: Vec<Bucket>,
    }
    #[derive(Deserialize)]
    #[serde(rename_all = "PascalCase")]
    struct Bucket {
        name: String,
    }
    let document: Document = parse(&source.document(&Url::new("/")).await?)?;
    Ok(document.buckets.list.into_iter().map(|bucket| bucket.name).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each entry is an element name, a key, and a digit that is both the version id and the time.
    fn add(listing: &mut Listing, marker: &str, entries: &[(&str, &str, u8)]) -> Result<Vec<String>> {
        let mut xml = format!("<R><Name>b</Name><IsTruncated>{}</IsTruncated><Prefix/>", !marker.is_empty());
        for (element, key, id) in entries {
            xml += &format!(
                "<{element}><Key>{key}</Key><VersionId>{id}</VersionId>\
                 <LastModified>2025-01-01T00:00:0{id}.000Z</LastModified></{element}>"
            );
        }
        xml += &format!("<NextKeyMarker>{marker}</NextKeyMarker><EncodingType>url</EncodingType></R>");
        let versions = listing.add(xml.as_bytes())?.into_iter().flatten();
        Ok(versions.map(|version| version.key + &version.version_id.unwrap()).collect())
    }

    #[test]
    fn versions_are_ordered_across_pages() {
        let listing = &mut Listing::new("b", true);
        let first = [("DeleteMarker", "b", 2), ("Version", "a+%2B", 1), ("Version", "b", 3)];
        assert_eq!(add(listing, "b[cursor]", &first).unwrap(), ["a +1"]);
        assert_eq!(add(listing, "", &[("Version", "b", 1)]).unwrap(), ["b1", "b2", "b3"]);
        assert!(listing.next.is_none());
    }

    #[test]
    fn broken_listings_are_errors() {
        let listing = &mut Listing::new("b", true);
        assert!(add(listing, "a", &[]).is_ok());
        assert!(add(listing, "a", &[]).is_err());
        assert!(parse::<Page>(b"<html><body>Sign in</body></html>").is_err());
    }
}
