//! `stead backup replace-kit`, `old-kit` and `revoke-kit`.

use super::{read_kit, steps, url};
use crate::api::{KitsReplaced, OldKitRequest, RecoveryKit};
use crate::rotation::KitsRevoked;
use clap::Subcommand;
use serde_json::json;
use std::path::PathBuf;
use stead_cli::Global;
use stead_cli::client::{Needs, Url, find};
use stead_cli::output::{self, count};
use stead_module::Failure;

/// The subcommands of `stead backup` that replace recovery kits.
#[derive(Debug, Subcommand)]
pub enum KitCommand {
    /// Give every target a new key and recovery kit
    #[command(after_help = "Example:
  stead key rotate
  stead backup replace-kit
  stead backup kit cloud > new-kit.txt
  stead backup create --target cloud
  stead backup revoke-kit cloud --kit new-kit.txt

A snapshot holds the root credential and the kits of all targets, so rotate the
cluster's keys first, and all kits are replaced together. The next backups
upload everything again. Old kits read only the existing snapshots.")]
    ReplaceKit,
    /// Print a replaced kit, to restore a snapshot from before the replacement
    #[command(after_help = "Example:\n  stead backup old-kit cloud > old-kit.txt")]
    OldKit {
        /// The target
        name: String,
        /// A snapshot that it must read [default: the last before the current kit]
        #[arg(long, value_name = "NUMBER")]
        snapshot: Option<u64>,
    },
    /// Delete the snapshots that a target's replaced kits can read
    #[command(after_help = "Example:
  stead backup revoke-kit cloud --kit new-kit.txt

It deletes nothing unless a test restore with the new kit passes.")]
    RevokeKit {
        /// The target
        name: String,
        /// Your saved copy of the new kit, or `-` for standard input
        #[arg(long, value_name = "FILE")]
        kit: PathBuf,
    },
}

impl KitCommand {
    /// Runs the subcommand.
    pub async fn run(self, global: &Global) -> Result<(), Failure> {
        match self {
            Self::ReplaceKit => {
                let (client, url) =
                    (find(global, Needs::Node).await?, Url::new("/api/v1/backup/replace-kit"));
                let replaced: KitsReplaced = client.post(url, &json!({})).await?;
                output::report(global, replaced, print_replaced);
            }
            Self::OldKit { name, snapshot } => {
                let (client, url) = (find(global, Needs::Node).await?, url(&name).segment("old-kit"));
                let kit: RecoveryKit = client.post(url, &OldKitRequest { snapshot }).await?;
                output::report(global, kit, |kit| {
                    output::print(&kit.kit);
                });
            }
            Self::RevokeKit { name, kit } => {
                let (kit, url) = (read_kit(&kit)?.print(""), url(&name).segment("revoke-kit"));
                let revoked: KitsRevoked = steps(global, "testing", url, &RecoveryKit { kit }).await?;
                output::report(global, revoked, |revoked| print_revoked(&name, &revoked));
            }
        }
        Ok(())
    }
}

fn print_replaced(replaced: KitsReplaced) {
    for name in replaced.targets {
        output::line(format_args!("backup target {name} has a new kit; next:"));
        output::line(format_args!("  stead backup kit {name} > new-kit-{name}.txt"));
        output::line(format_args!("  stead backup create --target {name}"));
        output::line(format_args!("  stead backup revoke-kit {name} --kit new-kit-{name}.txt"));
    }
    output::line("Keep the old kits until then: only they read the existing snapshots.");
    output::line("If a kit has leaked, also change its storage credentials before you print the new one.");
}

fn print_revoked(name: &str, revoked: &KitsRevoked) {
    output::line(format_args!(
        "snapshot {} in {name} can be restored with the new kit; deleted {}",
        revoked.tested_snapshot,
        count(revoked.deleted_snapshots, "old snapshot")
    ));
    if revoked.retained_by_friend {
        output::line(
            "Your friend retains deleted files for a time. The old kit reads them until then, \
             unless the invitation is renewed.",
        );
    }
}
