//! Templates and their settings. The built-in ones are embedded in the binary.

use super::fetched::Checked;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use stead_compose::{Application, Source};
use stead_module::{Failure, codes};

macro_rules! embed {
    ($($name:literal),* $(,)?) => {
        &[$(($name, include_str!(concat!("../../../catalogue/", $name)))),*]
    };
}

const INDEX: &str = include_str!("../../../catalogue/index.toml");
const FILES: &[(&str, &str)] = embed![
    "authentik.yaml",
    "gitea.sign-in.yaml",
    "gitea.yaml",
    "grafana.sign-in.yaml",
    "grafana.yaml",
    "home-assistant.yaml",
    "immich.sign-in.yaml",
    "immich.yaml",
    "jellyfin.bucket.yaml",
    "jellyfin.yaml",
    "miniflux.sign-in.yaml",
    "miniflux.yaml",
    "n8n.yaml",
    "netbox.sign-in.yaml",
    "netbox.yaml",
    "nextcloud.sign-in.yaml",
    "nextcloud.yaml",
    "postgres.yaml",
    "queue.yaml",
    "uptime-kuma.sign-in.yaml",
    "uptime-kuma.yaml",
    "valkey.yaml",
    "vaultwarden.sign-in.yaml",
    "vaultwarden.yaml",
    "wordpress.yaml",
];
/// The files that several templates include.
const SHARED: [&str; 3] = ["postgres.yaml", "queue.yaml", "valkey.yaml"];
const MAX_VALUE_BYTES: usize = 1024;

pub type Variables = BTreeMap<String, String>;

#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum SignInMethod {
    /// The app is a client of the cluster's OIDC provider.
    Oidc,
    /// The ingress admits only signed-in users.
    Forward,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Setting {
    #[serde(default)]
    pub default: String,
    pub help: String,
    /// Whether an install needs a value for it.
    #[serde(default)]
    pub required: bool,
    /// An override file, which applies while the setting has a value.
    #[serde(skip_serializing)]
    file: Option<String>,
    /// The setting of another image, whose version the default image must have.
    #[serde(skip_serializing)]
    version_of: Option<String>,
}

impl Setting {
    fn default_for(&self, variables: &Variables) -> String {
        let other = self.version_of.as_ref().and_then(|key| variables.get(key));
        match (self.default.rsplit_once(':'), other.and_then(|image| version(image))) {
            (Some((repository, _)), Some(version)) => format!("{repository}:{version}"),
            _ => self.default.clone(),
        }
    }
}

/// The tag of an image, if it is a version such as `2.39.8`. Another repository may lack any other tag.
fn version(image: &str) -> Option<&str> {
    let (_, tag) = image.split('@').next()?.rsplit_once(':')?;
    let is_number = |part: &str| part.parse::<u32>().is_ok();
    (tag.split('.').count() == 3 && tag.split('.').all(is_number)).then_some(tag)
}

#[derive(Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Template {
    #[serde(skip_deserializing)]
    pub name: String,
    pub summary: String,
    /// Whether the tests run the app, or only validate the files.
    #[serde(default)]
    pub run: bool,
    /// Another template, whose files it uses.
    #[serde(skip_serializing)]
    file: Option<String>,
    pub first_sign_in: String,
    pub sign_in: Option<SignInMethod>,
    pub sign_in_note: Option<String>,
    #[serde(default)]
    pub callbacks: Vec<String>,
    pub settings: BTreeMap<String, Setting>,
    /// Set if it comes from a repository.
    #[serde(skip)]
    pub fetched: Option<Checked>,
    /// A warning for the user who installs it.
    #[serde(skip)]
    pub warning: Option<String>,
}

/// Replaces the placeholders in a text of the index.
pub fn fill(text: &str, app: &str, url: &str) -> String {
    text.replace("{app}", app).replace("{url}", url)
}

fn embedded(name: &str) -> &'static str {
    FILES.iter().find(|(own, _)| *own == name).map_or("", |(_, text)| text)
}

impl Template {
    pub fn all() -> Result<Vec<Self>, Failure> {
        let index: BTreeMap<String, Self> = toml::from_str(INDEX).map_err(|error| {
            Failure::new(codes::INVALID, format!("the catalogue's index is invalid: {error}"))
        })?;
        let templates =
            index.into_iter().map(|(name, template)| Self { name, ..template }.with_common_settings());
        Ok(templates.collect())
    }

    pub fn find(name: &str) -> Result<Self, Failure> {
        Self::all()?.into_iter().find(|template| template.name == name).ok_or_else(|| {
            Failure::usage(format!("the catalogue has no template {name:?}"))
                .next("list them with `stead app catalogue`")
        })
    }

