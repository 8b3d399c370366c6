//! An installation's secrets. One of them records the template and the user's choices.

use super::pasted::Pasted;
use super::template::Variables;
use http::Method;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use stead_cli::client::{Client, Url};
use stead_compose::Application;
use stead_module::{Failure, codes};
use stead_runtime::Rng;

pub const ADMIN_PASSWORD: &str = "admin-password";
/// The OIDC provider generates this one.
pub const OIDC_SECRET: &str = "oidc-secret";
const RECORD: &str = "catalogue";

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Record {
    pub template: String,
    pub host: String,
    /// The settings that the user has chosen.
    pub settings: Variables,
    /// The names of the generated secrets.
    pub secrets: BTreeSet<String>,
    /// The source of an app that has no template in the catalogue.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub compose: Option<Pasted>,
}

pub struct Secrets<'a> {
    client: &'a Client,
    app: String,
    existing: BTreeSet<String>,
    created: Vec<String>,
    pub record: Option<Record>,
}

pub fn full_name(app: &str, key: &str) -> String {
    format!("app.{app}.{key}")
}

fn url() -> Url {
    Url::new("/api/v1/secrets")
}

/// The secrets that an app uses and `install` generates.
pub fn generated(application: &Application) -> BTreeSet<String> {
    let tasks = application.deployment.services.values().map(|one| &one.task);
    let names = tasks.flat_map(|task| {
        let files = task.files.iter().filter_map(|file| file.secret.as_ref());
        files.chain(task.secret_environment.values())
    });
    let prefix = full_name(&application.name, "");
    names.filter(|name| name.starts_with(&prefix) && !name.ends_with(OIDC_SECRET)).cloned().collect()
}

impl<'a> Secrets<'a> {
    pub async fn read(client: &'a Client, app: &str) -> Result<Self, Failure> {
        let list: Value = client.get(url()).await?;
        let names = list["secrets"].as_array().into_iter().flatten();
        let existing = BTreeSet::from_iter(names.filter_map(|one| one["name"].as_str()).map(str::to_owned));
        let (name, mut record) = (full_name(app, RECORD), None);
        if existing.contains(&name) {
            let secret: Value = client.get(url().segment(&name)).await?;
            record =
                Some(serde_json::from_str(secret["value"].as_str().unwrap_or_default()).map_err(|_| {
                    Failure::new(codes::CONFLICT, format!("secret {name} is not a record of an install"))
                        .next("choose another name with --name")
                })?);
        }
        Ok(Self { client, app: app.into(), existing, created: Vec::new(), record })
    }

    /// The record to start from. Fails unless the app's existing data belongs to this template and has its secrets.
    pub fn previous(&self, template: &str, is_new: bool) -> Result<Record, Failure> {
        let record = match self.record.clone().filter(|record| record.template == template) {
            Some(record) => record,
            None if is_new => Record { template: template.into(), ..Record::default() },
            None => {
                let problem = format!(
                    "app {} or its volumes exist, and were not installed from the template {template}",
                    self.app
                );
                return Err(Failure::new(codes::CONFLICT, problem).next("choose another name with --name"));
            }
        };
        match record.secrets.difference(&self.existing).next().filter(|_| !is_new) {
            Some(name) => Err(Failure::new(
                codes::CONFLICT,
                format!("secret {name} is missing, and the app's data may depend on it"),
            )
            .next("restore it from the trash, or set it with `stead secret set`")),
            None => Ok(record),
        }
    }

    pub fn has(&self, key: &str) -> bool {
        self.existing.contains(&full_name(&self.app, key))
    }

    async fn put(&mut self, name: String, value: &str) -> Result<(), Failure> {
        self.client.put(url().segment(&name), &json!({ "value": value })).await?;
        if self.existing.insert(name.clone()) {
            self.created.push(name);
        }
        Ok(())
    }

    pub async fn store(&mut self, key: &str, value: &str) -> Result<(), Failure> {
        self.put(full_name(&self.app, key), value).await
    }

    pub async fn store_record(&mut self, record: &Record) -> Result<(), Failure> {
        if self.record.as_ref() != Some(record) {
            self.store(RECORD, &json!(record).to_string()).await?;
            self.record = Some(record.clone());
        }
        Ok(())
    }

    /// Creates the missing secrets of `wanted`, and records them without its choices, which have not worked yet.
    pub async fn generate(&mut self, wanted: &Record) -> Result<(), Failure> {
        for name in &wanted.secrets - &self.existing {
            let length = if name.ends_with(ADMIN_PASSWORD) { 16 } else { 32 };
            let bytes = Rng::system().bytes::<32>();
            let value = String::from_iter(bytes[..length].iter().map(|byte| format!("{byte:02x}")));
            self.put(name, &value).await?;
        }
        let previous = self.record.clone().filter(|record| record.template == wanted.template);
        let record = Record {
            template: wanted.template.clone(),
            secrets: wanted.secrets.clone(),
            ..previous.unwrap_or_default()
        };
        self.store_record(&record).await
    }

    /// Deletes the secrets that this command has created.
    pub async fn undo(&mut self) -> Result<(), Failure> {
        while let Some(name) = self.created.pop() {
            self.client.call(Method::DELETE, url().segment(&name)).await?;
        }
        Ok(())
    }
}
