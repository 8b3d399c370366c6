//! Remembers an app's project and options, and keeps another project from replacing it.

use super::import::{Selection, mounted_path};
use super::imported::Imported;
use super::load::{FileOptions, load};
use super::review::Consent;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use stead_compose::Application;
use stead_module::{Failure, codes};
use stead_scheduler::SourceChange;
use stead_scheduler::cli::Remote;

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Source {
    /// Missing if the app was not installed from a directory, or by an older release.
    directory: Option<PathBuf>,
    repository: Option<PathBuf>,
    /// Ports, host names, and each `SERVICE=IMAGE` without its tag.
    parts: BTreeSet<String>,
    /// The values of each flag. Paths within the directory are relative to it.
    options: BTreeMap<String, Vec<String>>,
    pub imported: Imported,
}

/// `OWNER/REPOSITORY/SUBDIRECTORY` of a Git checkout. The rest of its URL varies, and may have credentials.
fn repository(directory: &Path) -> Option<PathBuf> {
    let root = directory.ancestors().find(|one| one.join(".git").exists())?;
    // Without a readable remote, the project is recognized by its parts.
    let config = std::fs::read_to_string(root.join(".git/config")).ok()?;
    let (_, origin) = config.split_once("[remote \"origin\"]")?;
    let url = origin.lines().find_map(|line| line.trim().strip_prefix("url = "))?;
    let url = url.rsplit('@').next()?.split('?').next()?.trim_end_matches('/');
    let (rest, name) = url.trim_end_matches(".git").rsplit_once(['/', ':'])?;
    let owner = Path::new(rest.rsplit(['/', ':']).next()?);
    Some(owner.join(name).join(directory.strip_prefix(root).ok()?))
}

/// Compose's default name for a project.
fn default_name(directory: &Path) -> String {
    let name = directory.file_name().unwrap_or_default().to_string_lossy();
    let name = name.replace(|c: char| !c.is_ascii_alphanumeric() && !"-_".contains(c), "");
    name.trim_start_matches(['-', '_']).to_lowercase()
}

pub fn describe(
    application: &Application,
    directory: &Path,
    files: &FileOptions,
    selection: &Selection,
) -> Source {
    let mut parts = BTreeSet::new();
    for (name, one) in &application.deployment.services {
        let image = one.task.image.rsplit('/').next().unwrap_or_default();
        let repository = image.split([':', '@']).next().unwrap_or_default();
        parts.insert(format!("{name}={repository}"));
        parts.extend(one.service.claims());
    }
    let relative = |path: PathBuf| format!("{}", path.strip_prefix(directory).unwrap_or(&path).display());
    let mounted = |path: &PathBuf| mounted_path(application, directory, path).map(relative);
    // Like `load`, this follows a link to the directory, but not a link to the file.
    let file = |path: &PathBuf| {
        let parent = Path::new(".").join(path).parent()?.canonicalize().ok()?;
        Some(relative(parent.join(path.file_name()?)))
    };
    let env_files = files.env_file.iter().filter_map(|path| file(&path.into()));
    let options = [
        ("file", files.file.iter().filter_map(file).collect()),
        ("env-file", env_files.collect()),
        ("profile", files.profile.clone()),
        ("project-directory", files.project_directory.iter().map(|_| ".".to_owned()).collect()),
        ("import", selection.import.iter().filter_map(mounted).collect()),
        ("keep", selection.keep.iter().filter_map(mounted).collect()),
    ];
    Source {
        directory: Some(directory.to_owned()),
        repository: repository(directory),
        parts,
        options: options.map(|(flag, values)| (flag.to_owned(), values)).into(),
        imported: Imported::default(),
    }
}

async fn fetch(remote: &Remote<'_>, app: &str) -> Result<Source, Failure> {
    let record = remote.client.get(remote.url(app).segment("source")).await?;
    // An unreadable record must not block the install that replaces it.
    Ok(serde_json::from_value(record).unwrap_or_default())
}

pub async fn show(remote: &Remote<'_>, app: &str) -> Result<(), Failure> {
    remote.show(app).await?;
    let source = fetch(remote, app).await?;
    if let Some(path) = source.directory.filter(|_| !remote.global.json) {
        stead_cli::output::line(format_args!("project: {path:?}"));
    }
    Ok(())
}

