//! The commands for an app that is installed.

use super::review::{self, Consent};
use clap::{Args, Subcommand};
use serde_json::json;
use std::io::{Seek, sink};
use std::path::Path;
use std::time::Duration;
use stead_cli::Global;
use stead_cli::client::Url;
use stead_cli::output::{self, report, size, table};
use stead_module::{Failure, codes, failure};
use stead_runtime::blocking;
use stead_scheduler::api::{WorkloadInfo, base};
use stead_scheduler::app_api::{AppStats, Control, ImageStatus, Operation};
use stead_scheduler::cli::Remote;
use stead_scheduler::{FAILED, copy};
use stead_workload::{Comparison, Deployment, Kind, Phase, State};

const POLL: Duration = Duration::from_millis(100);

#[derive(Args)]
pub struct Services {
    /// The app
    name: String,
    /// The services [default: all]
    services: Vec<String>,
    /// Do not wait
    #[arg(short, long)]
    detach: bool,
}

#[derive(Subcommand)]
pub enum Action {
    /// Stop an app or some of its services; their data and settings stay
    #[command(after_help = "Example:\n  stead app stop blog")]
    Stop(Services),
    /// Start the services that are stopped or have exited
    #[command(after_help = "Example:\n  stead app start blog")]
    Start(Services),
    /// Restart an app or some of its services; their containers keep their files
    #[command(after_help = "Examples:\n  stead app restart blog\n  stead app restart blog web --recreate")]
    Restart {
        #[command(flatten)]
        services: Services,
        /// Discard the containers' files outside their mounts
        #[arg(long)]
        recreate: bool,
    },
    /// Run a command in a new container with a service's image, volumes and network; the service may be stopped
    #[command(after_help = "Example:\n  stead app run blog web -- ./manage.py migrate")]
    Run {
        /// Do not allocate a terminal
        #[arg(short = 'T', long)]
        no_tty: bool,
        /// Replace the service's entrypoint with this program
        #[arg(long, value_name = "PROGRAM")]
        entrypoint: Option<String>,
        /// The app
        name: String,
        /// The service
        service: String,
        /// The command [default: the service's]
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        command: Vec<String>,
    },
    /// Copy a file or directory into or out of a running container
    #[command(
        after_help = "Examples:\n  stead app cp blog ./logo.png web:/data/\n  stead app cp blog db:/tmp/dump.sql ."
    )]
    Cp {
        /// The app
        name: String,
        /// A local path, or SERVICE:/PATH
        source: String,
        /// A local path, or SERVICE:/PATH
        destination: String,
    },
    /// Show the CPU, memory and disk space that apps use
    #[command(after_help = "Example:\n  stead app stats blog")]
    Stats {
        /// The app [default: all]
        name: Option<String>,
    },
    /// Check the deployed images for changed tags and newer versions
    #[command(after_help = "Example:\n  stead app outdated")]
    Outdated {
        /// The app [default: all]
        name: Option<String>,
    },
    /// Deploy the current images of an app's tags, after a snapshot of its volumes
    #[command(after_help = "Example:\n  stead app update blog\n\n\
        To apply only new secrets or restored host paths, even offline:\n  \
        stead app update blog --no-pull\n\nTo update it every night:\n  \
        stead config set apps.update_cron '0 4 * * *'\n  stead config set apps.auto_update '[\"blog\"]'")]
    Update {
        /// The app
        name: String,
        /// Do not wait for the rollout
        #[arg(short, long)]
        detach: bool,
        /// Do not ask, and continue even if data would lose its mount
        #[arg(short, long)]
        yes: bool,
        /// Keep the deployed images, and contact no registry
        #[arg(long, conflicts_with = "dry_run")]
        no_pull: bool,
        /// Only show the images and the mounts that would change
        #[arg(long)]
        dry_run: bool,
    },
}

async fn control(
    remote: &Remote<'_>,
    action: Control,
    Services { name, services, detach }: Services,
) -> Result<(), Failure> {
    let request = json!({ "action": action, "services": services });
    let mut info: WorkloadInfo = remote.client.post(remote.url(&name).segment("control"), &request).await?;
    if !matches!(action, Control::Stop) {
        return remote.finish(info, detach).await;
    }
    // The state of the other services does not matter here.
    let is_selected = |label: &str| {
        label.rsplit_once('.').is_some_and(|(service, replica)| {
            !replica.starts_with("run-") && (services.is_empty() || services.iter().any(|one| one == service))
        })
    };
    while !detach
        && (info.instances.iter().any(|one| is_selected(&one.name))
            || (services.is_empty() && info.phase == Phase::Pending))
    {
        tokio::time::sleep(POLL).await;
        info = remote.poll(|| remote.url(&name)).await?;
    }
    remote.finish(info, true).await
}

