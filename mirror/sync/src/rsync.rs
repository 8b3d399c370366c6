//! Transfers with the system's `rsync`.

use crate::attempt::Attempt;
use crate::error::{Error, LOCAL, Result, bail};
use crate::process::ProcessGroup;
use crate::store::Store;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use stead_mirror_fleet::AssignedProject;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, BufReader};
use tokio::process::Command;

const MAX_CONNECT_SECS: u64 = 30;
const MAX_LINE_BYTES: u64 = 4096;

/// Downloads the freshness file. Returns `None` if the project or the source has none.
pub fn fetch_marker(attempt: &Attempt, store: &Store, url: &str) -> Result<Option<PathBuf>> {
    let Some(file) = &attempt.job.project.freshness.file else {
        return Ok(None);
    };
    let target = store.scratch.join("marker");
    let mut command = command(attempt);
    command.args(["--copy-links", "--ignore-missing-args", "--max-size=256M", "--"]);
    command.arg(format!("{url}/{file}")).arg(&target);
    attempt.wait(run(attempt, command))?;
    if !target.is_file() {
        tracing::warn!(url, file, "the freshness file is missing; comparing all files");
    }
    Ok(target.is_file().then_some(target))
}

/// Makes the stage a copy of the source.
pub fn transfer(attempt: &Attempt, store: &Store, url: &str) -> Result {
    if !attempt.checksum.get() {
        return copy(attempt, store, url, false);
    }
    match copy(attempt, store, url, true) {
        // A repair that the node started itself can still replace the files that indexes and samples cover.
        Err(error)
            if error.to_string().contains("refuse --checksum")
                && attempt.job.checksum_request <= store.state.completed_request =>
        {
            tracing::warn!(
                url,
                "the upstream refuses --checksum; files outside indexes are not verified"
            );
            copy(attempt, store, url, false)
        }
        result => result,
    }
}

fn copy(attempt: &Attempt, store: &Store, url: &str, checksum: bool) -> Result {
    let mut command = command(attempt);
    command.args(checksum.then_some("--checksum"));
    command.args([
        "--recursive",
        "--links",
        "--hard-links",
        "--delete",
        "--delete-excluded",
        "--force",
    ]);
    command.args([
        "--perms",
        "--chmod=Dug+x,ug+r,u+w,go-w,a-st",
        "--out-format=%i %l",
    ]);
    // Compare nanoseconds, or a second change within one second is never noticed.
    command.arg("--modify-window=-1");
    command.arg("--partial-dir").arg(store.work.join("partial"));
    for known in [&store.live, &store.embargoed()] {
        if known.exists() {
            command.arg("--link-dest").arg(known);
        }
    }
    command.args(
        filters(&attempt.job)
            .iter()
            .map(|rule| format!("--filter={rule}")),
    );
    command.arg("--").arg(format!("{url}/")).arg(&store.stage);
    attempt.wait(run(attempt, command))
}

fn command(attempt: &Attempt) -> Command {
    let project = &attempt.job.project;
    let mut command = Command::new("rsync");
    command.args(["--times", "--no-motd", "--outbuf=L"]);
    command.arg(format!("--timeout={}", project.timeout.0));
    command.arg(format!(
        "--contimeout={}",
        project.timeout.0.min(MAX_CONNECT_SECS)
    ));
    command.args(
        project
            .bandwidth_limit
            .map(|rate| format!("--bwlimit={}", rate.0.div_ceil(1024))),
    );
    // Without a password, rsync would prompt on the terminal.
    command.env(
        "RSYNC_PASSWORD",
        std::env::var_os("RSYNC_PASSWORD").unwrap_or_default(),
    );
    command
        .env("LC_ALL", "C")
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    command
}

/// The filter rules. The first match decides, and rsync enters only included directories.
fn filters(job: &AssignedProject) -> Vec<String> {
    let (project, subtrees) = (&job.project, &job.selection.subtrees);
    let mut rules = vec![
        "- .~tmp~/".to_owned(),
        "+ /Archive-Update-in-Progress*".to_owned(),
    ];
    if !subtrees.is_empty() {
        // Admit the path to each subtree, and exclude everything else in the directories on that path.
        let paths = subtrees.iter().chain(&project.freshness.file);
        let steps = paths
            .flat_map(|path| Path::new(path).ancestors())
            .filter_map(|path| Some((path, path.parent()?)));
        let steps = steps.filter(|(_, parent)| !subtrees.iter().any(|subtree| parent.starts_with(subtree)));
        rules.extend(steps.clone().map(|(path, _)| format!("+ /{}", path.display())));
        rules.extend(steps.map(|(_, parent)| format!("- /{}", parent.join("*").display())));
    }
    rules.extend(project.include.iter().map(|pattern| format!("+ {pattern}")));
    rules.extend(project.exclude.iter().map(|pattern| format!("- {pattern}")));
    rules
}

async fn for_each_line(
    pipe: Option<impl AsyncRead + Unpin>,
    mut visit: impl FnMut(&str) -> Result,
) -> Result {
    let mut reader = BufReader::new(pipe.ok_or_else(|| io::Error::other("no pipe to rsync"))?);
    let mut line = Vec::new();
    while (&mut reader)
        .take(MAX_LINE_BYTES)
        .read_until(b'\n', &mut line)
        .await?
        > 0
    {
        visit(String::from_utf8_lossy(&line).trim())?;
        line.clear();
    }
    Ok(())
}

async fn run(attempt: &Attempt, mut command: Command) -> Result {
    let group = ProcessGroup::new()?;
    let child = command.process_group(group.id()).spawn();
    let mut child = child.map_err(|error| Error::new(&LOCAL, format!("cannot run rsync: {error}")))?;
    // rsync announces each file before it transfers the data.
    let progress = for_each_line(child.stdout.take(), |line| {
        let size = line
            .strip_prefix(">f")
            .and_then(|rest| rest.rsplit(' ').next()?.parse().ok());
        size.map_or(Ok(()), |size| attempt.admit(size))
    });
    let mut messages = Vec::new();
    let errors = for_each_line(child.stderr.take(), |line| {
        if line.contains("No space left on device") || line.contains("Disk quota exceeded") {
            bail!(NO_SPACE, "the disk is full: {line}");
        }
        if messages.len() < 2 && !line.is_empty() {
            messages.push(line.to_owned());
        }
        Ok(())
    });
    tokio::try_join!(progress, errors)?;
    let (status, message) = (child.wait().await?, messages.join("; "));
    match status.code() {
        Some(0) => Ok(()),
        Some(23) if message.contains("Permission denied") => bail!(
            UPSTREAM,
            "some paths are not readable; add them to `exclude`: {message}"
        ),
        Some(24) => bail!(
            INCONSISTENT,
            "the upstream changed during the transfer: {message}"
        ),
        Some(30 | 35) => bail!(TIMEOUT, "the upstream timed out: {message}"),
        _ => bail!(UPSTREAM, "rsync failed ({status}): {message}"),
    }
}
