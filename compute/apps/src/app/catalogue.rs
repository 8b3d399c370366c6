//! Installs built-in templates, those of repositories, and pasted files, with their secrets, sign-in and snapshots.
//!
//! An installation owns the secrets `app.NAME.*` and the OIDC client `app.NAME`. A secret is generated once, because
//! the app's data may depend on it. A failed install removes the client that it registered.

mod api;
mod browse;
mod cluster;
mod fetched;
mod follow;
mod pasted;
mod privileges;
mod record;
mod secrets;
mod sign_in;
mod template;

pub use api::routes;
pub use browse::{Browse, browse};
pub use follow::follow_revisions;

use super::install::{Preview, examine, submit};
use super::load::FileOptions;
use super::review::Consent;
use clap::Args;
use cluster::Cluster;
use fetched::Fetched;
use pasted::Pasted;
use schemars::JsonSchema;
use secrets::{ADMIN_PASSWORD, Record, Secrets};
use serde::Serialize;
use sign_in::SignIn;
use std::collections::BTreeSet;
use std::path::Path;
use stead_cli::{Global, output, pair};
use stead_compose::Application;
use stead_compose::template::Loaded;
use stead_module::codes;
use stead_module::failure::{self, Failure};
use stead_scheduler::api::WorkloadInfo;
use stead_scheduler::cli::Remote;
use stead_scheduler::{NOT_FOUND, SourceChange};
use stead_workload::Comparison;
use stead_workload::{Kind, check_name};
use template::{Template, Variables};

/// The options of `install` that apply to a template.
#[derive(Args)]
pub struct Choices {
    /// For a template: the app's host name [default: the previous one, or else NAME.CLUSTER_NAME,
    /// NAME.CONSOLE_HOST or NAME.home.arpa]
    #[arg(long)]
    host: Option<String>,
    /// For a template: change a setting, or reset it with KEY=; can be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = pair)]
    set: Vec<(String, String)>,
    /// For a repository's template: allow the privileges that it needs, which --yes does not
    #[arg(long)]
    allow_privileges: bool,
    /// For a repository's template: keep the app's copy instead of updating to the repository's
    #[arg(long)]
    keep_template: bool,
    /// The privileges that the console has shown, and its user has allowed.
    #[arg(skip)]
    privileges: BTreeSet<String>,
    /// The groups that may sign in. `None` leaves them as they are.
    #[arg(skip)]
    groups: Option<BTreeSet<String>>,
    #[arg(skip)]
    compose: Option<Box<Pasted>>,
}

impl Choices {
    /// Whether `source` names a template. A directory of that name wins if it has a Compose file.
    pub fn select_template(&self, source: &str, files: &FileOptions) -> Result<bool, Failure> {
        let (directory, usual) =
            (Path::new(source), ["compose.yaml", "compose.yml", "docker-compose.yaml", "docker-compose.yml"]);
        let mut candidates = usual.iter().map(Path::new).chain(files.file.iter().map(|file| file.as_path()));
        let is_project = directory.is_dir() && candidates.any(|file| directory.join(file).is_file());

        // Only the node knows the repositories, so any existing path wins over their templates.
        let may_be_fetched =
            files.file.is_empty() && !directory.exists() && fetched::is_template_name(source);
        match (Template::find(source).is_ok() && !is_project) || may_be_fetched {
            true if !files.file.is_empty() => Err(Failure::usage("-f does not apply to a template")
                .next(format!("to edit it, run `stead app catalogue {source} --write DIRECTORY`"))),
            false if directory.exists() && (self.host.is_some() || !self.set.is_empty()) => {
                Err(Failure::usage(format!(
                    "--host and --set apply only to a template, and {source} is a project"
                ))
                .next("set the project's variables in its .env"))
            }
            is_template => Ok(is_template),
        }
    }
}

/// The options of `install` that a template shares with a project.
#[derive(Default)]
pub struct Settings {
    pub name: Option<String>,
    pub dry_run: bool,
    pub detach: bool,
    pub strict: bool,
    pub consent: Consent,
}

