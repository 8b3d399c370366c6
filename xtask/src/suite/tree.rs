//! A snapshot of the files that Git does not ignore.

use crate::{Outcome, process};
use sha2::{Digest, Sha256};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::Command;
use std::time::SystemTime;

struct File {
    hash: [u8; 32],
    modified: Option<SystemTime>,
    /// Empty for a binary file.
    text: String,
}

/// The files by their path from the root.
pub struct Tree(BTreeMap<String, File>);

fn git(root: &Path, arguments: &[&str]) -> Outcome<String> {
    process::output(Command::new("git").args(arguments).current_dir(root))
}

/// Returns `None` for a deleted file.
fn modified(path: &Path) -> Option<SystemTime> {
    path.metadata().and_then(|file| file.modified()).ok()
}

impl Tree {
    /// Fails outside a Git checkout.
    pub fn read(root: &Path) -> Outcome<Self> {
        let listing = git(root, &["ls-files", "-z", "--cached", "--others", "--exclude-standard"])?;
        let mut files = BTreeMap::new();
        // The index also lists deleted files.
        for path in listing.split_terminator('\0').filter(|path| root.join(path).is_file()) {
            let modified = modified(&root.join(path));
            let bytes = std::fs::read(root.join(path)).map_err(|error| format!("{path}: {error}"))?;
            let hash = Sha256::digest(&bytes).into();
            let text = String::from_utf8(bytes).unwrap_or_default();
            files.insert(path.to_owned(), File { hash, modified, text });
        }
        if files.is_empty() {
            return Err("Git ignores this directory".into());
        }
        Ok(Self(files))
    }

    #[cfg(test)]
    pub fn of(files: &[(&str, &str)]) -> Self {
        let file =
            |text: &str| File { hash: Sha256::digest(text).into(), modified: None, text: text.to_owned() };
        Self(files.iter().map(|(path, text)| (path.to_string(), file(text))).collect())
    }

    /// The paths that start with `prefix`, each with its text.
    pub fn below<'a>(&'a self, prefix: &str) -> Vec<(&'a str, &'a str)> {
        let files = self.0.range(prefix.to_owned()..);
        let files = files.take_while(|(path, _)| path.starts_with(prefix));
        files.map(|(path, file)| (path.as_str(), file.text.as_str())).collect()
    }

    /// The files that were written or deleted after the snapshot.
    pub fn edited_since_read(&self, root: &Path) -> Vec<&str> {
        let edited = self.0.iter().filter(|(path, file)| modified(&root.join(path)) != file.modified);
        edited.map(|(path, _)| path.as_str()).collect()
    }

    /// Hashes `options`, and the names and contents of the selected files.
    pub fn fingerprint(&self, options: &str, is_selected: impl Fn(&str) -> bool) -> String {
        let mut bytes = options.as_bytes().to_vec();
        for (path, file) in self.0.iter().filter(|(path, _)| is_selected(path)) {
            bytes.extend_from_slice(path.as_bytes());
            bytes.extend_from_slice(&file.hash);
        }
        hex::encode(Sha256::digest(bytes))
    }
}

/// The paths that were added, edited or deleted since the work tree diverged from a revision.
pub fn changed_since(root: &Path, revision: Option<&str>) -> Outcome<BTreeSet<String>> {
    let merge_base = |revision| git(root, &["merge-base", "--end-of-options", revision, "HEAD"]);
    let base = match revision {
        Some(revision) => merge_base(revision)?,
        // A branch need not have an upstream.
        None => merge_base("@{upstream}").unwrap_or_else(|_| "HEAD".into()),
    };
    let tracked = git(root, &["diff", "-z", "--name-only", "--no-renames", "--relative", base.trim(), "--"])?;
    let untracked = git(root, &["ls-files", "-z", "--others", "--exclude-standard"])?;
    Ok((tracked + &untracked).split_terminator('\0').map(str::to_owned).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    #[test]
    fn edits_additions_and_deletions_are_changes() -> Outcome {
        let root = crate::paths::scratch("tree-test")?;
        let fingerprint = || Tree::read(&root).unwrap().fingerprint("", |_| true);
        git(&root, &["init"])?;
        for file in [".gitignore", "edited", "deleted"] {
            fs::write(root.join(file), "*.passed")?;
        }
        let mut seen = BTreeSet::from([fingerprint()]);
        git(&root, &["add", "."])?;
        let commit =
            "-c user.name=test -c user.email=test@example.org commit --no-gpg-sign --no-verify -m base";
        git(&root, &Vec::from_iter(commit.split(' ')))?;
        fs::write(root.join("step.passed"), "ignored")?;
        assert!(seen.contains(&fingerprint()));
        assert!(changed_since(&root, None)?.is_empty());

        for file in ["edited", "untracked"] {
            fs::write(root.join(file), "two")?;
            assert!(seen.insert(fingerprint()), "{file}");
        }
        let tree = Tree::read(&root)?;
        fs::remove_file(root.join("deleted"))?;
        assert_eq!(tree.edited_since_read(&root), ["deleted"]);
        assert!(seen.insert(fingerprint()));
        assert_eq!(Vec::from_iter(changed_since(&root, None)?), ["deleted", "edited", "untracked"]);
        assert!(changed_since(&root, Some("no-such-branch")).is_err());
        Ok(fs::remove_dir_all(root)?)
    }
}
