//! `stead schema`.

use crate::api::{AddedSchema, NewSchema, SchemaVersion, TypedValue};
use crate::service::{invalid, not_found};
use crate::{Binding, BindingKind, Tag, read_yaml};
use clap::{Args, Subcommand};
use serde_json::json;
use std::path::PathBuf;
use stead_cli::client::{self, Client, Needs, Url, find};
use stead_cli::output::{self, report, table};
use stead_cli::{Global, progress, read_text};
use stead_module::failure::{self, Failure};
use stead_schema::{MAX_DOCUMENT_BYTES, MAX_SOURCE_BYTES, Schema, decode};

#[derive(Subcommand)]
pub enum Command {
    /// Define types for buckets, streams and document collections
    #[command(
        subcommand,
        after_help = "Example:\n  stead schema add billing billing.ipldsch\n  stead bucket set invoices --schema billing:Invoice"
    )]
    Schema(Action),
}

#[derive(Args)]
#[group(required = true, multiple = false)]
pub struct Target {
    /// A bucket, whose objects must all be valid
    #[arg(long)]
    bucket: Option<String>,
    /// A stream, or all streams that match PREFIX*
    #[arg(long)]
    stream: Option<String>,
    /// A document collection
    #[arg(long, value_name = "DATABASE/COLLECTION")]
    collection: Option<String>,
}

#[derive(Subcommand)]
pub enum Action {
    /// Add an IPLD Schema, or a compatible version of one
    #[command(
        after_help = "Example:\n  stead schema add billing billing.ipldsch\n\nThe file holds definitions such as:\n  type Invoice struct {\n    number String\n    cents Int\n    note optional String\n  }\n\nA migration has the steps rename, add, fill, remove and replace:\n  - fill: {type: Invoice, field: note, value: none}"
    )]
    Add {
        /// The schema's name
        name: String,
        /// The schema, or - for standard input
        file: PathBuf,
        /// A YAML list of the steps that convert values of the previous version
        #[arg(long, value_name = "FILE")]
        migration: Option<PathBuf>,
        /// Only check it
        #[arg(long)]
        dry_run: bool,
    },
    /// List the schemas
    #[command(after_help = "Example:\n  stead schema list")]
    List,
    /// Print a schema
    #[command(after_help = "Example:\n  stead schema show billing 1")]
    Show {
        /// The schema's name
        name: String,
        /// The version [default: the latest]
        #[arg(value_name = "VERSION")]
        number: Option<u32>,
    },
    /// Validate a file, without storing it or looking up its links
    #[command(after_help = "Example:\n  stead schema check billing:Invoice invoice.json")]
    Check {
        /// The type
        #[arg(value_name = "SCHEMA:TYPE")]
        name: String,
        /// The JSON file, or - for standard input
        file: PathBuf,
    },
    /// Require a type of all writes
    #[command(
        after_help = "Examples:\n  stead schema bind billing:InvoiceEvent --stream 'invoices/*'\n  stead schema bind billing:Customer --collection shop/customers"
    )]
    Bind {
        /// The type
        #[arg(value_name = "SCHEMA:TYPE")]
        name: String,
        #[command(flatten)]
        target: Target,
    },
    /// Stop requiring a type
    #[command(after_help = "Example:\n  stead schema unbind --bucket invoices")]
    Unbind(Target),
    /// List the types of buckets and streams
    #[command(after_help = "Example:\n  stead schema bindings")]
    Bindings,
    /// Print an object, converted to the latest version of its type
    #[command(after_help = "Example:\n  stead schema read invoices/2026-001.json")]
    Read {
        /// The object
        #[arg(value_name = "BUCKET/KEY")]
        path: String,
    },
}

fn url(name: &str) -> Url {
    Url::new("/api/v1/schemas").segment(name)
}

async fn version(client: &Client, name: &str, number: Option<u32>) -> Result<SchemaVersion, Failure> {
    let all: Vec<SchemaVersion> = client.get(url(name)).await?;
    let found = all.into_iter().rfind(|own| number.is_none_or(|number| own.version == number));
    Ok(found.ok_or_else(|| not_found(format_args!("that version of schema {name}")))?)
}

