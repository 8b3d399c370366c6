//! Input files, positions in them, and the report of dropped settings.

use super::Dropped;
use crate::Error;
use crate::error::IMPORT;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::rc::Rc;

/// The limit for nested blocks, includes, function calls and directories.
pub const MAX_DEPTH: usize = 24;
/// The limit for one file, before and after rendering.
pub const MAX_TEXT_BYTES: usize = 1 << 20;
/// The work limit for one host, in bytes read or expanded. It ends include cycles and runaway loops.
const MAX_WORK: usize = 32 << 20;
/// The work that each file, command or directory entry counts as.
pub const STEP: usize = 128;

/// Read access to the files that a configuration names.
pub trait Files {
    /// The text of a file, or the reason that it is unreadable.
    fn read(&self, path: &str) -> Result<String, String>;
    /// The sorted names in a directory, or `None` if the path is not a readable directory.
    fn entries(&self, path: &str) -> Option<Vec<String>>;
    /// The absolute path without symlinks, or `None` if it does not exist.
    fn resolve(&self, path: &str) -> Option<String>;
    /// Fails with the reason if the path may be a directory, but cannot be listed.
    fn check_listable(&self, _path: &str) -> Result<(), String> {
        Ok(())
    }
    /// Whether the path is a directory that is not world-readable.
    fn is_private_directory(&self, _path: &str) -> bool {
        false
    }
}

/// Texts by path. A path that ends with a slash is an empty directory.
impl Files for BTreeMap<String, String> {
    fn read(&self, path: &str) -> Result<String, String> {
        self.get(path).cloned().ok_or_else(|| "no such file".into())
    }

    fn entries(&self, path: &str) -> Option<Vec<String>> {
        let prefix = format!("{}/", path.trim_end_matches('/'));
        let below = self.range(prefix.clone()..).map_while(|(key, _)| key.strip_prefix(&prefix));
        let names: BTreeSet<_> = below.filter_map(|rest| rest.split('/').next()).collect();
        let visible = names.iter().filter(|name| !name.is_empty());
        (!names.is_empty()).then(|| visible.map(|&name| name.into()).collect())
    }

    fn resolve(&self, path: &str) -> Option<String> {
        self.contains_key(path).then(|| path.into())
    }
}

/// A line of an input file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Place {
    pub file: Rc<str>,
    pub line: usize,
}

impl Place {
    pub fn start(file: &str) -> Self {
        let file = file.into();
        Self { file, line: 1 }
    }

    pub fn error(&self, message: impl Display) -> Error {
        Error::new(IMPORT, format!("{}:{}: {message}", self.file, self.line))
    }

    pub fn check_depth(&self, depth: usize) -> Result<(), Error> {
        match depth > MAX_DEPTH {
            true => Err(self.error(format_args!("nesting exceeds the limit of {MAX_DEPTH} levels"))),
            false => Ok(()),
        }
    }
}

/// The text of a file, without a byte order mark or carriage returns.
#[derive(Clone, Default)]
pub struct Text {
    pub file: Rc<str>,
    pub content: String,
    /// The template line of each rendered line. Empty for a plain file.
    pub origins: Vec<usize>,
}

impl Text {
    pub fn new(file: &str, content: &str) -> Result<Self, Error> {
        if content.len() > MAX_TEXT_BYTES {
            return Err(Place::start(file).error("the file exceeds the limit of 1 MiB"));
        }
        Ok(Self {
            file: file.into(),
            content: stead_text::strip_bom(content).replace("\r\n", "\n").replace('\r', "\n"),
            origins: Vec::new(),
        })
    }

    /// The position of a line, counted from 0.
    pub fn place(&self, index: usize) -> Place {
        Place { file: self.file.clone(), line: self.origins.get(index).copied().unwrap_or(index + 1) }
    }

    /// Trimmed lines without blank ones and comments. A trailing backslash continues a line.
    pub fn statements(&self) -> Vec<(Place, String)> {
        let mut lines = self.content.lines().map(str::trim).enumerate();
        let mut statements = Vec::new();
        while let Some((index, line)) =
            lines.find(|(_, line)| !line.is_empty() && !line.starts_with(['#', ';']))
        {
            let mut statement = line.to_owned();
            while statement.ends_with('\\') {
                statement.pop();
                statement.extend(lines.next().map(|(_, line)| line));
            }
            statements.push((self.place(index), statement));
        }
        statements
    }
}

