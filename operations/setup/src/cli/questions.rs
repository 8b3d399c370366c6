//! Asks for each step on a terminal. The node validates every answer before the next question.

use super::args::{DEFAULT_REGION, directory, receiver};
use crate::apply::SetupResult;
use crate::request::{SetupBackup, SetupRequest, TlsChoice};
use crate::status::SetupStatus;
use clap::ValueEnum;
use serde_json::json;
use std::io::Write;
use std::path::{Path, PathBuf};
use stead_cli::client::{Client, Url};
use stead_cli::{Secret, confirm, output};
use stead_module::{Failure, codes};

type Question<'a> = &'a mut dyn FnMut(&SetupStatus, &mut SetupRequest) -> Result<(), Failure>;

pub(super) async fn ask_all(
    client: &Client,
    status: &SetupStatus,
    kit: &mut Option<PathBuf>,
) -> Result<SetupRequest, Failure> {
    output::notice("\nPress Enter to accept the value in brackets. Nothing changes until you confirm.\n");
    let mut request = SetupRequest::default();
    let questions: [Question; 6] = [
        &mut administrator,
        &mut name,
        &mut tls,
        &mut services,
        &mut |status, request| backup(status, request, kit),
        &mut alerts,
    ];
    for question in questions {
        request = loop {
            let mut answered = request.clone();
            let checked = match question(status, &mut answered) {
                Ok(()) => dry_run(client, &answered).await,
                Err(failure) => Err(failure),
            };
            match checked {
                Ok(_) => break answered,
                Err(failure) if is_bad_answer(&failure) => output::notice(failure),
                Err(failure) => return Err(failure),
            }
        };
    }
    Ok(request)
}

fn is_bad_answer(failure: &Failure) -> bool {
    let invalid = [codes::INVALID, codes::CONFIG, codes::CONFLICT];
    failure.exit == stead_module::failure::USAGE || invalid.into_iter().any(|code| failure.is(code))
}

async fn dry_run(client: &Client, request: &SetupRequest) -> Result<SetupResult, Failure> {
    let request = SetupRequest { dry_run: true, ..request.clone() };
    client.post(Url::new(crate::PATH), &request).await
}

pub(super) async fn confirm(
    client: &Client,
    status: &SetupStatus,
    request: &SetupRequest,
) -> Result<(), Failure> {
    let mut changes = dry_run(client, request).await?.changes;
    let is_off = |tls| tls == TlsChoice::Off;
    let switches_tls = request.tls.is_some_and(|tls| is_off(tls) != is_off(status.tls));
    if status.restart_required || switches_tls || request.all_networks {
        changes.push("Restart this node".into());
    }
    match changes.is_empty() {
        true => Ok(()),
        false => confirm::confirm(&format!("\nStead will:\n  {}", changes.join("\n  "))),
    }
}

/// Unlike `confirm::ask`, this keeps the case of the answer, and fails at the end of the input.
fn ask(question: &str, default: &str) -> Result<String, Failure> {
    let (mut answer, mut terminal) = (String::new(), std::io::stderr());
    let asked = match default {
        "" => write!(terminal, "{question}: "),
        _ => write!(terminal, "{question} [{default}]: "),
    };
    let read = asked.and_then(|()| std::io::stdin().read_line(&mut answer));
    match (read.map_err(|error| Failure::io("cannot read the answer", &error))?, answer.trim()) {
        (0, _) => Err(confirm::cancelled()),
        (_, "") => Ok(default.to_owned()),
        (_, answer) => Ok(answer.to_owned()),
    }
}

/// Returns one of `choices`, the first of which is the default.
fn choose<'a>(question: &str, choices: &[&'a str]) -> Result<&'a str, Failure> {
    let question = format!("{question} ({})", choices.join(", "));
    loop {
        let answer = ask(&question, choices[0])?.to_lowercase();
        if let Some(choice) = choices.iter().find(|choice| choice.starts_with(&answer)) {
            return Ok(choice);
        }
    }
}

