//! `stead app install` and `stead app up`: check, build, import and submit. Only the last step changes the app.

use super::catalogue;
use super::import::{self, Import, Selection};
use super::load::{FileOptions, STRICT, check_strict, load, warn};
use super::review::{self, Consent};
use super::source;
use super::upgraded::require_upgraded;
use clap::Args;
use http::Method;
use serde::Serialize;
use serde_json::Value;
use std::path::{Path, PathBuf};
use stead_cli::client::{self, Url};
use stead_cli::{Global, output};
use stead_compose::{Application, NO_ENGINE_SOCKET, is_engine_socket};
use stead_module::{Failure, codes, failure};
use stead_scheduler::SourceChange;
use stead_scheduler::api::{SubmitBody, WorkloadInfo};
use stead_scheduler::app_api::Assessment;
use stead_scheduler::cli::Remote;
use stead_workload::Comparison;
use stead_workload::{Build, Kind, Mount, MountKind, VolumeOrigin, immovable};

#[derive(Args)]
pub struct Install {
    /// A directory with a Compose file, or a template of the catalogue, as NAME or REPOSITORY/NAME
    #[arg(value_name = "DIR|NAME", default_value = ".")]
    source: String,
    #[command(flatten)]
    options: FileOptions,
    #[command(flatten)]
    selection: Selection,
    #[command(flatten)]
    choices: catalogue::Choices,
    /// Forget the last -f, --env-file, --profile, --import and --keep
    #[arg(long)]
    reset_options: bool,
    /// Accept mounts and variables that differ from those of `app import`
    #[arg(long)]
    accept_changes: bool,
    /// Do not ask, and continue even if data would lose its mount
    #[arg(short, long)]
    yes: bool,
    /// Do not wait for the rollout
    #[arg(short, long)]
    detach: bool,
    /// Change nothing, and report whether the app is accepted and survives the failure of a node
    #[arg(long)]
    dry_run: bool,
}

#[derive(Args)]
pub struct Up {
    #[command(flatten)]
    options: FileOptions,
    /// Also build the services that name an image
    #[arg(long)]
    build: bool,
    /// Do not ask, and continue even if data would lose its mount
    #[arg(short, long)]
    yes: bool,
    /// Do not wait for the rollout
    #[arg(short, long)]
    detach: bool,
    /// Only report whether the app would change
    #[arg(long)]
    dry_run: bool,
}

/// The result of `install --dry-run`.
#[derive(Default, Serialize)]
pub struct Preview {
    name: String,
    accepted: bool,
    fails_over: bool,
    /// Why it is refused, or cannot fail over.
    reasons: Vec<String>,
    warnings: Vec<String>,
    imports: Vec<Import>,
    builds: Vec<String>,
    /// The privileges that a repository's template needs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub privileges: Option<Vec<String>>,
    /// The nodes that run apps. Null if no cluster was reachable, so that only the files were checked.
    nodes: Option<usize>,
    #[serde(flatten)]
    comparison: Comparison,
}

impl Preview {
    pub fn refused(name: &str, failure: Failure) -> Self {
        Self { name: name.to_owned(), reasons: vec![failure.message], ..Self::default() }
    }

    pub fn print(self, global: &Global) -> u8 {
        let code = if self.accepted { failure::OK } else { failure::FAILED };
        output::report(global, self, |preview| {
            let _ = warn(&preview.warnings, false);
            review::warnings(&preview.comparison).iter().for_each(output::line);
            preview.imports.iter().for_each(output::line);
            for privilege in preview.privileges.iter().flatten() {
                output::line(format_args!("needs a privilege: {privilege}"));
            }
            for file in &preview.comparison.changed_files {
                output::line(format_args!("changed in the project: {file}"));
            }
            preview.builds.iter().for_each(|service| {
                output::line(format_args!("service {service}: built from its Dockerfile"))
            });
            output::line(match (preview.accepted, preview.fails_over, preview.nodes) {
                (false, ..) => "the app would be refused",
                (_, false, _) => "the app is accepted, but cannot fail over",
                (.., None) => {
                    "the app is accepted, and can fail over; no cluster was reachable, so only its files were checked"
                }
                (.., Some(1)) => "the app is accepted, and can fail over once a second node runs apps",
                _ => "the app is accepted, and can fail over",
            });
            preview.reasons.iter().for_each(|reason| output::line(format_args!("  {reason}")));
        });
        code
    }
}

