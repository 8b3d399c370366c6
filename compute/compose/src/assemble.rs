//! Combines a project's files into one document, and resolves their variables, `extends` and `include`.

use crate::document::{Document, Result, rewrite};
use crate::environment::{interpolate, parse_file};
use crate::files::{Scope, Source, definitions};
use crate::{merge, tags};
use serde::Deserialize;
use serde_json::Value;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// The limit on all text that is read, interpolated or inherited.
const MAX_EXPANDED_BYTES: usize = 4 << 20;
const MAX_READS: usize = 200;
const MAX_DEPTH: usize = 8;

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "a service's name, or a mapping")]
struct Extends {
    service: String,
    file: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "a path, or a mapping")]
struct Include {
    path: Value,
    project_directory: Option<String>,
    #[serde(default)]
    env_file: Value,
}

pub struct Assembler<'a> {
    source: &'a Source<'a>,
    /// Reports of variables that were used without a value or a default.
    pub unset: BTreeSet<String>,
    bytes: usize,
    reads: usize,
}

/// Parses the long form of a directive. Its short form is the value of `key`.
fn directive<T: serde::de::DeserializeOwned>(key: &str, value: Value) -> Result<T> {
    let long = match value {
        Value::String(text) => serde_json::json!({ key: text }),
        other => other,
    };
    serde_json::from_value(long).map_err(|error| error.to_string())
}

fn remove(mapping: &mut Value, key: &str) -> Option<Value> {
    mapping.as_object_mut()?.remove(key).filter(|value| !value.is_null())
}

fn deeper(depth: usize) -> Result<usize> {
    match depth < MAX_DEPTH {
        true => Ok(depth + 1),
        false => Err(format!("the references form a cycle, or exceed {MAX_DEPTH} levels")),
    }
}

impl<'a> Assembler<'a> {
    pub fn new(source: &'a Source<'a>) -> Self {
        Self { source, unset: BTreeSet::new(), bytes: 0, reads: 0 }
    }

    fn count(&mut self, bytes: usize) -> Result<()> {
        self.bytes += bytes;
        match self.bytes <= MAX_EXPANDED_BYTES {
            true => Ok(()),
            false => Err("the project expands to more than 4 MiB".into()),
        }
    }

    fn read_text(&mut self, path: &Path) -> Result<Option<String>> {
        self.reads += 1;
        if self.reads > MAX_READS {
            return Err(format!("the project reads more than {MAX_READS} files"));
        }
        let text = (self.source.read)(path)?;
        self.count(text.as_ref().map_or(0, String::len)).map(|()| text)
    }

    /// The directory and the variables of the main file.
    pub fn root_scope(&mut self) -> Result<Scope> {
        let mut scope =
            Scope { directory: self.source.directory.to_owned(), variables: self.source.variables.clone() };
        let named = scope.setting("COMPOSE_ENV_FILES").unwrap_or_default();
        let files = Vec::from_iter(named.split_terminator(',').map(PathBuf::from));
        if !files.is_empty() || !matches!(scope.setting("COMPOSE_DISABLE_ENV_FILE"), Some("1" | "true")) {
            self.add_defaults(&mut scope, &files)?;
        }
        Ok(scope)
    }

    /// Adds the variables in `files`, or else in the scope's `.env`, that are not set yet. Later files take precedence.
    fn add_defaults(&mut self, scope: &mut Scope, files: &[PathBuf]) -> Result<()> {
        let (outer, default) =
            (scope.variables.clone(), files.is_empty().then(|| scope.directory.join(".env")));
        for path in files.iter().chain(&default) {
            let name = self.source.label(path);
            let text = match self.read_text(path)? {
                None if default.is_none() => return Err(format!("{name} does not exist")),
                text => text.unwrap_or_default(),
            };
            let mut warn = |warning: &str| _ = self.unset.insert(format!("{name}: {warning}"));
            let found = parse_file(&text, &scope.variables, &mut warn)
                .map_err(|problem| format!("{name}: {problem}"))?;
            scope.variables.extend(found.into_iter().filter(|(name, _)| !outer.contains_key(name)));
        }
        Ok(())
    }

    /// Parses another Compose file.
    pub fn read(&mut self, path: &Path) -> Result<Value> {
        let name = self.source.label(path);
        let text = self.read_text(path)?.ok_or_else(|| format!("{name} does not exist"))?;
        let mut lines = stead_text::strip_bom(&text).lines().map(str::trim);
        if lines.all(|line| line.is_empty() || line.starts_with('#')) {
            return Ok(Value::Null);
        }
        let value = Document::parse(&text).map_err(|problem| format!("{name}: {problem}"))?.value;
        // Aliases can make the value much larger than its text.
        self.count(value.to_string().len().saturating_sub(text.len())).map(|()| value)
    }

