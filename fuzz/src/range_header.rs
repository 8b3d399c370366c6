//! A satisfiable byte range is never empty, and never extends past the end of the content.

/// The first line is the `Range` header, and the second is the size of the content.
pub fn run(text: &str) {
    let mut lines = text.lines();
    let header = lines.next().unwrap_or_default();
    let size = lines.next().and_then(|size| size.parse().ok()).unwrap_or(0);

    for range in stead_net::range::parse(header).unwrap_or_default() {
        if let Some(bytes) = range.resolve(size) {
            assert!(!bytes.is_empty() && bytes.end <= size);
        }
    }
}
