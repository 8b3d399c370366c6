//! `stead app import`: installs a Compose project of a stopped Docker host, with a copy of its data.

mod files;
mod host;
mod mounts;
mod networks;
mod presence;
mod record;
mod services;

use super::import::DockerData;
use super::imported::Imported;
use super::load::{FileOptions, are_default_files};
use super::review::{self, Consent};
use super::{install, source};
use clap::Args;
use host::{Container, Host};
use presence::Presence;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use stead_cli::client::Url;
use stead_cli::{Global, output};
use stead_compose::Application;
use stead_module::{Failure, codes, failure};
use stead_scheduler::cli::Remote;
use stead_workload::Kind;

const ROOT_VARIABLE: &str = "STEAD_DOCKER_ROOT";

#[derive(Args)]
pub struct Import {
    /// The Compose project to install [default: list the projects]
    project: Option<String>,
    /// Where the Docker host's root file system is mounted [default: /]
    #[arg(long, value_name = "DIR", env = ROOT_VARIABLE)]
    root: Option<PathBuf>,
    /// Docker's data root [default: from daemon.json, or ROOT/var/lib/docker]
    #[arg(long, value_name = "DIR")]
    data_root: Option<PathBuf>,
    #[command(flatten)]
    options: FileOptions,
    /// Leave this path of a read-only mount on the host; can be repeated
    #[arg(long, value_name = "PATH")]
    keep: Vec<PathBuf>,
    #[command(flatten)]
    overrides: Overrides,
    /// Import this path although it is empty, or its disk seems to be missing; can be repeated
    #[arg(long, value_name = "PATH")]
    assume_mounted: Vec<PathBuf>,
    /// Accept containers that are still recorded as running after a crash
    #[arg(long)]
    assume_stopped: bool,
    /// Do not wait for the rollout
    #[arg(short, long)]
    detach: bool,
    /// Change nothing, and report what would be imported
    #[arg(long)]
    dry_run: bool,
}

/// The settings for which the files take precedence over the containers.
#[derive(Args)]
struct Overrides {
    /// Use the image tags in the files instead of the versions that Docker ran
    #[arg(long)]
    no_pin: bool,
    /// Take this key from the files instead of the containers, as in `web.ports`; can be repeated
    #[arg(long, value_name = "[SERVICE.]KEY", value_parser = services::parse_key)]
    from_files: Vec<String>,
}

impl Overrides {
    fn uses_files(&self, service: &str, key: &str) -> bool {
        self.from_files.iter().any(|entry| entry == key || entry.rsplit_once('.') == Some((service, key)))
    }
}

struct Project<'a> {
    name: &'a str,
    host: &'a Host,
    /// All containers of the host, including those of other projects.
    containers: &'a [Container],
}

impl Project<'_> {
    /// Returns the project's containers, except those of `docker compose run`.
    fn own(&self) -> impl Iterator<Item = &Container> {
        let is_own = |one: &&Container| one.label("project") == self.name && one.label("oneoff") != "True";
        self.containers.iter().filter(is_own)
    }

    fn container(&self, service: &str) -> Option<&Container> {
        self.own().find(|one| one.label("service") == service)
    }

    /// Adds each container's mounts to the app, or reports that it is left behind.
    fn add_containers(&self, app: &mut Application, overrides: &Overrides) {
        let mut services = BTreeSet::from_iter(app.deployment.services.keys().cloned());
        for container in self.own() {
            let service = container.label("service");
            if services.remove(service) {
                mounts::add_recorded(app, container, overrides.uses_files(service, "volumes"));
            } else {
                let reason = "is a further replica or has no active service, so its own data is not imported";
                app.warnings.push(format!("container {} {reason}", container.name));
            }
        }
    }

    /// Returns the containers that belong to the project or can write to its data.
    fn writers<'a>(&'a self, data: &'a DockerData) -> impl Iterator<Item = &'a Container> {
        self.containers.iter().filter(move |container| {
            let writable = container.mount_points.values().filter(|one| one.is_writable);
            // A mount that cannot be resolved is not among the sources, which have all been resolved.
            let mut paths = writable.filter_map(|mount| self.host.data(mount).ok());
            container.label("project") == self.name
                || paths.any(|path| data.values().any(|own| own.starts_with(&path) || path.starts_with(own)))
        })
    }
}

/// Returns Docker's name for a volume of an app.
fn docker_volume(project: &str, app: &str, volume: &str) -> String {
    let key = volume.strip_prefix(&format!("{app}."));
    key.map_or_else(|| volume.to_owned(), |key| format!("{project}_{key}"))
}

/// Points to the import if Docker has a volume that a plain install would create empty.
pub async fn hint(remote: &Remote<'_>, app: &Application) -> Option<String> {
    let root = std::env::var_os(ROOT_VARIABLE).map(PathBuf::from);
    // An install must also work for a user who may not read Docker's files.
    let host = Host::open(root.as_deref(), None).ok()?;
    let name = &app.name;
    let services = app.deployment.services.values();
    for volume in services.flat_map(|one| &one.service.volumes) {
        let own = docker_volume(name, name, volume);
        let url = Url::new("/api/v1/volumes").segment(volume);
        let is_in_docker = host.volume(&own).is_ok_and(|path| path.exists());
        if is_in_docker && remote.client.get::<Value>(url).await.is_err() {
            return Some(format!("only `stead app import {name}` copies Docker's volume {own}"));
        }
    }
    None
}

