//! `stead setup` and `stead restart`.

mod args;
mod questions;
mod report;

use crate::apply::SetupResult;
use crate::request::{SetupRequest, target_path};
use crate::restart::{self, RestartStatus};
use crate::status::SetupStatus;
use args::{Command, SetupArgs};
use http::Method;
use serde::Serialize;
use serde_json::{Value, json};
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::time::Duration;
use stead_cli::client::{Client, Needs, Url, find, given_directory};
use stead_cli::{Global, confirm, output, progress};
use stead_module::codes;
use stead_module::failure::{self, Failure};

const RESTART_POLL: Duration = Duration::from_millis(200);
const RESTART_TIMEOUT: Duration = Duration::from_secs(300);

#[derive(Serialize)]
struct Outcome {
    #[serde(flatten)]
    result: SetupResult,
    /// The text of the kit, unless it was written to a file.
    recovery_kit: Option<String>,
    restarted: bool,
    /// The members that still run with the previous TLS mode or listen address.
    restart_next: Vec<String>,
}

pub(crate) async fn run(global: &Global, command: Command) -> Result<u8, Failure> {
    let client = find(global, Needs::Node).await?;
    match command {
        Command::Setup(args) => setup(global, client, *args).await?,
        Command::Restart => {
            let (state, text) = match restart(global, &client).await? {
                true => ("running", "The node has restarted."),
                false => ("restarting", "The node is restarting."),
            };
            output::report(global, json!({ "state": state }), |_| output::line(text));
        }
    }
    Ok(failure::OK)
}

async fn setup(global: &Global, client: Client, mut args: SetupArgs) -> Result<(), Failure> {
    let mut request = args.request()?;
    if request == SetupRequest::default() {
        let status: SetupStatus = client.get(Url::new(crate::PATH)).await?;
        if args.status || global.json || !confirm::is_interactive() {
            output::report(global, status, |status| report::status(&status));
            return Ok(());
        }
        report::status(&status);
        request = questions::ask_all(&client, &status, &mut args.kit).await?;
        if !args.dry_run {
            questions::confirm(&client, &status, &request).await?;
        }
    }
    request.dry_run = args.dry_run;
    let kit_file = args.kit.as_deref().filter(|_| request.backup.is_some());
    kit_file.map_or(Ok(()), check_kit_file)?;
    let mut outcome = Outcome {
        result: client.post(Url::new(crate::PATH), &request).await?,
        recovery_kit: None,
        restarted: false,
        restart_next: Vec::new(),
    };
    if request.backup.is_some() && !args.dry_run {
        outcome.recovery_kit = save_kit(global, &client, kit_file).await?;
    }
    let status = &mut outcome.result.status;
    if status.restart_required && !args.dry_run {
        outcome.restart_next = status.other_nodes.clone();
        if status.can_restart && !args.no_restart {
            restart(global, &client).await?;
            (outcome.restarted, status.restart_required) = (true, false);
        }
    }
    output::report(global, outcome, |outcome| report::outcome(&outcome, args.dry_run, kit_file));
    Ok(())
}

fn check_kit_file(file: &Path) -> Result<(), Failure> {
    let parent = file.parent().filter(|parent| !parent.as_os_str().is_empty());
    let access = rustix::fs::access(parent.unwrap_or(Path::new(".")), rustix::fs::Access::WRITE_OK);
    access.map_err(|error| Failure::io(format_args!("cannot write {}", file.display()), &error.into()))?;
    match file.symlink_metadata() {
        Ok(_) => Err(Failure::usage(format!("{} already exists", file.display()))
            .next("choose another file, because it may hold the key of another backup")),
        Err(_) => Ok(()),
    }
}

/// Returns the kit if there is no file for it.
async fn save_kit(global: &Global, client: &Client, file: Option<&Path>) -> Result<Option<String>, Failure> {
    let target = target_path(given_directory(global).is_ok());
    let url = Url::new(&format!("/api/v1/{target}/kit"));
    let response: Value = client.post(url, &json!({ "print": true })).await?;
    let kit = response["kit"].as_str().unwrap_or_default();
    let Some(path) = file else {
        return Ok(Some(kit.to_owned()));
    };
    let write = || {
        let mut file = std::fs::File::options().write(true).create_new(true).mode(0o600).open(path)?;
        file.write_all(kit.as_bytes())?;
        file.sync_all()?;
        stead_runtime::durable::sync_parent(path)
    };
    write().map_err(|error| {
        Failure::io(format_args!("cannot write {}", path.display()), &error)
            .next("the other steps are saved; repeat the command with another file")
    })?;
    Ok(None)
}

/// Returns whether it waited for the restart. It does not for a remote node, whose URL changes with its TLS mode.
async fn restart(global: &Global, client: &Client) -> Result<bool, Failure> {
    let before: RestartStatus = client.get(Url::new(restart::PATH)).await?;
    client.call(Method::POST, Url::new(restart::PATH)).await?;
    if given_directory(global).is_err() {
        return Ok(false);
    }
    let is_back = async || {
        let client = find(global, Needs::Node).await.ok()?;
        let now: RestartStatus = client.get(Url::new(restart::PATH)).await.ok()?;
        (now.supported && now.started != before.started).then_some(())
    };
    let spinner = progress::spinner("Restarting the node", global.json);
    let wait = async {
        while is_back().await.is_none() {
            tokio::time::sleep(RESTART_POLL).await;
        }
    };
    let waited = tokio::time::timeout(RESTART_TIMEOUT, wait).await;
    spinner.finish_and_clear();
    waited.map(|()| true).map_err(|_| {
        Failure::new(codes::NOT_RUNNING, "the node has not restarted within five minutes")
            .next("check its log, and start it again if it has stopped")
    })
}
