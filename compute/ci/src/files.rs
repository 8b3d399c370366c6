//! Finds and reads a repository's pipeline files.

use std::io;
use std::path::{Path, PathBuf};
use stead_compose::MAX_FILE_BYTES;
use stead_engine::archive;
use stead_module::Failure;

const DEFAULT_PATHS: [&str; 6] =
    [".stead-ci.yml", ".woodpecker.yml", ".woodpecker.yaml", ".drone.yml", ".drone.yaml", ".woodpecker"];
const MAX_FILES: usize = 64;

/// The YAML files in a folder, by name.
fn list(folder: &Path) -> io::Result<Vec<PathBuf>> {
    let mut names = Vec::new();
    for entry in std::fs::read_dir(folder)? {
        let name = PathBuf::from(entry?.file_name());
        if name.extension().is_some_and(|extension| extension == "yml" || extension == "yaml") {
            names.push(name);
        }
    }
    names.sort();
    match (1..=MAX_FILES).contains(&names.len()) {
        true => Ok(names),
        false => Err(io::Error::other(format!("expected 1 to {MAX_FILES} YAML files"))),
    }
}

/// Returns the path and text of a file, or of each file in a folder. Only a local run follows links out of `root`.
pub fn read(root: &Path, named: Option<PathBuf>, is_local: bool) -> Result<Vec<(String, String)>, Failure> {
    let mut defaults = DEFAULT_PATHS.iter().map(PathBuf::from);
    let path = named.or_else(|| defaults.find(|path| root.join(path).exists()));
    let path = path.ok_or_else(|| {
        Failure::usage(format!("there is no pipeline file; tried {}", DEFAULT_PATHS.join(", ")))
    })?;
    let names = match is_local {
        _ if !root.join(&path).is_dir() => None,
        true => Some(list(&path)),
        false => Some(archive::locate(root, &path).and_then(|folder| list(&archive::proc_path(&folder)))),
    };
    let paths = match names.transpose().map_err(|error| Failure::io(path.display(), &error))? {
        Some(names) => names.iter().map(|name| path.join(name)).collect(),
        None => vec![path],
    };
    let read = |path: &PathBuf| {
        let text = match is_local {
            true => stead_cli::read_text(path, MAX_FILE_BYTES)?,
            false => archive::read_text(root, path, MAX_FILE_BYTES as u64)
                .map_err(|error| Failure::io(path.display(), &error))?,
        };
        Ok((path.display().to_string(), text))
    };
    paths.iter().map(read).collect()
}
