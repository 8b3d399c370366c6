//! Estimates which files can affect a step, or the Rust tests of a crate.
//!
//! Only `--changed` relies on this estimate. CI and `--resume` do not.

use super::test_scripts::{Index, Scripts};
use super::tree::Tree;
use crate::tidy::Package;
use std::collections::{BTreeMap, BTreeSet};

/// Inputs of everything that is compiled.
const BUILD_FILES: [&str; 5] = [".cargo/", "Cargo.lock", "Cargo.toml", "patches/", "rust-toolchain.toml"];
/// The top-level directories that crates and scripts read data from.
const DATA_DIRECTORIES: [&str; 5] = ["docs", "examples", "integrations", "packaging", "tests"];
/// The program's crate, which imports all modules.
const PROGRAM: &str = "stead";

/// A set of paths, which need not exist.
#[derive(Default)]
pub struct Inputs {
    /// Files, and directories with a trailing slash. The longest match decides whether a path is included.
    rules: BTreeMap<String, bool>,
    /// Endings of paths that are included wherever they are.
    suffixes: &'static [&'static str],
}

impl Inputs {
    pub fn contains(&self, path: &str) -> bool {
        if self.suffixes.iter().any(|suffix| path.ends_with(suffix)) {
            return true;
        }
        let parents = path.rmatch_indices('/').map(|(slash, _)| &path[..=slash]);
        let mut candidates = [path].into_iter().chain(parents).chain([""]);
        candidates.find_map(|prefix| self.rules.get(prefix)) == Some(&true)
    }

    fn include(&mut self, prefixes: impl IntoIterator<Item = impl ToString>) {
        for prefix in prefixes {
            self.rules.insert(prefix.to_string(), true);
        }
    }

    /// An inclusion of the same prefix takes precedence.
    fn exclude(&mut self, prefix: impl ToString) {
        self.rules.entry(prefix.to_string()).or_insert(false);
    }
}

struct Crate<'a> {
    package: &'a Package,
    /// Files outside the crate that its code includes.
    data: BTreeSet<String>,
    /// The same for its tests.
    test_data: BTreeSet<String>,
}

/// The relations between the crates, scripts and data files.
pub struct Graph<'a> {
    tree: &'a Tree,
    /// By directory.
    crates: BTreeMap<&'a str, Crate<'a>>,
    keywords: BTreeMap<&'static str, Vec<&'static str>>,
    scripts: Index,
}

impl<'a> Graph<'a> {
    pub fn new(tree: &'a Tree, packages: &'a [Package]) -> Self {
        let rows = include_str!("keywords.txt").lines().filter(|line| !line.starts_with('#'));
        let rows = rows.filter_map(|line| line.split_once(' '));
        Self {
            tree,
            crates: packages
                .iter()
                .map(|package| (package.dir.as_str(), Crate::new(tree, package)))
                .collect(),
            keywords: rows.map(|(dir, words)| (dir, words.split_whitespace().collect())).collect(),
            scripts: Index::new(tree),
        }
    }

    /// The inputs of a crate's unit, integration and doc tests.
    pub fn of_package(&self, package: &Package) -> Inputs {
        let mut inputs = Inputs::default();
        self.add_tests(&mut inputs, package);
        inputs
    }

    /// `step` is a name without `.essential`.
    pub fn of_step(&self, step: &str) -> Inputs {
        let scripts = self.scripts.of(step);
        // These check every command, setting and route without naming them.
        let uses_all =
            ["cluster-compatibility", "cluster-identity_matrix", "cluster-references"].contains(&step);
        self.collect(step, &scripts, &|word| uses_all || scripts.mention(word))
    }

    /// Like [`Self::of_step`], without the modules that only shared helpers name.
    pub fn direct_inputs(&self, step: &str) -> Inputs {
        self.collect(step, &self.scripts.of(step), &|word| self.scripts.test_mentions(step, word))
    }

