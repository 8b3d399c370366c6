//! The top level of a Compose file.

use crate::assemble::Assembler;
use crate::document::{Document, Item, Result};
use crate::environment::interpolate;
use crate::files::{Scope, Source};
use crate::service;
use serde_json::Value;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use stead_workload::units::parse_millis;
use stead_workload::{Build, Deployment, check_name};

/// A parsed Compose file.
#[derive(Debug, Default)]
pub struct Application {
    /// The app's name.
    pub name: String,
    /// Its services.
    pub deployment: Deployment,
    /// The images to build, by service. A service without `image` is given `APP/SERVICE`.
    pub builds: BTreeMap<String, Build>,
    /// The absolute form of the mounted host paths that were written as relative ones.
    pub relative_paths: BTreeSet<String>,
    /// The mounted host paths that must not be created if they are missing.
    pub required_paths: BTreeSet<String>,
    /// Every key that has no effect, and every variable that is not set.
    pub warnings: Vec<String>,
}

pub struct Context<'a> {
    pub source: &'a Source<'a>,
    pub root: Item<'a>,
    pub name: String,
    pub scope: Scope,
    /// See [`Application::relative_paths`].
    pub relative_paths: RefCell<BTreeSet<String>>,
    /// See [`Application::required_paths`].
    pub required_paths: RefCell<BTreeSet<String>>,
}

impl Context<'_> {
    /// Whether a service exists, and has no profiles or an enabled one.
    pub fn is_active(&self, service: &str) -> bool {
        let Some(service) = self.root.value["services"].get(service) else {
            return false;
        };
        let own = crate::merge::to_list(service["profiles"].clone());
        let mut enabled = self.scope.setting("COMPOSE_PROFILES").unwrap_or_default().split(',');
        own.is_empty()
            || enabled.any(|name| {
                name == "*"
                    || own.iter().any(|profile| {
                        profile.as_str().map_or_else(|| profile.to_string(), str::to_owned) == name
                    })
            })
    }

    /// Reads the file that an item names.
    pub fn read(&self, item: &Item<'_>, is_required: bool) -> Result<String> {
        let path = item.required()?;
        match (self.source.read)(&self.scope.resolve(&path)) {
            Ok(None) if is_required => item.error(format!("{path} does not exist")),
            Ok(text) => Ok(text.unwrap_or_default()),
            Err(problem) => item.error(problem),
        }
    }
}

fn name(files: &[Value], source: &Source<'_>, Scope { variables, .. }: &Scope) -> Result<String> {
    let directory = source.directory.file_name().unwrap_or_default().to_string_lossy().to_lowercase();
    let fallback = directory.replace(|c: char| !c.is_ascii_alphanumeric() && !"-_".contains(c), "");
    let declared = files
        .iter()
        .rev()
        .find_map(|file| file["name"].as_str())
        .map(|name| interpolate(name, &mut |(name, _)| variables.get(name).cloned()))
        .transpose()?;
    let name = source.name.map(str::to_owned).or(variables.get("COMPOSE_PROJECT_NAME").cloned()).or(declared);
    let name = name.unwrap_or(fallback.trim_start_matches(['-', '_']).to_owned());
    check_name(&name).map_err(|problem| format!("{problem}; set the app's name with --name"))?;
    Ok(name)
}

/// Parses and validates a Compose file, with its overrides and the files that it refers to.
pub fn load(text: &str, source: &Source<'_>) -> Result<Application> {
    load_edited(text, source, &mut |_| Ok(()))
}

/// Like [`load`]. `edit` changes the project once its files are merged and its variables are expanded.
pub fn load_edited(
    text: &str,
    source: &Source<'_>,
    edit: &mut dyn FnMut(&mut Value) -> Result<()>,
) -> Result<Application> {
    load_document(Document::parse(text)?, source, edit)
}

pub(crate) fn load_document(
    mut document: Document,
    source: &Source<'_>,
    edit: &mut dyn FnMut(&mut Value) -> Result<()>,
) -> Result<Application> {
    let mut assembler = Assembler::new(source);
    let mut scope = assembler.root_scope()?;
    let mut files = vec![document.value.take()];
    for path in source.overrides {
        files.push(assembler.read(path)?);
    }
    let name = name(&files, source, &scope)?;
    scope.variables.insert("COMPOSE_PROJECT_NAME".into(), name.clone());
    document.value = assembler.combine(files, &scope, 0)?;
    edit(&mut document.value)?;
    let context = Context {
        source,
        root: document.root(),
        name,
        scope,
        relative_paths: RefCell::default(),
        required_paths: RefCell::default(),
    };
    let mut application = application(&context)?;
    application.deployment.normalize()?;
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
    warnings.extend(assembler.unset);
    Ok(Application {
        name: context.name,
        relative_paths: context.relative_paths.take(),
        required_paths: context.required_paths.take(),
        warnings,
        ..application
    })
}

fn application(context: &Context<'_>) -> Result<Application> {
    let root = &context.root;
    for key in ["name", "version", "volumes", "secrets", "configs", "include"] {
        root.get(key);
    }
    let timeout_secs =
        root.section("x-stead")?.get("timeout").parse(parse_millis)?.map(|millis| millis / 1000);
    let mut application = Application::default();
    application.deployment.timeout_secs = timeout_secs;
    application.deployment.hold = root.section("x-stead")?.get("hold").flag()?;
    for (name, item) in root.get("services").entries()? {
        item.entries()?;
        let (service, build) = (service::parse(context, &name, &item), crate::build::parse(context, &item));
        item.get("profiles").texts()?;
        if context.is_active(&name) {
            let definition = service?;
            application.builds.extend(build?.map(|build| (name.clone(), build)));
            application.deployment.services.insert(name, definition);
        }
    }
    Ok(application)
}