    /// The template that stands for a pasted Compose file.
    pub fn for_pasted_file() -> Self {
        let template =
            Self { name: "compose".into(), sign_in: Some(SignInMethod::Forward), ..Self::default() };
        template.with_common_settings()
    }

    pub fn from_repository(name: String, fetched: Checked) -> Self {
        let settings = fetched.parsed.settings.iter().map(|(key, own)| {
            let setting =
                Setting { default: own.default.clone(), required: own.is_required, ..Setting::default() };
            (key.clone(), setting)
        });
        let settings = settings.collect();

        let template = Self {
            name,
            summary: fetched.entry.summary.clone(),
            sign_in: Some(SignInMethod::Forward),
            settings,
            fetched: Some(fetched),
            ..Self::default()
        };
        let mut template = template.with_common_settings();
        template.settings.entry("SIGN_IN".into()).and_modify(|setting| setting.default = "off".into());
        template
    }

    fn with_common_settings(mut self) -> Self {
        let common = [
            (true, "URL", "", "The address that users open, if a proxy or port forwarding changes it"),
            (embedded(&self.file_name("yaml")).contains("${TZ}"), "TZ", "UTC", "The time zone"),
            (self.sign_in.is_some(), "SIGN_IN", "auto", "Sign in with Stead's users: on, off or auto"),
            (
                self.sign_in == Some(SignInMethod::Oidc),
                "ISSUER_ADDRESS",
                "",
                "The console's IPv4 address, if DNS does not have its name",
            ),
        ];
        for (_, key, default, help) in common.into_iter().filter(|(applies, ..)| *applies) {
            self.settings.insert(
                key.into(),
                Setting { default: default.into(), help: help.into(), ..Setting::default() },
            );
        }
        self
    }

    fn file_name(&self, ending: &str) -> String {
        format!("{}.{ending}", self.file.as_ref().unwrap_or(&self.name))
    }

    /// The main file, the files that it includes, and all optional overrides.
    pub fn files(&self) -> Vec<(String, &'static str)> {
        let main = embedded(&self.file_name("yaml"));
        let included = SHARED.into_iter().filter(|name| main.contains(name)).map(str::to_owned);
        let overrides = self.settings.values().filter_map(|setting| setting.file.clone());
        let others = included.chain(self.sign_in.map(|_| self.file_name("sign-in.yaml"))).chain(overrides);
        let mut files = vec![("compose.yaml".to_owned(), main)];
        files.extend(others.map(|name| (name.clone(), embedded(&name))));
        files
    }

    pub fn check_settings(&self, changes: &[(String, String)]) -> Result<(), Failure> {
        for (key, value) in changes {
            if !self.settings.contains_key(key) {
                let known = Vec::from_iter(self.settings.keys().map(String::as_str)).join(", ");
                return Err(Failure::usage(format!("{} has no setting {key:?}", self.name))
                    .next(format!("use one of {known}")));
            }
            if value.len() > MAX_VALUE_BYTES || value.contains(char::is_control) {
                return Err(Failure::usage(format!(
                    "{key} must be one line of at most {MAX_VALUE_BYTES} bytes"
                )));
            }
        }
        Ok(())
    }

    /// Parses the template. Settings that `variables` lacks have their defaults; the environment has no effect.
    pub fn load(
        &self,
        app: &str,
        mut variables: Variables,
        with_sign_in: bool,
    ) -> Result<Application, Failure> {
        let mut overrides =
            Vec::from_iter(with_sign_in.then(|| PathBuf::from(self.file_name("sign-in.yaml"))));
        for (key, setting) in &self.settings {
            let default = setting.default_for(&variables);
            let value = variables.entry(key.clone()).or_insert(default);
            overrides.extend(setting.file.as_ref().filter(|_| !value.is_empty()).map(PathBuf::from));
        }
        let read = |path: &Path| {
            let file = FILES.iter().find(|(name, _)| path.ends_with(name));
            Ok(file.map(|(_, text)| (*text).to_owned()))
        };
        let source = Source {
            directory: Path::new("/"),
            overrides: &overrides,
            name: Some(app),
            variables,
            read: &read,
        };
        stead_compose::load(embedded(&self.file_name("yaml")), &source).map_err(|problem| {
            Failure::new(codes::INVALID, format!("{}: {problem}", self.name))
                .next("check --host and --set; nothing was changed")
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_runner_of_n8n_follows_a_pinned_version() {
        let template = Template::find("n8n").unwrap();
        let runner = &template.settings["RUNNER_IMAGE"];
        let with = |image: &str| runner.default_for(&Variables::from([("IMAGE".into(), image.into())]));
        assert_eq!(with(&template.settings["IMAGE"].default), runner.default);
        assert_eq!(with("n8nio/n8n:2.8.4@sha256:00"), "n8nio/runners:2.8.4");
        assert_eq!(with("nas.lan:5000/n8n"), runner.default);
    }
}
