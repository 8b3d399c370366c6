//! The allowed imports between the workspace's directories, and of large third-party crates.

use super::Findings;
use crate::{Outcome, process};
use serde_json::Value;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// Each capability, and the crates that it may import besides its own and the core's. In all of these tables, a
/// trailing `/` matches a directory.
const CAPABILITIES: &[(&str, &[&str])] = &[
    (
        "compute/",
        &["database/postgres", "identity/accounts", "identity/tls", "storage/nbd", "storage/volumes"],
    ),
    ("database/", &[]),
    ("identity/", &[]),
    (
        "information/",
        &[
            "compute/inference-api",
            "database/engine",
            "database/models",
            "lab/plan",
            "mirror/fleet",
            "mirror/module",
        ],
    ),
    ("lab/", &[]),
    ("mirror/", &["identity/accounts", "identity/acme"]),
    ("operations/", &["identity/accounts", "identity/tls", "information/ipfs", "lab/guide"]),
    ("storage/", &[]),
];

/// The core's crates, lowest layer first. Each imports only from lower layers.
const CORE: &[&[&str]] = &[
    &["text"],
    &["checksum", "cipher", "sha256", "codes", "debian", "event", "placement", "runtime", "sandbox", "units"],
    &["block", "cron", "hardware", "log", "metrics", "release", "sigv4"],
    &["backup", "cluster", "net", "sparse-image", "view"],
    &["auth", "client"],
    &["objects"],
    &["module"],
    &["journal"],
    &["cli", "node"],
];

/// Crates that may import the core and every capability.
const CONSUMERS: &[&str] = &["examples/", "fuzz", "sim", "stead"];

/// Crates that import nothing from the workspace.
const STANDALONE: &[&str] = &["patches/", "xtask"];

/// Gateways, whose package names start with this, never import each other.
const GATEWAY: &str = "stead-gateway-";

/// Modules reach this crate through a trait in `core/module`, so that an edit to it does not rebuild them.
const CLUSTER: &str = "core/cluster";
/// The most crates that may depend on [`CLUSTER`], also indirectly or only in their tests.
const MAX_CLUSTER_DEPENDENTS: usize = 20;

/// Third-party crates, and the only places that may import them.
const FENCES: &[(&str, &[&str])] = &[
    ("openraft", &["core/cluster"]),
    ("iroh", &["core/cluster"]),
    ("mdns-sd", &["compute/dns", "core/cluster", "storage/smb"]),
    ("s3s", &["storage/s3"]),
    ("multer", &["storage/s3"]),
    ("rustls", &["core/net", "xtask"]),
    ("tokio-rustls", &["core/net"]),
    ("axum", &["core/module", "operations/api"]),
    ("libp2p", &["information/bitswap"]),
    ("redb", &["core/block", "core/view"]),
    ("zstd", &["core/log", "mirror/sync", "compute/engine"]),
    (
        "clap",
        &[
            "stead",
            "core/cli",
            "compute/",
            "database/",
            "identity/",
            "information/",
            "lab/",
            "mirror/",
            "operations/",
            "storage/",
        ],
    ),
    ("opendal", &["storage/opendal"]),
    ("pulldown-cmark", &["lab/guide"]),
    ("indicatif", &["stead", "core/cli"]),
    ("prometheus-client", &["core/metrics", "core/net", "core/objects"]),
    ("chacha20poly1305", &["core/auth"]),
    ("mime_guess", &["information/ipfs-gateway", "mirror/serve", "storage/files"]),
    ("dav-server", &["storage/webdav"]),
    ("fuser", &["compute/engine", "storage/fuse"]),
    ("rusqlite", &["database/engine", "information/search"]),
    ("hayro-interpret", &["information/documents"]),
    ("landlock", &["core/sandbox"]),
    ("rmcp", &["information/mcp"]),
    ("sqlite3-parser", &["database/engine"]),
    ("pgwire", &["database/postgres"]),
    ("promql-parser", &["database/promql"]),
    ("mlua", &["database/redis"]),
    ("async-graphql", &["database/rest"]),
    ("argon2", &["identity/accounts"]),
    ("jsonwebtoken", &["identity/sso", "information/solid"]),
    ("oxrdf", &["information/solid"]),
    ("aws-lc-rs", &["identity/oidc"]),
    ("wasmtime", &["compute/functions"]),
];

