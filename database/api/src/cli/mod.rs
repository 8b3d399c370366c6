//! `stead db`.

mod args;
mod files;
mod managed;
mod sql;

use crate::api::{ConfigureDatabase, CreateDatabase, DatabaseRewound, RecoverDatabase, RewindDatabase};
use args::{Action, At, Command, Engine};
use http::Method;
use serde::Serialize;
use stead_cli::Proposed;
use stead_cli::client::{self, Client, Needs, Url, find};
use stead_cli::confirm::argument;
use stead_cli::output::{self, Align, Table, duration, moment, size};
use stead_cli::{Global, when};
use stead_database::Info;
use stead_module::failure::{self, Failure};
use stead_module::loss::Proposal;

fn url(name: &str) -> Url {
    Url::new("/api/v1/databases").segment(name)
}

/// The limits on the history that `db set` changes.
pub fn propose_limits<'a>(global: &'a Global, arguments: &'a clap::ArgMatches) -> Proposed<'a> {
    Box::pin(async move {
        let mut values = serde_json::Value::Null;
        if let Some(history) = arguments.get_one::<String>("history") {
            values["history"] = format!("{}s", when::duration(history)?.as_secs()).into();
        }
        if let Some(&bytes) = arguments.get_one::<u64>("history_size") {
            // Zero stands for `auto`, which resets the key.
            values["history_size"] = (bytes > 0).then(|| format!("{bytes} B")).into();
        }
        if values.is_null() {
            return Ok(None);
        }
        let name = argument(arguments, "name");
        let client = find(global, Needs::Node).await?;
        let kind = match managed::find(&client, &name).await {
            Some(_) => "postgres".to_owned(),
            None => "db".to_owned(),
        };
        Ok(Some(Proposal::Define { kind, name, values }))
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

fn confirm(global: &Global, action: &str, info: Info) {
    print(global, info, |info| output::line(format_args!("{action} database {}", info.name)));
}

fn report_rewind(global: &Global, name: &str, at: &str, rewound: DatabaseRewound) {
    print(global, rewound, |DatabaseRewound { undo_at }| {
        output::line(format_args!("rewound database {name} to {at}"));
        output::line(format_args!("to undo it, run `stead db rewind {name} --at {undo_at}`"));
    });
}

fn only_postgres(options: &str) -> Failure {
    Failure::new(stead_module::codes::USAGE, format!("{options} apply only to PostgreSQL databases"))
        .next("create one with `--engine postgres`")
}

fn list(databases: &[serde_json::Value]) -> Result<(), Failure> {
    let columns = [
        ("Name", Align::Left),
        ("Engine", Align::Left),
        ("Size", Align::Right),
        ("History", Align::Right),
        ("Primary", Align::Left),
        ("Created", Align::Left),
    ];
    let mut table = Table::new(&columns).or("No databases. Create one with `stead db create NAME`.");
    for database in databases {
        let info: Info = managed::decode(database)?;
        table.row([
            info.name,
            match database["phase"].as_str() {
                None => "sqlite".to_owned(),
                Some("running") => "postgres".to_owned(),
                Some(phase) => format!("postgres ({phase})"),
            },
            size(info.size_bytes),
            size(info.history_bytes),
            info.node.unwrap_or_else(|| "idle".to_owned()),
            moment(info.created),
        ]);
    }
    table.print();
    Ok(())
}

fn show(info: Info) {
    let mut table = Table::new(&[("", Align::Left), ("", Align::Left)]);
    for (label, value) in [
        ("Name", info.name),
        ("Size", size(info.size_bytes)),
        ("Created", moment(info.created)),
        ("History", format!("{}, back to {}", duration(info.history_secs), info.oldest)),
        ("History size", format!("{} of {}", size(info.history_bytes), size(info.history_max_bytes))),
        ("Primary", info.node.unwrap_or_else(|| "none while the database is idle".to_owned())),
        ("Journal", info.journal_replicas.join(", ")),
    ] {
        table.row([label.to_owned(), value]);
    }
    table.print();
}

pub async fn run(global: &Global, Command::Db(action): Command) -> Result<u8, Failure> {
    let client = find(global, Needs::Node).await?;
    let Some(name) = action.database().map(str::to_owned) else {
        return dispatch(global, &client, action).await;
    };
    // Queries are frequent, so they look for a PostgreSQL database only to explain a failure.
    if let Action::Sql(_) | Action::Import(_) | Action::Export { .. } = action {
        return match dispatch(global, &client, action).await {
            Err(_) if managed::find(&client, &name).await.is_some() => Err(managed::unsupported(&name)),
            result => result,
        };
    }
    match managed::find(&client, &name).await {
        Some(description) => managed::run(global, &client, action, description).await.map(|()| failure::OK),
        None => dispatch(global, &client, action).await,
    }
}

/// Runs a command that names no existing PostgreSQL database.
async fn dispatch(global: &Global, client: &Client, action: Action) -> Result<u8, Failure> {
    match action {
        Action::Create(new) if new.engine == Engine::Postgres => {
            managed::create(global, client, &new).await?
        }
        Action::Create(new) if new.image.is_some() || new.major.is_some() || new.memory.is_some() => {
            return Err(only_postgres("--image, --major and --memory"));
        }
        Action::Create(new) => {
            confirm(global, "created", client.post(url(&new.name), &CreateDatabase::default()).await?)
        }
        Action::Url(location) => managed::print_url(global, client, &location).await?,
        Action::Upgrade { name, image } => managed::upgrade(global, client, &name, image.as_deref()).await?,
        Action::List => {
            let mut all: Vec<serde_json::Value> = client.get(Url::new("/api/v1/databases")).await?;
            all.extend(managed::list(client).await?);
            match global.json {
                true => output::json(&all),
                false => list(&all)?,
            }
        }
        Action::Show { name } => print(global, client.get(url(&name)).await?, show),
        Action::Sql(query) => sql::run(global, client, query).await?,
        Action::Branch { source, name, at } => {
            let request = CreateDatabase { from: Some(source), at: at.parse()? };
            confirm(global, "created", client.post(url(&name), &request).await?);
        }
        Action::Import(import) => files::import(global, client, import).await?,
        Action::Export { transfer, at } => files::export(global, client, transfer, at.parse()?).await?,
        Action::Set { memory, new_password, reset_settings, .. }
            if memory.is_some() || new_password || reset_settings =>
        {
            return Err(only_postgres("--memory, --new-password and --reset-settings"));
        }
        Action::Set { name, history, history_size, .. } => {
            let request = ConfigureDatabase {
                history_secs: history
                    .as_deref()
                    .map(when::duration)
                    .transpose()?
                    .map(|history| history.as_secs()),
                history_max_bytes: history_size,
            };
            let response = client.send(client::json_request(Method::PUT, url(&name), &request)?).await?;
            confirm(global, "changed", client::read(response).await?);
        }
        Action::Recover { name, force, tenant } => {
            confirm(
                global,
                "recovered",
                client.post(url(&name).segment("recover"), &RecoverDatabase { force, tenant }).await?,
            );
            if force {
                output::notice(
                    "Acknowledged commits that no remaining node has are lost; check the latest data.",
                );
            }
        }
        Action::Rewind { name, at } => {
            let request = RewindDatabase { at: when::at(Some(&at))?.unwrap_or_default() };
            let rewound = client.post(url(&name).segment("rewind"), &request).await?;
            report_rewind(global, &name, &request.at, rewound);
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
