//! `bucket create|list|delete`.

use crate::args::{BucketCommand, Global};
use crate::client::{Client, Needs, Url, find};
use crate::failure::{self, Failure};
use crate::output::{self, Align, Table};
use http::Method;
use stead_client::wire;
use stead_event::body::Versioning;
use stead_module::bucket_history::{OVERVIEW_PATH, Overview};

pub(super) async fn run(global: &Global, command: BucketCommand) -> Result<u8, Failure> {
    match command {
        BucketCommand::Create { name, versioned } => {
            let client = find(global, Needs::Node).await?;
            let url = Url::new("/api/v1/buckets").segment(&name);
            let url = if versioned { url.with("versioned", "true") } else { url };
            client.call(Method::PUT, url).await?;
            told(global, &name, "created");
        }
        BucketCommand::List => list(global, &find(global, Needs::Read).await?).await?,
        BucketCommand::Set { name, copies, erasure, writes, store, schema, history, history_size } => {
            let client = find(global, Needs::Node).await?;
            let url = |document| Url::new("/api/v1/buckets").segment(&name).segment(document);
            #[cfg(not(feature = "information"))]
            if schema.is_some() {
                return Err(crate::features::not_built("schemas", "information"));
            }
            if history.is_some() || history_size.is_some() {
                let overview: Overview = client.get(Url::new(OVERVIEW_PATH)).await?;
                let old = overview.get(&name).map(|status| status.limits).unwrap_or_default();
                let limits = old.with(history.as_deref(), history_size.as_deref())?;
                client.put(url("history"), &limits).await?;
            }
            #[cfg(feature = "information")]
            if let Some(schema) = schema {
                let binding = stead_types::Binding {
                    kind: stead_types::BindingKind::Bucket,
                    name: name.clone(),
                    r#type: Some(schema).filter(|text| text != "none"),
                };
                client.put(Url::new("/api/v1/bindings"), &binding).await?;
            }
            if let Some(store) = store {
                client.put(url("store"), &serde_json::json!({ "store": store })).await?;
            }
            if copies.is_some() || erasure.is_some() {
                let copies = copies.and_then(|copies| copies.0);
                client.put(url("copies"), &wire::BucketCopies { copies, erasure }).await?;
            }
            if let Some(writes) = writes {
                client.put(url("writes"), &wire::BucketWrites { writes }).await?;
            }
            told(global, &name, "changed");
        }
        BucketCommand::Delete { name } => {
            let client = find(global, Needs::Node).await?;
            client.call(Method::DELETE, Url::new("/api/v1/buckets").segment(&name)).await?;
            told(global, &name, "deleted");
        }
    }
    Ok(failure::OK)
}

fn told(global: &Global, name: &str, what: &str) {
    if global.json {
        output::json(&serde_json::json!({ "bucket": name, what: true }));
    } else {
        output::line(format_args!("bucket {name} {what}"));
    }
}

/// The table of buckets, also for `ls` without a path.
pub(super) async fn list(global: &Global, client: &Client) -> Result<(), Failure> {
    let answer: wire::Page<wire::Bucket> = client.all(Url::new("/api/v1/buckets")).await?;
    // A stopped node lacks the route, and only administrators may call it.
    let history: Overview = client.get(Url::new(OVERVIEW_PATH)).await.unwrap_or_default();
    if global.json {
        let mut report = serde_json::json!({ "buckets": answer.items });
        if !history.is_empty() {
            report["history"] = serde_json::json!(history);
        }
        output::json(&report);
        return Ok(());
    }
    let mut columns = vec![
        ("BUCKET", Align::Left),
        ("OBJECTS", Align::Right),
        ("SIZE", Align::Right),
        ("VERSIONING", Align::Left),
        ("CREATED", Align::Left),
    ];
    if !history.is_empty() {
        columns.push(("HISTORY", Align::Left));
    }
    // Most have nothing to say there.
    if answer.items.iter().any(|bucket| !kept(bucket).is_empty()) {
        columns.push(("REPLICATION", Align::Left));
    }
    let mut table = Table::new(&columns).or("no buckets yet; create one with `stead bucket create NAME`");
    for bucket in &answer.items {
        let versions = match bucket.versioning {
            Versioning::Off => "off",
            Versioning::Enabled => "enabled",
            Versioning::Suspended => "suspended",
        };
        let mut cells = vec![
            bucket.name.clone(),
            bucket.objects.to_string(),
            output::size(bucket.bytes),
            versions.to_owned(),
            output::moment(bucket.created),
        ];
        if !history.is_empty() {
            cells.push(history.get(&bucket.name).map(ToString::to_string).unwrap_or_default());
        }
        cells.push(kept(bucket));
        table.row(cells.into_iter().take(columns.len()));
    }
    table.print();
    Ok(())
}

/// What `bucket set` changed, in the words of its options; empty where all is as usual.
fn kept(bucket: &wire::Bucket) -> String {
    let copies = bucket.copies.map(|copies| format!("copies {copies}"));
    let erasure = bucket.erasure.as_ref().map(|pieces| format!("erasure {pieces}"));
    let writes = bucket.writes.as_ref().map(|writes| format!("writes {writes}"));
    let said: Vec<String> = [copies, erasure, writes].into_iter().flatten().collect();
    said.join(", ")
}
