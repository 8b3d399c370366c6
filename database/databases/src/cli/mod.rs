//! `stead db`.

mod args;
mod files;
mod sql;

use crate::api::{ConfigureDatabase, CreateDatabase, DatabaseRewound, RecoverDatabase, RewindDatabase};
use args::{Action, At, Command};
use http::Method;
use serde::Serialize;
use stead_cli::client::{self, Needs, Url, find};
use stead_cli::confirm::{Description, argument};
use stead_cli::output::{self, Align, Table, duration, moment, size};
use stead_cli::{Global, when};
use stead_database::Details;
use stead_module::failure::{self, Failure};

fn url(name: &str) -> Url {
    Url::new("/api/v1/databases").segment(name)
}

/// Asks before `db set` lowers a limit on the history.
pub fn describe_limit<'a>(global: &'a Global, arguments: &'a clap::ArgMatches) -> Description<'a> {
    Box::pin(async move {
        let name = argument(arguments, "name");
        let current: serde_json::Value = find(global, Needs::Node).await?.get(url(&name)).await?;
        let secs = stead_units::parse_duration(&argument(arguments, "history"))
            .ok()
            .map(|history| history.as_secs());
        let bytes = arguments
            .get_one::<u64>("history_size")
            .copied()
            .filter(|bytes| *bytes > 0);
        let is_lower = |limit: Option<u64>, key: &str| limit.is_some() && limit < current[key].as_u64();
        Ok(
            (is_lower(secs, "history_secs") || is_lower(bytes, "history_bytes")).then(|| {
                format!("This permanently discards the history of database {name} beyond the new limit.")
            }),
        )
    })
}

impl At {
    fn parse(&self) -> Result<Option<String>, Failure> {
        when::at(self.at.as_deref())
    }
}

fn print<T: Serialize>(global: &Global, value: T, text: impl FnOnce(T)) {
    match global.json {
        true => output::json(&value),
        false => text(value),
    }
}

fn confirm(global: &Global, action: &str, details: Details) {
    print(global, details, |Details { info, .. }| {
        output::line(format_args!("{action} database {}", info.name))
    });
}

fn list(databases: Vec<Details>) {
    let columns = [
        ("Name", Align::Left),
        ("Size", Align::Right),
        ("History", Align::Right),
        ("Primary", Align::Left),
        ("Created", Align::Left),
    ];
    let mut table = Table::new(&columns).or("No databases. Create one with `stead db create NAME`.");
    for Details {
        info, history_bytes, ..
    } in databases
    {
        table.row([
            info.name,
            size(info.size_bytes),
            size(history_bytes),
            info.node.unwrap_or_else(|| "idle".to_owned()),
            moment(info.created),
        ]);
    }
    table.print();
}

fn show(
    Details {
        info,
        history_bytes,
        history_max_bytes,
        ..
    }: Details,
) {
    let mut table = Table::new(&[("", Align::Left), ("", Align::Left)]);
    for (label, value) in [
        ("Name", info.name),
        ("Size", size(info.size_bytes)),
        ("Created", moment(info.created)),
        (
            "History",
            format!("{}, back to {}", duration(info.history_secs), info.oldest),
        ),
        (
            "History size",
            format!("{} of {}", size(history_bytes), size(history_max_bytes)),
        ),
        (
            "Primary",
            info.node
                .unwrap_or_else(|| "none while the database is idle".to_owned()),
        ),
        ("Journal", info.journal_replicas.join(", ")),
    ] {
        table.row([label.to_owned(), value]);
    }
    table.print();
}

pub async fn run(global: &Global, Command::Db(action): Command) -> Result<u8, Failure> {
    let client = find(global, Needs::Node).await?;
    match action {
        Action::Create { name } => confirm(
            global,
            "created",
            client.post(url(&name), &CreateDatabase::default()).await?,
        ),
        Action::List => print(global, client.get(Url::new("/api/v1/databases")).await?, list),
        Action::Show { name } => print(global, client.get(url(&name)).await?, show),
        Action::Sql(query) => sql::run(global, &client, query).await?,
        Action::Branch { source, name, at } => {
            let request = CreateDatabase {
                from: Some(source),
                at: at.parse()?,
            };
            confirm(global, "created", client.post(url(&name), &request).await?);
        }
        Action::Import(transfer) => files::import(global, &client, transfer).await?,
        Action::Export { transfer, at } => files::export(global, &client, transfer, at.parse()?).await?,
        Action::Set {
            name,
            history,
            history_size,
        } => {
            let request = ConfigureDatabase {
                history_secs: history
                    .as_deref()
                    .map(when::duration)
                    .transpose()?
                    .map(|history| history.as_secs()),
                history_max_bytes: history_size,
            };
            let response = client
                .send(client::json_request(Method::PUT, url(&name), &request)?)
                .await?;
            confirm(global, "changed", client::read(response).await?);
        }
        Action::Recover { name, force, tenant } => {
            confirm(
                global,
                "recovered",
                client
                    .post(url(&name).segment("recover"), &RecoverDatabase { force, tenant })
                    .await?,
            );
            if force {
                output::aside(
                    "Acknowledged commits that no remaining node has are lost; check the latest data.",
                );
            }
        }
        Action::Rewind { name, at } => {
            let request = RewindDatabase {
                at: when::at(Some(&at))?.unwrap_or_default(),
            };
            print(
                global,
                client.post(url(&name).segment("rewind"), &request).await?,
                |DatabaseRewound { undo_at }| {
                    output::line(format_args!("rewound database {name} to {}", request.at));
                    output::line(format_args!(
                        "to undo it, run `stead db rewind {name} --at {undo_at}`"
                    ));
                },
            );
        }
        Action::Delete { name } => {
            client.call(Method::DELETE, url(&name)).await?;
            print(global, serde_json::json!({ "deleted": name }), |_| {
                output::line(format_args!("deleted database {name}"))
            });
        }
    }
    Ok(failure::OK)
}
