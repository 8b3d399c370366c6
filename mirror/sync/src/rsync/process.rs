//! Runs `rsync`, and interprets its output.

use super::Rsync;
use crate::error::{Error, LOCAL, Result, UPSTREAM, bail};
use crate::process::ProcessGroup;
use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;
use std::path::{Component, Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;
use stead_runtime::{Backoff, Rng};
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, BufReader};
use tokio::process::Command;

const MAX_LINE_BYTES: u64 = 8192;
const MAX_PASSWORD_BYTES: u64 = 1024;
/// A daemon at its connection limit often still counts this node's previous connection.
const BUSY_BACKOFF: Backoff = Backoff::new(Duration::from_millis(250), Duration::from_secs(8));
const BUSY_RETRIES: u32 = 6;

impl Rsync<'_> {
    pub(super) fn log_in(&self, command: &mut Command) -> Result {
        // Without a password, rsync would prompt on the terminal.
        command.env("RSYNC_PASSWORD", "");
        match &self.attempt.options.credentials {
            _ if !self.is_upstream => {}
            Some(credentials) => {
                let file = self.attempt.shared.root.join(&credentials.password_file);
                let password = read_password(&file).map_err(|error| {
                    Error::new(&UPSTREAM, format!("cannot use the password file {}: {error}", file.display()))
                        .note("to fill from the only edge that has it, set `trusted = true` there")
                })?;
                command.env("USER", &credentials.user).env("RSYNC_PASSWORD", password);
            }
            None => {
                command.envs(std::env::var_os("RSYNC_PASSWORD").map(|value| ("RSYNC_PASSWORD", value)));
            }
        }
        Ok(())
    }

    /// Calls `on_replace` with the path of each existing file that rsync starts to replace.
    pub(super) fn run(&mut self, mut command: Command, on_replace: &mut dyn FnMut(&str) -> Result) -> Result {
        // Every process of the transfer inherits this pipe, and rsync never uses it.
        let (mut exit, alive) = io::pipe()?;
        command.env("LC_ALL", "C").stdin(alive).stdout(Stdio::piped()).stderr(Stdio::piped());
        let result = self.attempt.wait(async {
            let mut tries = 1;
            loop {
                match self.run_once(&mut command, on_replace).await {
                    Err(error) if tries <= BUSY_RETRIES && error.is_upstream_busy() => {
                        tokio::time::sleep(BUSY_BACKOFF.delay(tries, &Rng::system())).await;
                        tries += 1;
                    }
                    result => return result,
                }
            }
        });
        // A killed process can still write to the source tree, and holds the space of its temporary file.
        drop(command);
        io::copy(&mut exit, &mut io::sink())?;
        result
    }

    async fn run_once(
        &mut self,
        command: &mut Command,
        on_replace: &mut dyn FnMut(&str) -> Result,
    ) -> Result {
        let group = ProcessGroup::new()?;
        let child = command.process_group(group.id()).spawn();
        let mut child = child.map_err(|error| Error::new(&LOCAL, format!("cannot run rsync: {error}")))?;
        // rsync announces each file before it transfers the data.
        let progress = for_each_line(child.stdout.take(), |line| {
            let item = line.strip_prefix(">f").and_then(|rest| rest.split_once(' '));
            let Some((size, path)) = item.and_then(|(_, rest)| rest.split_once(' ')) else {
                return Ok(());
            };
            if !line.starts_with(">f+") {
                on_replace(path)?;
            }
            size.parse().map_or(Ok(()), |size| self.attempt.admit(size))
        });
        let (mut messages, mut unreadable, mut is_explained) = (Vec::new(), Vec::new(), true);
        let errors = for_each_line(child.stderr.take(), |line| {
            let is_local = !line.contains("[sender]");
            if is_local && (line.contains("No space left on device") || line.contains("Disk quota exceeded"))
            {
                return Err(Error::disk_full(line));
            }
            match unreadable_path(line, self.directory) {
                Some(path) => unreadable.push(path),
                None if line.is_empty() || line.starts_with("file has vanished") => self.has_changed = true,
                None => {
                    is_explained &= !line.starts_with("rsync:") && !line.starts_with("ERROR");
                    messages.extend((messages.len() < 2).then(|| line.to_owned()));
                }
            }
            Ok(())
        });
        tokio::try_join!(progress, errors)?;
        let (status, message) = (child.wait().await?, messages.join("; "));
        match status.code() {
            // Verification finds the repositories that lack a file because it vanished.
            Some(0 | 24) => {}
            Some(23) if is_explained && !unreadable.is_empty() => self.unreadable.extend(unreadable),
            Some(30 | 35) => bail!(TIMEOUT, "the upstream timed out: {message}"),
            // rsync has one exit code for all refusals by a daemon.
            _ if message.contains("@ERROR: max connections") => {
                return Err(Error::upstream_busy(format!("rsync failed ({status}): {message}")));
            }
            _ => bail!(UPSTREAM, "rsync failed ({status}): {message}"),
        }
        Ok(())
    }
}

