//! Transfers with the system's `rsync`. It updates the source tree in place, as it does on an ordinary mirror.

mod file_list;
mod process;
mod stamps;
mod subtrees;

pub use file_list::FileChanges;
pub use stamps::{Stamps, stamp_date};

use crate::attempt::Attempt;
use crate::error::Result;
use crate::manifest::Key;
use crate::plan::UPDATE_LOCK;
use crate::store::Store;
use std::collections::BTreeSet;
use std::fs::File;
use std::io::{BufWriter, Write};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use tokio::process::Command;

const MAX_CONNECT_SECS: u64 = 30;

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
        let mut command = self.command(store)?;
        command.args((self.attempt.compares_content(store) && self.is_upstream).then_some("--checksum"));
        // With incremental recursion, rsync downloads a new hard link that sorts before the known one.
        command.args([
            "--recursive",
            "--no-inc-recursive",
            "--delete-delay",
            "--ignore-errors",
        ]);
        let own = ["H .~tmp~/".into(), format!("+ /{UPDATE_LOCK}*")];
        let includes = project.include.iter().map(|pattern| format!("+ {pattern}"));
        // Hidden files are deleted here, unlike excluded ones.
        let excludes = project.exclude.iter().map(|pattern| format!("H {pattern}"));
        let rules = own
            .into_iter()
            .chain(rules.iter().cloned())
            .chain(includes)
            .chain(excludes);
        command.args(rules.map(|rule| format!("--filter={rule}")));
        command.arg("--").arg(self.url()).arg(&store.source);
        self.run(command)
    }

    /// Copies single files, links and empty directories, and skips those that the source lacks.
    pub fn copy_files<'p>(&mut self, store: &Store, paths: impl IntoIterator<Item = &'p Key>) -> Result {
        self.copy_listed(store, paths, &store.source, &[])
    }

    /// Like [`Self::copy_files`], but does not trust sizes and times.
    pub fn repair(&mut self, store: &Store, paths: &BTreeSet<Key>) -> Result {
        self.copy_listed(store, paths, &store.source, &["--ignore-times".into()])
    }

    fn copy_listed<'p>(
        &mut self,
        store: &Store,
        paths: impl IntoIterator<Item = &'p Key>,
        target: &Path,
        options: &[String],
    ) -> Result {
        let list = store.scratch.join("paths");
        let (mut file, mut is_empty) = (BufWriter::new(File::create(&list)?), true);
        // Without a chroot, some daemons find listed files only from the module's root. `/./` marks the project's.
        let prefix = format!(
            "{}/./",
            if self.directory.is_empty() {
                "."
            } else {
                self.directory
            }
        );
        for path in paths {
            file.write_all(&[prefix.as_bytes(), path.as_os_str().as_bytes(), b"\0"].concat())?;
            is_empty = false;
        }
        file.flush()?;
        if is_empty {
            return Ok(());
        }
        let mut command = self.command(store)?;
        command
            .args(options)
            .args(["--from0", "--ignore-missing-args", "--files-from"])
            .arg(list);
        command.arg("--").arg(format!("{}/", self.module)).arg(target);
        self.run(command)
    }

    fn command(&self, store: &Store) -> Result<Command> {
        let project = &self.attempt.job.project;
        let mut command = self.bare_command()?;
        command.args(["--hard-links", "--force", "--out-format=%i %l"]);
        command.args(["--perms", "--chmod=Du+rwx,Dg+x,ug+r,u+w,go-w,a-st"]);
        // Searching for similar names is slow in large directories, and useless during the first download.
        command.args(store.live.exists().then_some("--fuzzy"));
        // Compare nanoseconds, or a second change within one second is never noticed.
        command.args((!store.state.has_whole_seconds).then_some("--modify-window=-1"));
        command.args(
            project
                .bandwidth_limit
                .map(|rate| format!("--bwlimit={}", rate.0.div_ceil(1024))),
        );
        command.arg("--partial-dir").arg(store.partial());
        for known in [&store.live, &store.embargoed()]
            .into_iter()
            .filter(|known| known.exists())
        {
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
