//! Chooses the newest intact version of one file from its replicas. It changes nothing.

use super::replica::{Content, Replica, Role};
use crate::directory::{NODE_KEY, ROOT_FILE, SECRET_KEY};
use std::io;
use std::path::Path;
use stead_auth::keyring;
use stead_runtime::mirror::{Growth, Listed, Sum};

/// A node must not run with a damaged one of these, because it would seal new secrets with it or drop old ones.
pub const KEYS: [&str; 4] = [NODE_KEY, SECRET_KEY, ROOT_FILE, keyring::FILE];
/// The other files at the top that are known to be the node's. Any further one is, once the node has written it.
const NODE_FILES: [&str; 8] =
    ["format", "cluster.json", "disks.json", "restored", "mesh-port", "drill", "tls.json", "alerts.json"];
/// The directories whose files only the node writes.
const NODE_TREES: [&str; 6] = ["raft", "log", "journal", "blocks", "counters", "unfinished-restores"];
/// The operator may edit these, although the node writes them too.
const SETTINGS: [&str; 2] = [crate::settings::FILE, "name"];

/// One state of a file.
pub struct Version<'a> {
    pub listed: Listed,
    /// It can be longer than the listed sum if the file grows.
    pub content: Content<'a>,
}

fn is_among(name: &Path, names: &[&str]) -> bool {
    name.to_str().is_some_and(|name| names.contains(&name))
}

pub fn is_key(name: &Path) -> bool {
    is_among(name, &KEYS)
}

/// Whether the data directory's file may be longer than its checksum. The operator restores lost keys by appending them.
pub fn may_be_appended_to(name: &Path) -> bool {
    name == Path::new(keyring::FILE)
}

/// Whether a file comes back if it is deleted or emptied, although it is editable.
pub fn is_required(name: &Path) -> bool {
    is_among(name, &SETTINGS) || is_key(name)
}

/// Whether the data directory's version of a file is right, whatever its checksum.
pub fn is_editable(name: &Path, listed: Option<Listed>) -> bool {
    match listed {
        Some(Listed::Directory) => false,
        Some(Listed::Editable(_)) => true,
        Some(Listed::File(_)) => is_among(name, &SETTINGS),
        None if name.iter().count() == 1 => !is_key(name) && !is_among(name, &NODE_FILES),
        None => !name.iter().any(|part| is_among(Path::new(part), &NODE_TREES)),
    }
}

/// The bytes that `sum` covers, from the first replica that has them.
pub fn intact<'a>(replicas: &'a [Replica], name: &Path, sum: Sum) -> Option<Content<'a>> {
    let from = |replica, name: &Path, end| Content::default().followed_by(replica, name, end);

    // A crash can leave the new version in the temporary file.
    let names = [name.to_owned(), name.with_added_extension("tmp")];
    let whole =
        names.iter().flat_map(|name| replicas.iter().map(move |replica| from(replica, name, sum.length)));

    // An outdated copy still has the beginning of a file that has grown since.
    let beginnings = replicas.iter().filter(|_| Growth::of(name) != Growth::None).filter_map(|replica| {
        let known = replica.listed(name)?.sum()?.length;
        (1..sum.length).contains(&known).then(|| from(replica, name, known))
    });
    let joined = beginnings.flat_map(|beginning| {
        replicas.iter().map(move |replica| beginning.clone().followed_by(replica, name, sum.length))
    });

    whole.chain(joined).find(|content| content.matches(sum))
}

/// Like [`intact`], but `None` proves that no copy has those bytes.
pub fn intact_for_certain<'a>(
    replicas: &'a [Replica],
    name: &Path,
    sum: Sum,
) -> io::Result<Option<Content<'a>>> {
    if let Some(content) = intact(replicas, name, sum) {
        return Ok(Some(content));
    }

    // A read may have failed only once.
    let mut copies = replicas.iter().filter(|replica| replica.role != Role::Original);
    copies.try_for_each(|copy| copy.check_readable(name))?;
    Ok(intact(replicas, name, sum))
}

/// The replicas that have received every change, and have the file.
pub fn holders<'a>(replicas: &'a [Replica], name: &Path) -> Vec<(&'a Replica, u64)> {
    let current = replicas.iter().filter(|replica| replica.role != Role::Outdated);
    current.filter_map(|replica| Some((replica, replica.size(name)?))).collect()
}

/// The number that a segment or a copy's directory is named after.
pub fn number_in_name(name: &Path) -> Option<u64> {
    name.file_stem()?.to_str()?.parse().ok()
}

/// Continues `content` with every further record that is intact in any current replica. `None` if it is unreadable.
pub fn with_records<'a>(
    replicas: &'a [Replica],
    name: &Path,
    mut content: Content<'a>,
) -> Option<Version<'a>> {
    let number = number_in_name(name)?;
    let intact_bytes = |bytes: Vec<u8>| match name.extension().is_some_and(|extension| extension == "wal") {
        true => stead_cluster::intact_wal_bytes(number, &bytes) as u64,
        false => stead_journal::intact_journal_bytes(number, bytes.into()) as u64,
    };

    // The replicas can be damaged in different places, so each is tried again after another has made progress.
    let holders = holders(replicas, name);
    let mut untried = holders.len();
    for (replica, size) in holders.iter().cycle() {
        if untried == 0 {
            break;
        }
        untried -= 1;
        let end = content.clone().followed_by(replica, name, *size).bytes().map_or(0, intact_bytes);
        if end > content.length() {
            content = content.followed_by(replica, name, end);
            untried = holders.len() - 1;
        }
    }
    let listed = Listed::File(content.sum().ok()?);

    // The rest is padding, or an interrupted write that the file's owner recognises.
    if let Some((replica, size)) = holders.iter().rev().max_by_key(|(_, size)| *size) {
        content = content.followed_by(replica, name, *size);
    }
    Some(Version { listed, content })
}

/// The best version of a file that no checksum vouches for, and whether the replicas agree on it.
pub fn unverified<'a>(
    replicas: &'a [Replica],
    name: &Path,
    is_editable: bool,
) -> Option<(Version<'a>, bool)> {
    let holders = holders(replicas, name);
    if Growth::of(name) == Growth::Records && number_in_name(name).is_some() && !holders.is_empty() {
        return Some((with_records(replicas, name, Content::default())?, true));
    }

    let mut versions = Vec::new();
    for (replica, size) in holders {
        let content = Content::default().followed_by(replica, name, size);
        match content.sum() {
            Ok(sum) => versions.push((replica, sum, content)),
            Err(error) => {
                tracing::warn!(file = %replica.root.join(name).display(), %error, "cannot read a file")
            }
        }
    }

    let (first, first_sum, _) = *versions.first()?;
    let is_appended = |sum: Sum| may_be_appended_to(name) && first.begins_with(name, sum);
    let is_agreed = versions.iter().all(|(_, sum, _)| *sum == first_sum || is_appended(*sum));
    if !is_agreed && name.starts_with("log") {
        let lines = |replica: &Replica| stead_log::intact_lines(&replica.root.join(name));
        versions.sort_by_cached_key(|(replica, ..)| std::cmp::Reverse(lines(replica)));
    }

    let (_, sum, content) = versions.swap_remove(0);
    let listed = if is_editable { Listed::Editable(sum) } else { Listed::File(sum) };
    Some((Version { listed, content }, is_agreed))
}
