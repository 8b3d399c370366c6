//! Translates templates in the format of Coolify's service catalogue into apps.
//!
//! A template is a Compose file with magic variables and a few extra keys. It is untrusted: it can read nothing of the
//! node or the cluster, and the privileges that it needs are reported. The caller supplies randomness, and stores the
//! generated values.

mod addresses;
mod catalogue;
mod generator;
mod services;
mod storage;
#[cfg(test)]
mod tests;
mod url_variables;
mod variables;

pub use catalogue::{Entry, MAX_CATALOGUE_BYTES, MAX_TEMPLATES, parse_catalogue};
pub use generator::Generator;
pub use variables::Setting;

use crate::document::{Document, Result};
use crate::{Application, Source};
use addresses::Addresses;
use serde_json::Value;
use std::collections::BTreeMap;
use std::path::Path;
use variables::Usage;

/// The imaginary directory of a template.
const DIRECTORY: &str = "/template";
const MAX_MESSAGE_CHARS: usize = 400;

type Variables = BTreeMap<String, String>;

/// A template that Stead can run.
#[derive(Clone, Debug)]
pub struct Template {
    /// The variables that the user can set.
    pub settings: BTreeMap<String, Setting>,
    /// The variables whose values are generated.
    pub generated: BTreeMap<String, Generator>,
    /// See [`Loaded::privileges`]. These apply to the default settings.
    pub privileges: Vec<String>,
    file: Value,
    contents: storage::Contents,
    usage: Usage,
    addresses: Addresses,
    is_amd64_only: bool,
    has_guessed: bool,
}

/// The choices and the stored values of an installation.
pub struct Inputs<'a> {
    /// The app's name.
    pub app: &'a str,
    /// Its main host name.
    pub host: &'a str,
    /// The host name that it would have by default, which is directly below the cluster's domain.
    pub default_host: &'a str,
    /// The URL of `host`, without a final slash.
    pub url: &'a str,
    /// The settings that the user has chosen. Unknown ones are ignored.
    pub settings: &'a BTreeMap<String, String>,
    /// The result of [`Template::generate`].
    pub generated: &'a BTreeMap<String, String>,
}

/// A translated template.
#[derive(Debug)]
pub struct Loaded {
    /// The app, which is held until it is released, unless its privileges say otherwise.
    pub application: Application,
    /// Its web addresses, with the main one first.
    pub urls: Vec<String>,
    /// Every setting that gives a service access to its node.
    pub privileges: Vec<String>,
}

