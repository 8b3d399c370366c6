//! `stead app`.

use clap::{Args, Subcommand};
use http::Method;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use stead_cli::client::Url;
use stead_cli::{Global, output, read_text};
use stead_compose::{Application, MAX_FILE_BYTES, Project, Source};
use stead_module::codes;
use stead_module::failure::{self, Failure};
use stead_scheduler::NOT_FOUND;
use stead_scheduler::cli::{LogOptions, Remote, pair};
use stead_workload::{Kind, MountKind};

#[derive(Args)]
pub struct FileOptions {
    /// The Compose file; repeat it to add overrides [default: compose.yaml and compose.override.yaml]
    #[arg(short, long)]
    file: Vec<PathBuf>,
    /// Read variables from this file instead of .env; can be repeated
    #[arg(long, value_name = "FILE")]
    env_file: Vec<String>,
    /// The app's name [default: `name` in the file, or its directory]
    #[arg(short = 'p', long)]
    name: Option<String>,
    /// Fail if the file has unsupported keys or unset variables
    #[arg(long)]
    strict: bool,
}

#[derive(Subcommand)]
pub enum Action {
    /// Create or update an app, and wait for its rollout
    #[command(after_help = "Example:\n  stead app up -f compose.yaml")]
    Up {
        #[command(flatten)]
        options: FileOptions,
        /// Do not wait for the rollout
        #[arg(short, long)]
        detach: bool,
        /// Only report whether the app would change
        #[arg(long)]
        dry_run: bool,
    },
    /// Check a Compose file, and print what it would deploy; this needs no node
    #[command(after_help = "Example:\n  stead app config -f compose.yaml")]
    Config(FileOptions),
    /// List the apps
    #[command(visible_alias = "list", after_help = "Example:\n  stead app ls")]
    Ls,
    /// Show an app's instances, why each is on its node, and its revisions
    #[command(after_help = "Example:\n  stead app show blog")]
    Show {
        /// The app
        name: String,
    },
    /// Print an app's output
    #[command(after_help = "Example:\n  stead app logs blog web --follow")]
    Logs {
        /// The app
        name: String,
        /// A service, or one replica as SERVICE.N
        service: Option<String>,
        #[command(flatten)]
        options: LogOptions,
    },
    /// Run a command in a container
    #[command(after_help = "Example:\n  stead app exec blog db -- psql -U postgres")]
    Exec {
        /// Do not allocate a terminal
        #[arg(short = 'T', long)]
        no_tty: bool,
        /// The app
        name: String,
        /// A service, or one replica as SERVICE.N
        service: String,
        /// The command
        #[arg(required = true, trailing_var_arg = true, allow_hyphen_values = true)]
        command: Vec<String>,
    },
    /// Change the number of replicas until the next `up`
    #[command(after_help = "Example:\n  stead app scale blog web=3")]
    Scale {
        /// The app
        name: String,
        /// The new counts
        #[arg(required = true, value_name = "SERVICE=COUNT", value_parser = pair)]
        replicas: Vec<(String, String)>,
    },
    /// Return to an earlier revision; volumes keep their current data
    #[command(after_help = "Example:\n  stead app rollback blog")]
    Rollback {
        /// The app
        name: String,
        /// The revision [default: the previous one that worked]
        #[arg(long)]
        to: Option<u32>,
    },
    /// Stop and remove an app; its volumes stay
    #[command(after_help = "Example:\n  stead app down blog")]
    Down {
        /// The app
        name: String,
        /// Also delete its volumes, which are those named APP.VOLUME
        #[arg(long)]
        volumes: bool,
    },
}

fn load(
    FileOptions {
        file,
        env_file,
        name,
        strict,
    }: &FileOptions,
) -> Result<(Application, PathBuf), Failure> {
    let read = |path: &Path| {
        (path.is_file())
            .then(|| read_text(path, MAX_FILE_BYTES).map_err(|failure| failure.message))
            .transpose()
    };
    let variables = std::env::vars_os()
        .filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()))
        .collect();
    let invalid =
        |problem: String| Failure::new(codes::INVALID, problem).next("correct the file; nothing was changed");
    let mut here = Source {
        directory: Path::new("."),
        overrides: &[],
        name: name.as_deref(),
        variables,
        read: &read,
    };
    if !env_file.is_empty() {
        here.variables
            .insert("COMPOSE_ENV_FILES".into(), env_file.join(","));
    }
    let mut warnings = Vec::new();
    let files = match file.is_empty() {
        true => here.default_files(&mut warnings).map_err(invalid)?,
        false => file.clone(),
    };
    let (file, overrides) = files
        .split_first()
        .ok_or_else(|| Failure::usage("there is no compose.yaml here").next("name the file with -f"))?;
    let absolute = std::path::absolute(file).map_err(|error| Failure::io(file.display(), &error))?;
    let directory = absolute
        .parent()
        .and_then(|parent| parent.canonicalize().ok())
        .unwrap_or_default();
    let source = Source {
        directory: &directory,
        overrides,
        ..here
    };
    let names = Vec::from_iter(files.iter().map(|file| file.to_string_lossy())).join(" + ");
    let invalid = |problem: String| invalid(format!("{names}: {problem}"));
    let mut project =
        stead_compose::load_application(&read_text(file, MAX_FILE_BYTES)?, &source).map_err(invalid)?;
    warnings.retain(|warning| !project.warnings.contains(warning));
    project.warnings.extend(warnings);
    project
        .warnings
        .iter()
        .for_each(|warning| output::aside(format_args!("warning: {warning}")));
    match *strict && !project.warnings.is_empty() {
        true => Err(invalid("--strict allows no warnings".into())),
        false => Ok((project, directory)),
    }
}

