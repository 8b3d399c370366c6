//! `stead group`, `stead role` and `stead access`.

use super::{InTenant, changed, joined, report};
use crate::api::roles::{GroupChange, GroupList, RoleChange, RoleList, Unblocked};
use clap::{Args, Subcommand};
use http::Method;
use std::path::PathBuf;
use stead_accounts::Decision;
use stead_cli::Global;
use stead_cli::client::{Needs, Url, find, json_request};
use stead_cli::output::{self, Align, Table};
use stead_module::{Failure, failure};

#[derive(Subcommand)]
pub enum Command {
    /// Manage groups of users
    #[command(
        after_help = "Examples:\n  stead group create family --role member\n  stead user set ben --group family"
    )]
    Group {
        #[command(flatten)]
        tenant: InTenant,
        #[command(subcommand)]
        action: GroupAction,
    },
    /// Manage roles and their policies
    #[command(after_help = "Examples:\n  stead role list\n  stead role create photos policy.json")]
    Role {
        #[command(flatten)]
        tenant: InTenant,
        #[command(subcommand)]
        action: RoleAction,
    },
    /// Explain access decisions, and lift blocks on sign-ins
    #[command(subcommand, after_help = "Example:\n  stead access check ben s3:GetObject photos/cat.jpg")]
    Access(AccessAction),
}

#[derive(Subcommand)]
pub enum GroupAction {
    /// Create a group; add members with `stead user set NAME --group GROUP`
    #[command(after_help = "Example:\n  stead group create family --role member")]
    Create(GroupRoles),
    /// Change a group's roles
    #[command(after_help = "Example:\n  stead group set family --role member --remove-role reader")]
    Set {
        #[command(flatten)]
        group: GroupRoles,
        /// Take a role away; may be repeated
        #[arg(long, value_name = "ROLE")]
        remove_role: Vec<String>,
    },
    /// List groups and their members
    #[command(after_help = "Example:\n  stead group list")]
    List,
    /// Delete a group; its members stay
    #[command(visible_alias = "rm", after_help = "Example:\n  stead group delete family")]
    Delete {
        /// The group
        name: String,
    },
}

#[derive(Args)]
pub struct GroupRoles {
    /// The group
    name: String,
    /// Grant a role to its members; may be repeated
    #[arg(long)]
    role: Vec<String>,
}

#[derive(Subcommand)]
pub enum RoleAction {
    /// Create a role from a policy
    #[command(after_help = "Example:\n  stead role create photos policy.json")]
    Create(Policy),
    /// Replace a role's policy
    #[command(after_help = "Example:\n  stead role set photos policy.json")]
    Set(Policy),
    /// List roles, and the actions that policies can name
    #[command(after_help = "Example:\n  stead role list")]
    List,
    /// Print a role's policy
    #[command(after_help = "Example:\n  stead role show writer > policy.json")]
    Show {
        /// The role
        name: String,
    },
    /// Delete a role that no user or group has
    #[command(visible_alias = "rm", after_help = "Example:\n  stead role delete photos")]
    Delete {
        /// The role
        name: String,
    },
}

#[derive(Args)]
pub struct Policy {
    /// The role
    name: String,
    /// The policy in JSON, or - for standard input
    file: PathBuf,
}

#[derive(Subcommand)]
pub enum AccessAction {
    /// Explain whether a user may perform an action; exits with 1 if not
    #[command(
        after_help = "Examples:\n  stead access check ben s3:PutObject photos/cat.jpg\n  stead access check ben databases:Write shop"
    )]
    Check {
        /// A user name or an access key id
        user: String,
        /// An action of S3, or one that `stead role list` shows
        action: String,
        /// BUCKET, BUCKET/KEY, or the name of a database, volume, lock or secret
        #[arg(default_value = "", hide_default_value = true)]
        resource: String,
        #[command(flatten)]
        tenant: InTenant,
    },
    /// Lift all blocks that failed sign-ins have caused
    #[command(after_help = "Example:\n  stead access unblock")]
    Unblock,
}