/// Makes an untrusted text one line of at most `limit` characters, plus an ellipsis.
fn plain(text: &str, limit: usize) -> String {
    let is_invisible =
        |c| matches!(c, '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    let mut characters = text.trim().chars().map(|c| if c.is_control() || is_invisible(c) { ' ' } else { c });
    let mut line = String::from_iter(characters.by_ref().take(limit));
    line.extend(characters.next().map(|_| '\u{2026}'));
    line
}

fn message(text: String) -> String {
    plain(&text, MAX_MESSAGE_CHARS)
}

impl Template {
    /// Parses an entry, and tries it with placeholders. The error is the reason for refusing it.
    pub fn parse(entry: &Entry) -> Result<Self> {
        let mut template = Self::analyze(entry).map_err(message)?;

        let mut generated = Variables::new();
        template.generate(&mut generated, &mut || 0, 0);
        let required = template.settings.iter().filter(|(_, setting)| setting.is_required);
        let settings = required.map(|(name, _)| (name.clone(), "1".to_owned())).collect();

        template.privileges = template.load(&Inputs::placeholder(&settings, &generated))?.privileges;
        Ok(template)
    }

    fn analyze(entry: &Entry) -> Result<Self> {
        if let Some(problem) = &entry.problem {
            return Err(problem.clone());
        }
        let (text, has_guessed) = match entry.lacks_url_variables {
            true => url_variables::restore(&entry.compose),
            false => (entry.compose.clone(), false),
        };

        let mut file = Document::parse_verbatim(&text)?.value;
        services::prepare(&mut file)?;
        let contents = storage::take_contents(&mut file)?;
        let usage = Usage::of(&mut file)?;
        let addresses = Addresses::of(entry, &text, &file, &usage.names)?;
        services::remove_declarations(&mut file);

        let mut template = Self {
            settings: BTreeMap::new(),
            generated: usage.generated(),
            privileges: Vec::new(),
            file,
            contents,
            usage,
            addresses,
            is_amd64_only: entry.is_amd64_only,
            has_guessed,
        };
        let none = Variables::new();
        template.settings = template.usage.settings(&template.provided(&Inputs::placeholder(&none, &none)));
        Ok(template)
    }

    /// Adds the generated values that are missing. An app's data depends on them, so they must be stored.
    pub fn generate(
        &self,
        values: &mut BTreeMap<String, String>,
        random: &mut dyn FnMut() -> u8,
        now_secs: u64,
    ) {
        // Tokens come last, because they need the signing key.
        let mut generators = Vec::from_iter(&self.generated);
        generators.sort_by_key(|(_, generator)| generator.is_token());

        for (name, generator) in generators {
            if !values.contains_key(name) {
                let key = values.get(generator::SIGNING_KEY).map_or("", String::as_str);
                let value = generator.generate(random, key, now_secs);
                values.insert(name.clone(), value);
            }
        }
    }

    /// The variables that describe the installation.
    fn provided(&self, inputs: &Inputs<'_>) -> Variables {
        let mut variables = self.addresses.variables(&self.usage.names, inputs);
        for (service, _) in services::all(&self.file) {
            variables.insert(format!("SERVICE_NAME_{}", services::identifier(service)), service.clone());
        }

        let general = [
            ("COMPOSE_PROJECT_NAME", inputs.app),
            ("COOLIFY_RESOURCE_UUID", inputs.app),
            ("COOLIFY_FQDN", inputs.host),
            ("COOLIFY_URL", inputs.url),
        ];
        let used = general.into_iter().filter(|(name, _)| self.usage.names.contains(*name));
        variables.extend(used.map(|(name, value)| (name.to_owned(), value.to_owned())));
        variables
    }

    /// The values that do not come from the template.
    fn fixed(&self, inputs: &Inputs<'_>) -> Result<Variables> {
        let mut fixed = self.provided(inputs);
        for name in self.generated.keys() {
            let value = inputs.generated.get(name).ok_or_else(|| format!("{name} has not been generated"))?;
            fixed.insert(name.clone(), value.clone());
        }

        let mut missing = Vec::new();
        for (name, setting) in &self.settings {
            match inputs.settings.get(name).filter(|value| !value.is_empty()) {
                Some(value) => _ = fixed.insert(name.clone(), value.clone()),
                None => missing.extend(setting.is_required.then_some(name.as_str())),
            }
        }
        match missing.is_empty() {
            true => Ok(fixed),
            false => Err(format!("these settings are required: {}; add --set KEY=VALUE", missing.join(", "))),
        }
    }

    /// Translates it into an app.
    pub fn load(&self, inputs: &Inputs<'_>) -> Result<Loaded> {
        self.translate(inputs).map_err(message)
    }

    fn translate(&self, inputs: &Inputs<'_>) -> Result<Loaded> {
        let values = self.usage.values(&self.fixed(inputs)?)?;
        let mut file = self.file.clone();
        values.apply(&mut file)?;
        storage::declare_volumes(&mut file, inputs.app)?;

        let read = |path: &Path| match path == Path::new(DIRECTORY).join(".env") {
            true => Ok(None),
            false => Err("a template cannot read files".to_owned()),
        };
        let source = Source {
            directory: Path::new(DIRECTORY),
            overrides: &[],
            name: Some(inputs.app),
            variables: values.shared.clone(),
            read: &read,
        };
        let mut application =
            crate::project::load_document(Document::from_value(file), &source, &mut |_| Ok(()))?;

        let deployment = &mut application.deployment;
        let mut warnings = storage::replace_paths(deployment, &self.contents, inputs)?;
        services::check_isolation(deployment)?;
        services::complete(deployment, &values.shared);
        let urls = self.addresses.route(deployment, inputs)?;
        warnings.extend(services::close_needless_ports(deployment));
        warnings.extend(self.has_guessed.then(|| url_variables::GUESSED.to_owned()));

        for one in deployment.services.values_mut().filter(|_| self.is_amd64_only) {
            one.service.needs.architectures = ["amd64".to_owned()].into();
        }
        // The format does not say whether the first visitor becomes the administrator. A hold cannot cover the node's
        // network, so an agent that needs it and has no web address runs without one. Its privileges say so.
        let uses_node_network = deployment.services.values().any(|one| one.task.host_network);
        deployment.hold = !(uses_node_network && urls.is_empty());
        deployment.normalize()?;

        let privileges = services::privileges(deployment);
        application.relative_paths.clear();
        application.warnings = application.warnings.into_iter().chain(warnings).map(message).collect();
        Ok(Loaded { application, urls, privileges })
    }
}

impl<'a> Inputs<'a> {
    fn placeholder(settings: &'a Variables, generated: &'a Variables) -> Self {
        let host = "app.home.arpa";
        Self { app: "app", host, default_host: host, url: "https://app.home.arpa", settings, generated }
    }
}

/// Parses `input` as a catalogue and as a template. No input may panic, or get a privilege that is not reported.
pub fn fuzz(input: &[u8]) {
    let compose = String::from_utf8_lossy(input).into_owned();
    let mut entries = parse_catalogue(input).unwrap_or_default();
    entries.push(Entry { compose, lacks_url_variables: input.len().is_multiple_of(2), ..Entry::default() });

    for template in entries.iter().filter_map(|entry| Template::parse(entry).ok()) {
        let mut generated = Variables::new();
        template.generate(&mut generated, &mut || 7, 0);
        if let Ok(loaded) = template.load(&Inputs::placeholder(&Variables::new(), &generated)) {
            let privilege = loaded.application.deployment.privilege("app");
            assert_eq!(privilege.is_none(), loaded.privileges.is_empty(), "{privilege:?}");
        }
    }
}