fn binds(application: &Application) -> impl Iterator<Item = (&String, &Mount)> {
    let services = application.deployment.services.iter();
    services.flat_map(|(name, one)| one.task.mounts_of(MountKind::Bind).map(move |mount| (name, mount)))
}

fn refuse_engine_socket(
    application: &Application,
    is_refused: impl Fn(&Path) -> bool,
) -> Result<(), Failure> {
    match binds(application)
        .find(|(_, mount)| is_engine_socket(&mount.source) && is_refused(mount.source.as_ref()))
    {
        Some((service, mount)) => Err(Failure::new(
            codes::INVALID,
            format!("service {service} mounts {}: {NO_ENGINE_SOCKET}", mount.source),
        )
        .next("remove the service or the mount; nothing was changed")),
        None => Ok(()),
    }
}

async fn assess(remote: &Remote<'_>, application: &Application) -> Result<Assessment, Failure> {
    remote.client.post(remote.url(&application.name).segment("check"), &application.deployment).await
}

fn built_image(app: &str, service: &str) -> String {
    format!("{app}/{}", service.to_lowercase())
}

/// Drops the builds of services that name an image, unless `is_wanted` accepts them.
fn select_builds(
    Application { name, deployment, builds, .. }: &mut Application,
    is_wanted: impl Fn(&Build) -> bool,
) -> Result<(), Failure> {
    builds.retain(|service, build| {
        deployment.services[service].task.image == built_image(name, service) || is_wanted(build)
    });
    match builds.iter().find(|(_, build)| !Path::new(&build.context).is_dir()) {
        Some((service, build)) => Err(Failure::new(
            codes::INVALID,
            format!("service {service}: the build context {} is not a directory", build.context),
        )
        .next("correct the file; nothing was changed")),
        None => Ok(()),
    }
}

/// Builds each image under the app's name, and makes all services that named it use the result.
async fn build(
    global: &Global,
    application: &mut Application,
    log: &(dyn Fn(&str) + Sync),
) -> Result<(), Failure> {
    for (service, build) in &application.builds {
        let tag = built_image(&application.name, service);
        log(&format!("building {tag}"));
        let digest = stead_builds::build(global, build, &format!("{tag}:latest"), log).await?;
        let services = &mut application.deployment.services;
        let named = services[service].task.image.clone();
        let is_user = |name: &String| name == service || !application.builds.contains_key(name);
        for (_, one) in services.iter_mut().filter(|(name, one)| one.task.image == named && is_user(name)) {
            one.task.image = format!("{tag}@{digest}");
        }
    }
    Ok(())
}

async fn put<T: serde::de::DeserializeOwned>(
    remote: &Remote<'_>,
    url: Url,
    application: &Application,
    source: &SourceChange,
) -> Result<T, Failure> {
    require_upgraded(&remote.client, &application.name).await?;
    let body = SubmitBody { deployment: application.deployment.clone(), source: source.clone() };
    client::read(remote.client.send(client::json_request(Method::PUT, url, &body)?).await?).await
}

/// Builds an app's images, submits it, and waits for its rollout. Its relative mounts stay host paths.
/// `log` gets the lines that the builds print.
pub async fn up(
    global: &Global,
    mut application: Application,
    allow_unmounted: bool,
    log: &(dyn Fn(&str) + Sync),
) -> Result<(), Failure> {
    let remote = Remote::connect(global, Kind::App).await?;
    select_builds(&mut application, |_| true)?;
    build(global, &mut application, log).await?;
    let comparison = review::compare(&remote, &application.name, &application.deployment).await;
    for warning in review::warnings(&comparison) {
        log(&format!("warning: {warning}"));
    }
    let consent = if allow_unmounted { Consent::Proceed } else { Consent::Withhold };
    let url = consent.sign(remote.url(&application.name), &comparison);
    remote.finish(put(&remote, url, &application, &SourceChange::Services).await?, false).await
}