/// The state of one host's conversion.
pub struct Context<'a> {
    pub files: &'a dyn Files,
    /// Whether `files` is the host's own file system. Otherwise missing includes are expected.
    pub on_host: bool,
    pub dropped: &'a mut BTreeSet<Dropped>,
    work: usize,
}

impl<'a> Context<'a> {
    pub fn new(files: &'a dyn Files, on_host: bool, dropped: &'a mut BTreeSet<Dropped>) -> Self {
        Self { files, on_host, dropped, work: 0 }
    }

    pub fn report(&mut self, place: &Place, message: impl Display) {
        let message = message.to_string();
        self.work += message.len();
        self.dropped.insert(Dropped {
            file: place.file.to_string(),
            line: place.line,
            message: message.replace(char::is_control, "?"),
        });
    }

    pub fn spend(&mut self, place: &Place, bytes: usize) -> Result<(), Error> {
        self.work += bytes;
        match self.work > MAX_WORK {
            true => Err(place.error("the configuration is too large, or repeats without end")),
            false => Ok(()),
        }
    }

    pub fn read(&mut self, place: &Place, path: &str) -> Result<Text, Error> {
        let content = self.files.read(path);
        let content = content.map_err(|reason| place.error(format_args!("cannot read {path}: {reason}")))?;
        self.spend(place, STEP + content.len())?;
        Text::new(path, &content)
    }

    /// Lists a directory of included files. An unreadable one is an error, but a missing one is not.
    pub fn list(&self, place: &Place, path: &str) -> Result<Option<Vec<String>>, Error> {
        let listable = self.files.check_listable(path);
        listable.map_err(|reason| place.error(format_args!("cannot read {path}: {reason}")))?;
        Ok(self.files.entries(path))
    }

    /// Reads the files that match a pattern. An unreadable one is an error, because it could restrict access.
    pub fn include(&mut self, place: &Place, pattern: &str) -> Result<Vec<Text>, Error> {
        if !self.on_host {
            self.report(place, format_args!("{pattern} is not in the repository; check it on the hosts"));
            return Ok(Vec::new());
        }
        let mut paths = vec![String::new()];
        for part in pattern.split_inclusive('/') {
            let name = part.trim_end_matches('/');
            let wildcard = glob::Pattern::new(name).ok().filter(|_| name.contains(['*', '?', '[']));
            let mut next = Vec::new();
            for parent in &paths {
                let Some(wildcard) = &wildcard else {
                    next.push(format!("{parent}{part}"));
                    continue;
                };
                let entries = self.list(place, parent)?.unwrap_or_default();
                self.spend(place, STEP * entries.len())?;
                let found = entries.iter().filter(|entry| !entry.starts_with('.') && wildcard.matches(entry));
                next.extend(found.map(|entry| format!("{parent}{entry}{}", &part[name.len()..])));
            }
            paths = next;
        }
        paths.iter().map(|path| self.read(place, path)).collect()
    }

    /// An absolute path without symlinks or a trailing slash. It need not exist.
    pub fn real(&self, path: &str) -> String {
        let mut real = String::new();
        for part in path.split('/').filter(|part| !matches!(*part, "" | ".")) {
            if part == ".." {
                real.truncate(real.rfind('/').unwrap_or(0));
            } else {
                real.extend(["/", part]);
                real = self.files.resolve(&real).unwrap_or(real);
            }
        }
        real.trim_end_matches('/').into()
    }
}

/// The part of `path` below `directory`, which is empty if they are equal.
pub fn relative<'a>(path: &'a str, directory: &str) -> Option<&'a str> {
    let rest = path.strip_prefix(directory)?;
    rest.strip_prefix('/').or(rest.is_empty().then_some(rest))
}

/// Joins two paths, either of which may be empty.
pub fn join(parent: &str, child: &str) -> String {
    match parent.is_empty() || child.is_empty() {
        true => format!("{parent}{child}"),
        false => format!("{parent}/{child}"),
    }
}

pub fn file_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

/// Resolves `path` against the directory of `file`.
pub fn beside(file: &str, path: &str) -> String {
    match path.starts_with('/') {
        true => path.into(),
        false => format!("{}/{path}", file.rsplit_once('/').map_or(".", |(parent, _)| parent)),
    }
}
