//! `ls --deleted` and `undelete`.

use super::path::{ObjectPath, parse_path};
use super::progress;
use crate::args::{Global, Undelete};
use crate::client::{Client, Needs, Url, find};
use crate::failure::{self, Failure};
use crate::output::{self, Align, Table};
use crate::{codes, when};
use serde_json::json;
use stead_client::wire;
use stead_event::Timestamp;

pub(super) async fn list(
    global: &Global,
    client: &Client,
    place: &ObjectPath,
    recursive: bool,
) -> Result<u8, Failure> {
    let columns =
        [("ID", Align::Left), ("DELETED", Align::Left), ("SIZE", Align::Right), ("KEY", Align::Left)];
    let mut table = Table::new(&columns).or("no deleted objects");
    let url = Url::new("/api/v1/deleted")
        .segment(&place.bucket)
        .with("prefix", &place.key)
        .maybe("group", (!recursive).then_some("true"));

    let mut cursor = None::<String>;
    loop {
        let page: wire::Page<wire::DeletedEntry> =
            client.get(url.clone().maybe("cursor", cursor.as_deref())).await?;
        output::report(global, json!({ "deleted": page.items }), |_| {
            for wire::DeletedEntry { id, files, object } in page.items {
                let key = match files {
                    Some(files) => format!("{} ({})", object.key, output::count(files, "file")),
                    None => object.key,
                };
                table.row([id, output::moment(object.at), output::size(object.size), key]);
            }
            table.page();
        });

        cursor = page.next;
        if cursor.is_none() {
            break;
        }
    }

    if !global.json {
        table.print();
    }
    Ok(failure::OK)
}

/// Unlike in `--at`, a date means the start of that day.
fn parse_since(text: &str) -> Result<Timestamp, Failure> {
    let time =
        format!("{text}T00:00:00Z").parse().ok().or(when::at(Some(text))?.and_then(|time| time.parse().ok()));
    time.ok_or_else(|| Failure::usage("--since takes an age such as 1h, or a time"))
}

/// The sum of all requests of one command.
#[derive(Default)]
struct Totals {
    restored: u64,
    skipped: u64,
    taken: u64,
    earlier: u64,
    /// The paths of the objects that have narrower permissions than they had.
    closed: Vec<String>,
    failed: u64,
    failure: Option<Failure>,
    /// The path that an entry was restored to, if the command named it by its id or chose the path.
    path: Option<String>,
}

impl Totals {
    fn add(&mut self, request: &wire::Undelete, outcome: Result<wire::Undeleted, Failure>) {
        let done = match outcome {
            Ok(done) => done,
            Err(failure) if request.skip_closed && failure.is(codes::CONFLICT) => {
                self.skipped += 1;
                return;
            }
            Err(failure) => return self.fail(1, failure),
        };

        let path = |key: &str| format!("{}/{key}", request.bucket);
        if done.from_snapshot {
            output::notice(format_args!(
                "warning: {} was restored from a snapshot, because its history has expired; later changes may be missing",
                path(&done.key)
            ));
        }
        if request.id.is_some() || request.to.is_some() {
            self.path = Some(path(&done.key));
        }

        self.restored += done.restored;
        self.skipped += done.skipped;
        self.taken += done.taken;
        self.earlier += done.earlier;
        self.closed.extend(done.closed_keys.iter().map(|key| path(key)));
        if let Some(problem) = done.failure {
            self.fail(done.failed, Failure::from(problem));
        }
    }

    fn fail(&mut self, count: u64, failure: Failure) {
        self.failed += count;
        self.failure = Some(match failure.is(codes::DISK_FULL) {
            true => Failure::new(codes::DISK_FULL, "the disk is full")
                .next("add disk space; `stead gc --free-now` would destroy the deleted objects"),
            false => failure,
        });
    }
}

async fn send(client: &Client, request: &wire::Undelete) -> Result<wire::Undeleted, Failure> {
    client.post(Url::new("/api/v1/undelete"), request).await
}

