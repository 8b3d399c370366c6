//! `stead dump` and `stead apply`.

use super::TenantArg;
use crate::apply::{Action, ApplyRequest, ApplyResult};
use crate::document;
use crate::dump::Dump;
use clap::Args;
use std::collections::BTreeMap;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use stead_cli::client::{Client, json_request};
use stead_cli::{Global, confirm, output, progress, read_text};
use stead_module::resources::Value;
use stead_module::{Failure, codes};

#[derive(Args)]
pub struct Apply {
    /// A file like the output of `stead dump`, or - for standard input
    file: PathBuf,
    /// Only validate, and show the changes
    #[arg(long)]
    dry_run: bool,
    /// Move resources that the file omits to the trash, and reset omitted keys
    #[arg(long)]
    prune: bool,
    /// A file of VARIABLE = "value" lines; the environment supplies the others
    #[arg(long, value_name = "FILE")]
    secrets: Option<PathBuf>,
    /// Do not ask, and continue even if an app's data would lose its mount
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    tenant: TenantArg,
}

fn some_of(names: &[String]) -> String {
    let more = names.len().checked_sub(11).map(|more| format!(" and {} more", more + 1)).unwrap_or_default();
    names[..names.len().min(10)].join(", ") + &more
}

pub async fn dump(
    global: &Global,
    client: &Client,
    tenant: &TenantArg,
    secrets: Option<PathBuf>,
) -> Result<(), Failure> {
    let mut dump: Dump =
        client.get(tenant.url("/api/v1/dump").with("secrets", &secrets.is_some().to_string())).await?;
    if let Some(path) = secrets {
        let text =
            toml_edit::DocumentMut::from(toml_edit::Table::from_iter(std::mem::take(&mut dump.secrets)))
                .to_string();
        let file = std::fs::File::options().write(true).create_new(true).mode(0o600).open(&path);
        let written = file.and_then(|mut file| file.write_all(text.as_bytes()).and(file.sync_all()));
        let written = written.and_then(|()| stead_runtime::durable::sync_parent(&path));
        written.map_err(|error| {
            Failure::io(format_args!("cannot create {}", path.display()), &error).next("name a new file")
        })?;
    }
    output::report(global, dump, |dump| {
        output::document(&dump.document);
        if !dump.omitted.is_empty() {
            output::notice(format_args!("note: a file cannot declare {}", some_of(&dump.omitted)));
        }
    });
    Ok(())
}

fn read(path: &Path) -> Result<(String, Value), Failure> {
    let text = read_text(path, document::MAX_BYTES)?;
    let table = document::parse_toml(&text).map_err(|error| Failure {
        message: format!("{}: {}", path.display(), error.body.detail),
        ..error.into()
    })?;
    Ok((text, table.into()))
}

/// The values of the variables that a document names.
fn variables(document: &Value, file: Option<&Path>) -> Result<BTreeMap<String, String>, Failure> {
    let ((_, given), mut values) = (file.map(read).transpose()?.unwrap_or_default(), BTreeMap::new());
    for (path, name) in document::leaves(document, &[]) {
        let Some(name) = name.as_str().filter(|_| path.0.last().is_some_and(|key| key == "env")) else {
            continue;
        };
        let value = match &given[name] {
            Value::Null => std::env::var(name).ok(),
            Value::String(value) => Some(value.clone()),
            _ => {
                return Err(Failure::new(codes::INVALID, format!("the value of {name} is not text"))
                    .next("put it in quotes"));
            }
        };
        values.extend(value.map(|value| (name.to_owned(), value)));
    }
    Ok(values)
}

fn diff(result: &ApplyResult) -> String {
    let lines = result.changes.iter().flat_map(|change| {
        let verb = match change.action {
            Action::Create => "create",
            Action::Update => "update",
            Action::Delete => "delete",
        };
        [format!("{verb} {}", change.resource)]
            .into_iter()
            .chain(change.diff.iter().map(|line| format!("  {line}")))
    });
    let lines = lines.chain(result.warnings.iter().map(|text| format!("warning: {text}")));
    let lines = lines.chain(result.losses.iter().map(|loss| format!("permanently discards {loss}")));
    Vec::from_iter(lines.map(|line| output::escape_line(&line))).join("\n")
}

pub async fn apply(global: &Global, client: &Client, arguments: Apply) -> Result<(), Failure> {
    let (document, parsed) = read(&arguments.file)?;
    let secrets = variables(&parsed, arguments.secrets.as_deref())?;
    let send = async |action, request: &ApplyRequest| {
        let (bar, url) = (progress::count(action, 0, global.json), arguments.tenant.url("/api/v1/apply"));
        let result = client
            .steps::<ApplyResult>(json_request(http::Method::POST, url, request)?, progress::follow(&bar))
            .await;
        bar.finish_and_clear();
        result
    };
    let request = ApplyRequest {
        document,
        secrets,
        prune: arguments.prune,
        dry_run: true,
        allow_unmounted: false,
        expect: None,
    };
    let mut result = send("validating", &request).await?;
    if !result.changes.is_empty() {
        if confirm::is_interactive() && !arguments.yes && !arguments.dry_run {
            confirm::confirm(&diff(&result))?;
        } else if !global.json {
            output::line(diff(&result));
        }
        if !arguments.dry_run {
            // The consent covers only a change whose warnings were shown.
            let is_confirmed = arguments.yes || confirm::is_interactive();
            let allow_unmounted = is_confirmed && !result.warnings.is_empty();
            let request =
                ApplyRequest { dry_run: false, allow_unmounted, expect: Some(result.digest), ..request };
            result = send("applying", &request).await?;
        }
    }
    output::report(global, result, |result| {
        match (result.changes.len() as u64, result.applied) {
            (0, _) => output::line("no changes"),
            (number, true) => output::line(format_args!("changed {}", output::count(number, "resource"))),
            (number, false) => {
                output::line(format_args!("would change {}", output::count(number, "resource")))
            }
        }
        if !result.kept.is_empty() {
            let reason = if arguments.prune {
                "they have no trash, so only their own commands delete them"
            } else {
                "the file omits them"
            };
            output::notice(format_args!("note: kept {}; {reason}", some_of(&result.kept)));
        }
    });
    Ok(())
}
