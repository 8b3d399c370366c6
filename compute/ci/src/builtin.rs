//! The steps that the runner performs itself: caches and artifacts here, and the others in [`crate::publish`].
//!
//! The runner has the node's authority and the workspace is untrusted, so every path is resolved within the workspace.

use crate::runner::{Runner, failed};
use futures::TryStreamExt;
use http::Method;
use http_body_util::BodyExt;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Seek, Write};
use std::path::{Component, Path, PathBuf};
use stead_cli::client::{self, Client, Needs, Url, find};
use stead_compose::pipeline::Step;
use stead_engine::archive;
use stead_images::client::pack;
use stead_module::{Failure, codes};

/// Each form of a step, with its required and its optional settings.
const STEPS: [(&str, &[&str], &[&str]); 6] = [
    ("stead/restore-cache", &["key"], &["checksum"]),
    ("stead/save-cache", &["key", "paths"], &["checksum"]),
    ("stead/artifacts", &["paths"], &[]),
    ("stead/image", &["tag", "from", "copy"], &[]),
    ("stead/image", &["tag"], &["dockerfile", "context", "args", "target"]),
    ("stead/deploy", &["app"], &["file", "allow_unmounted"]),
];

pub fn is_builtin(step: &Step) -> bool {
    step.image.starts_with("stead/")
}

/// Whether it changes images or apps.
pub fn publishes(step: &Step) -> bool {
    ["stead/image", "stead/deploy"].contains(&step.image.as_str())
}

pub fn check(step: &Step) -> Result<(), String> {
    let forms = Vec::from_iter(STEPS.iter().filter(|(name, ..)| *name == step.image));
    if forms.is_empty() {
        let known = BTreeSet::from(STEPS.map(|(name, ..)| name));
        return Err(format!("the built-in steps are {}", Vec::from_iter(known).join(", ")));
    }
    let keys = step.environment.keys();
    let given = Vec::from_iter(keys.filter_map(|key| Some(key.strip_prefix("PLUGIN_")?.to_lowercase())));
    let fits = forms.iter().any(|(_, required, optional)| {
        required.iter().all(|name| given.iter().any(|key| key == name))
            && given.iter().all(|key| required.contains(&key.as_str()) || optional.contains(&key.as_str()))
    });
    let lists = forms.iter().map(|(_, required, optional)| [*required, *optional].concat().join(", "));
    match fits && step.commands.is_empty() {
        true => Ok(()),
        false => Err(format!(
            "{} takes no commands, and the settings {}",
            step.image,
            Vec::from_iter(lists).join("; or ")
        )),
    }
}

/// A step's variables, which include its settings.
pub struct Settings<'a>(pub &'a BTreeMap<String, String>);

impl Settings<'_> {
    pub fn optional(&self, name: &str) -> Option<&str> {
        let value = self.0.get(&format!("PLUGIN_{}", name.to_uppercase()));
        value.map(String::as_str).filter(|value| !value.is_empty())
    }

    pub fn get(&self, name: &str) -> &str {
        self.optional(name).unwrap_or_default()
    }

    pub fn list(&self, name: &str) -> Vec<String> {
        self.get(name).split_terminator(',').map(str::to_owned).collect()
    }
}

/// A path that stays below the workspace.
pub fn relative(path: &str) -> Result<PathBuf, Failure> {
    let parts = Path::new(path).components().filter(|part| *part != Component::CurDir);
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
        match renameat_with(CWD, entry.path(), target, entry.file_name(), RenameFlags::NOREPLACE) {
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
        match client.call(Method::PUT, Url::new("/api/v1/buckets").segment(&self.bucket())).await {
            Err(failure) if !failure.is(codes::BUCKET_EXISTS) => return Err(failure),
            _ => {}
        }
        let (body, length) = pack(&self.run.workspace, paths, true).await?;
        client.send(client::request(Method::PUT, self.object(key), body)?).await?;
        Ok(format!("stored {}/{key} ({})", self.bucket(), stead_cli::output::size(length)))
    }

    async fn restore(&self, client: &Client, key: &str) -> Result<String, Failure> {
        let mut content =
            match client.send(client::request(Method::GET, self.object(key), client::empty())?).await {
                Err(failure) if failure.is(codes::NO_SUCH_BUCKET) || failure.is(codes::NO_SUCH_KEY) => {
                    return Ok(format!("there is no {key} yet"));
                }
                response => response?.into_body().into_data_stream(),
            };
        let failed = |error| Failure::io("cannot restore the cache", &error);
        let mut file = tempfile::tempfile().map_err(failed)?;
        while let Some(chunk) = content.try_next().await.map_err(|error| client::interrupted(&error))? {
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
        stead_runtime::blocking(unpack).await.map(|()| format!("restored {key}")).map_err(failed)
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
        let suffix =
            if files.is_empty() { String::new() } else { format!("-{:.16}", hex::encode(hash.finish())) };
        Ok(format!("cache/{}{suffix}.tar", relative(key)?.display()))
    }

    pub async fn run_builtin(
        &self,
        step: &Step,
        variables: &BTreeMap<String, String>,
    ) -> Result<(), Failure> {
        // A fork must not change what later runs restore, nor read what they have stored.
        if self.run.assignment.trigger.is_fork() {
            self.print(step, "skipped, because a fork has no access to the pipeline's bucket");
            return Ok(());
        }
        let (settings, client) = (Settings(variables), find(self.run.global, Needs::Node).await?);
        let paths = || {
            let pair = |path: &String| Ok((relative(path)?, relative(path)?));
            settings.list("paths").iter().map(pair).collect::<Result<Vec<_>, Failure>>()
        };
        let cache_key = || self.cache_key(settings.get("key"), &settings.list("checksum"));
        let outcome = match step.image.trim_start_matches("stead/") {
            "restore-cache" => self.restore(&client, &cache_key()?).await?,
            "save-cache" => self.upload(&client, &cache_key()?, paths()?).await?,
            "artifacts" => {
                let key = format!("artifacts/{}/{}.tar", self.run.assignment.number, self.label(step));
                self.upload(&client, &key, paths()?).await?
            }
            "image" => self.build_image(&client, step, &settings).await?,
            _ => self.deploy(step, &settings).await?,
        };
        self.print(step, &outcome);
        Ok(())
    }
}
