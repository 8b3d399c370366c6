//! The steps that the runner performs itself: caches, artifacts, images and deployments.
//!
//! The runner has the node's authority and the workspace is untrusted, so every path is resolved within the workspace,
//! and every name is checked against the pipeline's grants.

use crate::runner::{Runner, failed};
use futures::TryStreamExt;
use http::Method;
use http_body_util::BodyExt;
use std::collections::BTreeMap;
use std::io::{self, Seek, Write};
use std::path::{Component, Path, PathBuf};
use stead_cli::client::{self, Client, Needs, Url, find};
use stead_compose::pipeline::Step;
use stead_compose::{MAX_FILE_BYTES, Source};
use stead_engine::archive;
use stead_images::client::{build, pack};
use stead_module::{Failure, codes};
use stead_scheduler::cli::Remote;
use stead_workload::Kind;

/// Each step with its required and its optional settings.
const STEPS: [(&str, &[&str], &[&str]); 5] = [
    ("stead/restore-cache", &["key"], &["checksum"]),
    ("stead/save-cache", &["key", "paths"], &["checksum"]),
    ("stead/artifacts", &["paths"], &[]),
    ("stead/image", &["tag", "from", "copy"], &[]),
    ("stead/deploy", &["app"], &["file"]),
];

pub fn is_builtin(step: &Step) -> bool {
    step.image.starts_with("stead/")
}

/// Whether it changes images or apps.
pub fn publishes(step: &Step) -> bool {
    ["stead/image", "stead/deploy"].contains(&step.image.as_str())
}

pub fn check(step: &Step) -> Result<(), String> {
    let known = || STEPS.map(|(name, ..)| name).join(", ");
    let (_, required, optional) = STEPS
        .iter()
        .find(|(name, ..)| *name == step.image)
        .ok_or_else(|| format!("the built-in steps are {}", known()))?;
    let given: Vec<_> = step
        .environment
        .keys()
        .filter_map(|key| Some(key.strip_prefix("PLUGIN_")?.to_lowercase()))
        .collect();
    let is_complete = required.iter().all(|name| given.iter().any(|key| key == name));
    match is_complete
        && given
            .iter()
            .all(|key| required.contains(&key.as_str()) || optional.contains(&key.as_str()))
        && step.commands.is_empty()
    {
        true => Ok(()),
        false => Err(format!(
            "{} takes no commands, and the settings {}",
            step.image,
            [*required, *optional].concat().join(", ")
        )),
    }
}

/// A path that stays below the workspace.
fn relative(path: &str) -> Result<PathBuf, Failure> {
    let parts = Path::new(path)
        .components()
        .filter(|part| *part != Component::CurDir);
    let is_plain =
        parts.clone().all(|part| matches!(part, Component::Normal(_))) && parts.clone().next().is_some();
    is_plain
        .then(|| parts.collect())
        .ok_or_else(|| failed(format!("{path:?} must be a path within the workspace")))
}

/// Moves what is in `source` into the directory `target`. Existing files stay, and no link is followed.
fn merge(source: &Path, target: &std::fs::File) -> io::Result<()> {
    use rustix::fs::{CWD, Mode, OFlags, RenameFlags, openat, renameat_with};
    for entry in std::fs::read_dir(source)? {
        let entry = entry?;
        match renameat_with(
            CWD,
            entry.path(),
            target,
            entry.file_name(),
            RenameFlags::NOREPLACE,
        ) {
            Err(rustix::io::Errno::EXIST) => {
                let directory = openat(
                    target,
                    entry.file_name(),
                    OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC,
                    Mode::empty(),
                );
                if let Ok(directory) = directory
                    && entry.file_type()?.is_dir()
                {
                    merge(&entry.path(), &directory.into())?;
                }
            }
            result => result?,
        }
    }
    Ok(())
}