/// A package of the workspace.
pub struct Package {
    /// As in its manifest.
    pub name: String,
    /// Cargo's unambiguous specification of it.
    pub id: String,
    /// Its directory, from the root.
    pub dir: String,
    /// Whether the manifest turns off the unit tests of the library.
    pub skips_tests: bool,
    /// Whether it turns off the library's doc tests.
    pub skips_doctests: bool,
    /// The directories of the workspace's crates that only its tests import.
    pub test_imports: Vec<String>,
    /// What it depends on outside of its tests.
    dependencies: Vec<Dependency>,
}

impl Package {
    /// The directories of the workspace's crates that it imports outside of its tests.
    pub fn imports(&self) -> impl Iterator<Item = &str> {
        self.dependencies.iter().filter_map(|dependency| dependency.dir.as_deref())
    }
}

struct Dependency {
    name: String,
    /// From the root, where it is one of ours.
    dir: Option<String>,
}

/// Reads the workspace through `cargo metadata`.
pub fn packages(root: &Path) -> Outcome<Vec<Package>> {
    let arguments = ["metadata", "--format-version", "1", "--no-deps", "--offline"];
    let text = process::output(process::cargo().args(arguments).current_dir(root))?;
    let metadata: Value = serde_json::from_str(&text)?;
    let relative = |path: &str| {
        let path = PathBuf::from(path);
        path.strip_prefix(root).map(|path| path.to_string_lossy().into_owned()).ok()
    };
    let mut packages = Vec::new();
    for package in metadata["packages"].as_array().ok_or("cargo metadata has no packages")? {
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let manifest = text(&package["manifest_path"]);
        let dir = relative(manifest.trim_end_matches("/Cargo.toml")).ok_or("a package outside the tree")?;
        let mut dependencies = Vec::new();
        let mut test_imports = Vec::new();
        for dependency in package["dependencies"].as_array().into_iter().flatten() {
            let dir = dependency["path"].as_str().and_then(relative);
            if dependency["kind"].as_str() == Some("dev") {
                test_imports.extend(dir);
                continue;
            }
            dependencies.push(Dependency { name: text(&dependency["name"]), dir });
        }
        let mut targets = package["targets"].as_array().into_iter().flatten();
        let library = targets.find(|target| target["kind"][0] == "lib");
        packages.push(Package {
            skips_tests: library.is_some_and(|library| library["test"] == false),
            skips_doctests: library.is_some_and(|library| library["doctest"] == false),
            name: text(&package["name"]),
            id: text(&package["id"]),
            dir,
            test_imports,
            dependencies,
        });
    }
    Ok(packages)
}

fn matches(paths: &[&str], dir: &str) -> bool {
    paths.iter().any(|path| *path == dir || (path.ends_with('/') && dir.starts_with(path)))
}

fn core_layer(dir: &str) -> Option<usize> {
    let name = dir.strip_prefix("core/")?;
    CORE.iter().position(|names| names.contains(&name))
}

fn capability(dir: &str) -> Option<&(&str, &[&str])> {
    CAPABILITIES.iter().find(|(own, _)| dir.starts_with(own))
}

/// Whether the crate is in the core or in a capability.
pub fn is_product(dir: &str) -> bool {
    core_layer(dir).is_some() || capability(dir).is_some()
}

fn may_import(dir: &str, imported: &str) -> bool {
    if (dir, imported) == ("core/cluster", "patches/netwatch") {
        // It binds iroh's sockets to an interface.
        true
    } else if let Some(own) = core_layer(dir) {
        core_layer(imported).is_some_and(|layer| layer < own)
    } else if let Some((own, others)) = capability(dir) {
        matches(&["core/", own], imported) || matches(others, imported)
    } else {
        matches(CONSUMERS, dir) && is_product(imported)
    }
}

/// The directories of the other crates whose code or tests an edit to the crate in `dir` rebuilds.
fn dependents<'a>(packages: &'a [Package], dir: &'a str) -> BTreeSet<&'a str> {
    let mut libraries = BTreeSet::from([dir]);
    let mut pending = vec![dir];
    while let Some(library) = pending.pop() {
        for package in packages {
            if package.imports().any(|import| import == library) && libraries.insert(package.dir.as_str()) {
                pending.push(package.dir.as_str());
            }
        }
    }

    // Nothing imports a crate's tests, so their rebuild goes no further.
    let mut rebuilt = libraries.clone();
    for package in packages {
        if package.test_imports.iter().any(|import| libraries.contains(import.as_str())) {
            rebuilt.insert(package.dir.as_str());
        }
    }

    rebuilt.remove(dir);
    rebuilt
}

