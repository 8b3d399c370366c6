//! The top level of a Compose file.

use crate::document::{Document, Item, Result, rewrite};
use crate::environment::{interpolate, parse_file};
use crate::service;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Component, Path, PathBuf};
use stead_workload::units::parse_millis;
use stead_workload::{Spec, check_name};

/// The limit on all text after interpolation.
const MAX_EXPANDED_BYTES: usize = 4 << 20;

/// The surroundings of a Compose file.
pub struct Source<'a> {
    /// The absolute directory that relative paths start from.
    pub directory: &'a Path,
    /// Overrides the app's name.
    pub name: Option<&'a str>,
    /// The process environment, which takes precedence over `.env`.
    pub variables: BTreeMap<String, String>,
    /// Reads a text file. `None` means that it does not exist.
    pub read: &'a dyn Fn(&Path) -> Result<Option<String>>,
}

/// A parsed Compose file.
#[derive(Debug)]
pub struct Project {
    /// The app's name.
    pub name: String,
    /// Its services.
    pub spec: Spec,
    /// Every key that has no effect, and every variable that is not set.
    pub warnings: Vec<String>,
}

pub struct Context<'a> {
    pub source: &'a Source<'a>,
    pub root: Item<'a>,
    pub name: String,
    pub variables: BTreeMap<String, String>,
}

impl Context<'_> {
    /// Makes a path absolute, without following links.
    pub fn resolve(&self, path: &str) -> PathBuf {
        let home = path.strip_prefix("~/").zip(self.variables.get("HOME"));
        let path = home.map_or_else(
            || self.source.directory.join(path),
            |(rest, home)| Path::new(home).join(rest),
        );
        path.components().fold(PathBuf::new(), |mut resolved, component| {
            match component {
                Component::ParentDir => _ = resolved.pop(),
                other => resolved.push(other),
            }
            resolved
        })
    }

    /// Reads the file that an item names.
    pub fn read(&self, item: &Item<'_>, is_required: bool) -> Result<String> {
        let path = item.required()?;
        match (self.source.read)(&self.resolve(&path)) {
            Ok(None) if is_required => item.error(format!("{path} does not exist")),
            Ok(text) => Ok(text.unwrap_or_default()),
            Err(problem) => item.error(problem),
        }
    }
}

/// Parses and validates a Compose file.
pub fn load(text: &str, source: &Source<'_>) -> Result<Project> {
    let file = (source.read)(&source.directory.join(".env"))?.unwrap_or_default();
    let mut variables = parse_file(&file, &source.variables).map_err(|problem| format!(".env: {problem}"))?;
    variables.extend(source.variables.clone());
    let (mut document, mut unset, mut bytes) = (Document::parse(text)?, BTreeSet::new(), 0);
    let directory = source
        .directory
        .file_name()
        .unwrap_or_default()
        .to_string_lossy()
        .to_lowercase();
    let fallback = directory.replace(|c: char| !c.is_ascii_alphanumeric() && !"-_".contains(c), "");
    let declared = document.value["name"]
        .as_str()
        .map(|name| interpolate(name, &mut |(name, _)| variables.get(name).cloned()))
        .transpose()?;
    let name = source
        .name
        .map(str::to_owned)
        .or(variables.get("COMPOSE_PROJECT_NAME").cloned())
        .or(declared);
    let name = name.unwrap_or(fallback.trim_start_matches(['-', '_']).to_owned());
    check_name(&name).map_err(|problem| format!("{problem}; set the app's name with --name"))?;
    variables.insert("COMPOSE_PROJECT_NAME".into(), name.clone());
    rewrite(&mut document.value, "", &mut |text| {
        let text = interpolate(text, &mut |(name, is_needed)| {
            unset.extend((is_needed && !variables.contains_key(name)).then(|| name.to_owned()));
            variables.get(name).cloned()
        })?;
        bytes += text.len();
        if bytes > MAX_EXPANDED_BYTES {
            Err("the file expands to more than 4 MiB".into())
        } else {
            Ok(text)
        }
    })?;
    let context = Context {
        source,
        root: document.root(),
        name,
        variables,
    };
    let mut spec = spec(&context)?;
    spec.normalize()?;
    let mut warnings = document.warnings();
    for path in document.unread() {
        // A misspelled key could drop a volume or a sign-in, so it is an error.
        match document.suggest(&path) {
            hint if hint.is_empty() && !path.contains("x-stead") => {
                warnings.push(format!("{path}: not supported"))
            }
            hint => return Err(format!("{path}: unknown key{hint}")),
        }
    }
    warnings.extend(
        unset
            .iter()
            .map(|name| format!("the variable {name} is not set, and counts as empty")),
    );
    Ok(Project {
        name: context.name,
        spec,
        warnings,
    })
}

fn spec(context: &Context<'_>) -> Result<Spec> {
    let root = &context.root;
    if root.get("include").exists() {
        return Err("include: not supported; flatten the files with `docker compose config`".into());
    }
    for key in ["name", "version", "volumes", "secrets", "configs"] {
        root.get(key);
    }
    let profiles = context
        .variables
        .get("COMPOSE_PROFILES")
        .map_or("", String::as_str);
    let timeout_secs = root
        .section("x-stead")?
        .get("timeout")
        .parse(parse_millis)?
        .map(|millis| millis / 1000);
    let mut spec = Spec {
        timeout_secs,
        ..Spec::default()
    };
    for (name, item) in root.get("services").entries()? {
        item.entries()?;
        let (definition, own) = (service::parse(context, &item), item.get("profiles").texts()?);
        if own.is_empty()
            || profiles
                .split(',')
                .any(|active| active == "*" || own.iter().any(|profile| profile == active))
        {
            spec.services.insert(name, definition?);
        }
    }
    Ok(spec)
}