/// Places a one-off instance, and returns its name once it waits for its command.
async fn prepare(remote: &Remote<'_>, name: &str, service: &str) -> Result<String, Failure> {
    let label: String =
        remote.client.post(remote.url(name).segment("one-offs"), &json!({ "service": service })).await?;
    let mut message = String::new();
    loop {
        let info: WorkloadInfo = remote.poll(|| remote.url(name)).await?;
        let instance = info.instances.into_iter().find(|one| one.name == label);
        let state = instance.as_ref().map(|one| one.state);
        message = instance.map(|one| one.message).filter(|text| !text.is_empty()).unwrap_or(message);
        match state {
            Some(Some(State::Starting)) => return Ok(label),
            Some(None | Some(State::Preparing)) => tokio::time::sleep(POLL).await,
            _ => {
                return Err(Failure::new(FAILED, format!("cannot start {service}: {message}"))
                    .next(format!("run `stead app show {name}`")));
            }
        }
    }
}

/// Splits `SERVICE:/PATH`.
fn in_container(path: &str) -> Option<(&str, &str)> {
    path.split_once(':').filter(|(service, _)| !service.is_empty() && !service.contains('/'))
}

async fn copy_files(remote: &Remote<'_>, name: &str, source: &str, destination: &str) -> Result<(), Failure> {
    let failed = |error| Failure::io("cannot copy", &error);
    let absolute = |path: &str| std::path::absolute(path).map_err(failed);
    let (mut archive, mut errors) = (tempfile::tempfile().map_err(failed)?, Vec::new());
    let check = |code: u8, errors: &[u8]| match code {
        0 => Ok(()),
        _ => Err(Failure::new(codes::INVALID, format!("cannot copy: {}", String::from_utf8_lossy(errors)))
            .next("check the paths")),
    };
    match (in_container(source), in_container(destination)) {
        (Some((target, path)), None) => {
            let code = remote
                .operate(
                    name,
                    target,
                    Operation::Download(path.into()),
                    tokio::io::empty(),
                    [&mut archive, &mut errors],
                )
                .await?;
            check(code, &errors)?;
            // The archive's links must not lead outside the destination.
            let path = absolute(destination)?;
            let (root, inside) = match path.is_dir() || destination.ends_with('/') {
                true => (path, ".".into()),
                false => (
                    path.parent().unwrap_or(&path).to_owned(),
                    path.file_name().unwrap_or_default().to_owned(),
                ),
            };
            blocking(move || archive.rewind().and_then(|()| copy::unpack(archive, &root, inside.as_ref())))
                .await
                .map_err(failed)
        }
        (None, Some((target, path))) => {
            let source = absolute(source)?;
            let source =
                if source.file_name().is_some() { source } else { source.canonicalize().map_err(failed)? };
            let pack = move || {
                copy::pack(Path::new("/"), &source, &archive)
                    .and_then(|()| archive.rewind())
                    .map(|()| archive)
            };
            let archive = tokio::fs::File::from_std(blocking(pack).await.map_err(failed)?);
            let code = remote
                .operate(name, target, Operation::Upload(path.into()), archive, [&mut sink(), &mut errors])
                .await?;
            check(code, &errors)
        }
        _ => Err(Failure::usage("exactly one of the paths must be SERVICE:/PATH")),
    }
}

/// The response of a route for one app, or for each.
async fn for_apps<T: serde::de::DeserializeOwned>(
    remote: &Remote<'_>,
    name: Option<String>,
    route: &str,
) -> Result<Vec<(String, T)>, Failure> {
    let names = match name {
        Some(name) => vec![name],
        None => remote
            .client
            .get::<Vec<WorkloadInfo>>(Url::new(base(Kind::App)))
            .await?
            .into_iter()
            .map(|info| info.name)
            .collect(),
    };
    let requests = names.into_iter().map(|name| async move {
        Ok((name.clone(), remote.client.get(remote.url(&name).segment(route)).await?))
    });
    futures::future::try_join_all(requests).await
}

/// Adds the app's name to a row of JSON output.
fn with_app(app: &str, row: &impl serde::Serialize) -> serde_json::Value {
    let mut value = json!(row);
    value["app"] = app.into();
    value
}