fn read_password(path: &Path) -> io::Result<String> {
    let (file, mut text) = (File::open(path)?, String::new());
    if file.metadata()?.mode() & 0o006 != 0 {
        return Err(io::Error::other("other users can access it; run `chmod 600` on it"));
    }
    file.take(MAX_PASSWORD_BYTES).read_to_string(&mut text)?;
    let line = stead_text::strip_bom(&text).lines().next();
    let password = line.filter(|line| !line.is_empty() && !line.contains('\0'));
    password.map(String::from).ok_or_else(|| io::Error::other("its first line is empty or is not UTF-8 text"))
}

/// Extracts the path from a message such as `rsync: [sender] opendir "/PATH" (in MODULE) failed: ...`.
fn unreadable_path(line: &str, directory: &str) -> Option<PathBuf> {
    let (operation, rest) = line.strip_prefix("rsync: ")?.split_once('"')?;
    let operations =
        ["opendir ", "send_files failed to open ", "link_stat ", "readlink_stat(", "readlink ", "readdir("];
    let (path, _) = rest.rsplit_once("\" (in ")?;
    let path = Path::new(path.trim_start_matches('/'));
    // Older daemons report paths relative to the transfer.
    let path: PathBuf = path.strip_prefix(directory).unwrap_or(path).components().collect();
    let is_plain = path.components().all(|part| matches!(part, Component::Normal(_)));
    let is_read = operations.contains(&operation.trim_start_matches("[sender] "));
    (is_read && is_plain && path != Path::new("")).then_some(path)
}

async fn for_each_line(
    pipe: Option<impl AsyncRead + Unpin>,
    mut visit: impl FnMut(&str) -> Result,
) -> Result {
    let mut reader = BufReader::new(pipe.ok_or_else(|| io::Error::other("no pipe to rsync"))?);
    let mut line = Vec::new();
    while (&mut reader).take(MAX_LINE_BYTES).read_until(b'\n', &mut line).await? > 0 {
        visit(String::from_utf8_lossy(&line).trim())?;
        line.clear();
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_read_errors_below_the_root_name_a_path() {
        for (message, path) in [
            (r#"[sender] opendir "/p/b/c" (in m) failed: Permission denied (13)"#, Some("b/c")),
            (r#"send_files failed to open "b/q"r" (in m): Permission denied (13)"#, Some("b/q\"r")),
            (r#"[sender] link_stat "/p/./a" (in m) failed: Permission denied (13)"#, Some("a")),
            (r#"[sender] opendir "/p/." (in m) failed: Permission denied (13)"#, None),
            (r#"[sender] opendir "/p/../a" (in m) failed: Permission denied (13)"#, None),
            (r#"[sender] change_dir "/p/a" (in m) failed: No such file or directory (2)"#, None),
            (r#"[generator] opendir "/srv/a" failed: Input/output error (5)"#, None),
        ] {
            assert_eq!(
                unreadable_path(&format!("rsync: {message}"), "p"),
                path.map(PathBuf::from),
                "{message}"
            );
        }
    }
}
