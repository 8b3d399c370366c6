//! Checks that the paths and links in the docs exist, and that every crate is described.

use super::Findings;
use super::layers::{self, Package};
use crate::Outcome;
use std::collections::BTreeSet;
use std::path::Path;

/// The documents that are checked; all have to be there.
const DOCUMENTS: &[&str] =
    &["README.md", "CONTRIBUTING.md", "CHANGELOG.md", "docs/internals/architecture.md"];

/// A word in backticks that begins like this is a path of ours.
const TREES: &[&str] = &[
    "compute/",
    "core/",
    "database/",
    "identity/",
    "lab/",
    "mirror/",
    "operations/",
    "storage/",
    "information/",
    "integrations/",
    "sim/",
    "stead/",
    "xtask/",
    "docs/",
    "tests/",
    "fuzz/",
    ".ci/",
    ".cargo/",
];

/// The words in backticks.
fn quoted(text: &str) -> impl Iterator<Item = &str> {
    text.split('`').skip(1).step_by(2)
}

/// The targets of `[text](target)` that are files of ours.
pub fn links(text: &str) -> impl Iterator<Item = &str> {
    let targets = text.split("](").skip(1).filter_map(|rest| rest.split(')').next());
    targets.filter(|target| !target.contains("://") && !target.starts_with("mailto:"))
}

/// The paths that a document names, as given, and whether each is from the root or from the document.
fn named(text: &str) -> Vec<(String, bool)> {
    // A fenced block is for pictures and commands: its three backticks would shift the pairs.
    let prose: Vec<&str> = text.split("```").step_by(2).collect();
    let mut paths = Vec::new();
    for part in prose {
        for word in quoted(part).filter(|word| TREES.iter().any(|tree| word.starts_with(tree))) {
            if !word.contains(['*', '<', '{', ' ', '…']) {
                paths.push((word.split("::").next().unwrap_or(word).trim_end_matches(':').to_owned(), true));
            }
        }
        paths
            .extend(links(part).map(|target| (target.split('#').next().unwrap_or(target).to_owned(), false)));
    }
    paths
}

/// The document that must describe a crate.
fn described_in(package: &Package) -> String {
    match package.dir.split_once('/') {
        Some((folder, _)) if layers::is_product(&package.dir) => format!("{folder}/README.md"),
        _ => "docs/internals/architecture.md".to_owned(),
    }
}

/// The files below `dir` that have this extension, as paths from the root. Symbolic links are skipped.
pub fn files(root: &Path, dir: &str, extension: &str) -> Outcome<BTreeSet<String>> {
    let mut found = BTreeSet::new();
    for entry in std::fs::read_dir(root.join(dir))? {
        let entry = entry?;
        let path = format!("{dir}/{}", entry.file_name().to_string_lossy());
        let kind = entry.file_type()?;
        if kind.is_dir() {
            found.extend(files(root, &path, extension)?);
        } else if kind.is_file() && entry.path().extension().is_some_and(|end| end == extension) {
            found.insert(path);
        }
    }
    Ok(found)
}

/// Checks the documents, and the relative links of every page in `docs/`.
pub fn check(root: &Path, packages: &[Package], findings: &mut Findings) -> Outcome {
    let mut documents: BTreeSet<_> = packages.iter().map(described_in).collect();
    documents.extend(DOCUMENTS.iter().map(ToString::to_string));
    let manual = files(root, "docs", "md")?;
    for document in documents.union(&manual) {
        let file = root.join(document);
        let Ok(text) = std::fs::read_to_string(&file) else {
            findings.error(format!("{document} is not there"));
            continue;
        };
        super::manual::check_anchors(root, document, &text, findings)?;
        for (path, from_root) in named(&text) {
            // In the manual, a word such as `compute/` can also be a path in the data directory.
            if from_root && !documents.contains(document) {
                continue;
            }
            let base = if from_root { root } else { file.parent().unwrap_or(root) };
            if !base.join(&path).exists() {
                findings.error(format!("{document} names {path}, which is not there"));
            }
        }
        for package in packages {
            if described_in(package) == *document && !text.contains(&format!("`{}`", package.dir)) {
                findings.error(format!("{document} does not describe `{}` ({})", package.dir, package.name));
            }
        }
    }
    super::manual::check(root, packages, findings)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_and_links_are_found_and_code_blocks_are_not() {
        let text = "See `core/log` and `core/log/src/lib.rs::Log`, [this](docs/x.md#there), [that](https://a.b).\n\
                    ```\n`core/none`\n```\nAnd `storage/<name>`, `cargo xtask`.";
        let paths: Vec<String> = named(text).into_iter().map(|(path, _)| path).collect();
        assert_eq!(paths, ["core/log", "core/log/src/lib.rs", "docs/x.md"]);
    }

    #[test]
    fn files_are_found_in_subdirectories_by_extension() {
        let found = files(&crate::paths::root(), "docs", "md").expect("the manual can be read");
        assert!(found.contains("docs/README.md") && found.contains("docs/reference/users.md"));
        assert!(!found.contains("docs/pictures/console.png"));
    }
}
