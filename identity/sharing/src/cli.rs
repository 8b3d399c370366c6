//! `stead share`.

use crate::api::{LinkInfo, NewLink, NewShare, ShareInfo, SharingList};
use clap::{ArgGroup, Subcommand};
use http::Method;
use stead_cli::client::{Needs, Url, find};
use stead_cli::{Global, Secret, output};
use stead_module::{Failure, failure};

#[derive(Subcommand)]
pub enum Command {
    /// Share folders with users and groups, or files by link
    #[command(
        after_help = "Examples:\n  stead share add home/ana/holiday --group family\n  stead share link home/ana/report.pdf --expires 30d"
    )]
    Share {
        #[command(subcommand)]
        action: Action,
    },
}

#[derive(Subcommand)]
pub enum Action {
    /// Share a folder with a user or group, or change that share
    #[command(
        group(ArgGroup::new("recipient").required(true)),
        after_help = "Examples:\n  stead share add home/ana/holiday --user ben\n  stead share add photos --group family --write"
    )]
    Add {
        /// The folder: BUCKET or BUCKET/PREFIX
        path: String,
        /// The user who gets access
        #[arg(long, value_name = "NAME", group = "recipient")]
        user: Option<String>,
        /// The group whose members get access
        #[arg(long, value_name = "NAME", group = "recipient")]
        group: Option<String>,
        /// Also allow adding, changing and deleting files
        #[arg(long)]
        write: bool,
    },
    /// Print a link that opens a file or folder without an account
    #[command(
        after_help = "Examples:\n  stead share link home/ana/report.pdf\n  stead share link home/ana/holiday --expires 30d --password-stdin\n  stead share link home/ana/wedding --uploads"
    )]
    Link {
        /// The file or folder: BUCKET/KEY
        path: String,
        /// The link's lifetime, at most 366d
        #[arg(long, value_name = "DURATION", default_value = "7d", value_parser = stead_units::parse_seconds)]
        expires: u64,
        /// Read a password for visitors from standard input
        #[arg(long)]
        password_stdin: bool,
        /// Let visitors add files to the folder
        #[arg(long)]
        uploads: bool,
    },
    /// List shares and links
    #[command(after_help = "Example:\n  stead share list")]
    List {
        /// List those of deleted files and folders, which return with a restore
        #[arg(long)]
        deleted: bool,
    },
    /// Remove a share, or revoke a link
    #[command(visible_alias = "rm", after_help = "Example:\n  stead share remove 3f9c2a71b0de")]
    Remove {
        /// The id from `stead share list`
        id: String,
    },
}

pub async fn run(global: &Global, Command::Share { action }: Command) -> Result<u8, Failure> {
    let (client, url) = (find(global, Needs::Node).await?, Url::new("/api/v1/shares"));
    match action {
        Action::Add { path, user, group, write } => {
            let share: ShareInfo = client.post(url, &NewShare { path, user, group, writable: write }).await?;
            output::report(global, share, |share| output::line(format_args!("shared {}", share.summary())));
        }
        Action::Link { path, expires, password_stdin, uploads } => {
            let password = password_stdin.then(|| Secret::from_stdin("password")).transpose()?;
            let wanted = NewLink {
                path,
                expires_s: Some(expires),
                password: password.map(|secret| secret.0),
                uploads,
            };
            let link: LinkInfo = client.post(url.segment("links"), &wanted).await?;
            output::report(global, link, |link| {
                output::line(link.url.unwrap_or_default());
                let expires = output::moment(link.expires);
                output::notice(format_args!(
                    "It expires on {expires}; `stead share remove {}` revokes it.",
                    link.id
                ));
            });
        }
        Action::List { deleted } => {
            let url = if deleted { url.with("deleted", "true") } else { url };
            output::report(global, client.get(url).await?, print_list);
        }
        Action::Remove { id } => {
            client.call(Method::DELETE, url.segment(&id)).await?;
            let removed = serde_json::json!({ "share": id, "removed": true });
            output::report(global, removed, |_| output::line(format_args!("share {id} removed")));
        }
    }
    Ok(failure::OK)
}

fn print_list(list: SharingList) {
    let access = |active: bool, text: &str| if active { text } else { "suspended" }.to_owned();
    let shares = list.shares.into_iter().map(|share| {
        let access = access(share.active, if share.writable { "read and write" } else { "read" });
        let recipient = share.recipient();
        vec![share.id, share.path, share.owner, recipient, access, "never".into()]
    });
    let links = list.links.into_iter().map(|link| {
        let recipient = if link.has_password { "link with password" } else { "link" };
        vec![
            link.id,
            link.path,
            link.owner,
            recipient.into(),
            access(link.active, if link.uploads { "read, upload" } else { "read" }),
            output::moment(link.expires),
        ]
    });
    let headings = ["Id", "Path", "Owner", "Recipient", "Access", "Expires"];
    output::table(&headings, "Nothing is shared.", shares.chain(links));
}