    fn collect(&self, step: &str, scripts: &Scripts, has_keyword: &dyn Fn(&str) -> bool) -> Inputs {
        let mut inputs = Inputs::default();
        inputs.include(["xtask/", "tests/s3/requirements.txt"]);
        for part in ["bench/", "tidy/", "suite/steps.txt"] {
            inputs.exclude(format!("xtask/src/{part}"));
        }
        match step {
            "tidy" | "build" | "tests" => inputs.suffixes = &[""],
            "tools" => inputs.suffixes = &["package.json"],
            "format" | "lints" => inputs.suffixes = &[".rs", ".toml", "Cargo.lock"],
            "licences" | "advisories" => inputs.suffixes = &["Cargo.toml", "Cargo.lock", "deny.toml"],
            "scripts" => {
                inputs.suffixes = &[".py", ".js", ".mjs", ".ts", "ruff.toml"];
                inputs.include(["tests/lint/"]);
            }
            "doc-tests" => {
                for Crate { package, .. } in self.crates.values() {
                    let is_library = !self.tree.below(&format!("{}/src/lib.rs", package.dir)).is_empty();
                    if is_library && !package.skips_doctests {
                        self.add_tests(&mut inputs, package);
                    }
                }
            }
            _ => {
                self.add_program(&mut inputs, step, has_keyword);
                self.add_data(&mut inputs, scripts);
                inputs.include(&scripts.prefixes);
            }
        }
        inputs
    }

    /// Whether `path` is the step's own test, or belongs to a crate that the step is named after.
    pub fn is_subject(&self, step: &str, path: &str) -> bool {
        let own = &self.scripts.entry_points(step)[0];
        let mut crates = self.crates.keys().filter(|dir| path.starts_with(&format!("{dir}/src/")));
        (!own.is_empty() && path.starts_with(own))
            || crates.any(|dir| {
                let subject = step.strip_prefix("cluster-").unwrap_or(step);
                let has_keyword = self.keywords.get(dir).is_some_and(|words| words.contains(&subject));
                has_keyword || dir.ends_with(&format!("/{subject}"))
            })
    }

    fn add_program(&self, inputs: &mut Inputs, step: &str, has_keyword: &dyn Fn(&str) -> bool) {
        let is_used = |word: &&str| has_keyword(word) || step.split(['-', '_']).any(|own| own == *word);
        let program = &self.crates[PROGRAM];
        program.add_to(inputs);
        for dir in program.package.imports() {
            if self.keywords.get(dir).is_none_or(|words| words.iter().any(is_used)) {
                self.add_library(inputs, dir);
            }
        }
    }

    /// Adds each directory of data that the scripts name, such as `docs` or the `compat` of `tests/compat`.
    fn add_data(&self, inputs: &mut Inputs, scripts: &Scripts) {
        for directory in DATA_DIRECTORIES {
            if directory != "tests" && scripts.mention(directory) {
                inputs.include([format!("{directory}/")]);
            }
        }
        inputs.include(scripts.mention("readme").then_some("README.md"));
        for (path, _) in self.tree.below("tests/") {
            // Imports are followed exactly. A Python file that runs as a program is named in the text.
            let is_named = match path.rsplit('/').next().and_then(|name| name.strip_suffix(".py")) {
                Some(name) => {
                    !name.starts_with("test_")
                        && scripts.mention("py")
                        && name.split('_').all(|word| scripts.mention(word))
                }
                None => path.split('/').nth(1).is_some_and(|suite| scripts.mention(suite)),
            };
            inputs.include(is_named.then_some(path));
        }
    }

    fn add_tests(&self, inputs: &mut Inputs, package: &Package) {
        for dir in package.test_imports.iter().chain([&package.dir]) {
            self.add_library(inputs, dir);
        }
        inputs.include([format!("{}/tests/integration/", package.dir)]);
        inputs.include(&self.crates[package.dir.as_str()].test_data);
    }

    fn add_library(&self, inputs: &mut Inputs, dir: &str) {
        if inputs.rules.contains_key(&format!("{dir}/")) {
            return;
        }
        // A path dependency need not be a member of the workspace.
        let Some(library) = self.crates.get(dir) else {
            return inputs.include([format!("{dir}/")]);
        };
        library.add_to(inputs);
        for import in library.package.imports() {
            self.add_library(inputs, import);
        }
    }
}

impl<'a> Crate<'a> {
    fn new(tree: &Tree, package: &'a Package) -> Self {
        let mut data = BTreeSet::new();
        let mut test_data = BTreeSet::new();
        for (path, text) in tree.below(&format!("{}/", package.dir)) {
            if !path.ends_with(".rs") || !text.contains("../") {
                continue;
            }
            let mut is_test = path.contains("/tests/") || path.ends_with("tests.rs");
            for line in text.lines() {
                is_test |= line == "mod tests {";
                match is_test || line.starts_with("#[doc") {
                    true => test_data.extend(data_reference(line)),
                    false => data.extend(data_reference(line)),
                }
            }
        }
        Self { package, data, test_data }
    }

    fn add_to(&self, inputs: &mut Inputs) {
        let dir = &self.package.dir;
        inputs.include(BUILD_FILES);
        inputs.include([format!("{dir}/")]);
        inputs.include(&self.data);
        inputs.exclude(format!("{dir}/tests/integration/"));
    }
}

