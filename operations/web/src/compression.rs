//! Compresses the console's scripts and styles, each on its first request.

use bytes::Bytes;
use flate2::write::GzEncoder;
use http::HeaderMap;
use http::header::ACCEPT_ENCODING;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::io::Write;

/// The compressed form of each file, by its path.
#[derive(Default)]
pub(crate) struct GzipCache(Mutex<HashMap<String, Bytes>>);

impl GzipCache {
    /// Returns `None` if the request does not accept gzip. A path must always have the same content.
    pub(crate) fn get(&self, request: &HeaderMap, path: &str, content: &[u8]) -> Option<Bytes> {
        let accepted = request.get(ACCEPT_ENCODING)?.to_str().ok()?;
        if !accepts_gzip(accepted) {
            return None;
        }
        if let Some(compressed) = self.0.lock().get(path) {
            return Some(compressed.clone());
        }
        let mut encoder = GzEncoder::new(Vec::new(), flate2::Compression::default());
        encoder.write_all(content).ok()?;
        let compressed = Bytes::from(encoder.finish().ok()?);
        self.0.lock().insert(path.to_owned(), compressed.clone());
        Some(compressed)
    }
}

fn accepts_gzip(header: &str) -> bool {
    header.split(',').any(|item| {
        let (coding, weight) = item.split_once(';').unwrap_or((item, "q=1"));
        let weight = weight.trim().strip_prefix("q=").and_then(|text| text.parse().ok());
        coding.trim().eq_ignore_ascii_case("gzip") && weight.is_some_and(|weight: f32| weight > 0.0)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gzip_must_be_listed_with_a_positive_weight() {
        assert!(["gzip", "br, GZIP;q=0.5"].into_iter().all(accepts_gzip));
        assert!(!["", "identity", "gzip; q=0"].into_iter().any(accepts_gzip));
    }
}
