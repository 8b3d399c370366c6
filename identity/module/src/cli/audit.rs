//! `stead audit`.

use super::{InTenant, report};
use crate::api::audit::AuditPage;
use clap::Subcommand;
use stead_cli::output::{self, Align, Table};
use stead_cli::{Global, when};
use stead_module::Failure;

#[derive(Subcommand)]
pub enum Command {
    /// Search sign-ins and changes to users, roles, keys, secrets and settings
    #[command(
        after_help = "Examples:\n  stead audit ben --since 7d\n  stead audit key.created --tenant acme\n  stead audit --failed"
    )]
    Audit {
        /// Words that must all occur in an entry
        words: Vec<String>,
        /// Show failed sign-ins; each node remembers its last 1,000 until it restarts
        #[arg(long)]
        failed: bool,
        /// The earliest time: '2026-11-20 09:00' in UTC, or an age such as 3h or 7d
        #[arg(long, value_name = "TIME")]
        since: Option<String>,
        /// The maximum number of entries, newest first
        #[arg(long, default_value_t = 100, value_name = "COUNT")]
        limit: usize,
        #[command(flatten)]
        tenant: InTenant,
    },
}

pub async fn run(
    global: &Global,
    Command::Audit { words, failed, since, limit, tenant }: Command,
) -> Result<u8, Failure> {
    let (client, url) = tenant.connect(global, "/api/v1/audit").await?;
    // `when::at` takes a date as the end of that day.
    let since = since.map(|text| if text.len() == 10 && text.contains('-') { text + " 00:00" } else { text });
    let url = url
        .with("search", &words.join(" "))
        .maybe("since", when::at(since.as_deref())?.as_deref())
        .maybe("failed", failed.then_some("true"));
    let mut all = AuditPage::default();
    while all.entries.len() < limit {
        let cursor = all.next.map(|next| next.to_string());
        let page: AuditPage = client
            .get(
                url.clone()
                    .with("limit", &(limit - all.entries.len()).to_string())
                    .maybe("cursor", cursor.as_deref()),
            )
            .await?;
        all.entries.extend(page.entries);
        (all.next, all.unavailable_nodes) = (page.next, page.unavailable_nodes);
        all.truncated = page.truncated;
        if page.next.is_none() {
            break;
        }
    }

    let note = match (all.truncated, all.next) {
        (true, _) => Some("note: older entries also match; narrow the search, or raise --limit"),
        (false, Some(_)) => Some("note: older entries were not searched; raise --limit"),
        (false, None) => None,
    };
    let status = report(global, all, |all| {
        let mut table = Table::new(
            &["Time", "Tenant", "User", "Action", "Details", "From"].map(|name| (name, Align::Left)),
        )
        .or("No entry matches.");
        for entry in all.entries {
            let from = format!("{} {}", entry.protocol, entry.address.unwrap_or_default());
            table.row([
                output::moment(entry.at),
                entry.tenant,
                entry.actor,
                entry.action,
                entry.target,
                from,
            ]);
        }
        table.print();
        if all.unavailable_nodes > 0 {
            let nodes = stead_module::text::count(all.unavailable_nodes as u64, "node");
            output::notice(format!("The list may be incomplete: {nodes} did not respond."));
        }
    });

    if let Some(note) = note {
        output::notice(note);
    }
    status
}