/// Like [`load`], and adds the options of the app's last install that the command does not replace.
/// Also returns the record of that install, unless its options lead to another app.
pub async fn load_remembered(
    remote: &Remote<'_>,
    base: &Path,
    files: &mut FileOptions,
    selection: &mut Selection,
) -> Result<((Application, PathBuf), Option<Source>), Failure> {
    let mut loaded = load(files, base);
    let here = base.canonicalize().unwrap_or_default();
    let name = match &loaded {
        Ok((application, _)) => application.name.clone(),
        // The project may be valid only with its remembered files.
        Err(_) => files.name.clone().unwrap_or(default_name(&here)),
    };
    let last = fetch(remote, &name).await?;
    let options = &last.options;
    // The last `-f` may have named a file in a subdirectory.
    let is_below = |old: &PathBuf| old.starts_with(&here) && old.exists();
    let root = last.directory.clone().filter(is_below).unwrap_or(here);
    let note = |flag: &str, value: &str| remote.note(format_args!("remembered: --{flag} {value:?}"));
    let recall = |flag: &str, is_unset: bool, variable: &str| {
        let applies = is_unset && std::env::var_os(variable).is_none();
        let values = options.get(flag).filter(|_| applies).into_iter().flatten();
        Vec::from_iter(values.inspect(|value| note(flag, value)).cloned())
    };
    let file = recall("file", files.file.is_empty(), "COMPOSE_FILE");
    let env_file = recall("env-file", files.env_file.is_empty(), "COMPOSE_ENV_FILES");
    let profile = recall("profile", files.profile.is_empty(), "COMPOSE_PROFILES");
    if !(file.is_empty() && env_file.is_empty() && profile.is_empty()) {
        // The project's directory belongs to the remembered files, and not to a new `-f`.
        let applies = !file.is_empty() && files.project_directory.is_none();
        if let Some(path) = recall("project-directory", applies, "COMPOSE_FILE").pop() {
            files.project_directory = Some(root.join(path));
        }
        files.file.extend(file.iter().map(|path| root.join(path)));
        let env_files = env_file.iter().map(|path| root.join(path).display().to_string());
        files.env_file.extend(env_files);
        files.profile.extend(profile);
        loaded = load(files, base).map_err(|why| why.next("fix it, or use --reset-options or --name"));
    }
    let (application, directory) = loaded?;
    let mounted = |path: &PathBuf| mounted_path(&application, &directory, path);
    let given = Vec::from_iter(selection.import.iter().chain(&selection.keep).filter_map(mounted));
    for (flag, paths) in [("import", &mut selection.import), ("keep", &mut selection.keep)] {
        for value in options.get(flag).into_iter().flatten() {
            let path = mounted(&directory.join(value)).filter(|path| !given.contains(path));
            paths.extend(path.inspect(|_| note(flag, value)));
        }
    }
    let last = (application.name == name).then_some(last);
    Ok(((application, directory), last))
}

impl Source {
    /// The record that is committed with the revision.
    pub fn to_change(&self) -> Result<SourceChange, Failure> {
        let record = serde_json::to_value(self).and_then(serde_json::from_value);
        let unusable = |error| Failure::usage(format!("cannot record the project: {error}"));
        Ok(SourceChange::Project(record.map_err(unusable)?))
    }

    fn is_same_project(&self, new: &Self) -> bool {
        let is_endpoint = |part: &String| !part.contains('=');
        let both_publish = self.parts.iter().any(is_endpoint) && new.parts.iter().any(is_endpoint);
        let is_separate = both_publish && !self.parts.intersection(&new.parts).any(is_endpoint);
        match (&self.directory, &self.repository, &new.repository) {
            _ if self.parts.is_empty() || self.directory == new.directory => true,
            // Production and staging can be checkouts of one repository.
            (Some(old), ..) if old.exists() && is_separate => false,
            (_, Some(old), Some(new)) => old == new,
            // A second project that is meant to run beside the first differs at least in its ports.
            (Some(old), ..) if old.exists() => self.parts == new.parts,
            (Some(_), ..) => self.parts.intersection(&new.parts).count() * 2 > self.parts.len(),
            // Without a stored source, the node reports services without their images.
            (None, ..) => {
                let mut names = new.parts.iter().filter_map(|part| part.split('=').next());
                names.any(|name| self.parts.contains(name))
            }
        }
    }

    /// Checks this project against the app's last record, and inherits the protection of an import.
    pub async fn admit(
        &mut self,
        remote: &Remote<'_>,
        last: Option<Self>,
        app: &Application,
        files: &FileOptions,
        yes: bool,
        accept_changes: bool,
    ) -> Result<(), Failure> {
        let last = match last {
            Some(last) => last,
            None => fetch(remote, &app.name).await?,
        };
        if files.name.is_none() {
            self.check_project(remote, &last, &app.name, yes)?;
        }
        let root = self.directory.clone().unwrap_or_default();
        self.imported = last.imported.check(remote, app, &root, accept_changes).await?;
        Ok(())
    }

    /// Refuses another project that has the app's name only because of its directory.
    fn check_project(&self, remote: &Remote<'_>, old: &Self, app: &str, yes: bool) -> Result<(), Failure> {
        let is_default = self.directory.as_deref().map(default_name).as_deref() == Some(app);
        if !is_default {
            return Ok(());
        }
        if old.is_same_project(self) {
            let paths = old.directory.as_ref().zip(self.directory.as_ref());
            if let Some((old, new)) = paths.filter(|(old, new)| old != new && old.exists()) {
                remote.note(format_args!("warning: app {app} is from {old:?}, not {new:?}"));
                if Consent::of(yes) == Consent::Ask {
                    stead_cli::confirm::confirm("This project replaces the app, and gets its data.")?;
                }
            }
            return Ok(());
        }
        let mut problem = format!("app {app} belongs to another project");
        if let Some(path) = &old.directory {
            problem += &format!(", in {}", path.display());
        }
        let next = format!("choose another name with --name, or replace the app with --name {app}");
        Err(Failure::new(codes::CONFLICT, problem).next(next))
    }
}