async fn bind(
    global: &Global,
    client: &Client,
    target: Target,
    r#type: Option<String>,
) -> Result<(), Failure> {
    let (kind, name) = match (target.bucket, target.stream) {
        (Some(name), _) => (BindingKind::Bucket, name),
        (_, Some(name)) => (BindingKind::Stream, name),
        _ => (BindingKind::Collection, target.collection.unwrap_or_default()),
    };
    let (binding, spinner) =
        (Binding { kind, name, r#type }, progress::spinner("checking existing data", global.json));
    let result = client.put(Url::new("/api/v1/bindings"), &binding).await;
    spinner.finish_and_clear();
    result.map(|()| {
        report(global, binding, |Binding { name, r#type, .. }| match r#type {
            Some(own) => output::line(format_args!("{name} now has the type {own}")),
            None => output::line(format_args!("{name} no longer has a type")),
        });
    })
}

pub async fn run(global: &Global, Command::Schema(action): Command) -> Result<u8, Failure> {
    let client = find(global, Needs::Node).await?;
    match action {
        Action::Add { name, file, migration, dry_run } => {
            let migration = migration.map(|file| read_yaml(&file)).transpose()?.unwrap_or_default();
            let new = NewSchema { source: read_text(&file, MAX_SOURCE_BYTES)?, migration, dry_run };
            let added =
                client::read(client.send(client::json_request(http::Method::PUT, url(&name), &new)?).await?)
                    .await?;
            report(global, added, |AddedSchema { name, version, cid, changed }| {
                let verb = if !changed {
                    "unchanged:"
                } else if dry_run {
                    "would add"
                } else {
                    "added"
                };
                output::line(format_args!("{verb} schema {name} version {version} ({cid})"));
            });
        }
        Action::List => {
            report(global, client.get(Url::new("/api/v1/schemas")).await?, |all: Vec<SchemaVersion>| {
                let rows = all
                    .into_iter()
                    .map(|own| vec![own.name, own.version.to_string(), own.cid, own.types.join(", ")]);
                table(&["Schema", "Version", "CID", "Types"], "no schemas", rows);
            })
        }
        Action::Show { name, number } => {
            report(global, version(&client, &name, number).await?, |own| output::document(&own.source))
        }
        Action::Check { name, file } => {
            let (tag, text) = (name.parse::<Tag>()?, read_text(&file, MAX_DOCUMENT_BYTES)?);
            let source = version(&client, &tag.schema, tag.version).await?.source;
            let checked = Schema::parse(&source)
                .and_then(|schema| schema.validate(&tag.name, &decode(text.as_bytes())?));
            checked.map_err(|error| invalid(format!("not a valid {tag}: {error}")))?;
            report(global, json!({ "valid": true }), |_| {
                output::line(format_args!("{} is a valid {tag}", file.display()))
            });
        }
        Action::Bind { name, target } => bind(global, &client, target, Some(name)).await?,
        Action::Unbind(target) => bind(global, &client, target, None).await?,
        Action::Bindings => {
            report(global, client.get(Url::new("/api/v1/bindings")).await?, |all: Vec<Binding>| {
                let kind = |kind| json!(kind).as_str().unwrap_or_default().to_owned();
                table(
                    &["Kind", "Name", "Type"],
                    "no bindings",
                    all.into_iter().map(|own| vec![kind(own.kind), own.name, own.r#type.unwrap_or_default()]),
                );
            })
        }
        Action::Read { path } => {
            let (bucket, key) = path.split_once('/').ok_or_else(|| Failure::usage("expected BUCKET/KEY"))?;
            report(
                global,
                client.get(Url::new("/api/v1/values").segment(bucket).key(key)).await?,
                |own: TypedValue| output::line(own.value),
            );
        }
    }
    Ok(failure::OK)
}