/// The result of an install.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "InstalledApp")]
struct Installed {
    #[serde(flatten)]
    info: WorkloadInfo,
    #[serde(flatten)]
    comparison: Comparison,
    /// Null if the app has no web interface.
    url: Option<String>,
    /// Whether Stead's users sign in to it.
    sign_in: bool,
    first_sign_in: String,
    /// The name of the secret with the first password.
    admin_password_secret: Option<String>,
    /// The names of the secrets with the user names, passwords and keys of a repository's template.
    generated_secrets: Vec<String>,
    /// The steps that are left to the administrator.
    notes: Vec<String>,
}

/// An install that has been checked, and has changed nothing yet.
struct Plan<'a> {
    template: Template,
    cluster: Cluster,
    secrets: Secrets<'a>,
    /// The record of the new revision.
    record: Record,
    /// The values that a repository's template needs, by the keys of their secrets.
    generated: Variables,
    sign_in: SignIn<'a>,
    url: String,
    is_new: bool,
}

impl<'a> Plan<'a> {
    async fn new(
        remote: &'a Remote<'_>,
        template: Template,
        name: &str,
        choices: &Choices,
    ) -> Result<Self, Failure> {
        let cluster = match Cluster::read(&remote.client).await {
            Err(failure) if failure.is(codes::ACCESS_DENIED) => {
                return Err(
                    failure.next("a template or a pasted file needs an administrator; ask one to install it")
                );
            }
            cluster => cluster?,
        };
        let secrets = Secrets::read(&remote.client, name).await?;
        let is_new = !cluster::has_app(remote, name).await?;
        let mut record = secrets.previous(&template.name, is_new)?;
        record.compose = choices.compose.as_deref().cloned();

        let mut generated = Variables::new();
        if let Some(checked) = &template.fetched {
            // Consent ends with the app and its volumes.
            let previous = record.fetched.take().filter(|_| !is_new).unwrap_or_default();
            record.fetched = Some(Fetched { entry: checked.entry.clone(), ..previous });
            generated = checked.values(&secrets).await?;
        }

        let own_host = match &record.compose {
            Some(file) => pasted::host(&file.load(name)?),
            None => None,
        };
        record.host = match own_host.as_ref().or(choices.host.as_ref()) {
            Some(host) => host.to_ascii_lowercase(),
            None if record.host.is_empty() => cluster.default_host(name),
            None => record.host,
        };
        record.settings.extend(choices.set.iter().cloned());
        record.settings.retain(|_, value| !value.is_empty());
        if record.compose.is_some() || record.fetched.is_some() {
            record.settings.entry("SIGN_IN".into()).or_insert("off".into());
        }
        let url = match record.settings.get("URL") {
            Some(url) => cluster::check_url(url, &record.host)?,
            None => cluster.url(&record.host),
        };
        let mut sign_in =
            SignIn::plan(&remote.client, &cluster, &template, name, &url, &record.settings).await?;
        if let Some(groups) = &choices.groups {
            sign_in.admit(groups);
        }
        if sign_in.is_on() {
            // A later install must fail rather than drop the sign-in.
            record.settings.insert("SIGN_IN".into(), "on".into());
        }
        Ok(Self { template, cluster, secrets, record, generated, sign_in, url, is_new })
    }

    /// The app, with the further addresses and the privileges that only a repository's template has.
    fn load(&self, name: &str) -> Result<Loaded, Failure> {
        let Some(checked) = &self.template.fetched else {
            let application = self.application(name)?;
            let urls = Vec::from_iter(pasted::host(&application).map(|_| self.url.clone()));
            return Ok(Loaded { application, urls, privileges: Vec::new() });
        };

        let default_host = self.cluster.default_host(name);
        let mut loaded = checked.load(name, &self.record, &self.url, &default_host, &self.generated)?;
        loaded.application.warnings.extend(self.template.warning.clone());
        if let Some(client) = self.sign_in.client_id() {
            pasted::require_sign_in(&mut loaded.application, client)
                .map_err(|failure| failure.next("install it with SIGN_IN=off"))?;
        }
        Ok(loaded)
    }