/// The file or directory that a relative path in a line of Rust leads to, if it leads to the root first.
fn data_reference(line: &str) -> Option<String> {
    let (_, rest) = line.rsplit_once("../")?;
    let (path, _) = rest.split_once(['"', '{'])?;
    let (parent, name) = path.rsplit_once('/')?;
    // A name without a suffix is a directory, or the start of a computed name.
    Some(match name.contains('.') {
        true => path.to_owned(),
        false => format!("{parent}/"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{paths, tidy};

    /// Made-up scripts, which the tests combine with the workspace's real crates.
    const FILES: &[(&str, &str)] = &[
        (
            "tests/cluster/information/test_pods.py",
            "import os, helper, storage\nenable('solid')\nrun_flow(\"visit\")",
        ),
        (
            "tests/cluster/core/test_plain.py",
            "from gone import x\nfrom test_shares import y\n# Not solid.\nread('docs', 'compat')",
        ),
        ("tests/cluster/storage/test_shares.py", ""),
        ("tests/cluster/information/test_netbox.py", ""),
        ("tests/cluster/helper.py", "from kinds.base import x"),
        ("tests/cluster/kinds/base.py", "REDIS_PORT"),
        ("tests/web/flows/visit.mjs", "open('/mirrors')"),
        ("tests/compat/data.tar.xz", ""),
        ("lab/guide/src/lib.rs", "(\"../../../docs/guides/\", name)\nmod tests {\n(\"../../docs/faq.md\")"),
    ];

    #[test]
    fn a_change_affects_the_steps_that_can_reach_it() {
        let tree = Tree::of(FILES);
        let packages = tidy::packages(&paths::root()).unwrap();
        let graph = Graph::new(&tree, &packages);
        for (path, expected) in [
            ("core/log/src/lib.rs", [true, true]),
            ("storage/s3/src/new.rs", [true, true]),
            ("Cargo.lock", [true, true]),
            ("tests/cluster/conftest.py", [true, true]),
            ("docs/guides/new.md", [true, true]),
            ("information/solid/src/lib.rs", [true, false]),
            ("database/engine/src/lib.rs", [true, false]),
            ("mirror/sync/src/lib.rs", [true, false]),
            ("tests/cluster/kinds/base.py", [true, false]),
            ("tests/web/flows/visit.mjs", [true, false]),
            ("tests/cluster/storage.py", [true, false]),
            ("tests/cluster/storage/test_shares.py", [false, true]),
            ("tests/cluster/gone.py", [false, true]),
            ("tests/compat/data.tar.xz", [false, true]),
            ("docs/faq.md", [false, true]),
            ("compute/vpn/src/lib.rs", [false, false]),
            ("core/log/tests/integration/main.rs", [false, false]),
            ("xtask/src/bench/mod.rs", [false, false]),
            ("CHANGELOG.md", [false, false]),
        ] {
            let found = ["cluster-pods", "cluster-plain"].map(|step| graph.of_step(step).contains(path));
            assert_eq!(found, expected, "{path}");
        }
        let direct = graph.direct_inputs("cluster-pods");
        assert!(direct.contains("information/solid/src/lib.rs"));
        assert!(!direct.contains("database/redis/src/lib.rs"));
        assert!(graph.of_step("unlisted").contains("compute/vpn/src/lib.rs"));
        assert!(graph.is_subject("cluster-netbox", "information/inventory/src/lib.rs"));
        assert!(graph.is_subject("cluster-pods", "tests/cluster/information/test_pods.py"));
        assert!(!graph.is_subject("cluster-pods", "core/log/src/lib.rs"));
        for dir in graph.keywords.keys() {
            assert!(
                graph.crates[PROGRAM].package.imports().any(|import| import == *dir),
                "keywords.txt: {dir}"
            );
        }
    }

    #[test]
    fn rust_tests_depend_on_imports_and_on_the_files_that_they_read() {
        let tree = Tree::of(FILES);
        let packages = tidy::packages(&paths::root()).unwrap();
        let graph = Graph::new(&tree, &packages);
        let affects = |path, dir| graph.of_package(graph.crates[dir].package).contains(path);
        assert!(affects("core/event/src/lib.rs", "core/log"));
        assert!(affects("core/log/tests/integration/main.rs", "core/log"));
        assert!(affects("lab/plan/src/lib.rs", "core/node"));
        assert!(affects("docs/faq.md", "lab/guide"));
        assert!(!affects("docs/faq.md", "operations/api"));
        assert!(!affects("core/log/src/lib.rs", "core/event"));
    }
}
