//! Installs the templates in `compute/apps/catalogue`, with their secrets, sign-in and snapshots.
//!
//! An installation owns the secrets `app.NAME.*` and the OIDC client `app.NAME`. A secret is generated once, because
//! the app's data may depend on it. A failed install removes the client that it registered.

mod browse;
mod cluster;
mod secrets;
mod sign_in;
mod template;

pub use browse::{Browse, browse};

use super::install::{preview, submit};
use super::load::FileOptions;
use clap::Args;
use cluster::Cluster;
use secrets::{ADMIN_PASSWORD, Record, Secrets};
use serde_json::json;
use sign_in::SignIn;
use std::path::Path;
use stead_cli::{Global, output, pair};
use stead_compose::Application;
use stead_module::failure::{self, Failure};
use stead_scheduler::api::WorkloadInfo;
use stead_scheduler::cli::Remote;
use stead_workload::{Kind, check_name};
use template::{Template, Variables};

/// The options of `install` that apply to a template.
#[derive(Args)]
pub struct Choices {
    /// For a template: the app's host name [default: the previous one, or else NAME.CONSOLE_HOST or NAME.home.arpa]
    #[arg(long)]
    host: Option<String>,
    /// For a template: change a setting, or reset it with KEY=; can be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = pair)]
    set: Vec<(String, String)>,
}

impl Choices {
    /// Whether `source` names a template. A directory of that name wins if it has a Compose file.
    pub fn select_template(&self, source: &str, files: &FileOptions) -> Result<bool, Failure> {
        let (directory, usual) = (
            Path::new(source),
            [
                "compose.yaml",
                "compose.yml",
                "docker-compose.yaml",
                "docker-compose.yml",
            ],
        );
        let mut candidates = usual
            .iter()
            .map(Path::new)
            .chain(files.file.iter().map(|file| file.as_path()));
        let is_project = directory.is_dir() && candidates.any(|file| directory.join(file).is_file());
        match Template::find(source).is_ok() && !is_project {
            true if !files.file.is_empty() => Err(Failure::usage("-f does not apply to a template").next(
                format!("to edit it, run `stead app catalogue {source} --write DIRECTORY`"),
            )),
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
pub struct Settings {
    pub name: Option<String>,
    pub dry_run: bool,
    pub detach: bool,
    pub strict: bool,
}

/// An install that has been checked, and has changed nothing yet.
struct Plan<'a> {
    template: Template,
    cluster: Cluster,
    secrets: Secrets<'a>,
    /// The record to store once the app runs with it.
    record: Record,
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
        let (cluster, secrets) = (
            Cluster::read(&remote.client).await?,
            Secrets::read(&remote.client, name).await?,
        );
        let is_new = !cluster::has_app(remote, name).await?;
        let mut record = secrets.previous(&template.name, is_new)?;
        record.host = match &choices.host {
            Some(host) => host.to_ascii_lowercase(),
            None if record.host.is_empty() => cluster.default_host(name),
            None => record.host,
        };
        record.settings.extend(choices.set.iter().cloned());
        record.settings.retain(|_, value| !value.is_empty());
        let url = match record.settings.get("URL") {
            Some(url) => cluster::check_url(url, &record.host)?,
            None => cluster.url(&record.host),
        };
        let sign_in = SignIn::plan(&remote.client, &cluster, &template, name, &url, &record.settings).await?;
        if sign_in.is_on() {
            // A later install must fail rather than drop the sign-in.
            record.settings.insert("SIGN_IN".into(), "on".into());
        }
        Ok(Self {
            template,
            cluster,
            secrets,
            record,
            sign_in,
            url,
            is_new,
        })
    }

    fn application(&self, name: &str) -> Result<Application, Failure> {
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
    ) -> Result<WorkloadInfo, Failure> {
        self.record.secrets.extend(secrets::generated(&application));
        self.secrets.generate(&self.record).await?;
        self.sign_in.register(&mut self.secrets).await?;
        let submitted = submit(remote, application, None, options.strict).await?;
        // A new app stays if its rollout fails, whereas an update is rolled back.
        if self.is_new {
            self.secrets.store_record(&self.record).await?;
        }
        if options.detach {
            Ok(submitted)
        } else {
            remote.wait(&submitted.name).await
        }
    }

    /// Removes what a failed [`Self::deploy`] has created and the app's data cannot depend on.
    async fn clean_up(&mut self, remote: &Remote<'_>, name: &str) -> Result<(), Failure> {
        self.sign_in.undo().await?;
        match cluster::has_app(remote, name).await? {
            true => Ok(()),
            false => self.secrets.undo().await,
        }
    }

    fn notes(&self, name: &str) -> Vec<String> {
        let mut notes = self.cluster.notes(&self.record.host);
        notes.extend(self.sign_in.note());
        if self.sign_in.is_on() || self.template.sign_in.is_none() {
            notes.extend(
                self.template
                    .sign_in_note
                    .as_ref()
                    .map(|text| template::fill(text, name, &self.url)),
            );
        }
        notes
    }
}

/// Installs or updates an app from a template.
pub async fn install(
    global: &Global,
    template: &str,
    choices: &Choices,
    options: &Settings,
) -> Result<u8, Failure> {
    let (name, template) = (
        options.name.as_deref().unwrap_or(template),
        Template::find(template)?,
    );
    check_name(name).map_err(Failure::usage)?;
    template.check_settings(&choices.set)?;
    let remote = Remote::connect(global, Kind::App).await?;
    let mut plan = Plan::new(&remote, template, name, choices).await?;
    let (application, mut notes) = (plan.application(name)?, plan.notes(name));
    if options.dry_run {
        output::aside(format_args!("{name} would be at {}", plan.url));
        notes
            .iter()
            .for_each(|note| output::aside(format_args!("note: {note}")));
        return preview(global, application, None, options.strict).await;
    }
    let volumes = cluster::data_volumes(&application);
    let info = match plan.deploy(&remote, application, options).await {
        Ok(info) => info,
        Err(failure) => {
            if let Err(other) = plan.clean_up(&remote, name).await {
                output::aside(format_args!(
                    "warning: cannot remove the new secrets and OIDC client: {}",
                    other.message
                ));
            }
            return Err(failure);
        }
    };
    plan.secrets.store_record(&plan.record).await?;
    plan.sign_in.finish().await?;
    notes.extend(cluster::schedule_snapshots(&remote.client, &volumes).await?);
    print(global, &plan, &info, &notes);
    Ok(failure::OK)
}

fn print(global: &Global, plan: &Plan<'_>, info: &WorkloadInfo, notes: &[String]) {
    let password = Some(secrets::full_name(&info.name, ADMIN_PASSWORD))
        .filter(|name| plan.record.secrets.contains(name));
    let first_sign_in = template::fill(&plan.template.first_sign_in, &info.name, &plan.url);
    let mut result = json!(info);
    result["url"] = json!(plan.url);
    result["sign_in"] = json!(plan.sign_in.is_on());
    result["first_sign_in"] = json!(first_sign_in);
    result["admin_password_secret"] = json!(password);
    result["notes"] = json!(notes);
    output::report(global, result, |_| {
        output::line(format_args!(
            "app {}: {} at {} (revision {})",
            info.name, info.phase, plan.url, info.revision
        ));
        if plan.is_new || password.is_some() {
            output::line(first_sign_in);
        }
        if let Some(secret) = password {
            output::line(format_args!(
                "For the first password, run `stead secret get {secret}`."
            ));
        }
        notes
            .iter()
            .for_each(|note| output::line(format_args!("note: {note}")));
    });
}