    /// Merges a file and its overrides, in order.
    pub fn combine(&mut self, files: Vec<Value>, scope: &Scope, depth: usize) -> Result<Value> {
        let mut project = Value::Null;
        for mut file in files {
            self.expand(&mut file, scope)?;
            let mut own = Value::Null;
            for entry in merge::to_list(remove(&mut file, "include").unwrap_or_default()) {
                self.include(entry, scope, depth)
                    .and_then(|included| merge::included(&mut own, included))
                    .map_err(|problem| format!("include: {problem}"))?;
            }
            merge::file(&mut own, file);
            let services = own["services"].clone();
            for name in services.as_object().into_iter().flat_map(|all| all.keys()) {
                own["services"][name] = self
                    .service(&services, name, scope, 0)
                    .map_err(|problem| format!("services.{name}.extends: {problem}"))?;
            }
            merge::file(&mut project, own);
            tags::remove_markers(&mut project);
        }
        Ok(project)
    }

    /// Interpolates a file, and makes it independent of its directory.
    fn expand(&mut self, file: &mut Value, scope: &Scope) -> Result<()> {
        rewrite(file, "", &mut |text| {
            let text = interpolate(text, &mut |(name, is_needed)| {
                let value = scope.variables.get(name).cloned();
                self.unset.extend(
                    (is_needed && value.is_none())
                        .then(|| format!("the variable {name} is not set, and counts as empty")),
                );
                value
            })?;
            self.count(text.len()).map(|()| text)
        })?;
        if scope.directory != self.source.directory {
            scope.resolve_paths(file);
        }
        Ok(())
    }

    /// A service, with everything that it inherits.
    fn service(&mut self, services: &Value, name: &str, scope: &Scope, depth: usize) -> Result<Value> {
        let mut own = services.get(name).ok_or_else(|| format!("the service {name} does not exist"))?.clone();
        let Some(extends) = remove(&mut own, "extends") else {
            return Ok(own);
        };
        let (Extends { service, file }, depth) = (directive("service", extends)?, deeper(depth)?);
        let mut base = match file.map(|file| scope.resolve(&file)) {
            None => self.service(services, &service, scope, depth)?,
            Some(path) => {
                let (mut other, scope) = (self.read(&path)?, scope.beside(&path));
                self.expand(&mut other, &scope)
                    .and_then(|()| self.service(&other["services"], &service, &scope, depth))
                    .map_err(|problem| format!("{}: {problem}", self.source.label(&path)))?
            }
        };
        self.count(base.to_string().len())?;
        tags::remove_markers(&mut base);
        merge::service(&mut base, own);
        Ok(base)
    }

    /// Loads another project, which has its own directory and default variables.
    fn include(&mut self, entry: Value, outer: &Scope, depth: usize) -> Result<Value> {
        let entry: Include = directive("path", entry)?;
        let paths = |list| -> Result<Vec<_>> {
            let resolve = |path: &Value| Ok(outer.resolve(path.as_str().ok_or("expected a path")?));
            merge::to_list(list).iter().map(resolve).collect()
        };
        let (files, env_files) = (paths(entry.path)?, paths(entry.env_file)?);
        let first = files.first().ok_or("a path is required")?;
        let mut scope = outer.beside(first);
        if let Some(directory) = entry.project_directory {
            scope.directory = outer.resolve(&directory);
        }
        self.add_defaults(&mut scope, &env_files)?;
        let values = files.iter().map(|path| self.read(path)).collect::<Result<_>>()?;
        let mut project = self
            .combine(values, &scope, deeper(depth)?)
            .map_err(|problem| format!("{}: {problem}", self.source.label(first)))?;
        self.bind_variables(&mut project, &scope)?;
        Ok(project)
    }

    /// Fills in the values that an included project takes from its own variables.
    fn bind_variables(&mut self, project: &mut Value, scope: &Scope) -> Result<()> {
        let mut lookup = |name: &str| {
            let value = scope.variables.get(name).cloned();
            self.count(value.as_ref().map_or(0, String::len)).map(|()| value)
        };
        for service in definitions(project, "services") {
            let Some(environment) = service.get_mut("environment") else {
                continue;
            };
            *environment = merge::to_mapping("environment", environment.take());
            let entries = environment.as_object_mut().into_iter().flatten();
            for (name, value) in entries.filter(|(_, value)| value.is_null()) {
                *value = lookup(name)?.into();
            }
        }
        for section in ["configs", "secrets"] {
            for file in definitions(project, section) {
                if let Some(name) = file["environment"].as_str()
                    && let Some(content) = lookup(name)?
                {
                    remove(file, "environment");
                    file["content"] = content.into();
                }
            }
        }
        Ok(())
    }
}
