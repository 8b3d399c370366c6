//! Evaluates search filters. Values are compared without regard to case, and numbers by value.

use crate::entries::Entry;
use std::cmp::Ordering;
use stead_ldap::{Element, normalize, tag};

/// `None` is LDAP's "undefined": the filter is malformed or unsupported. Its negation matches nothing either.
pub fn matches(filter: &Element, entry: &Entry) -> Option<bool> {
    let ordered = |attribute: &Element, wanted: &Element, accept: fn(Ordering) -> bool| {
        let (attribute, wanted) = (attribute.text(), normalize(&wanted.text()));
        let compare = |value: &str| match (value.parse::<u64>(), wanted.parse::<u64>()) {
            (Ok(value), Ok(wanted)) if attribute.to_lowercase().ends_with("number") => value.cmp(&wanted),
            _ => normalize(value).cmp(&wanted),
        };
        Some(entry.values(&attribute).map(compare).any(accept))
    };
    match (filter.tag, &filter.children[..]) {
        (tag::AND | tag::OR, parts) => {
            let (decisive, mut result) = (filter.tag == tag::OR, Some(filter.tag == tag::AND));
            for part in parts {
                match matches(part, entry) {
                    Some(value) if value == decisive => return Some(value),
                    value => result = value.and(result),
                }
            }
            result
        }
        (tag::NOT, [inner]) => matches(inner, entry).map(|value| !value),
        (tag::PRESENT, _) => Some(entry.values(&filter.text()).next().is_some()),
        (tag::EQUAL | tag::APPROXIMATE | tag::SEQUENCE, [attribute, value]) => {
            ordered(attribute, value, Ordering::is_eq)
        }
        (tag::AT_LEAST, [attribute, value]) => ordered(attribute, value, Ordering::is_ge),
        (tag::AT_MOST, [attribute, value]) => ordered(attribute, value, Ordering::is_le),
        (tag::SUBSTRINGS, [attribute, parts]) => Some(
            entry.values(&attribute.text()).any(|value| has_parts(&value.to_lowercase(), &parts.children)),
        ),
        _ => None,
    }
}

fn has_parts(value: &str, parts: &[Element]) -> bool {
    const INITIAL: u8 = 0x80;
    const FINAL: u8 = 0x82;
    let rest = parts.iter().try_fold(value, |rest, part| {
        let text = part.text().to_lowercase();
        match part.tag {
            INITIAL => rest.strip_prefix(&text),
            FINAL => rest.strip_suffix(&text),
            _ => rest.split_once(&text).map(|(_, after)| after),
        }
    });
    rest.is_some()
}

/// The number of elements in a filter, which bounds the cost of a search.
pub fn size(filter: &Element) -> usize {
    1 + filter.children.iter().map(size).sum::<usize>()
}