    fn application(&self, name: &str) -> Result<Application, Failure> {
        if let Some(file) = &self.record.compose {
            let mut application = file.load(name)?;
            file.expose(&mut application, &self.record.host, self.sign_in.client_id())?;
            return Ok(application);
        }
        let mut variables = Variables::from([
            ("HOST".into(), self.record.host.clone()),
            ("HTTPS".into(), self.url.starts_with("https:").to_string()),
            ("PROXY_NETWORK".into(), self.cluster.proxy_network.clone()),
            ("CLUSTER_CA".into(), self.cluster.ca.clone()),
        ]);
        variables.extend(self.record.settings.clone());
        variables.insert("URL".into(), self.url.clone());
        variables.extend(self.sign_in.variables());
        let mut application = self.template.load(name, variables, self.sign_in.is_on())?;
        self.sign_in.add_issuer_address(&mut application);
        Ok(application)
    }

    async fn deploy(
        &mut self,
        remote: &Remote<'_>,
        application: Application,
        options: &Settings,
    ) -> Result<(WorkloadInfo, Comparison), Failure> {
        for (key, value) in &self.generated {
            if !self.secrets.has(key) {
                self.secrets.store(key, value).await?;
            }
            self.record.secrets.insert(secrets::full_name(&application.name, key));
        }
        self.record.secrets.extend(secrets::generated(&application));
        self.secrets.generate(&self.record).await?;
        self.sign_in.register(&mut self.secrets).await?;

        let previous = self.secrets.record.as_ref().filter(|_| self.secrets.is_separate);
        let source = SourceChange::Installation {
            new: self.record.to_installation(self.sign_in.addresses.clone()),
            previous: previous.map(|record| {
                let url =
                    record.settings.get("URL").cloned().unwrap_or_else(|| self.cluster.url(&record.host));
                record.to_installation(
                    self.sign_in.previous_addresses(&self.template, url.trim_end_matches('/')),
                )
            }),
        };
        let (info, comparison) =
            submit(remote, application, None, options.strict, options.consent, &source).await?;
        if options.detach { Ok((info, comparison)) } else { Ok((remote.wait(&info.name).await?, comparison)) }
    }

    /// Removes what a failed [`Self::deploy`] has created and the app's data cannot depend on.
    async fn clean_up(&mut self, remote: &Remote<'_>, name: &str) -> Result<(), Failure> {
        self.sign_in.undo().await?;
        match cluster::has_app(remote, name).await? {
            true => Ok(()),
            false => self.secrets.undo().await,
        }
    }

    /// Deploys the app, and completes or undoes the rest of the installation.
    async fn install(
        &mut self,
        remote: &Remote<'_>,
        name: &str,
        choices: &Choices,
        options: &Settings,
    ) -> Result<Installed, Failure> {
        let Loaded { application, urls, privileges } = self.load(name)?;
        if let Some(fetched) = &mut self.record.fetched {
            privileges::accept(fetched, privileges, choices, options.consent == Consent::Ask)?;
        }

        let url = urls.first().cloned();
        let mut notes = self.notes(name, &urls);
        let volumes = cluster::data_volumes(&application);
        let (info, comparison) = match self.deploy(remote, application, options).await {
            Ok(deployed) => deployed,
            Err(failure) => {
                if let Err(other) = self.clean_up(remote, name).await {
                    remote.note(format_args!(
                        "warning: cannot remove the new secrets and OIDC client: {}",
                        other.message
                    ));
                }
                return Err(failure);
            }
        };
        self.sign_in.finish().await?;
        notes.extend(cluster::schedule_snapshots(&remote.client, &volumes).await?);
        let password = secrets::full_name(name, ADMIN_PASSWORD);
        Ok(Installed {
            info,
            comparison,
            url,
            sign_in: self.sign_in.is_on(),
            first_sign_in: template::fill(&self.template.first_sign_in, name, &self.url),
            admin_password_secret: self.record.secrets.contains(&password).then_some(password),
            generated_secrets: self.generated.keys().map(|key| secrets::full_name(name, key)).collect(),
            notes,
        })
    }

