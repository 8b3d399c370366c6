//! Who may import whom, of our own rooms and of other people's crates.

use super::Findings;
use crate::{Outcome, process};
use serde_json::Value;
use std::path::{Path, PathBuf};

/// Crates by layer, lowest first. A crate imports only from lower layers. A trailing `/` matches a directory.
const LAYERS: &[&[&str]] = &[
    &[
        "crates/event",
        "crates/runtime",
        "crates/placement",
        "crates/codes",
        "crates/checksum",
        "crates/cipher",
        "crates/ldap",
        "compute/model",
        "patches/",
        "xtask",
    ],
    &[
        "crates/log",
        "crates/block",
        "crates/metrics",
        "crates/sigv4",
        "compute/compose",
        "information/schema",
        "compute/engine",
    ],
    &[
        "crates/view",
        "crates/cluster",
        "crates/backup",
        "crates/remote",
        "crates/net",
        "crates/plan",
        "crates/mirror-fleet",
    ],
    &[
        "crates/auth",
        "crates/client",
        "crates/power",
        "crates/acme",
        "stores/",
        "sim",
    ],
    &[
        "crates/objects",
        "crates/guide",
        "crates/mirror-sync",
        "crates/mirror-serve",
        "crates/mirror-appliance",
    ],
    &["crates/module"],
    &["crates/node", "crates/cli", "crates/mirror-edge"],
    &[
        "crates/location",
        "crates/journal",
        "crates/image",
        "crates/accounts",
    ],
    &["crates/database"],
    &["modules/"],
    &["crates/gateway"],
    &[
        "gateways/",
        "compute/images",
        "information/types",
        "information/inventory",
    ],
    &[
        "compute/registry",
        "compute/scheduler",
        "information/streams",
        "information/process",
    ],
    &[
        "compute/apps",
        "compute/functions",
        "compute/ingress",
        "compute/vms",
    ],
    &["compute/ci"],
    &["stead", "examples/", "tests/"],
];

/// Other people's crates that one room keeps to itself. `gateways/` alone would be every gateway.
const FENCES: &[(&str, &[&str])] = &[
    ("openraft", &["crates/cluster"]),
    ("iroh", &["crates/cluster"]),
    ("mdns-sd", &["crates/cluster"]),
    ("s3s", &["gateways/s3"]),
    ("multer", &["gateways/s3"]),
    ("rustls", &["crates/net", "xtask"]),
    ("tokio-rustls", &["crates/net"]),
    ("axum", &["crates/module", "gateways/api"]),
    ("libp2p", &["gateways/bitswap"]),
    ("redb", &["crates/block", "crates/view"]),
    ("zstd", &["crates/log", "crates/mirror-sync", "compute/engine"]),
    (
        "clap",
        &[
            "stead",
            "crates/cli",
            "crates/location",
            "modules/",
            "gateways/",
            "compute/",
            "information/",
        ],
    ),
    ("opendal", &["stores/opendal"]),
    ("pulldown-cmark", &["crates/guide"]),
    ("indicatif", &["stead", "crates/cli"]),
    (
        "prometheus-client",
        &["crates/metrics", "crates/net", "crates/objects"],
    ),
    ("chacha20poly1305", &["crates/auth"]),
    (
        "mime_guess",
        &["gateways/ipfs", "crates/mirror-serve", "modules/files"],
    ),
    ("dav-server", &["gateways/webdav"]),
    ("fuser", &["gateways/fuse"]),
    ("rusqlite", &["crates/database"]),
    ("pgwire", &["gateways/postgres"]),
    ("mlua", &["gateways/redis"]),
    ("async-graphql", &["gateways/rest"]),
    ("argon2", &["crates/accounts"]),
    ("jsonwebtoken", &["modules/sso", "gateways/solid"]),
    ("oxrdf", &["gateways/solid"]),
    ("aws-lc-rs", &["modules/oidc"]),
    ("wasmtime", &["compute/functions"]),
];

/// A package of the workspace.
pub struct Package {
    /// As in its manifest.
    pub name: String,
    /// Its directory, from the root.
    pub dir: String,
    /// What it depends on outside of its tests.
    dependencies: Vec<Dependency>,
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
        path.strip_prefix(root)
            .map(|path| path.to_string_lossy().into_owned())
            .ok()
    };
    let mut packages = Vec::new();
    for package in metadata["packages"]
        .as_array()
        .ok_or("cargo metadata has no packages")?
    {
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let manifest = text(&package["manifest_path"]);
        let dir = relative(manifest.trim_end_matches("/Cargo.toml")).ok_or("a package outside the tree")?;
        let mut dependencies = Vec::new();
        for dependency in package["dependencies"].as_array().into_iter().flatten() {
            if dependency["kind"].as_str() == Some("dev") {
                continue;
            }
            let dir = dependency["path"].as_str().and_then(relative);
            dependencies.push(Dependency {
                name: text(&dependency["name"]),
                dir,
            });
        }
        packages.push(Package {
            name: text(&package["name"]),
            dir,
            dependencies,
        });
    }
    Ok(packages)
}

fn matches(paths: &[&str], dir: &str) -> bool {
    paths
        .iter()
        .any(|path| *path == dir || (path.ends_with('/') && dir.starts_with(path)))
}

fn layer(dir: &str) -> Option<usize> {
    LAYERS.iter().position(|paths| matches(paths, dir))
}

/// Every dependency is one that the design allows.
pub fn check(packages: &[Package], findings: &mut Findings) {
    for package in packages {
        let Some(own) = layer(&package.dir) else {
            findings.error(format!(
                "{} has no layer: add it to xtask/src/tidy/layers.rs",
                package.dir
            ));
            continue;
        };
        for dependency in &package.dependencies {
            if let Some(dir) = &dependency.dir
                && layer(dir).is_none_or(|imported| imported >= own)
            {
                findings.error(format!("{} may not import {dir}", package.dir));
            }
            let fence = FENCES.iter().find(|(name, _)| *name == dependency.name);
            if let Some((name, rooms)) = fence
                && !matches(rooms, &package.dir)
            {
                findings.error(format!(
                    "{} may not use {name}: only {} does",
                    package.dir,
                    rooms.join(", ")
                ));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn package(dir: &str, ours: &[&str], others: &[&str]) -> Package {
        let own = ours.iter().map(|dir| Dependency {
            name: format!("stead-{dir}"),
            dir: Some((*dir).to_owned()),
        });
        let other = others.iter().map(|name| Dependency {
            name: (*name).to_owned(),
            dir: None,
        });
        Package {
            name: dir.to_owned(),
            dir: dir.to_owned(),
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
        assert_eq!(errors(package("crates/log", &["crates/event"], &["serde"])), 0);
        assert_eq!(errors(package("crates/log", &["crates/block"], &[])), 1);
        assert_eq!(errors(package("crates/event", &["crates/runtime"], &[])), 1);
        assert_eq!(errors(package("gateways/nfs", &["crates/gateway"], &[])), 0);
        assert_eq!(errors(package("gateways/nfs", &["gateways/s3"], &[])), 1);
        assert_eq!(
            errors(package("stead", &["gateways/s3", "crates/cluster"], &["clap"])),
            0
        );
        assert_eq!(errors(package("crates/unheard-of", &[], &[])), 1);
    }

    #[test]
    fn a_fenced_crate_elsewhere_is_found() {
        assert_eq!(errors(package("crates/cluster", &[], &["openraft"])), 0);
        assert_eq!(errors(package("crates/view", &[], &["openraft"])), 1);
        assert_eq!(errors(package("gateways/nfs", &[], &["s3s"])), 1);
    }
}
