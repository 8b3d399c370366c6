//! Saved connections to remote clusters, in `$XDG_CONFIG_HOME/stead/contexts`.
//!
//! Each has `NAME.json` and optionally `NAME.pem`. The file `current` names the default. Only the owner can read them.

use serde::{Deserialize, Serialize};
use std::io::{self, ErrorKind};
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;
use stead_module::files::write_private;
use stead_module::net::tls::read_pem;
use stead_module::{Failure, Mirror, codes};

/// The built-in context: the node in the default data directory.
pub const LOCAL: &str = "local";
const CURRENT: &str = "current";

/// The address and credentials of a remote cluster.
#[derive(Serialize, Deserialize)]
#[non_exhaustive]
pub struct Context {
    /// The URL of a node's API.
    pub server: String,
    /// The access key id.
    pub access_key: String,
    pub(crate) secret_key: String,
    /// The CA file. In the saved form, it is relative to the directory of contexts.
    pub ca_cert: Option<PathBuf>,
    /// Whether the key is a session of `stead login`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub session: bool,
}

impl Context {
    /// Reads a saved context.
    pub fn load(name: &str) -> Result<Self, Failure> {
        let path = existing(name)?;
        let text = std::fs::read_to_string(&path).map_err(|error| Failure::io(path.display(), &error))?;
        // The parser's message could quote the secret.
        let mut context: Self = serde_json::from_str(stead_text::strip_bom(&text)).map_err(|error| {
            Failure::new(codes::FILE, format!("{} is invalid at line {}", path.display(), error.line()))
                .next(format!("run `stead context remove {name}`, then add it again"))
        })?;
        context.ca_cert = context.ca_cert.map(|file| path.with_file_name(file));
        Ok(context)
    }

    /// Saves the context with a copy of its CA file.
    pub fn save(mut self, name: &str, replace: bool) -> Result<(), Failure> {
        if path(name)?.exists() && !replace {
            return Err(
                Failure::usage(format!("context {name} already exists")).next("add --force to replace it")
            );
        }
        if let Some(file) = &mut self.ca_cert {
            let pem = read_pem(file).map_err(|error| Failure::new(codes::FILE, error.to_string()))?;
            let copy = format!("{name}.pem");
            write(&copy, pem.as_bytes())?;
            *file = copy.into();
        }
        let json = serde_json::to_vec_pretty(&self).map_err(|error| Failure::io(name, &error.into()))?;
        write(&format!("{name}.json"), &json)
    }
}

/// The names of the saved contexts, sorted.
pub fn names() -> Result<Vec<String>, Failure> {
    let directory = directory()?;
    let entries = match std::fs::read_dir(&directory).and_then(Iterator::collect::<io::Result<Vec<_>>>) {
        Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
        entries => entries.map_err(|error| Failure::io(directory.display(), &error))?,
    };
    let mut names: Vec<_> = entries
        .iter()
        .filter_map(|entry| Some(entry.file_name().to_str()?.strip_suffix(".json")?.to_owned()))
        .collect();
    names.sort();
    Ok(names)
}

/// The name of the default context.
pub fn current() -> Result<String, Failure> {
    // A service account may have no accessible home directory.
    let Some(path) = directory().ok().map(|directory| directory.join(CURRENT)).filter(|path| path.exists())
    else {
        return Ok(LOCAL.into());
    };
    let name = std::fs::read_to_string(&path).map_err(|error| Failure::io(path.display(), &error))?;
    Ok(name.trim().into())
}

/// Makes a context the default.
pub fn set_current(name: &str) -> Result<(), Failure> {
    if name != LOCAL {
        Context::load(name)?;
    }
    write(CURRENT, format!("{name}\n").as_bytes())
}

/// Deletes a context. If it was the default, [`LOCAL`] replaces it.
pub fn remove(name: &str) -> Result<(), Failure> {
    let path = existing(name)?;
    if current()? == name {
        set_current(LOCAL)?;
    }
    let mut files = [path.with_extension("pem"), path].into_iter().filter(|file| file.exists());
    files
        .try_for_each(|file| std::fs::remove_file(&file).map_err(|error| Failure::io(file.display(), &error)))
}

fn directory() -> Result<PathBuf, Failure> {
    let variable = |name| std::env::var_os(name).map(PathBuf::from).filter(|path| path.is_absolute());
    let base = variable("XDG_CONFIG_HOME").or_else(|| Some(variable("HOME")?.join(".config")));
    Ok(base.ok_or_else(|| Failure::usage("contexts require HOME or XDG_CONFIG_HOME"))?.join("stead/contexts"))
}

fn path(name: &str) -> Result<PathBuf, Failure> {
    let valid = name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c));
    if !valid || !(1..=64).contains(&name.len()) || name == LOCAL {
        return Err(Failure::usage(format!("invalid context name {name:?}"))
            .next("use 1 to 64 letters, digits, dots, hyphens or underscores; `local` is reserved"));
    }
    Ok(directory()?.join(format!("{name}.json")))
}

fn existing(name: &str) -> Result<PathBuf, Failure> {
    Some(path(name)?).filter(|path| path.exists()).ok_or_else(|| {
        Failure::usage(format!("context {name} does not exist")).next("run `stead context list`")
    })
}

fn write(file: &str, bytes: &[u8]) -> Result<(), Failure> {
    let directory = directory()?;
    std::fs::DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(&directory)
        .and_then(|()| write_private(&Mirror::NONE, &directory.join(file), bytes))
        .map_err(|error| Failure::io(format_args!("cannot write to {}", directory.display()), &error))
}
