//! `stead friend`.

use super::{Invite, Offer};
use crate::api::{AcceptInvitation, Friend, FriendOptions, Invited};
use crate::cli::ScheduleArgs;
use crate::state::Schedule;
use clap::{Args, Subcommand};
use http::Method;
use serde_json::json;
use stead_cli::client::{Needs, Url, find};
use stead_cli::output::{self, Align, Table, duration, size};
use stead_cli::{Global, Secret};
use stead_module::failure::{self, Failure};
use stead_units::{Period, Size};

#[derive(Subcommand)]
pub enum Command {
    /// Exchange backup space with other clusters
    #[command(
        subcommand,
        after_help = "Examples:
  stead friend invite anna --quota 500GB
  stead friend accept INVITATION --name ben --quota 500GB"
    )]
    Friend(Action),
}

#[derive(Args)]
pub struct GrantArgs {
    /// How long their data is kept after they delete it
    #[arg(long, value_name = "TIME", default_value = "30d")]
    retention: Period,
    /// Where they reach this node, such as a forwarded port; may be repeated
    #[arg(long, value_name = "HOST:PORT")]
    address: Vec<String>,
}

#[derive(Subcommand)]
pub enum Action {
    /// Offer backup space on this node, and print an invitation
    #[command(after_help = "Example:
  stead friend invite anna --quota 500GB

Send the invitation privately. It works once, within seven days.")]
    Invite {
        /// Your name for the friend
        #[arg(default_value = "friend")]
        name: String,
        /// The space that they may use, such as 500GB
        #[arg(long, value_name = "SIZE")]
        quota: Size,
        /// Replace an existing friend's access, and host them on this node
        #[arg(long)]
        renew: bool,
        #[command(flatten)]
        grant: GrantArgs,
    },
    /// Accept an invitation, which adds the friend as a backup target
    #[command(after_help = "Example:
  stead friend accept INVITATION --name ben --quota 500GB")]
    Accept {
        /// The invitation, or `-` for standard input
        invitation: Secret,
        /// Your name for the friend
        #[arg(long, default_value = "friend")]
        name: String,
        /// Grant them this much space on this node in return
        #[arg(long, value_name = "SIZE")]
        quota: Option<Size>,
        /// Continue the existing target of this name with a renewed invitation
        #[arg(long, conflicts_with = "quota")]
        renew: bool,
        #[command(flatten)]
        grant: GrantArgs,
        #[command(flatten)]
        schedule: ScheduleArgs,
    },
    /// List the friends whose backups this cluster stores
    #[command(after_help = "Example:\n  stead friend list")]
    List,
    /// Change a friend's quota or retention
    #[command(after_help = "Example:\n  stead friend set anna --quota 1TB")]
    #[command(group = clap::ArgGroup::new("change").args(["quota", "retention"]).required(true).multiple(true))]
    Set {
        /// The friend
        name: String,
        /// The space that they may use
        #[arg(long, value_name = "SIZE")]
        quota: Option<Size>,
        /// How long their data is kept after they delete it
        #[arg(long, value_name = "TIME")]
        retention: Option<Period>,
    },
    /// Revoke a friend's access and delete their backups
    #[command(visible_alias = "rm", after_help = "Example:\n  stead friend remove anna --force")]
    Remove {
        /// The friend
        name: String,
        /// Confirm the deletion
        #[arg(long)]
        force: bool,
    },
}

impl GrantArgs {
    fn with(self, quota: Size, renew: bool) -> Invite {
        Invite {
            renew,
            offer: Offer { quota_bytes: quota.0, retention_secs: self.retention.0 },
            addresses: self.address,
        }
    }
}

pub async fn run(global: &Global, Command::Friend(action): Command) -> Result<u8, Failure> {
    let client = find(global, Needs::Node).await?;
    let url = |name: &str| Url::new("/api/v1/friends").segment(name);
    let (value, text) = match action {
        Action::Invite { name, quota, renew, grant } => {
            let invited: Invited =
                client.post(url(&name).segment("invite"), &grant.with(quota, renew)).await?;
            if invited.loopback_only {
                output::notice(
                    "warning: other machines cannot reach this node; set mesh.listen or mesh.relay, restart it, and invite again",
                );
            }
            (json!(invited), invited.invitation)
        }
        Action::Accept { invitation, name, quota, renew, grant, schedule } => {
            let invitation = if invitation.0 == "-" { Secret::from_stdin("invitation")? } else { invitation };
            let request = AcceptInvitation {
                invitation: invitation.0,
                grant: quota.map(|quota| grant.with(quota, false)),
                renew,
                schedule: schedule.over(Schedule::default()),
            };
            let offer: Offer = client.post(url(&name).segment("accept"), &request).await?;
            let (quota, retention) = (size(offer.quota_bytes), duration(offer.retention_secs));
            let text = format!(
                "backup target {name} is ready, with {quota}; deleted data is kept for {retention}\nnow print its kit with `stead backup kit {name}`"
            );
            (json!({ "target": name, "offer": offer }), text)
        }
        Action::Set { name, quota, retention } => {
            let options = FriendOptions {
                quota_bytes: quota.map(|quota| quota.0),
                retention_secs: retention.map(|period| period.0),
            };
            client.put(url(&name), &options).await?;
            (json!({ "friend": name, "changed": true }), format!("friend {name} changed"))
        }
        Action::Remove { name, force } => {
            client.call(Method::DELETE, url(&name).with("force", &force.to_string())).await?;
            (json!({ "friend": name, "removed": true }), format!("friend {name} removed"))
        }
        Action::List => return Ok(list(global, client.get(Url::new("/api/v1/friends")).await?)),
    };
    if global.json {
        output::json(&value)
    } else {
        output::line(text)
    }
    Ok(failure::OK)
}

fn list(global: &Global, friends: Vec<Friend>) -> u8 {
    if global.json {
        output::json(&json!({ "friends": friends }));
        return failure::OK;
    }
    let columns = ["FRIEND", "STATE", "USED", "QUOTA", "RETENTION", "NODE"].map(|name| (name, Align::Left));
    let mut table =
        Table::new(&columns).or("this cluster stores no friend's backups; see `stead friend invite --help`");
    for Friend { name, node, state, offer, used_bytes } in friends {
        table.row([
            name,
            state,
            used_bytes.map_or("unknown".into(), size),
            size(offer.quota_bytes),
            duration(offer.retention_secs),
            node,
        ]);
    }
    table.print();
    failure::OK
}