/// Replaces the project's mounts, and asks the cluster about the result.
async fn plan(
    remote: Option<&Remote<'_>>,
    application: &mut Application,
    project: Option<(&Path, &Selection)>,
) -> Result<(Vec<Import>, Option<Assessment>), Failure> {
    refuse_engine_socket(application, |_| true)?;
    select_builds(application, |build| {
        let exists = |name: &str| Path::new(&build.context).join(name).exists();
        let has_default = exists("Dockerfile") || exists("Containerfile");
        build.dockerfile_inline.is_some() || build.dockerfile.as_deref().map_or(has_default, exists)
    })?;
    let check = async |application: &Application| match remote {
        Some(remote) => assess(remote, application).await.map(Some),
        None => Ok(None),
    };
    let before = check(application).await?.unwrap_or_default();
    let imports = import::plan(application, project, &before).await?;
    if let Some(import) =
        imports.iter().find(|import| import.needs_upload() && remote.is_some() && !before.may_import)
    {
        return Err(Failure::new(
            codes::ACCESS_DENIED,
            format!("a large import needs an administrator: {import}"),
        )
        .next("ask an administrator"));
    }
    let services = &application.deployment.services;
    let is_dropped = |volume: &&String| {
        VolumeOrigin::Directory.matches(&application.name, volume)
            && !services.values().any(|one| one.service.volumes.contains(*volume))
    };
    let dropped = before.mounted.iter().filter(is_dropped);
    application
        .warnings
        .extend(dropped.map(|volume| format!("volume {volume} is no longer mounted; it keeps its data")));
    Ok((imports, check(application).await?))
}

/// Prints whether an app would be accepted, and whether it can fail over.
pub async fn preview(
    global: &Global,
    application: Application,
    project: Option<(&Path, &Selection)>,
    strict: bool,
) -> Result<u8, Failure> {
    Ok(examine(global, application, project, strict).await?.print(global))
}

pub async fn examine(
    global: &Global,
    mut application: Application,
    project: Option<(&Path, &Selection)>,
    strict: bool,
) -> Result<Preview, Failure> {
    let remote = match Remote::connect(global, Kind::App).await {
        Err(_) if global.server.is_none() && global.context.is_none() => None,
        remote => Some(remote?),
    };
    let planned = plan(remote.as_ref(), &mut application, project).await;
    let Application { name, deployment, builds, warnings, .. } = application;
    let mut preview = Preview { name, warnings, builds: builds.into_keys().collect(), ..Preview::default() };
    match planned {
        Err(failure) => preview.reasons.push(failure.message),
        Ok((imports, assessment)) => {
            if let Some(remote) = &remote {
                preview.comparison =
                    review::preview(remote, &preview.name, &deployment, &preview.builds).await;
            }
            (preview.imports, preview.nodes) = (imports, assessment.as_ref().map(|cluster| cluster.nodes));
            let Assessment { refusal, single_node, .. } = assessment.unwrap_or_default();
            let refusal = refusal.or((strict && !preview.warnings.is_empty()).then(|| STRICT.to_owned()));
            preview.accepted = refusal.is_none();
            preview.reasons = refusal.into_iter().chain(immovable(&deployment)).chain(single_node).collect();
            preview.fails_over = preview.reasons.is_empty();
        }
    }
    Ok(preview)
}

