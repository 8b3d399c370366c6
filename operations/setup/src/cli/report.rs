//! The text that `stead setup` prints.

use super::Outcome;
use crate::request::TlsChoice;
use crate::status::{SetupDestination, SetupStatus};
use std::path::Path;
use stead_cli::output;

pub(super) fn status(status: &SetupStatus) {
    let locations = |list: &[SetupDestination]| Vec::from_iter(list.iter().map(|one| one.location.clone()));
    let enabled = status.services.iter().filter(|service| service.enabled);
    let tls = match status.tls {
        TlsChoice::Auto => "on",
        TlsChoice::Acme => "on, with ACME",
        TlsChoice::Off => "off",
    };
    for (step, values) in [
        ("Administrator", status.administrators.clone()),
        ("Name", Vec::from_iter(status.name.clone())),
        ("TLS", vec![tls.to_owned()]),
        ("Services", enabled.map(|service| service.name.clone()).collect()),
        ("Backup", locations(&status.backups)),
        ("Alerts", locations(&status.alerts)),
        ("Console", status.console_urls.clone()),
    ] {
        let value = if values.is_empty() { "not set".into() } else { values.join(", ") };
        output::line(format_args!("{step:<14} {value}"));
    }
    if status.loopback_only {
        output::line(format_args!("\n{}", crate::LOOPBACK_ADVICE));
    }
    match (status.restart_required, status.can_restart) {
        (false, _) => {}
        (true, true) => output::line("\nRun `stead restart` to apply TLS or the listen address."),
        (true, false) => output::line("\nRestart the node's program to apply TLS or the listen address."),
    }
}

pub(super) fn outcome(outcome: &Outcome, dry_run: bool, kit_file: Option<&Path>) {
    let result = &outcome.result;
    match (result.changes.join("\n  "), dry_run) {
        (changes, _) if changes.is_empty() => output::line("Nothing to change."),
        (changes, true) => output::line(format_args!("Without --dry-run, Stead would:\n  {changes}")),
        (changes, false) => output::line(format_args!("Done:\n  {changes}")),
    }
    for warning in &result.warnings {
        output::notice(format_args!("warning: {warning}"));
    }
    if dry_run {
        return;
    }
    if outcome.restarted {
        output::line("  Restart this node");
    }
    output::line("");
    status(&result.status);
    if !outcome.restart_next.is_empty() {
        output::line(format_args!(
            "\nNow run `stead restart` on each other node, one at a time: {}.",
            outcome.restart_next.join(", ")
        ));
    }
    let advice = "No restore is possible without it, so keep a copy away from this cluster";
    if let Some(file) = kit_file {
        output::line(format_args!("\nThe recovery kit is in {}.\n{advice}.", file.display()));
    } else if let Some(kit) = &outcome.recovery_kit {
        output::line(format_args!("\nThis is the recovery kit.\n{advice}:\n\n{kit}"));
    }
    if let Some(path) = &result.invitation {
        output::line("\nChoose the administrator's password at this single-use link:\n");
        for (index, url) in result.status.console_urls.iter().enumerate() {
            if index > 0 {
                output::line("\nIf the name does not resolve yet, use this one:\n");
            }
            output::line(format_args!("  {url}{path}"));
        }
    }
    if outcome.restarted && result.status.tls == TlsChoice::Auto {
        output::line("\nBrowsers warn until they trust the cluster CA. `stead tls ca` prints it.");
    }
}
