//! Clones a run's commit and its submodules. Git runs on the node, so it runs only before the first step.

use crate::driver::Assignment;
use crate::forge::Location;
use crate::runner::failed;
use crate::trigger::TAG;
use crate::trust::GIT_CONFIG;
use base64::prelude::{BASE64_STANDARD, Engine};
use std::path::{Path, PathBuf};
use std::time::Duration;
use stead_engine::programs;
use stead_module::Failure;
use tokio::process::Command;

const MAX_SUBMODULES: usize = 100;
const MAX_CHANGED_FILES: usize = 10_000;
/// A forge may update a pull request's reference after it has sent the webhook.
const FETCH_DELAYS_SECS: [u64; 3] = [0, 2, 4];
const FETCHED: &str = "refs/stead/head";

/// The output of a command that only reads. `None` if it fails, as it does outside a repository.
pub async fn query(directory: &Path, arguments: &[&str]) -> Option<String> {
    programs::output(programs::command("git", arguments).current_dir(directory), "").await.ok()
}

pub struct Checkout<'a> {
    pub assignment: &'a Assignment,
    pub directory: &'a Path,
}

async fn finish(command: &mut Command, action: &str) -> Result<(), Failure> {
    let status = command.env("GIT_TERMINAL_PROMPT", "0").kill_on_drop(true).status().await;
    match status.map_err(|error| Failure::io(format!("cannot {action}"), &error))?.success() {
        true => Ok(()),
        false => Err(failed(format!("cannot {action}"))),
    }
}