fn list(global: &Global, host: &Host, containers: &[Container]) -> Result<(), Failure> {
    let mut names = BTreeSet::new();
    let mut others = Vec::new();
    let mut unused = BTreeSet::from_iter(host.list("volumes")?);
    for container in containers {
        unused.retain(|name| container.mount_points.values().all(|mount| mount.name != *name));
        match container.label("project") {
            "" => others.push(&container.name),
            name => _ = names.insert(name),
        }
    }
    let mut projects = Vec::new();
    let mut rows = Vec::new();
    for name in names {
        let project = Project { name, host, containers };
        let files = project.files("project.config_files")?;
        let state = if project.own().any(Container::is_running) {
            "running"
        } else if files.is_empty() || !files.iter().all(|file| file.is_file()) {
            "files missing"
        } else {
            "stopped"
        };
        let files = Vec::from_iter(files.iter().map(|file| file.display().to_string()));
        projects.push(json!({ "name": name, "state": state, "files": files }));
        rows.push(vec![name.to_owned(), state.to_owned(), files.join(", ")]);
    }
    let result = json!({ "projects": projects, "other_containers": others, "unused_volumes": unused });
    output::report(global, result, |_| {
        output::table(&["Project", "State", "Files"], "no Compose projects", rows);
        for name in others {
            output::line(format!("container {name} has no project to import"));
        }
        for name in unused {
            output::line(format!("volume {name} has no container; its project needs -f"));
        }
    });
    Ok(())
}

/// Refuses to replace an app, or to start it with a mix of Docker's data and existing volumes.
async fn check_unused(remote: &Remote<'_>, app: &str, data: &DockerData) -> Result<(), Failure> {
    let conflict = |what: String| Failure::new(codes::CONFLICT, format!("{what} already exists"));
    let advice = format!("use --name, or discard it with `stead app down {app} --volumes`");
    match remote.client.get::<Value>(remote.url(app)).await {
        Ok(_) => return Err(conflict(format!("app {app}")).next(advice)),
        Err(failure) if failure.is(stead_scheduler::NOT_FOUND) => {}
        Err(failure) => return Err(failure),
    }
    let volumes: Vec<Value> = remote.client.get(Url::new("/api/v1/volumes")).await?;
    for name in volumes.iter().filter_map(|volume| volume["name"].as_str()) {
        if name.starts_with(&format!("{app}.")) || data.contains_key(Path::new(name)) {
            let advice = "choose another name, or discard it with `stead volume delete`";
            return Err(conflict(format!("volume {name}")).next(advice));
        }
    }
    Ok(())
}

impl Import {
    pub async fn run(mut self, global: &Global) -> Result<u8, Failure> {
        let host = &Host::open(self.root.as_deref(), self.data_root.as_deref())?;
        let containers = &host.containers()?;
        let Some(name) = self.project.as_deref() else {
            return list(global, host, containers).map(|()| failure::OK);
        };
        let project = Project { name, host, containers };
        project.complete(&mut self.options)?;

        let (mut app, directory) = project.load(&mut self.options, &self.overrides)?;
        project.add_containers(&mut app, &self.overrides);
        let presence = Presence::new(&project, &directory, &self.assume_mounted)?;
        let mut selection = project.select_data(&mut app, &self.keep, &presence)?;

        for container in project.writers(&selection.docker) {
            let subject = format!("container {}", container.name);
            if container.is_running() && !self.assume_stopped {
                let failure = Failure::new(codes::CONFLICT, format!("{subject} is using the data"));
                return Err(failure.next("stop it; if Docker or its host has crashed, add --assume-stopped"));
            }
            if container.label("project") != name {
                app.warnings.push(format!("{subject} will no longer share data with the app"));
            }
        }
        let metadata = host.data_root.metadata();
        if metadata.is_ok_and(|own| own.uid() != 0 || own.gid() > 0xffff) {
            let warning = "the file owners of rootless Docker and userns-remap are not mapped back";
            app.warnings.push(warning.to_owned());
        }
        let remote = Remote::connect(global, Kind::App).await?;
        check_unused(&remote, &app.name, &selection.docker).await?;
        output::notice("Docker's logs and the containers' files outside mounts are not imported");

        // A remembered `-f` would hide an override file that the user adds later.
        if are_default_files(&self.options.file, &directory) {
            self.options.file.clear();
        }
        let mut source = source::describe(&app, &directory, &self.options, &selection);
        source.imported = Imported::new(&app, &directory, &selection);
        selection.protected.clone_from(&source.imported.protected);
        let files = Some((directory.as_path(), &selection));
        let strict = self.options.strict;
        if self.dry_run {
            return install::preview(global, app, files, strict).await;
        }
        let source = source.to_change()?;
        let (info, comparison) =
            install::submit(&remote, app, files, strict, Consent::Proceed, &source).await?;
        let command = format!("stead app install {directory:?} --name {}", info.name);
        remote.note(format_args!("to apply later edits, run `{command}`"));
        review::finish(&remote, info, self.detach, &comparison).await?;
        Ok(failure::OK)
    }
}
