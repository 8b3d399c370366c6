//! SORT and SORT_RO. ALPHA compares bytes, so every node gives the same order.

use super::{Command, hashes, lists, members, read, strings, write};
use crate::args::{Args, SYNTAX, float};
use crate::reply::{Fault, Result, fail};
use crate::store::{Store, wrong_type};
use memchr::{memchr, memmem};

pub const COMMANDS: &[Command] = &[write("sort", -2, sort), read("sort_ro", -2, sort)];

#[derive(Default)]
struct Options<'a> {
    by: Option<&'a [u8]>,
    get: Vec<&'a [u8]>,
    limit: Option<(i64, i64)>,
    descending: bool,
    alpha: bool,
    /// A BY pattern without `*` keeps the collection's own order.
    unsorted: bool,
    destination: Option<&'a [u8]>,
}

impl<'a> Options<'a> {
    fn parse(args: &mut Args<'a>) -> Result<Self> {
        let mut options = Self::default();
        while let Some(option) = args.option() {
            match option.as_str() {
                "asc" | "desc" => options.descending = option == "desc",
                "alpha" => options.alpha = true,
                "limit" => options.limit = Some((args.integer()?, args.integer()?)),
                "by" => options.unsorted |= !options.by.insert(args.bytes()?).contains(&b'*'),
                "get" => options.get.push(args.bytes()?),
                "store" if args.name == "sort" => options.destination = Some(args.bytes()?),
                _ => return fail(SYNTAX),
            }
        }
        Ok(options)
    }
}

/// Resolves `#`, `prefix*suffix` or `prefix*suffix->field` for an element. A key of another type counts as
/// missing.
fn look_up(store: &Store, pattern: &[u8], element: &[u8]) -> Result<Option<Vec<u8>>> {
    store.db.check()?;
    let value = match memchr(b'*', pattern).map(|star| (&pattern[..star], &pattern[star + 1..])) {
        None => Ok((pattern == b"#").then(|| element.to_vec())),
        Some((prefix, rest)) => match memmem::find(rest, b"->").filter(|arrow| arrow + 2 < rest.len()) {
            None => strings::get(store, &[prefix, element, rest].concat()),
            Some(arrow) => match store.get(&[prefix, element, &rest[..arrow]].concat(), "hash") {
                // This counts the value itself.
                Ok(key) => return store.charge(0).and(hashes::get(store, &key, &rest[arrow + 2..])),
                Err(fault) => Err(fault),
            },
        },
    };
    let value = match value {
        Err(Fault::Reply(_)) => None,
        value => value?,
    };
    store.charge(value.as_ref().map_or(0, Vec::len)).map(|()| value)
}

/// The elements in the collection's own order. That of a set is alphabetical.
fn elements(store: &Store, name: &[u8]) -> Result<Vec<Vec<u8>>> {
    let key = store.find(name)?;
    match key.kind.as_str() {
        "" => return Ok(Vec::new()),
        "list" | "set" | "zset" => store.record_access(name),
        _ => return Err(wrong_type()),
    }
    if key.kind == "list" {
        return lists::all(store, &key);
    }
    let mut members = members::all(store, &key)?;
    members.sort_by(|left, right| {
        let score = |member: &members::Member| member.1.unwrap_or(0.0) + 0.0;
        score(left).total_cmp(&score(right)).then_with(|| left.0.cmp(&right.0))
    });
    Ok(members.into_iter().map(|(name, ..)| name).collect())
}

/// Sorts in ascending order. Elements of equal weight are in alphabetical order.
fn order(store: &Store, mut elements: Vec<Vec<u8>>, options: &Options) -> Result<Vec<Vec<u8>>> {
    if options.alpha && options.by.is_none() {
        elements.sort_unstable();
        return Ok(elements);
    }
    let number = |text: &[u8]| match text.trim_ascii_start() {
        // As in Redis 7.2. Valkey refuses an empty string.
        [] => Ok(0.0),
        // Adding zero turns -0 into 0.
        text => float(text).map(|number| number + 0.0),
    };
    let weigh = |element: Vec<u8>| {
        let text = options.by.map(|by| look_up(store, by, &element)).transpose()?;
        if options.alpha {
            return Ok((0.0, text.flatten(), element));
        }
        let number = number(text.as_ref().map_or(&element, |text| text.as_deref().unwrap_or_default()));
        let number = number.or(fail("One or more scores can't be converted into double"))?;
        Ok((number, None, element))
    };
    let mut weighted = elements.into_iter().map(weigh).collect::<Result<Vec<(f64, _, _)>>>()?;
    weighted.sort_unstable_by(|left, right| {
        left.0.total_cmp(&right.0).then_with(|| (&left.1, &left.2).cmp(&(&right.1, &right.2)))
    });
    Ok(weighted.into_iter().map(|(.., element)| element).collect())
}

fn sort(store: &Store, args: &mut Args) -> Result {
    let (name, options) = (args.bytes()?, Options::parse(args)?);
    let mut elements = elements(store, name)?;
    // The elements, their weights and the result each have the size limit of a reply.
    store.loaded.set(0);
    if !options.unsorted {
        elements = order(store, elements, &options)?;
    }
    if options.descending {
        elements.reverse();
    }
    store.loaded.set(0);
    let (offset, count) = options.limit.unwrap_or((0, -1));
    let selected = elements.iter().skip(offset.max(0) as usize).take(count.try_into().unwrap_or(usize::MAX));
    let patterns = if options.get.is_empty() { vec![&b"#"[..]] } else { options.get };
    let values = selected.flat_map(|element| patterns.iter().map(|pattern| look_up(store, pattern, element)));
    match options.destination {
        None => values.collect(),
        Some(destination) => {
            let values: Result<Vec<_>> = values.map(|value| value.map(Option::unwrap_or_default)).collect();
            lists::save(store, destination, &values?)
        }
    }
}
