//! `stead trash`.

use super::{TenantArg, size_or_dash};
use crate::api::{TrashPurge, TrashRestore};
use crate::trash::{TrashChanged, TrashList};
use clap::{ArgMatches, Args, Subcommand};
use stead_cli::Global;
use stead_cli::Proposed;
use stead_cli::client::Client;
use stead_cli::output::{self, moment};
use stead_module::Failure;
use stead_module::loss::Proposal;

#[derive(Subcommand)]
pub enum Action {
    /// List the deleted resources
    #[command(after_help = "Example:\n  stead trash list")]
    List(TenantArg),
    /// Bring a deleted resource back; an app or VM brings its deleted volumes
    #[command(
        after_help = "Examples:\n  stead trash restore db/shop\n  stead trash restore db/shop --id 1842 --as shop-old"
    )]
    Restore {
        /// KIND/NAME
        resource: String,
        /// The entry, if the name was deleted more than once [default: the newest]
        #[arg(long)]
        id: Option<u64>,
        /// Another name, if its own is in use
        #[arg(long = "as", value_name = "NAME")]
        name: Option<String>,
        #[command(flatten)]
        tenant: TenantArg,
    },
    /// Destroy deleted resources now
    #[command(after_help = "\
Examples:
  stead trash purge db/shop
  stead trash purge --yes        everything

GC frees the space. To erase the content at once, run `stead gc --grace 0s` on
each node.")]
    Purge(Purge),
}

#[derive(Args)]
pub struct Purge {
    /// KIND/NAME [default: everything]
    resource: Option<String>,
    /// Only this entry of the name
    #[arg(long, requires = "resource")]
    id: Option<u64>,
    #[command(flatten)]
    tenant: TenantArg,
}

pub fn propose_purge<'a>(_: &'a Global, arguments: &'a ArgMatches) -> Proposed<'a> {
    let resource = arguments.get_one::<String>("resource").cloned();
    Box::pin(async move { Ok(Some(Proposal::Purge { resource })) })
}

fn list(list: TrashList) {
    let rows = list.items.into_iter().map(|item| {
        let note = if item.incomplete { "lacks its last writes" } else { "" };
        vec![
            item.resource,
            item.id.to_string(),
            size_or_dash(item.size_bytes),
            moment(item.deleted),
            item.deleted_by,
            moment(item.expires),
            note.to_owned(),
        ]
    });
    output::table(&["RESOURCE", "ID", "SIZE", "DELETED", "BY", "EXPIRES", ""], "The trash is empty.", rows);
    if list.keep_days == 0 {
        output::notice("Deletions are permanent: trash.keep_days is 0.");
    }
}

pub async fn run(global: &Global, client: &Client, action: Action) -> Result<(), Failure> {
    let (verb, changed): (_, TrashChanged) = match action {
        Action::List(tenant) => {
            return client
                .get(tenant.url("/api/v1/trash"))
                .await
                .map(|all| output::report(global, all, list));
        }
        Action::Restore { resource, id, name, tenant } => (
            "restored",
            client
                .post(tenant.url("/api/v1/trash/restore"), &TrashRestore { resource, id, r#as: name })
                .await?,
        ),
        Action::Purge(Purge { resource, id, tenant }) => (
            "purged",
            client
                .post(
                    tenant.url("/api/v1/trash/purge"),
                    &TrashPurge { resource: resource.unwrap_or("*".into()), id },
                )
                .await?,
        ),
    };
    output::report(global, changed, |changed| {
        if changed.resources.is_empty() {
            output::line("the trash is empty");
        }
        changed.resources.iter().for_each(|resource| output::line(format_args!("{verb} {resource}")));
        changed.notes.iter().for_each(|note| output::notice(format_args!("note: {note}")));
    });
    Ok(())
}