pub async fn run(global: &Global, command: Command) -> Result<u8, Failure> {
    match command {
        Command::Group { tenant, action } => group(global, tenant, action).await,
        Command::Role { tenant, action } => role(global, tenant, action).await,
        Command::Access(AccessAction::Check { user, action, resource, tenant }) => {
            let (client, url) = tenant.connect(global, "/api/v1/access/check").await?;
            let decision: Decision = client
                .get(url.with("user", &user).with("action", &action).with("resource", &resource))
                .await?;
            let (verdict, code) =
                if decision.allowed { ("allowed", failure::OK) } else { ("denied", failure::FAILED) };
            report(global, decision, |decision| output::line(format_args!("{verdict}: {}", decision.reason)))
                .map(|_| code)
        }
        Command::Access(AccessAction::Unblock) => {
            let client = find(global, Needs::Node).await?;
            let done: Unblocked =
                client.post(Url::new("/api/v1/access/unblock"), &serde_json::json!({})).await?;
            report(global, done, |done| {
                output::line(format_args!("blocks lifted on {}", output::count(done.nodes as u64, "node")))
            })
        }
    }
}

async fn group(global: &Global, tenant: InTenant, action: GroupAction) -> Result<u8, Failure> {
    let (client, url) = tenant.connect(global, "/api/v1/groups").await?;
    let (method, verb, group, remove_roles) = match action {
        GroupAction::Create(group) => (Method::POST, "created", group, Vec::new()),
        GroupAction::Set { group, remove_role } => (Method::PUT, "changed", group, remove_role),
        GroupAction::Delete { name } => {
            client.call(Method::DELETE, url.segment(&name)).await?;
            return changed(global, "group", &name, "deleted");
        }
        GroupAction::List => {
            return report(global, client.get(url).await?, |list: GroupList| {
                let mut table =
                    Table::new(&["Name", "Roles", "Members", "Unix id"].map(|name| (name, Align::Left)))
                        .or("No groups.");
                for group in list.groups {
                    let gid = group.gid.map(|gid| gid.to_string()).unwrap_or_default();
                    table.row([group.name, joined(group.roles), joined(group.members), gid]);
                }
                table.print();
            });
        }
    };
    client
        .send(json_request(
            method,
            url.segment(&group.name),
            &GroupChange { add_roles: group.role, remove_roles },
        )?)
        .await?;
    changed(global, "group", &group.name, verb)
}

async fn role(global: &Global, tenant: InTenant, action: RoleAction) -> Result<u8, Failure> {
    let (client, url) = tenant.connect(global, "/api/v1/roles").await?;
    let (method, verb, Policy { name, file }) = match action {
        RoleAction::Create(policy) => (Method::POST, "created", policy),
        RoleAction::Set(policy) => (Method::PUT, "changed", policy),
        RoleAction::Delete { name } => {
            client.call(Method::DELETE, url.segment(&name)).await?;
            return changed(global, "role", &name, "deleted");
        }
        RoleAction::Show { name } => {
            let role = client.get::<RoleList>(url).await?.roles.into_iter().find(|role| role.name == name);
            let role = role.ok_or_else(|| stead_accounts::errors::not_found("role", &name))?;
            return report(global, role, |role| output::document(&format!("{}\n", role.policy.trim_end())));
        }
        RoleAction::List => {
            return report(global, client.get(url).await?, |list: RoleList| {
                let mut table = Table::new(&["Name", "Description"].map(|name| (name, Align::Left)));
                list.roles.into_iter().for_each(|role| {
                    table.row([role.name, role.description.unwrap_or_else(|| "Custom".into())])
                });
                table.print();
                output::line(format_args!("\nActions besides s3:*: {}", list.actions.join(", ")));
            });
        }
    };
    let policy = stead_cli::read_text(&file, 20 << 10)?;
    client.send(json_request(method, url.segment(&name), &RoleChange { policy })?).await?;
    changed(global, "role", &name, verb)
}
