//! Keeps every version of a key while no checksum says which is right. All functions block.
//!
//! That happens if the operator accepts a damaged key, or if the copies are from a release without checksums.

use super::replicas::{KEYS, Replica};
use crate::directory::{NODE_KEY, SECRET_KEY, write_private};
use crate::doctor::warn;
use crate::key_files;
use crate::state::NodeState;
use std::path::{Path, PathBuf};
use std::{fs, io};
use stead_client::wire::Check;
use stead_runtime::Mirror;
use stead_runtime::mirror::{Listed, Manifest};

/// Saves such versions in the data directory, before a new copy replaces them. `replicas` begins with that directory.
pub(super) fn save_other_versions(mirror: &Mirror, replicas: &[Replica]) -> io::Result<()> {
    let data = &replicas[0];
    let manifest = mirror.manifest().unwrap_or_default();
    for key in KEYS {
        let name = Path::new(key);
        let own = data.file(name).and_then(|own| own.bytes().ok());
        for copy in replicas[1..].iter().filter(|copy| may_be_right(copy, key, &manifest)) {
            let other = copy.file(name).map(|other| other.bytes()).transpose()?;
            if let Some(other) = other.filter(|other| Some(other) != own.as_ref()) {
                save(&data.root, key, &other)?;
            }
        }
    }
    Ok(())
}

fn may_be_right(copy: &Replica, key: &str, manifest: &Manifest) -> bool {
    let name = Path::new(key);
    match (manifest.files.get(name), copy.listed(name)) {
        // The operator has replaced that version.
        (_, Some(Listed::Editable(_))) => false,
        (Some(Listed::Editable(_)), _) => true,
        // The other files change, so an outdated copy is expected to differ.
        (own, theirs) => [NODE_KEY, SECRET_KEY].contains(&key) && (own.is_none() || own != theirs.as_ref()),
    }
}

fn save(data: &Path, key: &str, content: &[u8]) -> io::Result<()> {
    let mut paths = (1..).map(|number| data.join(format!("{key}.other-{number}")));
    let is_usable = |path: &PathBuf| fs::read(path).ok().is_none_or(|saved| saved == content);
    let path = paths.find(is_usable).expect("a directory has a finite number of files");

    tracing::warn!(file = %path.display(), "saving another version of a key");
    // The operator deletes it, so the manifest must list it as a file that the node did not write.
    write_private(&Mirror::NONE, &path, content)
}

/// Protects the accepted keys with their checksums again, if they work.
pub(super) fn confirm(node: &NodeState) {
    let mirror = &node.disks.mirror;
    let is_open = |manifest: Manifest| {
        KEYS.iter().any(|key| matches!(manifest.files.get(Path::new(key)), Some(Listed::Editable(_))))
    };
    let works = || key_files::check_shared(node).is_ok() && key_files::check_identity(node).is_ok();
    if !mirror.manifest().is_some_and(is_open) || !works() {
        return;
    }

    for path in KEYS.iter().map(|key| node.data.join(key)).filter(|path| path.exists()) {
        if let Err(error) = mirror.created(&path) {
            tracing::warn!(file = %path.display(), %error, "cannot record the checksum of a key");
        }
    }
}

/// A warning while the data directory has another version of a key.
pub(crate) fn check(node: &NodeState) -> Option<Check> {
    let is_other = |path: &PathBuf| {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        name.split_once(".other-").is_some_and(|(key, _)| KEYS.contains(&key))
    };
    let entries = fs::read_dir(&node.data).ok().filter(|_| node.disks.is_active())?;
    let path = entries.flatten().map(|entry| entry.path()).filter(is_other).min()?;

    let next = "if `stead doctor` calls the key damaged, stop the node and put that file in its place; otherwise delete it";
    Some(warn(
        "other keys",
        format!("the pool had another version of a key, which is saved as {}", path.display()),
        next,
    ))
}
