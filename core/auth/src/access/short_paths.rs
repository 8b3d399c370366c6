//! Hides the names of the folders above a share from its recipients.
//!
//! The recipient of `home/ben/Divorce/Photos/` sees it as `home/ben/Photos-3f9a2c/`. The suffix comes from the share's
//! id, so a short path never means another folder later. Gateways translate keys where they enter and leave, and all
//! decisions use real keys.

use super::files::parent;
use super::{Folder, HOME_BUCKET};
use crate::Identity;
use std::borrow::Cow;
use std::cmp::Reverse;

/// The number of characters that the suffix takes from the share's id.
const SUFFIX_LENGTH: usize = 6;
/// Leaves room for the suffix in a file name.
const MAX_STEM_BYTES: usize = 240;

/// The second path of a shared folder. Both prefixes end with a slash.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShortPath {
    /// The folder's bucket.
    pub bucket: String,
    /// The prefix under which the folder is stored.
    pub real: String,
    /// The prefix that the recipient sees.
    pub short: String,
}

impl ShortPath {
    /// Returns `None` unless the folder is shared and has a folder above it, other than a home.
    pub(super) fn of(folder: &Folder) -> Option<Self> {
        Self::new(&folder.bucket, &folder.prefix, folder.share.as_ref()?)
    }

    /// The short path of the share with this id, if it needs one.
    pub fn new(bucket: &str, real: &str, share: &str) -> Option<Self> {
        let base = if bucket == HOME_BUCKET { &real[..=real.find('/')?] } else { "" };
        let (_, name) = real[base.len()..].strip_suffix('/')?.rsplit_once('/')?;

        let stem_ends = name.char_indices().map(|(start, character)| start + character.len_utf8());
        let stem = &name[..stem_ends.take_while(|end| *end <= MAX_STEM_BYTES).last().unwrap_or(0)];
        let suffix: String = share.chars().take(SUFFIX_LENGTH).collect();

        Some(Self {
            bucket: bucket.to_owned(),
            real: real.to_owned(),
            short: format!("{base}{stem}-{suffix}/"),
        })
    }

    /// Whether a key or prefix spells out all hidden names, so that its sender already knows them.
    pub fn is_known_from(&self, key: &str) -> bool {
        key.starts_with(parent(&self.real))
    }

    /// The real form of a key in the short path.
    pub fn expand(&self, key: &str) -> Option<String> {
        replace_folder(key, &self.short, &self.real)
    }

    /// The short form of a key in the folder.
    pub fn shorten(&self, key: &str) -> Option<String> {
        replace_folder(key, &self.real, &self.short)
    }
}

/// The folder itself may be named without its final slash.
fn replace_folder(key: &str, from: &str, to: &str) -> Option<String> {
    let rest = key.strip_prefix(from.strip_suffix('/')?)?;
    let to = to.strip_suffix('/')?;

    (rest.is_empty() || rest.starts_with('/')).then(|| format!("{to}{rest}"))
}

impl Identity {
    /// The short paths of the folders that are shared with the user, sorted by their real paths.
    pub fn short_paths(&self) -> &[ShortPath] {
        self.rights().map_or(&[], |rights| rights.short_paths())
    }

    fn short_paths_in<'a>(&'a self, bucket: &str) -> impl Iterator<Item = &'a ShortPath> {
        self.short_paths().iter().filter(move |path| path.bucket == bucket)
    }

    /// The stored key for a key in one of the user's requests.
    pub fn real_key<'k>(&self, bucket: &str, key: &'k str) -> Cow<'k, str> {
        let expanded = self.short_paths_in(bucket).find_map(|path| path.expand(key));
        expanded.map_or(Cow::Borrowed(key), Cow::Owned)
    }

    /// The key under which the user sees a stored key.
    pub fn shown_key<'k>(&self, bucket: &str, key: &'k str) -> Cow<'k, str> {
        let shortened = self.short_paths_in(bucket).find_map(|path| path.shorten(key));
        shortened.map_or(Cow::Borrowed(key), Cow::Owned)
    }

    /// Shortens the paths in a message for the user. `encode` gives a path the form that it has in the message.
    pub fn shown_message(&self, message: &str, encode: impl Fn(&str) -> String) -> String {
        // One folder's name can be the start of another's.
        let mut paths = Vec::from_iter(self.short_paths());
        paths.sort_by_key(|path| Reverse(path.real.len()));

        let form = |prefix: &str| encode(prefix.strip_suffix('/').unwrap_or(prefix));
        paths
            .iter()
            .fold(message.to_owned(), |text, path| text.replace(&form(&path.real), &form(&path.short)))
    }

    /// The user's folders that a listing of `prefix` shows, as their shown and real prefixes, sorted by the former.
    pub fn listed_folders(&self, bucket: &str, prefix: &str) -> Vec<(&str, &str)> {
        let is_hidden = |real: &str| {
            self.short_paths_in(bucket).any(|path| path.real == real && !path.is_known_from(prefix))
        };
        let by_real_path = self.folders_below(bucket, prefix).into_iter().filter(|real| !is_hidden(real));
        let by_short_path = self.short_paths_in(bucket).filter(|path| path.short.starts_with(prefix));

        let mut listed: Vec<_> = by_real_path.map(|real| (real, real)).collect();
        listed.extend(by_short_path.map(|path| (path.short.as_str(), path.real.as_str())));
        listed.sort_unstable();
        listed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn short(bucket: &str, real: &str) -> Option<String> {
        ShortPath::new(bucket, real, "3f9a2c77b001").map(|path| path.short)
    }

    #[test]
    fn only_a_folder_below_another_gets_a_short_path() {
        for (bucket, real) in
            [("home", ""), ("home", "ben/"), ("home", "ben/Photos/"), ("work", ""), ("work", "a/")]
        {
            assert_eq!(short(bucket, real), None, "{bucket}/{real}");
        }

        assert_eq!(short("home", "ben/Divorce/2026/Photos/").unwrap(), "ben/Photos-3f9a2c/");
        assert_eq!(short("work", "Layoffs/Plans/").unwrap(), "Plans-3f9a2c/");
        assert!(short("work", &format!("a/{}/", "é".repeat(200))).unwrap().len() <= 256);
    }

    #[test]
    fn only_whole_folder_names_are_translated() {
        let path = ShortPath::new("home", "ben/Divorce/Photos/", "3f9a2c77b001").unwrap();

        for rest in ["", "/", "/a/b.jpg"] {
            let real = format!("ben/Divorce/Photos{rest}");
            let short = format!("ben/Photos-3f9a2c{rest}");
            assert_eq!(path.shorten(&real), Some(short.clone()));
            assert_eq!(path.expand(&short), Some(real));
        }

        assert_eq!(path.shorten("ben/Divorce/Photos2/a"), None);
        assert_eq!(path.expand("ben/Photos-3f9a2c0/a"), None);
    }
}
