//! A template from an app repository. It is installed like a built-in one.
//!
//! The app's record holds a copy of the template, so the app does not depend on its repository.

use super::cluster::has_app;
use super::secrets::{Record, Secrets};
use super::template::{Template, Variables};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use stead_cli::client::{Client, Url};
use stead_compose::template::{Entry, Inputs, Loaded, Template as Parsed};
use stead_module::{Failure, codes};
use stead_runtime::{Clock, Rng};
use stead_scheduler::NOT_FOUND;
use stead_scheduler::cli::Remote;
use stead_scheduler::repositories::Listing;

const MAX_APP_NAME_BYTES: usize = 40;

/// The part of an app's record that only a repository's template has.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Fetched {
    pub entry: Entry,
    /// The privileges that an administrator has accepted.
    pub privileges: BTreeSet<String>,
}

/// An entry that has passed its checks.
pub struct Checked {
    pub entry: Entry,
    pub parsed: Parsed,
}

/// The response of the route that describes a repository's template, as far as an install needs it.
#[derive(Deserialize)]
struct Found {
    name: String,
    entry: Entry,
}

/// The `NAME` of `REPOSITORY/NAME`.
fn short_name(template: &str) -> &str {
    template.split_once('/').map_or(template, |(_, name)| name)
}

/// Whether the text has the form `NAME` or `REPOSITORY/NAME`.
pub fn is_template_name(text: &str) -> bool {
    let is_word = |part: &str| {
        part.starts_with(|c: char| c.is_ascii_alphanumeric())
            && part.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c))
    };
    text.splitn(2, '/').all(is_word)
}

pub fn default_app_name(template: &str) -> String {
    let name = String::from_iter(short_name(template).chars().take(MAX_APP_NAME_BYTES));
    name.replace('.', "-").trim_end_matches(['-', '_']).to_owned()
}

pub fn url(template: &str) -> Url {
    Url::new("/api/v1/app-templates").key(template)
}

fn check(name: String, entry: Entry) -> Result<Template, Failure> {
    match Parsed::parse(&entry) {
        Ok(parsed) => Ok(Template::from_repository(name, Checked { entry, parsed })),
        Err(problem) => Err(Failure::new(codes::INVALID, format!("{name} cannot be installed: {problem}"))
            .next("choose another template; nothing was changed")),
    }
}

async fn look_up(client: &Client, name: &str) -> Result<Template, Failure> {
    let found: Found = client.get(url(name)).await?;
    check(found.name, found.entry)
}

/// The template that `name` means for an app. The app's own template comes first, then a built-in one, and then
/// those of the repositories.
pub async fn select(
    remote: &Remote<'_>,
    app: &str,
    name: &str,
    keep_template: bool,
) -> Result<Template, Failure> {
    let client = &remote.client;
    let record = match has_app(remote, app).await? {
        true => Secrets::read(client, app).await?.record,
        false => None,
    };

    let own =
        record.as_ref().filter(|record| record.template == name || short_name(&record.template) == name);
    let Some((record, installed)) = own.and_then(|record| Some((record, record.fetched.as_ref()?))) else {
        if keep_template {
            return Err(Failure::usage(format!(
                "the app was not installed from a repository's template {name}"
            ))
            .next("check --name, or omit --keep-template"));
        }
        return match Template::find(name) {
            Err(_) if is_template_name(name) => look_up(client, name).await,
            built_in => built_in,
        };
    };

    let mut warning = None;
    if !keep_template {
        match look_up(client, &record.template).await {
            Err(failure) if failure.is(NOT_FOUND) || failure.is(codes::INVALID) => {
                warning = Some(format!("the app keeps its installed template, because {}", failure.message));
            }
            current => return current,
        }
    }

    let mut template = check(record.template.clone(), installed.entry.clone())?;
    template.warning = warning;
    Ok(template)
}

/// The listing of a template with its settings, images, generated secrets and entry. It also describes a refused one.
pub fn describe(name: &str, entry: Entry) -> Value {
    let parsed = Parsed::parse(&entry);
    let repository = name.split('/').next().unwrap_or_default().to_owned();
    let mut details = json!(Listing { name: name.to_owned(), repository, ..Listing::new(&entry, &parsed) });
    details["documentation"] = json!(entry.documentation);
    details["amd64_only"] = json!(entry.is_amd64_only);
    details["default_app_name"] = json!(default_app_name(name));
    details["entry"] = json!(entry);

    if let Ok(parsed) = parsed {
        let checked = Checked { entry, parsed };
        details["images"] = json!(checked.images());
        details["secrets"] = json!(Vec::from_iter(checked.parsed.generated.keys()));

        let template = Template::from_repository(name.to_owned(), checked);
        details["settings"] = json!(template.settings);
        details["sign_in"] = json!(template.sign_in);
    }
    details
}

impl Checked {
    fn generate(&self, values: &mut Variables) {
        let rng = Rng::system();
        let now_secs = (Clock::system().now_micros() / 1_000_000).unsigned_abs();
        self.parsed.generate(values, &mut || rng.bytes::<1>()[0], now_secs);
    }

    /// The generated values of an app: those in its secrets, and new ones for the rest. It stores nothing.
    pub async fn values(&self, secrets: &Secrets<'_>) -> Result<Variables, Failure> {
        let mut values = Variables::new();
        for key in self.parsed.generated.keys() {
            if let Some(value) = secrets.value(key).await? {
                values.insert(key.clone(), value);
            }
        }

        self.generate(&mut values);
        Ok(values)
    }

    pub fn load(
        &self,
        app: &str,
        record: &Record,
        url: &str,
        default_host: &str,
        generated: &Variables,
    ) -> Result<Loaded, Failure> {
        // This setting is Stead's, even if the template has a variable of the same name.
        let mut settings = record.settings.clone();
        settings.remove("SIGN_IN");

        let inputs = Inputs { app, host: &record.host, default_host, url, settings: &settings, generated };
        self.parsed.load(&inputs).map_err(|problem| {
            Failure::new(codes::INVALID, format!("{}: {problem}", record.template))
                .next("check --host and --set; nothing was changed")
        })
    }

    /// The images with the default settings. There are none if the example values do not fit the template.
    fn images(&self) -> BTreeSet<String> {
        let required = self.parsed.settings.iter().filter(|(_, setting)| setting.is_required);
        let settings = required.map(|(key, _)| (key.clone(), "1".to_owned())).collect();
        let record = Record { host: "app.home.arpa".into(), settings, ..Record::default() };
        let mut generated = Variables::new();
        self.generate(&mut generated);

        let loaded = self.load("app", &record, "https://app.home.arpa", &record.host, &generated);
        let services =
            loaded.into_iter().flat_map(|loaded| loaded.application.deployment.services.into_values());
        services.map(|one| one.task.image).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_template_has_a_valid_default_app_name() {
        assert_eq!(default_app_name("more/draw.io"), "draw-io");
        assert_eq!(default_app_name(&format!("more/{}-b", "a".repeat(39))), "a".repeat(39));
    }

    #[test]
    fn paths_are_not_template_names() {
        assert!(is_template_name("ghost") && is_template_name("more/draw.io"));
        for path in ["", ".", "./ghost", "/srv/ghost", "ghost/", "a/b/c", "../ghost"] {
            assert!(!is_template_name(path), "{path}");
        }
    }
}
