//! Finds a project's files, and resolves the paths in them.

use crate::assemble::Assembler;
use crate::document::Result;
use serde_json::Value;
use std::collections::BTreeMap;
use std::path::{Component, Path, PathBuf};

/// The names of the main file and of its override, in Compose's order of preference.
const DEFAULT_FILES: [[&str; 4]; 2] = [
    ["compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml"],
    [
        "compose.override.yml",
        "compose.override.yaml",
        "docker-compose.override.yml",
        "docker-compose.override.yaml",
    ],
];

/// The surroundings of a Compose file.
pub struct Source<'a> {
    /// The absolute directory that relative paths start from.
    pub directory: &'a Path,
    /// Files to apply on top of it, in order.
    pub overrides: &'a [PathBuf],
    /// Overrides the app's name.
    pub name: Option<&'a str>,
    /// The process environment, which takes precedence over `.env`.
    pub variables: BTreeMap<String, String>,
    /// Reads a text file. `None` means that it does not exist.
    pub read: &'a dyn Fn(&Path) -> Result<Option<String>>,
}

impl Source<'_> {
    /// The files in `COMPOSE_FILE`, or else the directory's Compose file and its override file.
    /// In the first case, the directory's `.env` is added to the variables, because the files may be elsewhere.
    /// Its unset variables are then reported in `warnings`.
    pub fn default_files(&mut self, warnings: &mut Vec<String>) -> Result<Vec<PathBuf>> {
        let mut assembler = Assembler::new(self);
        let scope = assembler.root_scope()?;
        if let Some(list) = scope.setting("COMPOSE_FILE") {
            let separator = scope.setting("COMPOSE_PATH_SEPARATOR").unwrap_or(":");
            let files = list.split(separator).map(PathBuf::from).collect();
            warnings.extend(assembler.unset);
            self.variables = scope.variables;
            return Ok(files);
        }
        let exists = |name: &&str| (self.read)(&self.directory.join(name)) != Ok(None);
        let found = DEFAULT_FILES.into_iter().map_while(|names| names.into_iter().find(exists));
        Ok(found.map(PathBuf::from).collect())
    }

    /// A file's name in messages.
    pub(crate) fn label(&self, path: &Path) -> String {
        path.strip_prefix(self.directory).unwrap_or(path).display().to_string()
    }
}

/// The directory and the variables of one file.
pub struct Scope {
    pub directory: PathBuf,
    pub variables: BTreeMap<String, String>,
}

impl Scope {
    /// The same variables, in the directory of another file.
    pub fn beside(&self, file: &Path) -> Self {
        Self { directory: file.parent().unwrap_or(file).to_owned(), variables: self.variables.clone() }
    }

    /// A variable that is set and not empty.
    pub fn setting(&self, name: &str) -> Option<&str> {
        self.variables.get(name).map(String::as_str).filter(|value| !value.is_empty())
    }

    /// Makes a path absolute, without following links.
    pub fn resolve(&self, path: &str) -> PathBuf {
        let home = path.strip_prefix("~/").zip(self.variables.get("HOME"));
        let path = home.map_or_else(|| self.directory.join(path), |(rest, home)| Path::new(home).join(rest));
        path.components().fold(PathBuf::new(), |mut resolved, component| {
            match component {
                Component::ParentDir => _ = resolved.pop(),
                other => resolved.push(other),
            }
            resolved
        })
    }

    /// Makes the host paths in a Compose file absolute.
    pub fn resolve_paths(&self, file: &mut Value) {
        let resolve = |value: Option<&mut Value>| {
            if let Some(Value::String(path)) = value {
                *path = self.resolve(path).display().to_string();
            }
        };
        for section in ["configs", "secrets"] {
            definitions(file, section).for_each(|entry| resolve(entry.get_mut("file")));
        }
        for service in definitions(file, "services") {
            crate::build::resolve_context(self, service);
            for entry in elements(service, "env_file") {
                resolve(entry.get_mut("path"));
                resolve(Some(entry));
            }
            for mount in elements(service, "volumes") {
                if mount["type"] == "bind" {
                    resolve(mount.get_mut("source"));
                } else if let Some((source, rest)) = mount.as_str().and_then(|text| text.split_once(':'))
                    && source.starts_with('.')
                {
                    *mount = format!("{}:{rest}", self.resolve(source).display()).into();
                }
            }
        }
    }
}

/// The values of a top-level section, such as `services`.
pub fn definitions<'a>(file: &'a mut Value, section: &str) -> impl Iterator<Item = &'a mut Value> {
    let section = file.get_mut(section).and_then(Value::as_object_mut);
    section.into_iter().flat_map(|entries| entries.values_mut())
}

fn elements<'a>(service: &'a mut Value, key: &str) -> &'a mut [Value] {
    match service.get_mut(key) {
        Some(Value::Array(list)) => list,
        Some(single) => std::slice::from_mut(single),
        None => &mut [],
    }
}
