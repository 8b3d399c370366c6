//! `stead history` and `stead why` for a `KIND/NAME`.

use crate::history::{ResourceEvent, ResourceHistory};
use stead_cli::client::{Needs, Url, find};
use stead_cli::{Global, output, path};
use stead_module::Failure;

fn url(resource: &str, tenant: Option<&str>) -> Result<Url, Failure> {
    let place = path::object(resource)?;
    Ok(Url::new("/api/v1/resource-history").segment(&place.bucket).key(&place.key).maybe("tenant", tenant))
}

fn time(event: &ResourceEvent) -> String {
    event.at.parse().map(output::moment).unwrap_or_default()
}

fn sentence(event: &ResourceEvent) -> String {
    let protocol = if event.protocol.is_empty() { String::new() } else { format!(" ({})", event.protocol) };
    output::escape_line(&format!("{} {}{protocol}", event.actor, event.sentence))
}

/// Prints the events of a resource. `full` includes routine ones.
pub async fn history(
    global: &Global,
    resource: &str,
    tenant: Option<&str>,
    full: bool,
) -> Result<(), Failure> {
    print_history(global, url(resource, tenant)?.with("full", &full.to_string())).await
}

/// Prints all events of a resource, including those in the log's archive.
pub async fn archived_history(global: &Global, resource: &str, tenant: Option<&str>) -> Result<(), Failure> {
    print_history(global, url(resource, tenant)?.with("full", "true").with("archive", "true")).await
}

async fn print_history(global: &Global, url: Url) -> Result<(), Failure> {
    let history = find(global, Needs::Node).await?.get(url).await?;
    output::report(global, history, |history: ResourceHistory| {
        output::table(
            &["POSITION", "TIME", "EVENT"],
            "",
            history.events.iter().map(|event| vec![event.position.to_string(), time(event), sentence(event)]),
        );
        if let Some(start) = history.local_start.filter(|_| !history.complete) {
            output::notice(format_args!(
                "Earlier events are omitted; the local log starts at position {start}."
            ));
        } else if !history.complete {
            output::notice("Earlier events are omitted; `stead log --from 1` shows all.");
        }
    });
    Ok(())
}

/// Prints the last change to a resource by a time or position, and the changes before it.
pub async fn why(
    global: &Global,
    resource: &str,
    tenant: Option<&str>,
    at: Option<&str>,
) -> Result<(), Failure> {
    let history = find(global, Needs::Node).await?.get(url(resource, tenant)?.maybe("at", at)).await?;
    output::report(global, history, |ResourceHistory { resource, mut events, .. }| {
        let Some(last) = events.pop_back() else { return };
        output::line(format_args!(
            "{}\n  On {} {}.",
            output::escape_line(&resource),
            time(&last),
            sentence(&last)
        ));
        if !events.is_empty() {
            output::line("  Before that:");
        }
        events.iter().rev().for_each(|event| {
            output::line(format_args!("    {:>8}  {}  {}", event.position, time(event), sentence(event)))
        });
        output::line(format_args!(
            "\n  Proof\n    position  {} of the log of {}\n    line      {}",
            last.position, last.log, last.cid
        ));
    });
    Ok(())
}
