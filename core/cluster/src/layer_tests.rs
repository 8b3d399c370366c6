//! The top-level modules must not import each other in a cycle. Test code is exempt.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

type Graph = BTreeMap<String, BTreeSet<String>>;

/// The code of a file or directory, with paths to the crate root written as `crate::`.
fn source(path: &Path, depth: usize) -> String {
    let name = path.file_stem().unwrap().to_str().unwrap();
    if name.ends_with("tests") || name == "testing" {
        return String::new();
    }
    if path.is_dir() {
        return fs::read_dir(path).unwrap().map(|entry| source(&entry.unwrap().path(), depth + 1)).collect();
    }
    let text = fs::read_to_string(path).unwrap();
    let lines = text.lines().take_while(|line| *line != "mod tests {");
    let code: String = lines.filter(|line| !line.trim().starts_with("//")).collect();
    code.replace(&"super::".repeat(depth - usize::from(name == "mod")), "crate::")
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| !c.is_alphanumeric() && c != '_').filter(|word| !word.is_empty())
}

/// The modules that `code` names, directly or through a re-export in `lib.rs`.
fn imports(code: &str) -> BTreeSet<String> {
    let names = code.split("crate::").skip(1).flat_map(|path| {
        let count = if path.starts_with('{') { usize::MAX } else { 1 };
        words(path.split(';').next().unwrap()).take(count)
    });
    let module = |name| {
        let mut exports = include_str!("lib.rs").split("pub use ").skip(1);
        let export = exports.find(|export| words(export.split(';').next().unwrap()).any(|word| word == name));
        export.and_then(|export| words(export).next()).unwrap_or(name).to_owned()
    };
    names.map(module).collect()
}

/// Removes leaves until only cycles and their dependents remain.
fn cycles(mut graph: Graph) -> Graph {
    loop {
        let before = graph.clone();
        graph.retain(|module, imports| {
            imports.iter().any(|import| import != module && before.contains_key(import))
        });
        if graph.len() == before.len() {
            return graph;
        }
    }
}

#[test]
fn modules_form_no_import_cycle() {
    let mut graph = Graph::new();
    for entry in fs::read_dir("src").unwrap() {
        let path = entry.unwrap().path();
        let module = path.file_stem().unwrap().to_str().unwrap().to_owned();
        graph.entry(module).or_default().extend(imports(&source(&path, 1)));
    }
    assert_eq!(cycles(graph.clone()), Graph::new());

    graph.insert("wal".into(), imports("use crate::{ClusterError, RaftLog};"));
    assert!(cycles(graph).contains_key("wal"), "a new cycle must be detected");
}
