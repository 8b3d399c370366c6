//! `stead smb`.

use crate::api::{NewPassword, SessionList, ShareList, User, UserList};
use crate::hook;
use crate::shares::{Options, Share};
use clap::Subcommand;
use http::Method;
use stead_cli::client::{Client, Needs, Url, find};
use stead_cli::{Global, Secret, output};
use stead_module::{Failure, failure};
use stead_units::Size;

#[derive(Subcommand)]
pub enum Command {
    /// Share buckets with Windows, macOS and Linux over SMB
    #[command(
        subcommand,
        after_help = "Examples:
  sudo stead up --enable smb
  stead smb add photos
  stead smb password alice"
    )]
    Smb(Action),
}

#[derive(Subcommand)]
pub enum Action {
    /// Share a bucket, or replace the options of its share
    #[command(after_help = "Examples:
  stead smb add photos
  stead smb add archive --name 'Old Projects' --read-only
  stead smb add backups --time-machine --max-size 500GB")]
    Add {
        /// The bucket
        bucket: String,
        /// The name that clients see [default: the bucket's]
        #[arg(long)]
        name: Option<String>,
        /// Refuse all changes
        #[arg(long, conflicts_with = "time_machine")]
        read_only: bool,
        /// Match names exactly, which is faster in large directories
        #[arg(long)]
        case_sensitive: bool,
        /// Offer the share to macOS for Time Machine backups
        #[arg(long)]
        time_machine: bool,
        /// The disk size reported to Time Machine
        #[arg(long, value_name = "SIZE", requires = "time_machine")]
        max_size: Option<Size>,
    },
    /// List the shares, and show whether this node serves them
    #[command(after_help = "Example:\n  stead smb list")]
    List,
    /// Stop sharing a bucket, and end its sessions
    #[command(visible_alias = "rm", after_help = "Example:\n  stead smb remove photos")]
    Remove {
        /// The bucket
        bucket: String,
    },
    /// Generate, set or remove a user's SMB password, and end the user's sessions
    #[command(after_help = "Examples:
  stead smb password alice
  stead smb password alice --stdin
  stead smb password alice --remove")]
    Password {
        /// The user
        user: String,
        /// Read the password from standard input instead of generating one
        #[arg(long)]
        stdin: bool,
        /// Remove the password
        #[arg(long, conflicts_with = "stdin")]
        remove: bool,
    },
    /// List the users who have an SMB password
    #[command(after_help = "Example:\n  stead smb users")]
    Users,
    /// List the connected clients
    #[command(after_help = "Example:\n  stead smb sessions")]
    Sessions,
    /// Ask the node to admit a client. Samba runs this command
    #[command(hide = true, after_help = "Example:\n  stead smb connect 42 alice 192.168.1.10")]
    Connect(hook::Connection),
}

fn url(collection: &str) -> Url {
    Url::new("/api/v1/smb").segment(collection)
}

pub async fn run(global: &Global, Command::Smb(action): Command) -> Result<u8, Failure> {
    let connect = || find(global, Needs::Node);
    match action {
        Action::Connect(connection) => hook::run(&connection).await?,
        Action::Add { bucket, name, read_only, case_sensitive, time_machine, max_size } => {
            let (client, options) =
                (connect().await?, Options { name, read_only, case_sensitive, time_machine, max_size });
            client.put(url("shares").segment(&bucket), &options).await?;
            output::report(global, client.get(url("shares")).await?, |list: ShareList| {
                let name = options.name.as_ref().unwrap_or(&bucket);
                match list.endpoint.as_ref().filter(|_| list.serving) {
                    Some(endpoint) => output::line(format_args!("Shared {bucket} at {endpoint}/{name}")),
                    None => output::line(format_args!("Shared {bucket} as {name}")),
                }
                print_status(&list);
            });
        }
        Action::List => output::report(global, connect().await?.get(url("shares")).await?, print_shares),
        Action::Remove { bucket } => {
            let client = connect().await?;
            client.call(Method::DELETE, url("shares").segment(&bucket)).await?;
            output::report(global, client.get(url("shares")).await?, |_: ShareList| {
                output::line(format_args!("Removed the share of {bucket}"));
            });
        }
        Action::Password { user, remove: true, .. } => {
            connect().await?.call(Method::DELETE, url("passwords").segment(&user)).await?;
            output::report(global, serde_json::json!({ "user": user, "removed": true }), |_| {
                output::line(format_args!("Removed the SMB password of {user}"));
            });
        }
        Action::Password { user, stdin, .. } => set_password(global, &connect().await?, &user, stdin).await?,
        Action::Users => output::report(global, connect().await?.get(url("passwords")).await?, print_users),
        Action::Sessions => {
            output::report(global, connect().await?.get(url("sessions")).await?, print_sessions)
        }
    }
    Ok(failure::OK)
}

async fn set_password(global: &Global, client: &Client, user: &str, stdin: bool) -> Result<(), Failure> {
    let chosen = stdin.then(|| Secret::from_stdin("SMB password")).transpose()?;
    let new = NewPassword { password: chosen.map(|secret| secret.0) };
    output::report(global, client.post(url("passwords").segment(user), &new).await?, |set: User| {
        match set.password {
            Some(password) => {
                output::line(format_args!("The SMB password of {user} is shown only once:\n  {password}"))
            }
            None => output::line(format_args!("Set the SMB password of {user}")),
        }
        if let Some(expires) = set.expires {
            output::line(format_args!("It expires on {:.10}.", expires.to_string()));
        }
    });
    Ok(())
}

fn print_status(list: &ShareList) {
    match &list.next {
        Some(next) => output::notice(format_args!("warning: {}\n  next: {next}", list.status)),
        None if !list.serving && !list.shares.is_empty() => {
            output::notice(format_args!("note: {}", list.status))
        }
        None => {}
    }
}

fn print_shares(list: ShareList) {
    let row = |share: &Share| {
        let mode = match share.max_bytes {
            Some(bytes) => format!("Time Machine, up to {}", Size(bytes)),
            None if share.time_machine => "Time Machine".into(),
            None if share.read_only => "read-only".into(),
            None => "read and write".into(),
        };
        let case = if share.case_sensitive { ", case-sensitive" } else { "" };
        vec![share.name.clone(), share.bucket.clone(), mode + case]
    };
    let none = "No shares. Add one with `stead smb add`.";
    output::table(&["Share", "Bucket", "Mode"], none, list.shares.iter().map(row));
    print_status(&list);
}

fn print_users(list: UserList) {
    let row = |user: User| {
        vec![user.user, user.expires.map_or("never".into(), |at| format!("{:.10}", at.to_string()))]
    };
    let none = "No user has an SMB password. Set one with `stead smb password`.";
    output::table(&["User", "Expires"], none, list.users.into_iter().map(row));
}

fn print_sessions(list: SessionList) {
    let rows = list.sessions.into_iter().map(|session| {
        let since = format!("{:.19}Z", session.since.to_string());
        vec![session.user, session.client, session.share, since]
    });
    output::table(&["User", "Client", "Share", "Since"], "No sessions.", rows);
}
