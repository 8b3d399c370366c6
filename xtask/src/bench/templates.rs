//! `cargo xtask bench templates`: reports how many templates of a catalogue a node accepts, and runs three of them.

use super::page::{Row, Section};
use crate::args::Args;
use crate::server::{Build, binary};
use crate::suite::{clients, tools};
use crate::{Outcome, paths, process};
use serde_json::Value;
use std::path::PathBuf;
use std::process::{Command, Stdio};

const MIN_ACCEPTED: usize = 330;
const RUN: usize = 3;
const ABOUT: &str = "`cargo xtask bench templates CATALOGUE`, with Coolify's `service-templates.json`. One node adds the \
    unchanged file as a repository, and does a dry run of each install, with a placeholder for each required setting. \
    **Only three templates are run; the others have only that dry run, which pulls no image.** The three use Debian's \
    WordPress and MariaDB, and conda-forge's Gitea and Meilisearch, in images with our own entry scripts. Each must accept \
    its generated password, answer at its host name, and keep its data when the app is removed and installed again.";

/// Downloads the catalogue if it is a URL, because the script has no network.
fn local_copy(catalogue: &str) -> Outcome<PathBuf> {
    if !catalogue.contains("://") {
        return Ok(std::path::absolute(catalogue)?);
    }

    let path = super::made(&paths::target(), "tmp")?.join("templates.json");
    let mut curl = Command::new("curl");
    process::output(curl.args(["-fsSL", "--url", catalogue, "--output"]).arg(&path))?;
    Ok(path)
}

/// `cargo xtask bench templates CATALOGUE [--smoke]`
pub fn run(mut args: Args) -> Outcome {
    let smoke = args.flag("--smoke");
    let catalogue = args.positional().ok_or("give the path or URL of a catalogue")?;
    args.done()?;

    tools::install_all()?;
    tools::programs(&["curl", "gitea", "meilisearch"])?;
    tools::programs(&tools::WORDPRESS.map(|(program, _)| program))?;

    let mut command = Command::new(clients::python()?);
    command
        .arg("-B")
        .arg(paths::root().join("xtask/src/bench/templates.py"))
        .arg(local_copy(&catalogue)?)
        .env("STEAD_BIN", binary(if smoke { Build::Test } else { Build::Release })?)
        .env("PATH", tools::search_path())
        .stderr(Stdio::inherit());
    let printed = process::output(&mut command)?;
    let results: Value = serde_json::from_str(printed.lines().last().unwrap_or_default())?;

    let count = |name: &str| results[name].as_array().map(Vec::len).ok_or("a figure is missing");
    let refused = results["refused"].as_object().ok_or("the refusals are missing")?;
    for (name, reason) in refused {
        println!("  refused {name}: {}", reason.as_str().unwrap_or_default());
    }

    let accepted = count("accepted")?;
    let explained = refused.values().filter(|reason| **reason != "").count();
    let rows = [
        (format!("Templates accepted, of {}", accepted + refused.len()), accepted, Some(MIN_ACCEPTED)),
        ("Of those, with a required setting".into(), count("with_settings")?, None),
        ("Of those, with privileges".into(), count("with_privileges")?, None),
        ("Refusals that name their reason".into(), explained, Some(refused.len())),
        ("Templates run with their real programs".into(), count("run")?, Some(RUN)),
    ];

    let mut section = Section::new("App templates", ABOUT);
    for (what, figure, least) in rows {
        section.row(&Row {
            what,
            bar: least.map(|least| format!("≥ {least}")).unwrap_or_default(),
            figure: format!("**{figure}**"),
            met: least.map(|least| figure >= least),
        });
    }
    if smoke { section.verdict() } else { section.write() }
}
