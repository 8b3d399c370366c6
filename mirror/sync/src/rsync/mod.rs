//! Transfers with the system's `rsync`. It updates the source tree in place, as it does on an ordinary mirror.

mod file_list;
mod precision;
mod process;
mod stamps;
mod subtrees;

pub use file_list::FileChanges;
pub use stamps::{Stamps, is_stamp, stamp_date};

use crate::attempt::Attempt;
use crate::error::Result;
use crate::manifest::Key;
use crate::plan::UPDATE_LOCK;
use crate::store::Store;
use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use tokio::process::Command;

const MAX_CONNECT_SECS: u64 = 30;
/// The time that rsync needs for `--files-from` grows with the square of the number of paths.
const MAX_LISTED_PATHS: usize = 4000;

/// The transfers of one sync from one source.
pub struct Rsync<'a> {
    attempt: &'a Attempt,
    /// `rsync://HOST/MODULE`.
    module: &'a str,
    /// The project's directory in the module. It may be empty.
    directory: &'a str,
    /// Siblings need no login.
    is_upstream: bool,
    /// Paths that the source could not read.
    pub unreadable: BTreeSet<PathBuf>,
    /// Whether the source changed during a transfer.
    pub has_changed: bool,
    /// Whether a transfer found times that differ from the published ones only in precision.
    pub has_whole_seconds: bool,
}

impl<'a> Rsync<'a> {
    pub fn new(attempt: &'a Attempt, url: &'a str, is_upstream: bool) -> Self {
        let (module, directory) = url.split_at(url.match_indices('/').nth(3).map_or(url.len(), |(at, _)| at));
        Self {
            attempt,
            module,
            directory: directory.trim_matches('/'),
            is_upstream,
            unreadable: BTreeSet::new(),
            has_changed: false,
            has_whole_seconds: false,
        }
    }

    fn url(&self) -> String {
        match self.directory {
            "" => format!("{}/", self.module),
            directory => format!("{}/{directory}/", self.module),
        }
    }

    /// Copies everything that `rules` and the project's filters admit. `rules` also protect files from deletion.
    pub fn copy_tree(&mut self, store: &Store, rules: &[String]) -> Result {
        let project = &self.attempt.job.project;
        // With incremental recursion, rsync downloads a new hard link that sorts before the known one.
        let mut options: Vec<OsString> = vec!["--recursive".into(), "--no-inc-recursive".into()];
        options.extend(["--delete-delay", "--ignore-errors"].map(OsString::from));
        if self.attempt.compares_content(store) && self.is_upstream {
            options.push("--checksum".into());
        }
        let own = ["H .~tmp~/".into(), format!("+ /{UPDATE_LOCK}*")];
        let includes = project.include.iter().map(|pattern| format!("+ {pattern}"));
        // Hidden files are deleted here, unlike excluded ones.
        let excludes = project.exclude.iter().map(|pattern| format!("H {pattern}"));
        let rules = own.into_iter().chain(rules.iter().cloned()).chain(includes).chain(excludes);
        options.extend(rules.map(|rule| OsString::from(format!("--filter={rule}"))));
        self.transfer(store, &options, &self.url(), &store.source)
    }

    /// Copies single files, links and empty directories, and skips those that the source lacks.
    pub fn copy_files<'p>(&mut self, store: &Store, paths: impl IntoIterator<Item = &'p Key>) -> Result {
        self.copy_listed(store, paths, &store.source, &[])
    }

    /// Like [`Self::copy_files`], but does not trust sizes and times.
    pub fn repair(&mut self, store: &Store, paths: &BTreeSet<Key>) -> Result {
        self.copy_listed(store, paths, &store.source, &["--ignore-times".into()])
    }

    /// Like [`Self::copy_files`], but into any directory.
    pub fn copy_listed<'p>(
        &mut self,
        store: &Store,
        paths: impl IntoIterator<Item = &'p Key>,
        target: &Path,
        options: &[OsString],
    ) -> Result {
        let list = store.scratch.join("paths");
        let mut options = options.to_vec();
        options.extend(["--from0", "--ignore-missing-args", "--files-from"].map(OsString::from));
        options.push(list.clone().into());
        // Without a chroot, some daemons find listed files only from the module's root. `/./` marks the project's.
        let prefix = format!("{}/./", if self.directory.is_empty() { "." } else { self.directory });
        let mut paths: Vec<&Key> = paths.into_iter().collect();
        // rsync preserves hard links only within a batch, and linked packages have the same name.
        paths.sort_by_cached_key(|&path| path.file_name());
        for batch in paths.chunks_mut(MAX_LISTED_PATHS) {
            batch.sort();
            let mut bytes = Vec::new();
            for path in batch {
                bytes.extend([prefix.as_bytes(), path.as_os_str().as_bytes(), b"\0"].concat());
            }
            fs::write(&list, bytes)?;
            self.transfer(store, &options, &format!("{}/", self.module), target)?;
        }
        Ok(())
    }

    fn command(&self, store: &Store) -> Result<Command> {
        let project = &self.attempt.job.project;
        let mut command = self.bare_command()?;
        command.args(["--hard-links", "--force", "--out-format=%i %l %n"]);
        command.args(["--perms", "--chmod=Du+rwx,Dg+x,ug+r,u+w,go-w,a-st"]);
        // Searching for similar names is slow in large directories, and useless during the first download.
        command.args(store.live.exists().then_some("--fuzzy"));
        command.args(project.bandwidth_limit.map(|rate| format!("--bwlimit={}", rate.0.div_ceil(1024))));
        command.arg("--partial-dir").arg(store.partial());
        let bases = [store.live.clone(), store.embargoed(), crate::prefetch::prefetched(store)];
        for known in bases.iter().filter(|known| known.exists()) {
            command.arg("--link-dest").arg(known);
        }
        Ok(command)
    }

    fn bare_command(&self) -> Result<Command> {
        let timeout = self.attempt.job.project.timeout.0;
        let mut command = Command::new("rsync");
        command.args(["--times", "--links", "--no-motd", "--outbuf=L", "--8-bit-output"]);
        command.arg(format!("--timeout={timeout}"));
        command.arg(format!("--contimeout={}", timeout.min(MAX_CONNECT_SECS)));
        self.log_in(&mut command)?;
        Ok(command)
    }
}

/// A filter pattern that matches exactly this path.
pub fn literal(path: &Path) -> String {
    let path = path.to_string_lossy();
    // A backslash escapes only in patterns that have a wildcard.
    match path.contains(['*', '?', '[']) {
        true => ['\\', '*', '?', '[']
            .iter()
            .fold(format!("/{path}"), |text, c| text.replace(*c, &format!("\\{c}"))),
        false => format!("/{path}"),
    }
}
