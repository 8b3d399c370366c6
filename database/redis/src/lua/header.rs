//! The first line of a script or library, such as `#!lua flags=no-writes`, and the flags of scripts and
//! functions.

use crate::args::printable;
use crate::reply::{Result, fail};

/// Only the first two have an effect. The others concern replicas and cluster mode.
const FLAGS: [&str; 5] = ["no-writes", "allow-oom", "allow-stale", "no-cluster", "allow-cross-slot-keys"];

#[derive(Clone, Copy)]
pub struct Flags([bool; FLAGS.len()]);

impl Flags {
    /// Parses names that are separated by commas.
    pub fn parse(names: &[u8]) -> Result<Self> {
        let mut flags = [false; FLAGS.len()];
        for name in names.split(|byte| *byte == b',').filter(|name| !name.is_empty()) {
            match FLAGS.iter().position(|flag| name.eq_ignore_ascii_case(flag.as_bytes())) {
                Some(index) => flags[index] = true,
                None => return fail(format!("unknown flag '{}'", printable(name))),
            }
        }
        Ok(Self(flags))
    }

    pub fn names(self) -> Vec<&'static str> {
        FLAGS.into_iter().zip(self.0).filter_map(|(name, set)| set.then_some(name)).collect()
    }

    pub fn read_only(self) -> bool {
        self.0[0]
    }

    pub fn allows_oom(self) -> bool {
        self.0[1]
    }
}

/// The code starts with the header's line break, so that line numbers stay correct.
pub struct Source<'a> {
    /// The value of the header's only option, which is empty if the option is absent. `None` without a
    /// header.
    pub option: Option<&'a [u8]>,
    pub code: &'a [u8],
}

impl<'a> Source<'a> {
    /// `option` is `flags=` for a script, and `name=` for a library.
    pub fn parse(source: &'a [u8], option: &str) -> Result<Self> {
        let Some(rest) = source.strip_prefix(b"#!") else {
            return Ok(Self { option: None, code: source });
        };
        let (line, code) = rest.split_at(memchr::memchr(b'\n', rest).ok_or("no code follows the #! line")?);
        let mut words = line.split(u8::is_ascii_whitespace);
        let engine = words.next().unwrap_or_default();
        if !engine.eq_ignore_ascii_case(b"lua") {
            return fail(format!("Engine '{}' not found", printable(engine)));
        }
        let mut value = None;
        for word in words.filter(|word| !word.is_empty()) {
            value = match word.strip_prefix(option.as_bytes()) {
                Some(text) if value.is_none() => Some(text),
                _ => return fail(format!("unexpected option '{}' in the #! line", printable(word))),
            };
        }
        Ok(Self { option: Some(value.unwrap_or_default()), code })
    }

    /// A script's code, and its flags if it has a header.
    pub fn script(source: &'a [u8]) -> Result<(&'a [u8], Option<Flags>)> {
        let Self { option, code } = Self::parse(source, "flags=")?;
        Ok((code, option.map(Flags::parse).transpose()?))
    }
}
