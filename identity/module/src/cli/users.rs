//! `stead user`.

use super::{InTenant, changed, joined, offboarding, report};
use crate::api::users::{User, UserInvitation, UserList};
use crate::offboarding::Request;
use clap::{Args, Subcommand};
use http::Method;
use std::collections::BTreeSet;
use stead_accounts::UserChange;
use stead_cli::client::{json_request, read};
use stead_cli::output::{self, Align, Table};
use stead_cli::{Global, Secret};
use stead_module::{Failure, failure};

#[derive(Subcommand)]
pub enum Command {
    /// Manage the people who sign in
    #[command(after_help = "Examples:\n  stead user create ana --role admin\n  stead user list")]
    User {
        #[command(flatten)]
        tenant: InTenant,
        #[command(subcommand)]
        action: Action,
    },
}

#[derive(Subcommand)]
pub enum Action {
    /// Create a user, and print an invitation link unless a password is given
    #[command(
        visible_alias = "add",
        after_help = "Examples:\n  stead user create ana --role admin --email ana@example.org\n  stead user create ben --group family --password-stdin < password.txt"
    )]
    Create(Details),
    /// Change a user
    #[command(
        after_help = "Examples:\n  stead user set ben --role member --remove-role reader\n  stead user set ben --disable"
    )]
    Set {
        #[command(flatten)]
        details: Details,
        /// Take a role away; may be repeated
        #[arg(long, value_name = "ROLE")]
        remove_role: Vec<String>,
        /// Leave a group; may be repeated
        #[arg(long, value_name = "GROUP")]
        remove_group: Vec<String>,
        /// Refuse the user's sign-ins and keys, and end its sessions
        #[arg(long, conflicts_with = "enable")]
        disable: bool,
        /// Undo --disable
        #[arg(long)]
        enable: bool,
        /// Remove the authenticator app, passkeys and recovery codes
        #[arg(long)]
        reset_mfa: bool,
    },
    /// End a user's password, SMB password and sessions, and print a link that sets a new password; it works once, for seven days
    #[command(
        visible_alias = "reset-password",
        after_help = "Examples:\n  stead user invite ben\n  stead user reset-password ben"
    )]
    Invite {
        /// The user
        name: String,
    },
    /// List users
    #[command(after_help = "Example:\n  stead user list --tenant acme")]
    List,
    /// Show a user, and where its roles come from
    #[command(after_help = "Example:\n  stead user show ana")]
    Show {
        /// The user
        name: String,
    },
    /// Disable a user, and end the access that it has set up; no data is deleted
    #[command(after_help = "\
Examples:
  stead user offboard ben --dry-run
  stead user offboard ben --keep alert/phone")]
    Offboard {
        /// The user, who may already be disabled or deleted
        name: String,
        /// List the items, and change nothing
        #[arg(long)]
        dry_run: bool,
        /// Leave an item of the list in place; may be repeated
        #[arg(long, value_name = "KIND/NAME")]
        keep: Vec<String>,
    },
    /// Delete a user and destroy its keys; its buckets and objects stay
    #[command(visible_alias = "rm", after_help = "Example:\n  stead user delete ben")]
    Delete {
        /// The user
        name: String,
        /// Allow it for the last administrator; needs another one of the cluster, such as the node's socket
        #[arg(long)]
        force: bool,
    },
}

#[derive(Args)]
pub struct Details {
    /// The user's name
    name: String,
    /// Grant a role: admin, operator, writer, reader, member or a custom one; may be repeated
    #[arg(long)]
    role: Vec<String>,
    /// Join a group; may be repeated
    #[arg(long)]
    group: Vec<String>,
    /// The full name
    #[arg(long, value_name = "TEXT")]
    display_name: Option<String>,
    /// The email address, which applications receive
    #[arg(long, value_name = "ADDRESS")]
    email: Option<String>,
    /// Read a password from standard input
    #[arg(long)]
    password_stdin: bool,
}

impl Details {
    fn into_change(self) -> Result<(String, UserChange), Failure> {
        let password =
            self.password_stdin.then(|| Secret::from_stdin("password")).transpose()?.map(|secret| secret.0);
        let Self { name, role: add_roles, group: add_groups, display_name, email, .. } = self;
        Ok((
            name,
            UserChange { display_name, email, password, add_roles, add_groups, ..UserChange::default() },
        ))
    }
}

