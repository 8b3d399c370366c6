//! `stead app catalogue`, which needs no node.

use super::secrets::generated;
use super::template::{SignInMethod, Template, Variables, fill};
use clap::Args;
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
    /// Show this template's images, secrets and settings
    name: Option<String>,
    /// Write its Compose files to a new or empty directory, for editing
    #[arg(long, value_name = "DIRECTORY", requires = "name")]
    write: Option<PathBuf>,
}

/// Lists the templates, describes one, or writes one out.
pub fn browse(global: &Global, Browse { name, write }: Browse) -> Result<u8, Failure> {
    match (name, write) {
        (Some(name), Some(directory)) => write_out(global, &Template::find(&name)?, &directory)?,
        (Some(name), None) => show(global, &Template::find(&name)?)?,
        (None, _) => output::report(global, Template::all()?, |all| {
            let rows = all.iter().map(|one| {
                [one.name.as_str(), one.summary.as_str(), sign_in(one), tested(one)].map(str::to_owned).into()
            });
            output::table(&["Name", "Purpose", "Sign-in", "Tested"], "no templates", rows);
        }),
    }
    Ok(failure::OK)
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