fn administrator(status: &SetupStatus, request: &mut SetupRequest) -> Result<(), Failure> {
    let current = status.administrators.first().map_or("", String::as_str);
    request.administrator = Some(ask("Administrator's user name", current)?);
    Ok(())
}

fn name(status: &SetupStatus, request: &mut SetupRequest) -> Result<(), Failure> {
    let name = ask("Cluster name", status.name.as_deref().unwrap_or("stead.local"))?;
    request.name = Some(name.to_lowercase());
    Ok(())
}

fn tls(status: &SetupStatus, request: &mut SetupRequest) -> Result<(), Failure> {
    output::notice(
        "Signing in from another machine requires TLS. `auto` uses the cluster's own certificates.",
    );
    output::notice("`acme` uses Let's Encrypt, accepts its terms, and needs a public name and port 80.");
    let choices = match status.tls {
        TlsChoice::Acme => ["acme", "auto", "off"],
        TlsChoice::Off if status.complete => ["off", "auto", "acme"],
        _ => ["auto", "acme", "off"],
    };
    request.tls = TlsChoice::from_str(choose("TLS", &choices)?, true).ok();
    if status.loopback_only && !status.listen_fixed {
        let has_tls = request.tls != Some(TlsChoice::Off);
        let choices = if has_tls && !status.complete { ["yes", "no"] } else { ["no", "yes"] };
        request.all_networks = choose("Let other machines connect?", &choices)? == "yes";
    }
    Ok(())
}

fn services(status: &SetupStatus, request: &mut SetupRequest) -> Result<(), Failure> {
    for service in status.services.iter().filter(|service| !service.enabled) {
        output::notice(format_args!("{}: {}", service.title, service.description));
        service.problem.iter().for_each(output::notice);
        if choose(&format!("Turn on {}?", service.title.to_lowercase()), &["no", "yes"])? == "yes" {
            request.services.push(service.name.clone());
        }
    }
    Ok(())
}

fn backup(
    status: &SetupStatus,
    request: &mut SetupRequest,
    kit: &mut Option<PathBuf>,
) -> Result<(), Failure> {
    if !status.backups.is_empty() {
        return Ok(());
    }
    let location = match choose("Back up to", &["skip", "directory", "s3", "webdav"])? {
        "directory" => directory(Path::new(&ask("Directory, best on another disk", "")?))?,
        "s3" => json!({
            "type": "s3",
            "url": ask("URL of the bucket", "")?,
            "region": ask("Region", DEFAULT_REGION)?,
            "key_id": ask("Access key", "")?,
            "secret": Secret::from_stdin("secret key")?.0,
        }),
        "webdav" => json!({
            "type": "webdav",
            "url": ask("URL of the collection", "")?,
            "user": ask("User name", "")?,
            "password": Secret::from_stdin("password")?.0,
        }),
        _ => return Ok(()),
    };
    let every_secs = stead_units::parse_seconds(&ask("Back up every", "1d")?).map_err(Failure::usage)?;
    let file = PathBuf::from(ask("File for the recovery kit", "stead-recovery-kit.txt")?);
    super::check_kit_file(&file)?;
    *kit = Some(file);
    request.backup = Some(SetupBackup { location, every_secs: Some(every_secs) });
    Ok(())
}

fn alerts(status: &SetupStatus, request: &mut SetupRequest) -> Result<(), Failure> {
    if !status.alerts.is_empty() {
        return Ok(());
    }
    request.alerts = match choose("Send alerts by", &["skip", "ntfy", "webhook", "email"])? {
        "skip" => None,
        "email" => {
            let url = Secret::from_stdin("mail server, as smtp://USER:PASSWORD@HOST")?.0;
            Some(receiver("smtp", &url, Some(&ask("Email address", "")?)))
        }
        kind => Some(receiver(kind, &ask("URL", "")?, None)),
    };
    Ok(())
}