impl Runner<'_> {
    fn bucket(&self) -> String {
        format!("ci-{}", self.run.assignment.pipeline.name)
    }

    fn object(&self, key: &str) -> Url {
        Url::new("/api/v1/objects").segment(&self.bucket()).key(key)
    }

    async fn upload(
        &self,
        client: &Client,
        key: &str,
        paths: Vec<(PathBuf, PathBuf)>,
    ) -> Result<String, Failure> {
        match client
            .call(Method::PUT, Url::new("/api/v1/buckets").segment(&self.bucket()))
            .await
        {
            Err(failure) if !failure.is(codes::BUCKET_EXISTS) => return Err(failure),
            _ => {}
        }
        let (body, length) = pack(&self.run.workspace, paths, true).await?;
        client
            .send(client::request(Method::PUT, self.object(key), body)?)
            .await?;
        Ok(format!(
            "stored {}/{key} ({})",
            self.bucket(),
            stead_cli::output::size(length)
        ))
    }

    async fn restore(&self, client: &Client, key: &str) -> Result<String, Failure> {
        let mut content = match client
            .send(client::request(Method::GET, self.object(key), client::empty())?)
            .await
        {
            Err(failure) if failure.is(codes::NO_SUCH_BUCKET) || failure.is(codes::NO_SUCH_KEY) => {
                return Ok(format!("there is no {key} yet"));
            }
            response => response?.into_body().into_data_stream(),
        };
        let failed = |error| Failure::io("cannot restore the cache", &error);
        let mut file = tempfile::tempfile().map_err(failed)?;
        while let Some(chunk) = content.try_next().await.map_err(|error| client::broken(&error))? {
            file.write_all(&chunk).map_err(failed)?;
        }
        // Beside the workspace, where no step can change it while it is unpacked.
        let parent = self
            .run
            .workspace
            .parent()
            .filter(|_| self.run.assignment.network.is_some())
            .unwrap_or(&self.run.workspace)
            .to_owned();
        let workspace = self.run.workspace.clone();
        let unpack = move || {
            let scratch = tempfile::tempdir_in(parent)?;
            file.rewind()?;
            archive::unpack(io::BufReader::new(file), scratch.path(), false)?;
            merge(scratch.path(), &std::fs::File::open(workspace)?)
        };
        stead_runtime::blocking(unpack)
            .await
            .map(|()| format!("restored {key}"))
            .map_err(failed)
    }

    fn cache_key(&self, key: &str, files: &[String]) -> Result<String, Failure> {
        let mut hash = ring::digest::Context::new(&ring::digest::SHA256);
        for file in files {
            hash.update(
                archive::read_text(&self.run.workspace, file.as_ref(), 16 << 20)
                    .map_err(|error| Failure::io(file, &error))?
                    .as_bytes(),
            );
        }
        let suffix = if files.is_empty() {
            String::new()
        } else {
            format!("-{:.16}", hex::encode(hash.finish()))
        };
        Ok(format!("cache/{}{suffix}.tar", relative(key)?.display()))
    }

    fn require_app(&self, app: &str) -> Result<(), Failure> {
        let pipeline = &self.run.assignment.pipeline;
        let is_granted = pipeline.trusted || pipeline.apps.iter().any(|granted| granted == app);
        is_granted.then_some(()).ok_or_else(|| {
            failed(format!(
                "the pipeline may not change {app}; add `--app {app}` to `stead ci add`"
            ))
        })
    }

    async fn deploy(
        &self,
        step: &Step,
        app: &str,
        file: &str,
        variables: &BTreeMap<String, String>,
    ) -> Result<String, Failure> {
        self.require_app(app)?;
        let (pipeline, path) = (
            &self.run.assignment.pipeline,
            self.run.workspace.join(relative(file)?),
        );
        let read = |path: &Path| {
            let inside = path
                .strip_prefix(&self.run.workspace)
                .map_err(|_| format!("{} is outside the workspace", path.display()))?;
            match archive::read_text(&self.run.workspace, inside, MAX_FILE_BYTES as u64) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
                text => text
                    .map(Some)
                    .map_err(|error| format!("{}: {error}", inside.display())),
            }
        };
        let source = Source {
            directory: path.parent().unwrap_or(&self.run.workspace),
            overrides: &[],
            name: Some(app),
            variables: variables.clone(),
            read: &read,
        };
        let text = read(&path).and_then(|text| text.ok_or_else(|| "it does not exist".to_owned()));
        let project = text
            .and_then(|text| stead_compose::load(&text, &source))
            .map_err(|problem| failed(format!("{file}: {problem}")))?;
        project
            .warnings
            .iter()
            .for_each(|warning| self.print(step, &format!("warning: {warning}")));
        let mut secrets = project.spec.services.values().flat_map(|one| one.task.secrets());
        let refused = project.spec.privilege(app).or_else(|| {
            secrets
                .find(|name| !pipeline.secrets.contains(name))
                .map(|name| format!("it uses the secret {name}"))
        });
        if let Some(reason) = refused.filter(|_| !pipeline.trusted) {
            return Err(failed(format!(
                "the pipeline may not deploy {app}, because {reason}"
            )));
        }
        stead_apps::deploy(
            &Remote::connect(self.run.global, Kind::App).await?,
            &project,
            false,
        )
        .await
        .map(|()| format!("deployed {app}"))
    }

    pub async fn run_builtin(
        &self,
        step: &Step,
        variables: &BTreeMap<String, String>,
    ) -> Result<(), Failure> {
        // A fork must not change what later runs restore, nor read what they have stored.
        if self.run.assignment.trigger.is_fork() {
            self.print(
                step,
                "skipped, because a fork has no access to the pipeline's bucket",
            );
            return Ok(());
        }
        let setting = |name: &str| {
            variables
                .get(&format!("PLUGIN_{}", name.to_uppercase()))
                .map_or("", String::as_str)
        };
        let list = |name: &str| {
            setting(name)
                .split_terminator(',')
                .map(str::to_owned)
                .collect::<Vec<_>>()
        };
        let paths = || {
            list("paths")
                .iter()
                .map(|path| Ok((relative(path)?, relative(path)?)))
                .collect::<Result<Vec<_>, Failure>>()
        };
        let client = find(self.run.global, Needs::Node).await?;
        let outcome = match step.image.trim_start_matches("stead/") {
            "restore-cache" => {
                self.restore(&client, &self.cache_key(setting("key"), &list("checksum"))?)
                    .await?
            }
            "save-cache" => {
                self.upload(
                    &client,
                    &self.cache_key(setting("key"), &list("checksum"))?,
                    paths()?,
                )
                .await?
            }
            "artifacts" => {
                self.upload(
                    &client,
                    &format!(
                        "artifacts/{}/{}.tar",
                        self.run.assignment.number,
                        self.label(step)
                    ),
                    paths()?,
                )
                .await?
            }
            "image" => {
                self.require_app(setting("tag").split(['/', ':', '@']).next().unwrap_or_default())?;
                format!(
                    "built {} ({})",
                    setting("tag"),
                    build(
                        &client,
                        &self.run.workspace,
                        setting("from"),
                        &list("copy"),
                        setting("tag")
                    )
                    .await?
                )
            }
            _ => {
                self.deploy(
                    step,
                    setting("app"),
                    Some(setting("file"))
                        .filter(|file| !file.is_empty())
                        .unwrap_or("compose.yaml"),
                    variables,
                )
                .await?
            }
        };
        self.print(step, &outcome);
        Ok(())
    }
}