impl Checkout<'_> {
    /// A command that sends the credentials to the repository's server, and to no other.
    fn git(&self, arguments: &[&str]) -> Command {
        let (pipeline, mut command) = (&self.assignment.pipeline, Command::new("git"));
        let location = Location::parse(&pipeline.repository);
        if let Some(credentials) =
            self.assignment.secret(&pipeline.credentials).filter(|_| location.is_http())
        {
            let header = format!("Authorization: Basic {}", BASE64_STANDARD.encode(credentials.trim()));
            command.envs([
                ("GIT_CONFIG_COUNT", "1"),
                ("GIT_CONFIG_KEY_0", &format!("http.{}.extraHeader", location.origin)),
                ("GIT_CONFIG_VALUE_0", &header),
            ]);
        }
        // If the node has Git LFS, a fork's `.lfsconfig` could direct the credentials to another repository.
        command.envs(self.assignment.trigger.is_fork().then_some(("GIT_LFS_SKIP_SMUDGE", "1")));
        command.args(arguments);
        command
    }

    /// Fetches a tag or pull request. Returns false if it has moved away from the webhook's commit.
    async fn fetch(&self) -> Result<bool, Failure> {
        let trigger = &self.assignment.trigger;
        let reference = match &trigger.pull_request {
            // Only code that someone has pushed to the repository gets the pipeline's grants.
            Some(request) if !request.is_fork => format!("refs/heads/{}", request.source_branch),
            _ => trigger.reference(),
        };
        let (refspec, peeled) = (format!("+{reference}:{FETCHED}"), format!("{FETCHED}^{{commit}}"));
        let mut result = Ok(false);
        for delay in FETCH_DELAYS_SECS {
            tokio::time::sleep(Duration::from_secs(delay)).await;
            let mut fetch = self.git(&["fetch", "--quiet", "--no-recurse-submodules", "origin", &refspec]);
            result = finish(fetch.current_dir(self.directory), &format!("fetch {reference}"))
                .await
                .map(|()| false);
            let ids = query(self.directory, &["rev-parse", FETCHED, &peeled]).await.unwrap_or_default();
            if ids.lines().any(|id| trigger.pinned_commit().is_none_or(|wanted| wanted == id)) {
                let mut checkout = self.git(&["checkout", "--quiet", "--detach", &peeled]);
                return finish(checkout.current_dir(self.directory), "check out the commit")
                    .await
                    .map(|()| true);
            }
        }
        result
    }

    /// Returns false if the commit was replaced, and must not be built.
    pub async fn clone_commit(&self) -> Result<bool, Failure> {
        let (repository, trigger) = (&self.assignment.pipeline.repository, &self.assignment.trigger);
        let (kind, name) =
            if trigger.event == TAG { (TAG, &trigger.tag) } else { ("branch", &trigger.branch) };
        let needs_fetch = trigger.event == TAG || trigger.pull_request.is_some();
        stead_engine::ignore_missing(std::fs::remove_dir_all(self.directory))
            .map_err(|error| Failure::io("cannot clone the repository", &error))?;
        let mut clone = self.git(&["clone", "--quiet", "--single-branch", "--branch", name]);
        clone.args(needs_fetch.then_some("--no-checkout")).args(["--", repository]).arg(self.directory);
        finish(&mut clone, &format!("clone {kind} {name} of {repository}")).await?;
        if needs_fetch && !self.fetch().await? {
            return Ok(false);
        }
        if self.assignment.pipeline.submodules {
            self.clone_submodules().await?;
        }
        // The node's umask is private, but images may run as any user.
        finish(Command::new("chmod").args(["-R", "a+rwX"]).arg(self.directory), "prepare the workspace")
            .await?;
        Ok(true)
    }

    /// A fork chooses its submodules, so it gets neither the credentials nor the keys in the node's home directory.
    fn submodule_command(&self, directory: &Path, arguments: &[&str]) -> Command {
        let (mut command, protocols) = match self.assignment.trigger.is_fork() {
            true => (programs::command("git", [""; 0]), "https:http"),
            false => (self.git(&[]), "https:http:ssh"),
        };
        command.args(["-c", "http.followRedirects=false", "submodule", "--quiet"]).args(arguments);
        command.envs(std::env::var_os(GIT_CONFIG).map(|path| (GIT_CONFIG, path)));
        command.env("GIT_ALLOW_PROTOCOL", protocols).current_dir(directory);
        command
    }

    /// Goes level by level, to check each URL before Git uses it.
    async fn clone_submodules(&self) -> Result<(), Failure> {
        let origin = Location::parse(&self.assignment.pipeline.repository).origin;
        let (mut pending, mut count) = (vec![self.directory.to_owned()], 0);
        while let Some(directory) = pending.pop() {
            if !directory.join(".gitmodules").exists() {
                continue;
            }
            finish(&mut self.submodule_command(&directory, &["init"]), "read the submodules").await?;
            // `--get-regexp` also fails if nothing matches, which would hide real errors.
            let settings = query(&directory, &["config", "--local", "--null", "--list"]).await;
            let settings = settings.ok_or_else(|| failed("cannot read the submodules' URLs"))?;
            let urls: Vec<_> = settings
                .split('\0')
                .filter_map(|setting| setting.split_once('\n'))
                .filter(|(key, _)| key.starts_with("submodule.") && key.ends_with(".url"))
                .collect();
            for (_, url) in &urls {
                let is_own = !origin.is_empty() && !origin.starts_with("file:") && url.starts_with(origin);
                count += 1;
                if !is_own && !url.starts_with("https://") {
                    return Err(failed(format!(
                        "the submodule {url:?} must use HTTPS, or be on the repository's server"
                    )));
                } else if count > MAX_SUBMODULES {
                    return Err(failed(format!("there may be at most {MAX_SUBMODULES} submodules")));
                }
            }
            if urls.is_empty() {
                continue;
            }
            finish(
                &mut self.submodule_command(&directory, &["update", "--checkout"]),
                "clone the submodules",
            )
            .await?;
            let paths =
                query(&directory, &["submodule", "--quiet", "foreach", r#"printf '%s\0' "$PWD""#]).await;
            let paths = paths.ok_or_else(|| failed("cannot list the submodules"))?;
            pending.extend(paths.split_terminator('\0').map(PathBuf::from));
        }
        Ok(())
    }

    /// The files that a push or pull request changes. `None` if they are unknown or too many.
    pub async fn changed_files(&self) -> Option<Vec<String>> {
        let trigger = &self.assignment.trigger;
        let range = match trigger.event.as_str() {
            "push" => format!("{}..HEAD", trigger.before.as_ref()?),
            _ if trigger.pull_request.is_some() => format!("refs/remotes/origin/{}...HEAD", trigger.branch),
            _ => return None,
        };
        let names =
            query(self.directory, &["diff", "--name-only", "--no-renames", "-z", &range, "--"]).await?;
        let files = Vec::from_iter(names.split_terminator('\0').map(str::to_owned));
        (files.len() <= MAX_CHANGED_FILES).then_some(files)
    }

    /// Gives a workflow a new workspace. The last one takes the clone itself.
    pub async fn copy_to(&self, workspace: &Path, is_empty: bool, is_last: bool) -> Result<(), Failure> {
        let unusable = |error| Failure::io("cannot prepare the workspace", &error);
        stead_engine::ignore_missing(std::fs::remove_dir_all(workspace)).map_err(unusable)?;
        let mut command = Command::new(if is_empty { "mkdir" } else { "cp" });
        match (is_empty, is_last) {
            (true, _) => command.args(["-m", "777"]),
            (_, true) => return std::fs::rename(self.directory, workspace).map_err(unusable),
            _ => command.arg("-a").arg(self.directory),
        };
        finish(command.arg(workspace), "prepare the workspace").await
    }
}
