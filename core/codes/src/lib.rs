//! The table of stable error codes: every error that a person meets has one, and `stead explain CODE`
//! has its page. A code's number is never reused and never changes its meaning.
//!
//! Numbers: 1–29 the data directory, 30–49 damage, 50–69 the disk and the node, 70–99 settings and the
//! command line, 100–199 objects and buckets, 200–249 who asks, 250–299 how they ask, 300–349 IPFS,
//! 935–939 network links.
//! Modules [`register`] theirs: 400–419 TLS, 420–429 alerts, 430–439 import, 440–449 the system service, 500–549 mirrors.

pub mod characters;
mod pages;

pub use pages::*;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// A stable error code: `STEAD-0001`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Code(pub u16);

impl fmt::Display for Code {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "STEAD-{:04}", self.0)
    }
}

/// The explanation of a code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Page {
    /// The code.
    pub code: Code,
    /// A short summary.
    pub title: &'static str,
    /// The cause.
    pub meaning: &'static str,
    /// The next step.
    pub next: &'static str,
}

/// The page of a code, written as `STEAD-0001`, `stead-1` or `1`.
pub fn explain(code: &str) -> Option<&'static Page> {
    let text = code.trim();
    let digits = match text.get(..6) {
        Some(prefix) if prefix.eq_ignore_ascii_case("stead-") => &text[6..],
        _ => text,
    };
    page(Code(digits.parse().ok()?))
}

/// The page of a code.
pub fn page(code: Code) -> Option<&'static Page> {
    let built_in = PAGES.iter().find(|page| page.code == code);
    built_in.or_else(|| registered().get(&code).copied())
}

/// Makes a module's page known to this process. The first page for a code wins.
pub fn register(page: Page) {
    registered().entry(page.code).or_insert_with(|| Box::leak(Box::new(page)));
}

fn registered() -> MutexGuard<'static, BTreeMap<Code, &'static Page>> {
    static REGISTERED: Mutex<BTreeMap<Code, &'static Page>> = Mutex::new(BTreeMap::new());
    REGISTERED.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The built-in pages, by code.
pub fn pages() -> &'static [Page] {
    PAGES
}

/// The built-in pages, followed by those of modules.
pub fn all() -> Vec<&'static Page> {
    PAGES.iter().chain(registered().values().copied()).collect()
}

/// The next step on a code's page; empty for an unknown code.
pub fn next_step(code: Code) -> &'static str {
    page(code).map_or("", |page| page.next)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn codes_are_unique_and_ascending_and_every_page_is_complete() {
        for pair in pages().windows(2) {
            assert!(pair[0].code < pair[1].code, "{} before {}", pair[0].code, pair[1].code);
        }
        for page in pages() {
            for text in [page.title, page.meaning, page.next] {
                assert!(text.len() >= 10 && text.trim() == text, "{}: {text:?}", page.code);
            }
            assert!(!page.title.ends_with('.') && page.meaning.ends_with('.') && page.next.ends_with('.'));
        }
    }

    #[test]
    fn a_page_is_found_however_its_code_is_written() {
        for text in ["STEAD-0001", "stead-1", "1", " Stead-0001 "] {
            assert_eq!(explain(text).map(|page| page.code), Some(LOCKED), "{text}");
        }
        for text in ["", "STEAD-", "STEAD-9999", "x", "STEAD-0001x"] {
            assert!(explain(text).is_none(), "{text}");
        }
    }

    #[test]
    fn every_code_has_one_page_with_a_next_step() {
        let all = all();
        for pair in all.windows(2) {
            assert!(pair[0].code < pair[1].code, "{} is used twice", pair[0].code);
        }
        for page in all {
            assert!(
                !page.title.is_empty() && !page.meaning.is_empty() && !page.next.is_empty(),
                "{}",
                page.code
            );
        }
        for text in ["STEAD-0081", "stead-81", "81"] {
            assert_eq!(explain(text).map(|page| page.code), Some(FOUND), "{text}");
        }
        assert_eq!(explain("STEAD-0001").map(|page| page.code), Some(LOCKED));
        assert!(explain("STEAD-9999").is_none());
        assert!(explain("nonsense").is_none());
    }
}