pub async fn run(global: &Global, Command::User { tenant, action }: Command) -> Result<u8, Failure> {
    let (client, url) = tenant.connect(global, "/api/v1/users").await?;
    let invite = async |name: &str| {
        client
            .post::<UserInvitation>(url.clone().segment(name).segment("invitation"), &serde_json::json!({}))
            .await
    };
    match action {
        Action::Create(details) => {
            let (name, change) = details.into_change()?;
            let user: User = client.post(url.clone().segment(&name), &change).await?;
            let invitation = if user.has_password { None } else { Some(invite(&name).await?) };
            report(global, serde_json::json!({ "user": user, "invitation": invitation }), |_| {
                output::line(format_args!("user {name} created"));
                invitation.into_iter().for_each(print_invitation);
                if user.roles.is_empty() {
                    output::line(format_args!(
                        "It has no role yet: run `stead user set {name} --role ROLE`."
                    ));
                }
            })
        }
        Action::Set { details, remove_role, remove_group, disable, enable, reset_mfa } => {
            let (name, change) = details.into_change()?;
            let disabled = (disable || enable).then_some(disable);
            let change = UserChange {
                remove_roles: remove_role,
                remove_groups: remove_group,
                disabled,
                reset_mfa,
                ..change
            };
            let takes_roles = !(change.remove_roles.is_empty() && change.remove_groups.is_empty());
            let response =
                client.send(json_request(Method::PUT, url.clone().segment(&name), &change)?).await?;
            let user: User = read(response).await?;
            let has_lost_access = disable || (takes_roles && user.roles.is_empty());
            output::report(global, user, print_user);
            if has_lost_access && !global.json {
                offboarding::hint(&client, &url, &name, &tenant).await;
            }
            Ok(failure::OK)
        }
        Action::Offboard { name, dry_run, keep } => {
            offboarding::run(global, &client, &url, &name, &Request { keep, dry_run }).await
        }
        Action::Invite { name } => report(global, invite(&name).await?, print_invitation),
        Action::List => report(global, client.get(url.clone()).await?, print_users),
        Action::Show { name } => report(global, client.get(url.clone().segment(&name)).await?, print_user),
        Action::Delete { name, force } => {
            client
                .call(Method::DELETE, url.clone().segment(&name).maybe("force", force.then_some("true")))
                .await?;
            let code = changed(global, "user", &name, "deleted");
            if !global.json {
                offboarding::hint(&client, &url, &name, &tenant).await;
            }
            code
        }
    }
}

fn print_invitation(UserInvitation { url, expires }: UserInvitation) {
    output::line(format_args!(
        "Send this link to the user. It works once, until {}:\n\n  {url}\n",
        output::moment(expires)
    ));
}

fn methods(user: &User) -> String {
    let own = [
        ("password", user.has_password),
        ("authenticator app", user.has_totp),
        ("passkey", user.passkeys > 0),
    ];
    joined(
        user.provider
            .clone()
            .into_iter()
            .chain(own.into_iter().filter(|(_, has)| *has).map(|(name, _)| name.into())),
    )
}

fn state(user: &User) -> String {
    match (user.suspended, user.disabled) {
        (true, _) => "suspended",
        (_, true) => "disabled",
        _ => "enabled",
    }
    .into()
}

fn print_users(list: UserList) {
    let mut table =
        Table::new(&["Name", "Roles", "Groups", "Sign-in", "State"].map(|name| (name, Align::Left)))
            .or("No users. Create one with `stead user create NAME`.");
    for user in list.users {
        let roles = BTreeSet::from_iter(user.roles.iter().map(|grant| grant.role.clone()));
        table.row([
            user.name.clone(),
            joined(roles),
            joined(user.groups.clone()),
            methods(&user),
            state(&user),
        ]);
    }
    table.print();
}

fn print_user(user: User) {
    let (mut table, methods, state) = (Table::new(&[("", Align::Left); 2]), methods(&user), state(&user));
    let facts = [
        ("Name", user.name),
        ("Tenant", user.tenant),
        ("Full name", user.display_name),
        ("Email", user.email),
        ("Roles", joined(user.roles.iter().map(|grant| format!("{} ({})", grant.role, grant.granted)))),
        ("Groups", joined(user.groups)),
        ("Sign-in", methods),
        ("State", state),
        ("Id", user.id),
        ("Unix id", user.uid.map(|uid| uid.to_string()).unwrap_or_default()),
    ];
    facts
        .into_iter()
        .filter(|(_, value)| !value.is_empty())
        .for_each(|(name, value)| table.row([name.into(), value]));
    table.print();
}