    /// Prints the result of a dry run.
    async fn preview(&self, global: &Global, name: &str, strict: bool) -> Result<u8, Failure> {
        let is_fetched = self.template.fetched.is_some();
        let Loaded { application, urls, privileges } = match self.load(name) {
            Err(failure) if is_fetched => return Ok(Preview::refused(name, failure).print(global)),
            loaded => loaded?,
        };

        if let Some(url) = urls.first() {
            output::notice(format_args!("{name} would be at {url}"));
        }
        self.notes(name, &urls).iter().for_each(|note| output::notice(format_args!("note: {note}")));

        let mut preview = examine(global, application, None, strict).await?;
        preview.privileges = is_fetched.then_some(privileges);
        Ok(preview.print(global))
    }

    fn notes(&self, name: &str, urls: &[String]) -> Vec<String> {
        let Some((_, further_urls)) = urls.split_first() else {
            return Vec::new();
        };

        let mut notes = self.cluster.notes(&self.record.host);
        notes.extend(
            further_urls.iter().map(|url| format!("The app also uses {url}, which must resolve too.")),
        );
        notes.extend(self.sign_in.note());
        if self.sign_in.is_on() || self.template.sign_in.is_none() {
            notes.extend(
                self.template.sign_in_note.as_ref().map(|text| template::fill(text, name, &self.url)),
            );
        }
        notes
    }
}

/// Installs or updates an app from a template.
pub async fn install(
    global: &Global,
    source: &str,
    choices: &Choices,
    options: &Settings,
) -> Result<u8, Failure> {
    let name = &options.name.clone().unwrap_or_else(|| fetched::default_app_name(source));
    check_name(name).map_err(Failure::usage)?;

    let unknown = format!("{source} is neither a directory nor an app in the catalogue");
    let remote = match Remote::connect(global, Kind::App).await {
        Err(failure) if Template::find(source).is_err() => {
            let problem = format!("{unknown}, whose repositories cannot be read: {}", failure.message);
            return Err(Failure::usage(problem).next(failure.next));
        }
        remote => remote?,
    };
    let template = match fetched::select(&remote, name, source, choices.keep_template).await {
        Err(failure) if failure.is(NOT_FOUND) => {
            return Err(Failure::usage(unknown).next("run `stead app catalogue`"));
        }
        Err(failure) if failure.is(codes::INVALID) && options.dry_run => {
            return Ok(Preview::refused(name, failure).print(global));
        }
        template => template?,
    };
    template.check_settings(&choices.set)?;

    let mut plan = Plan::new(&remote, template, name, choices).await?;
    if options.dry_run {
        return plan.preview(global, name, options.strict).await;
    }

    let installed = plan.install(&remote, name, choices, options).await?;
    output::report(global, installed, |installed| print(installed, plan.is_new));
    Ok(failure::OK)
}

fn print(installed: Installed, is_new: bool) {
    let info = installed.info;
    let place = installed.url.map(|url| format!(" at {url}")).unwrap_or_default();
    output::line(format_args!("app {}: {}{place} (revision {})", info.name, info.phase, info.revision));

    if is_new && !installed.generated_secrets.is_empty() {
        output::line("Stead generated the app's user names, passwords and keys. To read them, run:");
        for secret in &installed.generated_secrets {
            output::line(format_args!("  stead secret get {secret}"));
        }
    }
    if (is_new || installed.admin_password_secret.is_some()) && !installed.first_sign_in.is_empty() {
        output::line(installed.first_sign_in);
    }
    if let Some(secret) = installed.admin_password_secret {
        output::line(format_args!("For the first password, run `stead secret get {secret}`."));
    }
    info.hold_steps().into_iter().for_each(output::line);
    for note in installed.notes {
        output::line(format_args!("note: {note}"));
    }
}
