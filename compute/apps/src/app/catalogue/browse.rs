//! `stead app catalogue`. The built-in templates need no node.

mod repositories;

use super::fetched::is_template_name;
use super::secrets::generated;
use super::template::{SignInMethod, Template, Variables, fill};
use clap::Args;
use repositories::connect;
use serde_json::json;
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use stead_cli::{Global, output};
use stead_module::codes;
use stead_module::failure::{self, Failure};

/// The options of `stead app catalogue`.
#[derive(Args)]
pub struct Browse {
    /// Show this template's images, secrets, settings and privileges
    name: Option<String>,
    /// List only the templates whose name, purpose or tags have all these words
    #[arg(long, value_name = "WORDS", conflicts_with = "name")]
    search: Option<String>,
    /// Write its Compose files to a new or empty directory, for editing
    #[arg(long, value_name = "DIRECTORY", requires = "name")]
    write: Option<PathBuf>,
}

/// Lists the templates, describes one, or writes one out.
pub async fn browse(global: &Global, Browse { name, search, write }: Browse) -> Result<u8, Failure> {
    let Some(name) = name else {
        list(global, &search.unwrap_or_default()).await?;
        return Ok(failure::OK);
    };

    match (Template::find(&name), write) {
        (Ok(template), Some(directory)) => write_out(global, &template, &directory)?,
        (Ok(template), None) => show(global, &template)?,
        (Err(_), Some(_)) => {
            return Err(Failure::usage(format!(
                "--write needs a built-in template, and {name:?} is not one"
            ))
            .next("a repository's template is in the output of `stead app catalogue NAME --json`"));
        }
        (Err(unknown), None) if !is_template_name(&name) => return Err(unknown),
        (Err(unknown), None) => {
            repositories::show(global, &connect(global).await?.ok_or(unknown)?, &name).await?
        }
    }
    Ok(failure::OK)
}

async fn list(global: &Global, search: &str) -> Result<(), Failure> {
    let search = search.to_lowercase();
    let matches = |text: String| {
        let text = text.to_lowercase();
        search.split_whitespace().all(|word| text.contains(word))
    };

    let mut built_in = Template::all()?;
    built_in.retain(|one| matches(format!("{} {}", one.name, one.summary)));

    // The built-in templates do not depend on a node.
    let mut listings = repositories::list(global).await.unwrap_or_else(|failure| {
        output::notice(format_args!("warning: cannot list the repositories' templates: {}", failure.message));
        Vec::new()
    });
    listings.retain(|one| {
        let category = one.category.as_deref().unwrap_or_default();
        matches(format!("{} {} {category} {}", one.name, one.summary, one.tags.join(" ")))
    });

    if global.json {
        let rows = built_in.iter().map(|one| json!(one)).chain(listings.iter().map(|one| json!(one)));
        output::json(&Vec::from_iter(rows));
        return Ok(());
    }

    let rows = built_in.iter().map(|one| {
        [one.name.as_str(), one.summary.as_str(), sign_in(one), tested(one)].map(str::to_owned).into()
    });
    let none = if listings.is_empty() { "no templates" } else { "" };
    output::table(&["Name", "Purpose", "Sign-in", "Tested"], none, rows);
    if !built_in.is_empty() && !listings.is_empty() {
        output::line("");
    }
    repositories::print_table(&listings);
    Ok(())
}

fn sign_in(template: &Template) -> &'static str {
    match template.sign_in {
        Some(SignInMethod::Oidc) => "OIDC",
        Some(SignInMethod::Forward) => "at the ingress",
        None => "its own",
    }
}

fn tested(template: &Template) -> &'static str {
    if template.run { "run" } else { "only validated" }
}

/// Example values for the variables that `install` takes from the cluster, and the settings' defaults.
fn examples(template: &Template) -> Variables {
    let name = &template.name;
    let defaults = template.settings.iter().map(|(key, setting)| (key.clone(), setting.default.clone()));
    let mut variables = Variables::from_iter(
        defaults.filter(|(key, _)| !["SIGN_IN", "ISSUER_ADDRESS"].contains(&key.as_str())),
    );
    variables.extend([
        ("COMPOSE_PROJECT_NAME".into(), name.clone()),
        ("HOST".into(), format!("{name}.home.arpa")),
        ("URL".into(), format!("https://{name}.home.arpa:7380")),
        ("HTTPS".into(), "true".into()),
        ("PROXY_NETWORK".into(), "10.213.0.0/22".into()),
        ("CLUSTER_CA".into(), String::new()),
    ]);
    if template.sign_in.is_some() {
        variables.insert("OIDC_ISSUER".into(), "https://home.arpa:7302/oidc".into());
        variables.insert("OIDC_CLIENT_ID".into(), format!("app.{name}"));
    }
    variables
}

fn show(global: &Global, template: &Template) -> Result<(), Failure> {
    let (name, variables) = (&template.name, examples(template));
    let first_sign_in = fill(&template.first_sign_in, name, "https://HOST");
    let application = template.load(name, variables, template.sign_in.is_some())?;
    let services = application.deployment.services.values();
    let images = Vec::from_iter(BTreeSet::from_iter(services.map(|one| one.task.image.as_str())));
    let secrets = Vec::from_iter(generated(&application));
    let mut result = json!(template);
    (result["images"], result["secrets"]) = (json!(images), json!(secrets));
    output::report(global, result, |_| {
        output::line(format_args!("{name}: {}\n", template.summary));
        output::line(format_args!("Tested   {}\nSign-in  {}", tested(template), sign_in(template)));
        output::line(format_args!("Images   {}", images.join(", ")));
        if !secrets.is_empty() {
            output::line(format_args!("Secrets  {}", secrets.join(", ")));
        }
        output::line(format_args!("\nstead app install {name} --host HOST\n{first_sign_in}"));
        template.sign_in_note.iter().for_each(|note| output::line(fill(note, name, "https://HOST")));
        output::line("");
        let rows = template
            .settings
            .iter()
            .map(|(key, one)| vec![key.clone(), one.default.clone(), one.help.clone()]);
        output::table(&["Setting", "Default", "Meaning"], "", rows);
    });
    Ok(())
}

fn write_out(global: &Global, template: &Template, directory: &Path) -> Result<(), Failure> {
    let failed = |error| Failure::io(directory.display(), &error);
    fs::create_dir_all(directory).map_err(failed)?;
    if fs::read_dir(directory).map_err(failed)?.next().is_some() {
        return Err(Failure::new(codes::CONFLICT, format!("{} is not empty", directory.display()))
            .next("name a new directory"));
    }
    let variables = examples(template);
    let environment = String::from_iter(variables.iter().map(|(key, value)| format!("{key}={value}\n")));
    let secrets = Vec::from_iter(generated(&template.load(&template.name, variables, false)?));
    let mut files: Vec<(String, &str)> = template.files();
    files.push((".env".into(), &environment));
    for (name, text) in &files {
        fs::write(directory.join(name), text).map_err(failed)?;
    }
    let names = Vec::from_iter(files.iter().map(|(name, _)| name.as_str()));
    output::report(global, json!({ "files": names, "secrets": secrets }), |_| {
        output::line(format_args!("wrote {} to {}", names.join(", "), directory.display()));
        output::line("Set HOST and URL in .env, and install the directory with `stead app install`.");
        if !secrets.is_empty() {
            output::line(format_args!(
                "It needs these secrets, which an install of the template has already created: {}",
                secrets.join(", ")
            ));
        }
    });
    Ok(())
}