/// Builds an app's images, imports its files, and submits it.
pub async fn submit(
    remote: &Remote<'_>,
    mut application: Application,
    project: Option<(&Path, &Selection)>,
    strict: bool,
    consent: Consent,
    source: &SourceChange,
) -> Result<(WorkloadInfo, Comparison), Failure> {
    let (imports, assessment) = plan(Some(remote), &mut application, project).await?;
    let warn = |warnings: &[String]| {
        warnings.iter().for_each(|warning| remote.note(format_args!("warning: {warning}")));
        check_strict(warnings, strict)
    };
    warn(&application.warnings)?;
    let (assessment, name) = (assessment.unwrap_or_default(), application.name.clone());
    warn(&[immovable(&application.deployment), assessment.single_node].concat())?;
    build(remote.global, &mut application, &|line| remote.note(line)).await?;
    // Only the built images show their volumes.
    let comparison = review::confirm(remote, &name, &application.deployment, consent).await?;
    let url = consent.sign(remote.url(&name), &comparison);
    let mut uploaded = Vec::new();
    // A missing image or secret should not cost a long upload.
    if imports.iter().any(Import::needs_upload) {
        put::<Value>(remote, url.clone().with("dry_run", "true"), &application, source).await?;
    }
    for import in &imports {
        remote.note(import);
        uploaded.extend(import.upload(remote, &name).await?);
    }
    let info = put(remote, url.with("imports", &uploaded.join(",")), &application, source).await?;
    let is_unused = |volume: &&String| {
        VolumeOrigin::Copy.matches(&name, volume)
            && !assessment.retained.contains(*volume)
            && !imports.iter().any(|import| import.volume.as_ref() == Some(volume))
    };
    for volume in assessment.volumes.iter().filter(is_unused) {
        if let Err(failure) =
            remote.client.call(Method::DELETE, Url::new("/api/v1/volumes").segment(volume)).await
        {
            remote
                .note(format_args!("warning: cannot delete the unused volume {volume}: {}", failure.message));
        }
    }
    Ok((info, comparison))
}

impl Install {
    async fn load(
        &mut self,
        remote: Option<&Remote<'_>>,
        base: &Path,
    ) -> Result<(Application, PathBuf, source::Source), Failure> {
        let options = &mut self.options;
        let ((app, directory), last) = match remote.filter(|_| !self.reset_options) {
            Some(remote) => source::load_remembered(remote, base, options, &mut self.selection).await?,
            None => (load(options, base)?, None),
        };
        options.file = options.file.iter().map(|file| base.join(file)).collect();
        let mut source = source::describe(&app, &directory, options, &self.selection);
        if let Some(remote) = remote {
            let yes = self.yes || self.dry_run;
            let accept = self.accept_changes;
            source.admit(remote, last, &app, options, yes, accept).await?;
            self.selection.protected.clone_from(&source.imported.protected);
        }
        Ok((app, directory, source))
    }

    pub async fn run(mut self, global: &Global) -> Result<u8, Failure> {
        if self.choices.select_template(&self.source, &self.options)? {
            if self.options.selects_variables() || !self.selection.is_empty() {
                return Err(Failure::usage(
                    "--project-directory, --env-file, --profile, --import and --keep apply only to a directory",
                )
                .next("use --set"));
            }
            let settings = catalogue::Settings {
                name: self.options.name,
                dry_run: self.dry_run,
                detach: self.detach,
                strict: self.options.strict,
                consent: Consent::of(self.yes),
            };
            return catalogue::install(global, &self.source, &self.choices, &settings).await;
        }
        let mut base = PathBuf::from(&self.source);
        if base.is_file() {
            self.options.file.insert(0, std::mem::replace(&mut base, ".".into()));
        }
        if !base.is_dir() {
            return Err(Failure::usage(format!(
                "{} is neither a directory nor an app in the catalogue",
                self.source
            ))
            .next("run `stead app catalogue`"));
        }
        // A dry run and the errors of a file need no node.
        let remote = Remote::connect(global, Kind::App).await;
        let (application, directory, source) = match self.load(remote.as_ref().ok(), &base).await {
            Err(failure) if self.dry_run => {
                let name = self.options.name.unwrap_or_default();
                return Ok(Preview::refused(&name, failure).print(global));
            }
            loaded => loaded?,
        };
        let (project, strict) = (Some((directory.as_path(), &self.selection)), self.options.strict);
        if let Ok(remote) = &remote
            && let Some(hint) = super::docker::hint(remote, &application).await
        {
            remote.note(format_args!("warning: {hint}"));
            if !self.dry_run && Consent::of(self.yes) == Consent::Ask {
                stead_cli::confirm::confirm("The app starts without Docker's data.")?;
            }
        }
        if self.dry_run {
            return preview(global, application, project, strict).await;
        }
        let remote = remote?;
        let source = source.to_change()?;
        let (info, comparison) =
            submit(&remote, application, project, strict, Consent::of(self.yes), &source).await?;
        review::finish(&remote, info, self.detach, &comparison).await?;
        Ok(failure::OK)
    }
}

