//! `stead user offboard`, and the hint that other commands give about it.

use super::InTenant;
use crate::offboarding::{Report, Request, State};
use std::time::Duration;
use stead_cli::client::{Client, Url};
use stead_cli::confirm::{Description, argument};
use stead_cli::{Global, output};
use stead_module::{Failure, failure};

/// The list needs a search of the log, and a hint is not worth a long wait.
const HINT_TIMEOUT: Duration = Duration::from_secs(5);

fn route(users: &Url, name: &str) -> Url {
    users.clone().segment(name).segment("offboarding")
}

pub async fn run(
    global: &Global,
    client: &Client,
    users: &Url,
    name: &str,
    request: &Request,
) -> Result<u8, Failure> {
    let report: Report = client.post(route(users, name), request).await?;
    let has_failed = report.items.iter().any(|item| item.state == State::Failed);
    output::report(global, report, print);
    if has_failed {
        output::notice("Some items failed. Correct the causes, and run the command again.");
    } else if request.dry_run {
        output::notice("This was a dry run: nothing was changed.");
    }
    Ok(if has_failed { failure::FAILED } else { failure::OK })
}

fn label(state: State) -> &'static str {
    match state {
        State::Pending => "will end",
        State::Ended => "ended",
        State::Kept => "kept",
        State::Failed => "FAILED",
        State::Review => "review",
    }
}

fn print(report: Report) {
    let rows = report
        .items
        .into_iter()
        .map(|item| vec![label(item.state).into(), item.id(), item.error.unwrap_or(item.description)]);
    output::table(&["State", "Item", "Details"], "Nothing remains.", rows);
}

/// The list that a person confirms.
pub fn describe<'a>(global: &'a Global, arguments: &'a clap::ArgMatches) -> Description<'a> {
    Box::pin(async move {
        let (name, tenant) = (argument(arguments, "name"), argument(arguments, "tenant"));
        let tenant = InTenant { tenant: Some(tenant).filter(|tenant| !tenant.is_empty()) };
        let (client, users) = tenant.connect(global, "/api/v1/users").await?;
        let keep = Vec::from_iter(arguments.get_many::<String>("keep").into_iter().flatten().cloned());
        let report: Report = client.post(route(&users, &name), &Request { keep, dry_run: true }).await?;
        let mut text =
            format!("This offboards user {name}. Only the account can be enabled again; no data is deleted.");
        for item in &report.items {
            text += &format!("\n  {:8}  {}: {}", label(item.state), item.id(), item.description);
        }
        Ok(report.items.iter().any(|item| item.state == State::Pending).then_some(text))
    })
}

/// Points to offboarding if a user who has lost its access has left something in effect.
pub async fn hint(client: &Client, users: &Url, name: &str, tenant: &InTenant) {
    let listed = tokio::time::timeout(HINT_TIMEOUT, client.get::<Report>(route(users, name))).await;
    let summary = match listed {
        Ok(Ok(report)) => match report.items.iter().filter(|item| item.state == State::Pending).count() {
            0 => return,
            count => format!("Offboarding would end {} of {name}.", output::count(count as u64, "item")),
        },
        _ => format!("Keys, exports and webhooks that {name} set up may still work."),
    };
    let option = tenant.tenant.as_ref().map(|tenant| format!(" --tenant {tenant}")).unwrap_or_default();
    output::notice(format_args!("{summary} See `stead user offboard {name}{option} --dry-run`."));
}