async fn stats(remote: &Remote<'_>, name: Option<String>) -> Result<(), Failure> {
    let apps = for_apps::<AppStats>(remote, name, "stats").await?;
    for (app, _) in apps.iter().filter(|(_, stats)| !stats.offline.is_empty()) {
        output::notice(format_args!("warning: a node of app {app} did not respond"));
    }
    let all = Vec::from_iter(
        apps.iter().flat_map(|(app, stats)| stats.instances.iter().map(move |one| (app, one))),
    );
    report(remote.global, Vec::from_iter(all.iter().map(|(app, one)| with_app(app, one))), |_| {
        let rows = all.iter().map(|(app, one)| {
            let volumes = one.volumes.iter().map(|space| {
                format!("{} {} of {}", space.volume, size(space.used_bytes), size(space.size_bytes))
            });
            vec![
                (*app).clone(),
                one.name.clone(),
                format!("{:.1}%", one.cpu_millis as f64 / 10.0),
                size(one.memory_bytes),
                one.processes.to_string(),
                size(one.layer_bytes),
                Vec::from_iter(volumes).join(", "),
            ]
        });
        table(
            &["App", "Instance", "CPU", "Memory", "Processes", "Layer", "Volumes"],
            "no running instances",
            rows,
        );
    });
    Ok(())
}

/// Fails if any image could not be checked, or if `needs_tags` is set and any tags could not be listed.
async fn outdated(remote: &Remote<'_>, name: Option<String>, needs_tags: bool) -> Result<u8, Failure> {
    let apps = for_apps::<Vec<ImageStatus>>(remote, name, "images").await?;
    let all = Vec::from_iter(apps.iter().flat_map(|(app, images)| images.iter().map(move |one| (app, one))));
    report(remote.global, Vec::from_iter(all.iter().map(|(app, one)| with_app(app, one))), |_| {
        let rows = all.iter().map(|(app, one)| {
            let newer = match &one.tags_error {
                Some(_) if one.error.is_some() => "unknown".into(),
                Some(error) => format!("unknown: {error}"),
                None => one.newer_tags.join(", "),
            };
            let state = match (&one.error, one.outdated) {
                (Some(error), _) => format!("unknown: {error}"),
                (_, true) => format!("outdated; run `stead app update {app}`"),
                _ => "current".into(),
            };
            vec![(*app).clone(), one.service.clone(), one.image.clone(), state, newer]
        });
        table(&["App", "Service", "Image", "State", "Newer"], "no apps", rows);
    });

    let is_unknown = |one: &ImageStatus| one.error.is_some() || (needs_tags && one.tags_error.is_some());
    Ok(if all.iter().any(|(_, one)| is_unknown(one)) { failure::FAILED } else { failure::OK })
}

async fn update(
    remote: &Remote<'_>,
    name: &str,
    yes: bool,
    no_pull: bool,
    detach: bool,
) -> Result<(), Failure> {
    let mut comparison = match no_pull {
        true => Comparison::default(),
        false => review::compare(remote, name, &Deployment::default()).await,
    };
    super::upgraded::require_upgraded(&remote.client, name).await?;
    let mut url = remote.url(name).segment(if no_pull { "redeploy" } else { "update" });

    // No consent helps if a registry is down, so the node names the cause of an incomplete comparison.
    if yes || comparison.unchecked.is_empty() {
        let consent = Consent::of(yes);
        comparison = review::ask(remote, comparison, consent)?;
        url = consent.sign(url, &comparison);
    }

    let info = remote.client.post(url, &json!({})).await?;
    review::finish(remote, info, detach, &comparison).await
}

pub async fn run(global: &Global, action: Action) -> Result<u8, Failure> {
    let remote = Remote::connect(global, Kind::App).await?;
    match action {
        Action::Stop(services) => control(&remote, Control::Stop, services).await?,
        Action::Start(services) => control(&remote, Control::Start, services).await?,
        Action::Restart { services, recreate } => {
            let action = if recreate { Control::Recreate } else { Control::Restart };
            control(&remote, action, services).await?
        }
        Action::Run { no_tty, entrypoint, name, service, command } => {
            let label = prepare(&remote, &name, &service).await?;
            let entrypoint =
                entrypoint.map(|program| Vec::from_iter(Some(program).filter(|program| !program.is_empty())));
            return remote.run_one_off(&name, &label, entrypoint, command, !no_tty).await;
        }
        Action::Cp { name, source, destination } => {
            copy_files(&remote, &name, &source, &destination).await?;
            report(global, json!({ "source": source, "destination": destination }), |_| {
                output::line(format_args!("copied {source} to {destination}"))
            });
        }
        Action::Stats { name } => stats(&remote, name).await?,
        Action::Outdated { name } => return outdated(&remote, name, true).await,
        Action::Update { name, dry_run, .. } if dry_run => {
            review::confirm(&remote, &name, &Deployment::default(), Consent::Proceed).await?;
            return outdated(&remote, Some(name), false).await;
        }
        Action::Update { name, detach, yes, no_pull, .. } => {
            update(&remote, &name, yes, no_pull, detach).await?
        }
    }
    Ok(failure::OK)
}
