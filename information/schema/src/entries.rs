//! The keys and values of a map, or of a list of pairs.

use crate::Ipld;
use std::collections::BTreeMap;

/// A value, with its index if it is in a list of pairs.
pub type Entry<'a> = (Option<usize>, &'a Ipld);

pub enum Entries<'a> {
    Map(&'a BTreeMap<String, Ipld>),
    Pairs(BTreeMap<&'a str, Entry<'a>>),
}

impl<'a> Entries<'a> {
    /// `None` if the value has another shape, or repeats a key.
    pub fn of(value: &'a Ipld, pairs: bool) -> Option<Self> {
        let list = match (value, pairs) {
            (Ipld::Map(map), false) => return Some(Self::Map(map)),
            (Ipld::List(list), true) => list,
            _ => return None,
        };
        let all = list.iter().enumerate().map(|(index, pair)| match pair {
            Ipld::List(pair) => match &pair[..] {
                [Ipld::String(key), value] => Some((key.as_str(), (Some(index), value))),
                _ => None,
            },
            _ => None,
        });
        let entries = Self::Pairs(all.collect::<Option<_>>()?);
        (entries.len() == list.len()).then_some(entries)
    }

    pub fn len(&self) -> usize {
        match self {
            Self::Map(map) => map.len(),
            Self::Pairs(pairs) => pairs.len(),
        }
    }

    pub fn get(&self, key: &str) -> Option<Entry<'a>> {
        match self {
            Self::Map(map) => map.get(key).map(|value| (None, value)),
            Self::Pairs(pairs) => pairs.get(key).copied(),
        }
    }

    /// In key order.
    pub fn all(&self) -> Box<dyn Iterator<Item = (&'a str, Entry<'a>)> + '_> {
        match self {
            Self::Map(map) => Box::new(map.iter().map(|(key, value)| (key.as_str(), (None, value)))),
            Self::Pairs(pairs) => Box::new(pairs.iter().map(|(key, entry)| (*key, *entry))),
        }
    }
}
