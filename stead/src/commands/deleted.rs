//! `ls --deleted` and `undelete`.

use super::path::{ObjectPath, parse_path};
use super::progress;
use crate::args::{Global, Undelete};
use crate::client::{Client, Needs, Url, find};
use crate::failure::{self, Failure};
use crate::output::{self, Align, Table};
use crate::{codes, when};
use futures::{StreamExt, stream};
use serde_json::json;
use std::collections::BTreeMap;
use stead_client::wire;
use stead_event::Timestamp;

const CONCURRENCY: usize = 16;

async fn for_each_page(
    client: &Client,
    place: &ObjectPath,
    hide_renamed: bool,
    mut each: impl AsyncFnMut(Vec<wire::Object>) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let (url, mut cursor) = (
        Url::new("/api/v1/deleted")
            .segment(&place.bucket)
            .with("prefix", &place.key)
            .maybe("hide_renamed", hide_renamed.then_some("true")),
        None::<String>,
    );
    loop {
        let page: wire::Page<wire::Object> =
            client.get(url.clone().maybe("cursor", cursor.as_deref())).await?;
        each(page.items).await?;
        cursor = page.next;
        if cursor.is_none() {
            return Ok(());
        }
    }
}

pub(super) async fn list(global: &Global, client: &Client, place: &ObjectPath) -> Result<u8, Failure> {
    let mut table = Table::new(&[("DELETED", Align::Left), ("SIZE", Align::Right), ("KEY", Align::Left)])
        .or("no deleted objects");
    let print = async |objects: Vec<wire::Object>| {
        output::report(global, json!({ "deleted": objects }), |_| {
            objects.into_iter().for_each(|object| {
                table.row([output::moment(object.at), output::size(object.size), object.key])
            });
            table.page();
        });
        Ok(())
    };
    for_each_page(client, place, false, print).await?;
    if !global.json {
        table.print();
    }
    Ok(failure::OK)
}

#[derive(serde::Deserialize)]
struct Undeleted {
    marker_removed: bool,
    #[serde(default)]
    from_snapshot: bool,
    #[serde(default)]
    closed: bool,
}

enum Outcome {
    Restored,
    /// The object at this path has narrower permissions than it had.
    Closed(String),
    Skipped,
    /// The key has an object again.
    Exists,
}

/// Each request removes one of several delete markers.
async fn restore(client: &Client, object: wire::Object, skip_closed: bool) -> Result<Outcome, Failure> {
    let path = format!("{}/{}", object.bucket, object.key);
    let request = wire::Undelete { bucket: object.bucket, key: object.key, skip_closed };
    let mut outcome = Outcome::Exists;
    loop {
        match client.post::<Undeleted>(Url::new("/api/v1/undelete"), &request).await {
            Ok(done) => {
                if done.from_snapshot {
                    output::notice(format_args!(
                        "warning: {path} was restored from a snapshot, because its history has expired; later changes may be missing"
                    ));
                }
                outcome = if done.closed { Outcome::Closed(path.clone()) } else { Outcome::Restored };
                if !done.marker_removed {
                    return Ok(outcome);
                }
            }
            Err(failure) if failure.is(codes::PRECONDITION) => return Ok(outcome),
            Err(failure) if skip_closed && failure.is(codes::CONFLICT) => return Ok(Outcome::Skipped),
            Err(failure) if failure.is(codes::DISK_FULL) => {
                return Err(Failure::new(codes::DISK_FULL, "the disk is full")
                    .next("add disk space; `stead gc --free-now` would destroy the deleted objects"));
            }
            Err(failure) => {
                return Err(Failure { message: format!("{path}: {}", failure.message), ..failure });
            }
        }
    }
}

/// Groups objects by depth, so that no folder is restored uncounted as the parent of another key.
fn parents_first(objects: Vec<wire::Object>) -> Vec<Vec<wire::Object>> {
    let mut groups = BTreeMap::<usize, Vec<wire::Object>>::new();
    for object in objects {
        let depth = object.key.split_terminator('/').count();
        groups.entry(depth).or_default().push(object);
    }
    groups.into_values().collect()
}

/// Unlike in `--at`, a date means the start of that day.
fn parse_since(text: &str) -> Result<Timestamp, Failure> {
    let time =
        format!("{text}T00:00:00Z").parse().ok().or(when::at(Some(text))?.and_then(|time| time.parse().ok()));
    time.ok_or_else(|| Failure::usage("--since takes an age such as 1h, or a time"))
}

pub(super) async fn undelete(global: &Global, args: &Undelete) -> Result<u8, Failure> {
    let since = args.since.as_deref().map(parse_since).transpose()?;
    let (client, bar) = (find(global, Needs::Node).await?, progress::spinner("restoring", global.json));
    let (mut restored, mut failures) = (0, (0, None));
    let mut closed = Vec::new();
    let mut skipped = 0u64;
    for path in &args.paths {
        let (place, mut found, mut is_file) = (parse_path(path)?, false, false);
        let is_folder = place.key.is_empty() || place.key.ends_with('/');
        let restore_page = async |mut objects: Vec<wire::Object>| {
            is_file |= !args.recursive && objects.iter().any(|object| object.key == place.key);
            let is_named = |rest: &str| is_folder || rest.is_empty() || rest.starts_with('/') && !is_file;
            objects.retain(|object| {
                Some(object.at) >= since && object.key.strip_prefix(&place.key).is_some_and(is_named)
            });
            found |= !objects.is_empty();
            for group in parents_first(objects) {
                let restores = stream::iter(group).map(|object| restore(&client, object, args.skip_unshared));
                let mut results = restores.buffer_unordered(CONCURRENCY);
                while let Some(result) = results.next().await {
                    match result {
                        Ok(Outcome::Restored) => restored += 1,
                        Ok(Outcome::Closed(path)) => {
                            restored += 1;
                            closed.push(path);
                        }
                        Ok(Outcome::Skipped) => skipped += 1,
                        Ok(Outcome::Exists) => {}
                        Err(failure) => failures = (failures.0 + 1, Some(failure)),
                    }
                    bar.set_message(output::count(restored, "object"));
                }
            }
            Ok(())
        };
        // Programs such as rsync write each file under a temporary name, which must not come back.
        for_each_page(&client, &place, true, restore_page).await?;
        if !found {
            let missing = Failure::new(codes::NO_SUCH_KEY, format!("no deleted object matches {place}"));
            failures =
                (failures.0 + 1, Some(missing.next(format!("run `stead ls --deleted {}`", place.bucket))));
        }
    }
    bar.finish_and_clear();
    let mut report = json!({ "restored": restored });
    if args.skip_unshared {
        report["skipped"] = skipped.into();
        output::notice(format_args!("skipped {}", output::count(skipped, "object")));
    }
    if !closed.is_empty() {
        closed.sort();
        output::notice(format_args!("note: {}", output::describe_closed(closed.len() as u64, &closed)));
        report["closed"] = closed.into();
    }

    match failures {
        (1, Some(failure)) if restored == 0 => return Err(failure),
        (failed, Some(last)) => {
            return Err(Failure::new(
                codes::PARTIAL,
                format!("restored {restored}, but {failed} failed, including {}", last.message),
            )
            .next(last.next));
        }
        _ => output::report(global, report, |_| {
            output::line(format_args!("restored {}", output::count(restored, "object")))
        }),
    }
    Ok(failure::OK)
}
