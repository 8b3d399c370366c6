//! The crates in the program, as a CycloneDX SBOM and as licence notices. Cargo supplies all facts.

use super::VERSION;
use super::elf::ARCHES;
use crate::process::{self, output};
use crate::{Outcome, paths};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::path::Path;

/// The file name of the notices.
pub const NOTICES: &str = "THIRD-PARTY-NOTICES.txt";
/// Crates keep the licences of the C code that they include in subdirectories.
const MAX_DEPTH: usize = 5;

struct Crate(Value);

impl Crate {
    fn field(&self, name: &str) -> &str {
        self.0[name].as_str().unwrap_or_default()
    }

    fn label(&self) -> String {
        format!("{} v{}", self.field("name"), self.field("version"))
    }

    /// An SPDX expression. Old crates separate alternatives with a slash.
    fn licence(&self) -> String {
        Vec::from_iter(self.field("license").split('/').map(str::trim)).join(" OR ")
    }
}

/// The dependencies of the program on any architecture, without the workspace's own crates.
fn crates() -> Outcome<Vec<Crate>> {
    let mut tree = process::cargo();
    tree.args(["tree", "--locked", "--package=stead", "--edges=normal", "--prefix=none"]);
    let mut metadata = process::cargo();
    metadata.args(["metadata", "--locked", "--format-version=1"]);
    for arch in ARCHES {
        tree.arg(format!("--target={}", arch.target()));
        metadata.arg(format!("--filter-platform={}", arch.target()));
    }
    // Unlike the metadata, the tree omits the features that only tests and tools enable.
    let tree = output(tree.current_dir(paths::root()))?;
    let label = |line: &str| Vec::from_iter(line.split(' ').take(2)).join(" ");
    let used = BTreeSet::from_iter(tree.lines().map(label));
    let metadata: Value = serde_json::from_str(&output(metadata.current_dir(paths::root()))?)?;
    let own = metadata["workspace_members"].as_array().ok_or("Cargo lists no members")?;
    let all = metadata["packages"].as_array().ok_or("Cargo lists no packages")?;
    let mut crates = Vec::from_iter(all.iter().cloned().map(Crate));
    crates.retain(|one| used.contains(&one.label()) && !own.contains(&one.0["id"]));
    crates.sort_by_key(Crate::label);
    Ok(crates)
}

/// The software bill of materials.
pub fn sbom() -> Outcome<String> {
    let component = |one: &Crate| {
        let (name, version) = (one.field("name"), one.field("version"));
        let purl = format!("pkg:cargo/{name}@{}", version.replace('+', "%2B"));
        let mut component =
            json!({ "type": "library", "bom-ref": purl, "name": name, "version": version, "purl": purl });
        if !one.licence().is_empty() {
            component["licenses"] = json!([{ "expression": one.licence() }]);
        }
        component
    };
    let licences = json!([{ "expression": env!("CARGO_PKG_LICENSE") }]);
    let bom = json!({
        "bomFormat": "CycloneDX",
        "specVersion": "1.5",
        "version": 1,
        "metadata": { "component": { "type": "application", "name": "stead", "version": VERSION, "licenses": licences } },
        "components": Vec::from_iter(crates()?.iter().map(component)),
    });
    Ok(format!("{bom:#}\n"))
}

fn licence_texts(directory: &Path, depth: usize, texts: &mut BTreeSet<String>) -> Outcome {
    for entry in std::fs::read_dir(directory)? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().to_lowercase();
        let is_named = |start: &&str| name.starts_with(start) && !name.ends_with(".rs");
        if entry.file_type()?.is_dir() {
            if depth < MAX_DEPTH && name != "target" {
                licence_texts(&entry.path(), depth + 1, texts)?;
            }
        } else if directory.ends_with("LICENSES")
            || ["licen", "copying", "copyright", "notice"].iter().any(is_named)
        {
            let text = std::fs::read(entry.path())?;
            texts.insert(String::from_utf8_lossy(&text).replace('\r', "").trim().to_owned());
        }
    }
    Ok(())
}

/// Every crate with its licence and authors, and then each distinct licence text with the crates that carry it.
pub fn notices() -> Outcome<String> {
    let mut notices = String::from(
        "Stead includes the Rust standard library (MIT OR Apache-2.0) and the following crates.\n\
         The licence files that they carry follow the list.\n\n",
    );
    let mut users: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for one in crates()? {
        let authors = one.0["authors"].as_array().into_iter().flatten().filter_map(Value::as_str);
        let mut details = Vec::from_iter(authors.chain([one.field("repository")]));
        details.retain(|detail| !detail.is_empty());
        writeln!(notices, "{}: {}\n    {}", one.label(), one.licence(), details.join(", "))?;
        let directory = Path::new(one.field("manifest_path")).parent();
        let mut texts = BTreeSet::new();
        licence_texts(directory.ok_or("a crate has no directory")?, 0, &mut texts)?;
        for text in texts {
            users.entry(text).or_default().push(one.label());
        }
    }
    for (text, labels) in users {
        writeln!(notices, "\n{}\n{}\n\n{text}", "=".repeat(79), labels.join(", "))?;
    }
    Ok(notices)
}