fn check_cluster_dependents(packages: &[Package], findings: &mut Findings) {
    let dependents = Vec::from_iter(dependents(packages, CLUSTER));
    if dependents.len() > MAX_CLUSTER_DEPENDENTS {
        findings.error(format!(
            "{} crates depend on {CLUSTER} ({MAX_CLUSTER_DEPENDENTS} at most); use `Host::cluster` instead: {}",
            dependents.len(),
            dependents.join(", ")
        ));
    }
}

/// Reports every dependency that the design does not allow.
pub fn check(packages: &[Package], findings: &mut Findings) {
    check_cluster_dependents(packages, findings);

    for package in packages {
        let own = &package.dir;
        if !is_product(own) && !matches(CONSUMERS, own) && !matches(STANDALONE, own) {
            findings.error(format!("{own} has no import rule: add it to xtask/src/tidy/layers.rs"));
            continue;
        }
        for dependency in &package.dependencies {
            let both_gateways = package.name.starts_with(GATEWAY) && dependency.name.starts_with(GATEWAY);
            if let Some(dir) = &dependency.dir
                && (both_gateways || !may_import(own, dir))
            {
                findings.error(format!("{own} may not import {dir}"));
            }
            let fence = FENCES.iter().find(|(name, _)| *name == dependency.name);
            if let Some((name, rooms)) = fence
                && !matches(rooms, &package.dir)
            {
                findings.error(format!("{} may not use {name}: only {} does", package.dir, rooms.join(", ")));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(dir: &str) -> String {
        match dir {
            "storage/nfs" | "storage/s3" => dir.replace("storage/", GATEWAY),
            _ => dir.to_owned(),
        }
    }

    fn package(dir: &str, ours: &[&str], others: &[&str]) -> Package {
        let own = ours.iter().map(|dir| Dependency { name: name(dir), dir: Some((*dir).to_owned()) });
        let other = others.iter().map(|name| Dependency { name: (*name).to_owned(), dir: None });
        Package {
            name: name(dir),
            id: name(dir),
            dir: dir.to_owned(),
            skips_tests: false,
            skips_doctests: false,
            test_imports: Vec::new(),
            dependencies: own.chain(other).collect(),
        }
    }

    fn errors(package: Package) -> usize {
        let mut findings = Findings::default();
        check(&[package], &mut findings);
        findings.errors.len()
    }

    #[test]
    fn an_import_against_the_layers_is_found() {
        assert_eq!(errors(package("core/log", &["core/event"], &["serde"])), 0);
        assert_eq!(errors(package("core/log", &["core/block"], &[])), 1);
        assert_eq!(errors(package("core/event", &["core/runtime"], &[])), 1);
        assert_eq!(errors(package("storage/nfs", &["storage/files"], &[])), 0);
        assert_eq!(errors(package("storage/nfs", &["examples/kv"], &[])), 1);
        assert_eq!(errors(package("stead", &["examples/kv"], &[])), 1);
        assert_eq!(errors(package("storage/quotas", &["mirror/fleet"], &[])), 1);
        assert_eq!(errors(package("core/node", &["lab/plan"], &[])), 1);
        assert_eq!(errors(package("storage/nfs", &["storage/s3"], &[])), 1);
        assert_eq!(errors(package("stead", &["storage/s3", "core/cluster"], &["clap"])), 0);
        assert_eq!(errors(package("core/unheard-of", &[], &[])), 1);
    }

    #[test]
    fn indirect_and_test_dependents_of_the_cluster_crate_are_limited() {
        let mut packages = vec![
            package("core/node", &[CLUSTER], &[]),
            Package { test_imports: vec!["core/node".to_owned()], ..package("storage/files", &[], &[]) },
            package("storage/nfs", &["storage/files"], &[]),
        ];
        assert_eq!(Vec::from_iter(dependents(&packages, CLUSTER)), ["core/node", "storage/files"]);

        for count in 3..=MAX_CLUSTER_DEPENDENTS + 1 {
            packages.push(package(&format!("lab/{count}"), &["core/node"], &[]));

            let mut findings = Findings::default();
            check(&packages, &mut findings);
            assert_eq!(findings.errors.len(), usize::from(count > MAX_CLUSTER_DEPENDENTS), "{count}");
        }
    }

    #[test]
    fn a_fenced_crate_elsewhere_is_found() {
        assert_eq!(errors(package("core/cluster", &[], &["openraft"])), 0);
        assert_eq!(errors(package("core/view", &[], &["openraft"])), 1);
        assert_eq!(errors(package("storage/nfs", &[], &["s3s"])), 1);
    }
}
