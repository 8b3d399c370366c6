//! Reads a project from the files that the command line names.

use clap::Args;
use serde_json::Value;
use std::path::{Path, PathBuf};
use stead_cli::read_text;
use stead_compose::{Application, MAX_FILE_BYTES, Source};
use stead_module::{Failure, codes};

pub const STRICT: &str = "--strict allows no warnings";

#[derive(Args)]
pub struct FileOptions {
    /// The Compose file; repeat it to add overrides [default: compose.yaml and compose.override.yaml]
    #[arg(short, long)]
    pub file: Vec<PathBuf>,
    /// The base of relative paths [default: the directory of the first file]
    #[arg(long, value_name = "DIR")]
    pub project_directory: Option<PathBuf>,
    /// Read variables from this file instead of .env; can be repeated
    #[arg(long, value_name = "FILE")]
    pub env_file: Vec<String>,
    /// The app's name [default: `name` in the file, or its directory]
    #[arg(short = 'p', long)]
    pub name: Option<String>,
    /// Fail if the file has unsupported keys or unset variables
    #[arg(long)]
    pub strict: bool,
    /// Also deploy the services of this profile; can be repeated
    #[arg(long)]
    pub profile: Vec<String>,
}

impl FileOptions {
    pub fn selects_variables(&self) -> bool {
        !self.env_file.is_empty() || !self.profile.is_empty() || self.project_directory.is_some()
    }
}

/// Returns the project with its directory. Files are looked up in `base`.
pub fn load(options: &FileOptions, base: &Path) -> Result<(Application, PathBuf), Failure> {
    load_mapped(options, base, |path| Ok(path.to_owned()), &mut |_| Ok(()))
}

/// Like [`load`]. `locate` translates the path of each file that the project refers to, and `edit`
/// changes the merged project.
pub fn load_mapped(
    options: &FileOptions,
    base: &Path,
    locate: impl Fn(&Path) -> Result<PathBuf, Failure>,
    edit: &mut dyn FnMut(&mut Value) -> Result<(), String>,
) -> Result<(Application, PathBuf), Failure> {
    let FileOptions { file, project_directory, env_file, name, profile, .. } = options;
    let base = project_directory.as_deref().filter(|_| file.is_empty()).unwrap_or(base);
    let read = |path: &Path| read_if_present(&locate(path).map_err(|failure| failure.message)?);
    let variables = std::env::vars_os()
        .filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()))
        .collect();
    let invalid =
        |problem: String| Failure::new(codes::INVALID, problem).next("correct the file; nothing was changed");
    let mut here = Source { directory: base, overrides: &[], name: name.as_deref(), variables, read: &read };
    if !env_file.is_empty() {
        here.variables.insert("COMPOSE_ENV_FILES".into(), env_file.join(","));
    }
    if !profile.is_empty() {
        here.variables.insert("COMPOSE_PROFILES".into(), profile.join(","));
    }
    let mut warnings = Vec::new();
    let files = match file.is_empty() {
        true => here.default_files(&mut warnings).map_err(invalid)?,
        false => file.clone(),
    };
    let files = Vec::from_iter(
        files.into_iter().map(|file| if base == Path::new(".") { file } else { base.join(file) }),
    );
    let (file, overrides) = files.split_first().ok_or_else(|| {
        Failure::usage(format!("there is no compose.yaml in {}", base.display()))
            .next("name the file with -f")
    })?;
    let absolute = std::path::absolute(file).map_err(|error| Failure::io(file.display(), &error))?;
    let directory = match project_directory {
        Some(path) => path.canonicalize().map_err(|error| Failure::io(path.display(), &error))?,
        None => absolute.parent().and_then(|parent| parent.canonicalize().ok()).unwrap_or_default(),
    };
    let source = Source { directory: &directory, overrides, ..here };
    let names = Vec::from_iter(files.iter().map(|file| file.to_string_lossy())).join(" + ");
    let invalid = |problem: String| invalid(format!("{names}: {problem}"));
    let text = read_text(file, MAX_FILE_BYTES)?;
    let mut project = stead_compose::load_edited(&text, &source, edit).map_err(invalid)?;
    for build in project.builds.values_mut() {
        build.context = locate(Path::new(&build.context))?.display().to_string();
    }
    warnings.retain(|warning| !project.warnings.contains(warning));
    project.warnings.extend(warnings);
    Ok((project, directory))
}

/// Whether a command without `-f` would read exactly these files.
pub fn are_default_files(files: &[PathBuf], directory: &Path) -> bool {
    let mut source = Source {
        directory,
        overrides: &[],
        name: None,
        variables: Default::default(),
        read: &read_if_present,
    };
    let defaults = source.default_files(&mut Vec::new());
    defaults.is_ok_and(|names| Vec::from_iter(names.iter().map(|name| directory.join(name))) == files)
}

fn read_if_present(path: &Path) -> Result<Option<String>, String> {
    let text = path.is_file().then(|| read_text(path, MAX_FILE_BYTES));
    text.transpose().map_err(|failure| failure.message)
}

/// Prints warnings, and fails if there are any and `strict` is set.
pub fn warn(warnings: &[String], strict: bool) -> Result<(), Failure> {
    warnings.iter().for_each(|warning| stead_cli::output::notice(format_args!("warning: {warning}")));
    check_strict(warnings, strict)
}

/// Fails if there are warnings and `strict` is set.
pub fn check_strict(warnings: &[String], strict: bool) -> Result<(), Failure> {
    match strict && !warnings.is_empty() {
        true => Err(Failure::new(codes::INVALID, STRICT).next("correct the file; nothing was changed")),
        false => Ok(()),
    }
}
