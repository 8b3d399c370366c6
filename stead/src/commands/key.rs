//! `key create|import|narrow|list|revoke|rotate`.

use crate::args::{Global, KeyCommand};
use crate::client::{Needs, Url, find};
use crate::failure::{self, Failure};
use crate::output::{self, Align, Table};
use http::Method;
use stead_client::wire;
use stead_event::body::Scope;

pub(super) async fn run(global: &Global, command: KeyCommand) -> Result<u8, Failure> {
    match command {
        KeyCommand::Create { name, read_only, grant, bucket, tenant } => {
            let scope = Scope { read_only, buckets: [grant, bucket].concat() };
            let client = find(global, Needs::Node).await?;
            let wanted = wire::CreateKey { name, scope };
            let key: wire::NewKey =
                client.post(Url::new("/api/v1/keys").maybe("tenant", tenant.as_deref()), &wanted).await?;
            if global.json {
                output::json(&key);
            } else {
                output::line(format_args!(
                    "access key  {}\nsecret key  {}\nuser id     {}",
                    key.access_key, key.secret_key, key.id
                ));
                if !key.grants.is_empty() {
                    output::line(format_args!("grants      {}", key.grants.join(", ")));
                }
                for name in key.grants.iter().filter_map(|grant| grant.strip_prefix("*/")) {
                    output::line(format_args!(
                        "\nNothing is named {name} yet. The key gets the first bucket, stream, image, function or \
                         model of that name. For a database, use --grant db/{name}."
                    ));
                }
                output::line("\nSave the secret now. It is stored encrypted and is not shown again.");
            }
        }
        #[cfg(not(feature = "storage"))]
        KeyCommand::Import { .. } => return Err(crate::features::not_built("`stead key import`", "storage")),
        #[cfg(feature = "storage")]
        KeyCommand::Import(args) => stead_import::import_key(global, args).await?,
        KeyCommand::Narrow { key, grants } => narrow(global, &key, grants).await?,
        KeyCommand::Rotate { abandon_lost_keys } => rotate(global, abandon_lost_keys).await?,
        KeyCommand::List { tenant } => {
            let client = find(global, Needs::Read).await?;
            let answer: wire::Page<wire::Key> =
                client.all(Url::new("/api/v1/keys").maybe("tenant", tenant.as_deref())).await?;
            list(global, &answer);
        }
        KeyCommand::Revoke { access_key } => {
            let client = find(global, Needs::Node).await?;
            client.call(Method::DELETE, Url::new("/api/v1/keys").segment(&access_key)).await?;
            if global.json {
                output::json(&serde_json::json!({ "access_key": access_key, "revoked": true }));
            } else {
                output::line(format_args!("access key {access_key} revoked"));
            }
        }
    }
    Ok(failure::OK)
}

async fn narrow(global: &Global, access_key: &str, grants: Vec<String>) -> Result<(), Failure> {
    let client = find(global, Needs::Node).await?;
    let keep = wire::NarrowKey { grants };
    client.put(Url::new("/api/v1/keys").segment(access_key).segment("grants"), &keep).await?;

    if global.json {
        output::json(&serde_json::json!({ "access_key": access_key, "grants": keep.grants }));
    } else {
        output::line(format_args!("access key {access_key} now reaches only {}", keep.grants.join(", ")));
    }
    Ok(())
}

async fn rotate(global: &Global, abandon_lost_keys: bool) -> Result<(), Failure> {
    let client = find(global, Needs::Node).await?;
    let rotated: stead_accounts::Rotated = client
        .post(
            Url::new("/api/v1/access/rotate"),
            &serde_json::json!({ "abandon_lost_keys": abandon_lost_keys }),
        )
        .await?;
    if global.json {
        output::json(&rotated);
        return Ok(());
    }
    output::line(format_args!(
        "Keys rotated; {} ended. The new root credential is also in each node's root.json:\n\n  access key  {}\n  secret key  {}\n\nTake a new backup now: older ones lack the new keys.",
        output::count(rotated.sessions_ended as u64, "session"),
        rotated.access_key,
        rotated.secret_key
    ));
    if rotated.older_keys > 0 {
        let keys = output::count(rotated.older_keys as u64, "older access key");
        output::line(format_args!(
            "A removed node could know the secrets of {keys}. See `stead key list`, and replace them."
        ));
    }
    Ok(())
}

fn list(global: &Global, answer: &wire::Page<wire::Key>) {
    if global.json {
        output::json(&serde_json::json!({ "keys": answer.items }));
        return;
    }
    let columns = [
        ("ACCESS KEY", Align::Left),
        ("NAME", Align::Left),
        ("USER ID", Align::Left),
        ("PERMISSIONS", Align::Left),
        ("CREATED", Align::Left),
        ("STATE", Align::Left),
    ];
    let mut table = Table::new(&columns).or("no access keys; create one with `stead key create NAME`");
    for key in &answer.items {
        let state = key.revoked.map_or("active".to_owned(), |at| format!("revoked {}", output::moment(at)));
        table.row([
            key.access_key.clone(),
            key.name.clone(),
            // Enough to tell users apart; --json has all of it.
            key.id.chars().take(12).collect(),
            key.permissions.clone(),
            output::moment(key.created),
            state,
        ]);
    }
    table.print();
}
