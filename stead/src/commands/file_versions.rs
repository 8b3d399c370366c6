//! `history` for a member, who may read a file's versions but not the bucket's events.

use super::path::ObjectPath;
use crate::args::Global;
use crate::client::{Client, Url};
use crate::codes;
use crate::failure::{self, Failure};
use crate::output::{self, Align, Table};
use serde::{Deserialize, Serialize};
use serde_json::json;
use stead_event::{Position, Timestamp};

#[derive(Deserialize)]
struct Versions {
    items: Vec<Version>,
    #[serde(default)]
    truncated: bool,
}

#[derive(Serialize, Deserialize)]
struct Version {
    key: String,
    position: Position,
    size: u64,
    at: Timestamp,
    actor: String,
    current: bool,
}

/// Prints the versions, oldest first. Fails with `denied`, the refusal of the events, if the caller sees none.
pub(super) async fn print(
    global: &Global,
    client: &Client,
    place: &ObjectPath,
    denied: Failure,
) -> Result<u8, Failure> {
    let url = Url::new("/api/v1/file-versions").segment(&place.bucket).key(&place.key);
    let Versions { items: mut versions, truncated } = match client.get::<Versions>(url).await {
        // A node without the files module lacks the route.
        Err(failure) if failure.is(codes::INVALID) => return Err(denied),
        result => result?,
    };
    if versions.is_empty() {
        return Err(denied);
    }
    versions.reverse();

    // The omitted versions would precede the list.
    if truncated {
        output::notice("note: older versions exist; an administrator can list them with this command");
    }
    if global.json {
        output::json(
            &json!({ "bucket": place.bucket, "key": place.key, "versions": versions, "truncated": truncated }),
        );
        return Ok(failure::OK);
    }
    let mut table = Table::new(&[
        ("POSITION", Align::Right),
        ("TIME", Align::Left),
        ("USER", Align::Left),
        ("SIZE", Align::Right),
        ("KEY", Align::Left),
    ]);
    for version in versions {
        table.row([
            version.position.to_string(),
            output::moment(version.at),
            version.actor,
            output::size(version.size),
            version.key,
        ]);
    }
    table.print();
    Ok(failure::OK)
}