impl Up {
    /// Warns of what ties the app to a node, and refuses to replace imported data with its old source.
    async fn check(
        &self,
        remote: &Remote<'_>,
        application: &Application,
        directory: &Path,
    ) -> Result<(), Failure> {
        let assessment = assess(remote, application).await?;
        if let Some((path, volume)) = import::already_imported(application, directory, &assessment) {
            return Err(Failure::new(
                codes::CONFLICT,
                format!("{path} was imported, so its current data is in volume {volume}"),
            )
            .next("update the app with `stead app install`, or delete that volume"));
        }
        let hint =
            |reason: String| format!("{reason}; `stead app install` replicates the files of a project");
        let stored = application
            .deployment
            .services
            .iter()
            .flat_map(|(name, one)| one.task.host_data().map(move |path| (name, path)));
        let pinned = stored.map(|(name, path)| {
            hint(format!("service {name} cannot fail over, because it writes to the host path {path}"))
        });
        warn(&Vec::from_iter(pinned.filter(|_| assessment.nodes > 1)), false)?;
        let has_files = binds(application).any(|(_, mount)| Path::new(&mount.source).starts_with(directory));
        let single_node =
            assessment.single_node.into_iter().map(|reason| if has_files { hint(reason) } else { reason });
        warn(&Vec::from_iter(single_node), self.options.strict && has_files)
    }

    pub async fn run(self, global: &Global) -> Result<(), Failure> {
        let (mut application, directory) = load(&self.options, Path::new("."))?;
        // An app may still manage a Docker engine that runs beside Stead.
        refuse_engine_socket(&application, |socket| !socket.exists())?;
        warn(&application.warnings, self.options.strict)?;
        select_builds(&mut application, |_| self.build)?;
        let (remote, name) = (Remote::connect(global, Kind::App).await?, application.name.clone());
        let mut source = source::describe(&application, &directory, &self.options, &Selection::default());
        let yes = self.yes || self.dry_run;
        source.admit(&remote, None, &application, &self.options, yes, false).await?;
        self.check(&remote, &application, &directory).await?;
        let source = source.to_change()?;
        if self.dry_run {
            let mut plan: Value = put(
                &remote,
                remote.url(&name).with("dry_run", "true").with("allow_unmounted", "true"),
                &application,
                &source,
            )
            .await?;
            let builds = Vec::from_iter(application.builds.into_keys());
            let found = review::preview(&remote, &name, &application.deployment, &builds).await;
            warn(&review::warnings(&found), false)?;
            plan["unmounted"] = serde_json::json!(found.unmounted);
            plan["unchecked"] = found.unchecked.into();
            plan["name"] = name.as_str().into();
            output::report(global, plan, |plan| {
                output::line(format_args!(
                    "app {name} {}",
                    if plan["changed"] == true { "would change" } else { "is unchanged" }
                ));
            });
            return Ok(());
        }
        build(global, &mut application, &|line| output::notice(line)).await?;
        let found = review::confirm(&remote, &name, &application.deployment, Consent::of(self.yes)).await?;
        // Like Docker, create missing directories, but only within the project.
        let writable = binds(&application)
            .filter(|(_, mount)| !mount.read_only && !application.required_paths.contains(&mount.source))
            .map(|(_, mount)| Path::new(&mount.source));
        for path in writable.filter(|path| path.starts_with(&directory) && !path.exists()) {
            std::fs::create_dir_all(path).map_err(|error| Failure::io(path.display(), &error))?;
        }
        let info = put(&remote, Consent::of(self.yes).sign(remote.url(&name), &found), &application, &source)
            .await?;
        review::finish(&remote, info, self.detach, &found).await
    }
}