/// Submits a parsed Compose file, and waits for its rollout unless `detach` is set.
pub async fn deploy(remote: &Remote<'_>, project: &Project, detach: bool) -> Result<(), Failure> {
    remote
        .finish(remote.put(&project.name, &project.spec).await?, detach)
        .await
}

async fn down(remote: &Remote<'_>, name: &str, with_volumes: bool) -> Result<(), Failure> {
    let (url, mut own) = (|| Url::new("/api/v1/volumes"), Vec::new());
    if with_volumes {
        let all: Vec<Value> = remote.client.get(url()).await?;
        own.extend(
            all.iter()
                .filter_map(|volume| volume["name"].as_str())
                .filter(|volume| volume.starts_with(&format!("{name}.")))
                .map(str::to_owned),
        );
    }
    match remote.remove(name).await {
        // The volumes of an app that is already down can still be deleted.
        Err(failure) if failure.is(NOT_FOUND) && !own.is_empty() => {}
        result => result?,
    }
    for volume in &own {
        let deleted = remote.client.call(Method::DELETE, url().segment(volume)).await;
        deleted.map_err(|failure| match failure.is(codes::CONFLICT) {
            true => failure.next(format!(
                "the app is removed; to delete this volume with its snapshots, run `stead volume delete {volume} --snapshots`"
            )),
            false => failure,
        })?;
    }
    remote.removed(name, &own);
    Ok(())
}

pub async fn run(global: &Global, action: Action) -> Result<u8, Failure> {
    let connect = || Remote::connect(global, Kind::App);
    match action {
        Action::Config(options) => {
            let (
                Application {
                    name,
                    deployment,
                    builds,
                    warnings,
                    ..
                },
                _,
            ) = load(&options)?;
            let result = json!({ "name": name, "spec": deployment, "builds": builds, "warnings": warnings });
            output::report(global, result, |result| {
                format!("{result:#}").lines().for_each(output::line)
            });
        }
        Action::Up {
            options,
            dry_run: true,
            ..
        } => {
            let ((project, _), remote) = (load(&options)?, connect().await?);
            let request = stead_cli::client::json_request(
                Method::PUT,
                remote.url(&project.name).with("dry_run", "true"),
                &project.deployment,
            )?;
            let mut plan: Value = stead_cli::client::read(remote.client.send(request).await?).await?;
            plan["name"] = project.name.as_str().into();
            output::report(global, plan, |plan| {
                output::line(format_args!(
                    "app {} {}",
                    project.name,
                    if plan["changed"] == true {
                        "would change"
                    } else {
                        "is unchanged"
                    }
                ))
            });
        }
        Action::Up { options, detach, .. } => {
            let ((project, directory), remote) = (load(&options)?, connect().await?);
            // Like Docker, create missing directories, but only within the project.
            let binds = project
                .deployment
                .spec
                .services
                .values()
                .flat_map(|one| one.task.mounts_of(MountKind::Bind));
            for path in binds
                .filter(|mount| !mount.read_only)
                .map(|mount| Path::new(&mount.source))
                .filter(|path| path.starts_with(&directory) && !path.exists())
            {
                std::fs::create_dir_all(path).map_err(|error| Failure::io(path.display(), &error))?;
            }
            remote
                .finish(remote.put(&project.name, &project.deployment).await?, detach)
                .await?;
        }
        Action::Ls => connect().await?.list().await?,
        Action::Show { name } => connect().await?.show(&name).await?,
        Action::Logs {
            name,
            service,
            options,
        } => connect().await?.logs(&name, service.as_deref(), &options).await?,
        Action::Exec {
            no_tty,
            name,
            service,
            command,
        } => return connect().await?.attach(&name, service, command, !no_tty).await,
        Action::Scale { name, replicas } => {
            let replicas = replicas
                .into_iter()
                .map(|(service, count)| Some((service, count.parse().ok()?)))
                .collect::<Option<_>>();
            let (replicas, remote) = (
                replicas.ok_or_else(|| Failure::usage("a count must be a whole number, as in web=3"))?,
                connect().await?,
            );
            remote
                .finish(remote.scale(&name, &replicas).await?, false)
                .await?;
        }
        Action::Rollback { name, to } => {
            let remote = connect().await?;
            let url = remote
                .url(&name)
                .segment("rollback")
                .maybe("to", to.map(|to| to.to_string()).as_deref());
            remote
                .finish(remote.client.post(url, &json!({})).await?, false)
                .await?;
        }
        Action::Down { name, volumes } => down(&connect().await?, &name, volumes).await?,
    }
    Ok(failure::OK)
}