/// Restores what one argument names. A path without a slash at its end can be a file or a folder.
async fn restore_path(
    client: &Client,
    args: &Undelete,
    place: ObjectPath,
    base: wire::Undelete,
    totals: &mut Totals,
) {
    if place.key.is_empty() || place.key.ends_with('/') {
        let request = wire::Undelete { prefix: Some(place.key), ..base };
        return totals.add(&request, send(client, &request).await);
    }

    let file = wire::Undelete { key: Some(place.key.clone()), ..base.clone() };
    let of_file = send(client, &file).await;
    // A member may have no right to the key `ana`, and all rights to the folder `ana/`.
    let is_no_file = of_file
        .as_ref()
        .is_err_and(|failure| failure.is(codes::NO_SUCH_KEY) || failure.is(codes::ACCESS_DENIED));
    if args.to.is_some() || !(is_no_file || args.recursive) {
        return totals.add(&file, of_file);
    }

    let folder = wire::Undelete { prefix: Some(format!("{}/", place.key)), ..base };
    let of_folder = send(client, &folder).await;
    let is_no_folder = of_folder.as_ref().is_err_and(|failure| failure.is(codes::NO_SUCH_KEY));
    if !is_no_file || is_no_folder {
        totals.add(&file, of_file);
    }
    if !is_no_folder {
        totals.add(&folder, of_folder);
    }
}

pub(super) async fn undelete(global: &Global, args: &Undelete) -> Result<u8, Failure> {
    let since = args.since.as_deref().map(parse_since).transpose()?;
    let places = args.paths.iter().map(|path| parse_path(path)).collect::<Result<Vec<_>, _>>()?;
    if args.id.is_some() && !matches!(&places[..], [place] if place.key.is_empty()) {
        return Err(Failure::usage("with --id, give only the bucket"));
    }
    let is_one_file = matches!(&places[..], [place] if !place.key.is_empty() && !place.key.ends_with('/'));
    if args.to.is_some() && args.id.is_none() && !is_one_file {
        return Err(Failure::usage("--to takes one file, or the --id of a folder"));
    }

    let client = find(global, Needs::Node).await?;
    let bar = progress::spinner("restoring", global.json);
    let mut totals = Totals::default();
    for place in places {
        let request = wire::Undelete {
            bucket: place.bucket.clone(),
            id: args.id.clone(),
            to: args.to.clone(),
            since,
            skip_closed: args.skip_unshared,
            ..wire::Undelete::default()
        };
        match args.id {
            Some(_) => totals.add(&request, send(&client, &request).await),
            None => restore_path(&client, args, place, request, &mut totals).await,
        }
        bar.set_message(output::count(totals.restored, "object"));
    }
    bar.finish_and_clear();

    report(global, args, totals)
}

fn report(global: &Global, args: &Undelete, totals: Totals) -> Result<u8, Failure> {
    let Totals { restored, skipped, taken, earlier, mut closed, failed, failure, path } = totals;
    let mut report = json!({ "restored": restored });
    if let Some(path) = &path {
        report["path"] = path.as_str().into();
    }
    if args.skip_unshared {
        report["skipped"] = skipped.into();
        output::notice(format_args!("skipped {}", output::count(skipped, "object")));
    }
    if !closed.is_empty() {
        closed.sort();
        output::notice(format_args!("note: {}", output::describe_closed(closed.len() as u64, &closed)));
        report["closed"] = closed.into();
    }

    for (count, reason) in [(taken, "whose name is taken"), (earlier, "that was deleted before its folder")] {
        if count > 0 {
            let files = output::count(count, "file");
            output::notice(format_args!(
                "note: each file {reason} stays in the trash ({files}); see `stead ls --deleted`"
            ));
        }
    }

    match failure {
        Some(failure) if failed == 1 && restored == 0 => return Err(failure),
        Some(last) => {
            let message = format!("restored {restored}, but {failed} failed, including {}", last.message);
            return Err(Failure::new(codes::PARTIAL, message).next(last.next));
        }
        None => output::report(global, report, |_| {
            let destination = path.map(|path| format!(" to {path}")).unwrap_or_default();
            output::line(format_args!("restored {}{destination}", output::count(restored, "object")));
        }),
    }
    Ok(failure::OK)
}
