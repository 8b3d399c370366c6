//! An installation's secrets, and the record that lists them.

pub use super::record::Record;
use http::Method;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use stead_cli::client::{Client, Url};
use stead_compose::Application;
use stead_module::{Failure, codes};
use stead_runtime::Rng;

pub const ADMIN_PASSWORD: &str = "admin-password";
/// The OIDC provider generates this one.
pub const OIDC_SECRET: &str = "oidc-secret";
/// Holds the record of a revision that has none of its own.
const RECORD: &str = "catalogue";

pub struct Secrets<'a> {
    client: &'a Client,
    app: String,
    existing: BTreeSet<String>,
    created: Vec<String>,
    /// The record of the current revision, or the last one of a removed app.
    pub record: Option<Record>,
    /// That record is a secret, and not yet part of a revision.
    pub is_separate: bool,
    /// The current revision was made from something else.
    pub is_replaced: bool,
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
        crate::app::upgraded::require_upgraded(client, app).await?;
        let list: Value = client.get(url()).await?;
        let names = list["secrets"].as_array().into_iter().flatten();
        let existing = BTreeSet::from_iter(names.filter_map(|one| one["name"].as_str()).map(str::to_owned));
        let current = super::record::fetch(client, app).await?;
        let mut this = Self {
            client,
            app: app.into(),
            existing,
            created: Vec::new(),
            record: None,
            is_separate: current.installation.is_none(),
            is_replaced: current.is_replaced,
        };

        let parsed = match current.installation {
            Some(installation) => Some(serde_json::from_value::<Record>(installation.record)),
            None => this.value(RECORD).await?.map(|text| serde_json::from_str(&text)),
        };
        // The parser's message could quote a variable.
        this.record = parsed.transpose().map_err(|_| {
            Failure::new(codes::CONFLICT, format!("cannot read the record of the installation of {app}"))
                .next("choose another name with --name")
        })?;

        // A rollback may have carried the sign-in to this revision.
        if let Some(record) = this.record.as_mut().filter(|_| current.requires_sign_in) {
            record.settings.insert("SIGN_IN".into(), "on".into());
        }
        Ok(this)
    }

    /// The value of the secret `app.NAME.KEY`, if it exists.
    pub async fn value(&self, key: &str) -> Result<Option<String>, Failure> {
        if !self.has(key) {
            return Ok(None);
        }
        let secret: Value = self.client.get(url().segment(&full_name(&self.app, key))).await?;
        Ok(secret["value"].as_str().map(str::to_owned))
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

    /// Creates the missing secrets of `wanted`.
    pub async fn generate(&mut self, wanted: &Record) -> Result<(), Failure> {
        for name in &wanted.secrets - &self.existing {
            let length = if name.ends_with(ADMIN_PASSWORD) { 16 } else { 32 };
            let bytes = Rng::system().bytes::<32>();
            let value = String::from_iter(bytes[..length].iter().map(|byte| format!("{byte:02x}")));
            self.put(name, &value).await?;
        }
        Ok(())
    }

    /// Deletes the secrets that this command has created.
    pub async fn undo(&mut self) -> Result<(), Failure> {
        while let Some(name) = self.created.pop() {
            self.client.call(Method::DELETE, url().segment(&name)).await?;
        }
        Ok(())
    }
}
