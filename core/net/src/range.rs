//! The `Range` request header, for byte ranges (RFC 9110 §14).

use std::ops::Range;

/// A requested range of bytes, before the size of the content is known.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ByteRange {
    /// The offsets of the first and the last byte, inclusive. `None` means the end of the content.
    From(u64, Option<u64>),
    /// This many bytes at the end of the content.
    Last(u64),
}

impl ByteRange {
    /// The selected bytes of content that has `size` bytes, or `None` if the range is unsatisfiable.
    pub fn resolve(self, size: u64) -> Option<Range<u64>> {
        let range = match self {
            Self::From(first, last) => first..last.map_or(size, |last| last.saturating_add(1).min(size)),
            Self::Last(count) => size.saturating_sub(count)..size,
        };

        (!range.is_empty()).then_some(range)
    }
}

/// Parses a header value such as `bytes=0-99,-10`. Returns `None` if it is malformed or has another unit.
///
/// Ranges may overlap, so a caller that serves several must limit their number and total size.
pub fn parse(header: &str) -> Option<Vec<ByteRange>> {
    list(header)?.split(',').map(parse_item).collect()
}

/// Like [`parse`], but also returns `None` if the header has several ranges.
pub fn parse_single(header: &str) -> Option<ByteRange> {
    parse_item(list(header)?)
}

fn list(header: &str) -> Option<&str> {
    let (unit, list) = header.split_once('=')?;
    unit.trim().eq_ignore_ascii_case("bytes").then_some(list)
}

fn parse_item(item: &str) -> Option<ByteRange> {
    match item.trim().split_once('-')? {
        ("", count) => Some(ByteRange::Last(number(count)?)),
        (first, "") => Some(ByteRange::From(number(first)?, None)),
        (first, last) => {
            let first = number(first)?;
            let last = number(last)?;
            (first <= last).then_some(ByteRange::From(first, Some(last)))
        }
    }
}

/// The grammar has no upper bound, so a number that overflows is valid and saturates.
fn number(text: &str) -> Option<u64> {
    let is_decimal = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    is_decimal.then(|| text.parse().unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    #[test]
    fn ranges_are_clamped_to_the_size() {
        for (header, size, expected) in [
            ("bytes=0-0", 10, Some(0..1)),
            ("Bytes= 2-", 10, Some(2..10)),
            ("bytes=-30", 10, Some(0..10)),
            ("bytes=0-99999999999999999999999", 10, Some(0..10)),
            ("bytes=10-", 10, None),
            ("bytes=-0", 10, None),
            ("bytes=0-", 0, None),
            ("bytes=-5", 0, None),
        ] {
            assert_eq!(parse_single(header).unwrap().resolve(size), expected, "{header}");
        }
        assert_eq!(ByteRange::From(4, Some(3)).resolve(10), None);
    }

    #[test]
    fn malformed_headers_are_rejected() {
        for header in ["", "0-1", "items=0-1", "bytes=", "bytes=-", "bytes=5-2", "bytes=+1-2", "bytes=0-1,x"]
        {
            assert_eq!(parse(header), None, "{header}");
            assert_eq!(parse_single(header), None, "{header}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn ranges_select_the_bytes_that_they_name(first in 0..40u64, extra in 0..40u64, size in 0..40u64) {
            let last = first + extra;
            let header = format!("bytes={first}-{last}, {first}-,-{extra}");
            let ranges = parse(&header).unwrap();
            let selected = |index: usize| Vec::from_iter(ranges[index].resolve(size).into_iter().flatten());

            prop_assert_eq!(selected(0), Vec::from_iter((0..size).filter(|at| (first..=last).contains(at))));
            prop_assert_eq!(selected(1), Vec::from_iter((0..size).filter(|at| *at >= first)));
            prop_assert_eq!(selected(2), Vec::from_iter((0..size).filter(|at| at + extra >= size)));
            prop_assert_eq!(parse_single(&header), None);
        }

        #[test]
        fn any_range_lies_within_the_content(header in "bytes=([0-9]{0,21}-[0-9]{0,21}[, ]?){1,3}", size in any::<u64>()) {
            let ranges = parse(&header).unwrap_or_default();
            for range in ranges.into_iter().filter_map(|range| range.resolve(size)) {
                prop_assert!(range.start < range.end && range.end <= size);
            }
        }
    }
}
