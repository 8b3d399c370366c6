//! Lets a store or backup target have the name of a storage type, as in `stead store add ceph ceph`.

use std::ffi::OsString;

/// clap would read such a name as the subcommand, so it gets a trailing space. The name's parser removes it.
pub fn escape(mut arguments: Vec<OsString>) -> Vec<OsString> {
    for index in 3..arguments.len() {
        let words = arguments[index - 2..].iter().take(4).map(|word| word.to_str());
        let is_ambiguous = match Vec::from_iter(words.map(Option::unwrap_or_default))[..] {
            ["store" | "target", "add" | "set", name, ..] => {
                ["ceph", "dir", "directory", "s3", "webdav"].contains(&name)
            }
            _ => false,
        };
        if is_ambiguous {
            arguments[index].push(" ");
        }
    }
    arguments
}
