//! `rm`.

use super::ls::Pages;
use super::path::{ObjectPath, object, parse_path};
use super::versions::first_versions;
use crate::args::{Global, Rm};
use crate::client::{Client, Needs, Url, find};
use crate::codes;
use crate::failure::{self, Failure};
use crate::output;
use futures::StreamExt;
use stead_client::wire;

/// Deletes that run at the same time.
const AT_ONCE: usize = 16;

/// The keys that start with a prefix, or only the one that equals it.
struct Selection {
    place: ObjectPath,
    is_exact: bool,
}

impl Selection {
    /// Without `is_prefix`, the path `ann` selects the key `ann` and the folder `ann/`, but not `anna`.
    fn of(place: &ObjectPath, is_prefix: bool) -> Vec<Self> {
        if is_prefix || place.key.is_empty() || place.key.ends_with('/') {
            return vec![Self { place: place.clone(), is_exact: false }];
        }

        let folder = ObjectPath { key: format!("{}/", place.key), ..place.clone() };
        vec![Self { place: folder, is_exact: false }, Self { place: place.clone(), is_exact: true }]
    }

    fn contains(&self, object: &wire::Object) -> bool {
        !self.is_exact || object.key == self.place.key
    }
}

pub(super) async fn run(global: &Global, args: &Rm) -> Result<u8, Failure> {
    let client = find(global, Needs::Node).await?;
    let mut deleted = 0;
    for path in &args.paths {
        deleted += match remove(&client, path, args).await {
            Err(failure) if args.force && is_absence(&failure) => 0,
            done => done?,
        };
    }
    let noun = if args.versions || args.version.is_some() { "version" } else { "object" };
    if global.json {
        output::json(&serde_json::json!({ "deleted": deleted }));
    } else if deleted > 0 || !args.force {
        output::line(format_args!("deleted {}", output::count(deleted, noun)));
    }
    Ok(failure::OK)
}

/// Whether what was to be deleted is not there.
fn is_absence(failure: &Failure) -> bool {
    [codes::NO_SUCH_BUCKET, codes::NO_SUCH_KEY, codes::NO_SUCH_VERSION, codes::DELETE_MARKER]
        .into_iter()
        .any(|code| failure.is(code))
}

/// Deletes what one argument names. Nothing there is a failure: a typing mistake should not look like success.
async fn remove(client: &Client, path: &str, args: &Rm) -> Result<u64, Failure> {
    if args.recursive {
        let place = parse_path(path)?;
        let mut deleted = 0;
        for selection in Selection::of(&place, args.prefix) {
            deleted += match args.versions {
                true => all_versions(client, &selection).await?,
                false => below(client, &selection).await?,
            };
        }
        return if deleted == 0 { Err(nothing(&place, args.versions)) } else { Ok(deleted) };
    }
    let place = object(path)?;
    let version = args.version.as_deref();
    match client.head(|| url(&place, version)).await {
        // A version that is a delete marker has nothing to read, and can be deleted.
        Err(failure) if version.is_some() && failure.is(codes::DELETE_MARKER) => {}
        other => drop(other?),
    }
    delete(client, url(&place, version)).await
}

fn nothing(place: &ObjectPath, versions: bool) -> Failure {
    let what = if versions { "version" } else { "object" };
    let next = if versions {
        "list versions with `stead ls -r --versions BUCKET/`, or use --force to ignore this error"
    } else {
        "list objects with `stead ls -r BUCKET/` (versions: `ls -r --versions`), add --prefix to match the \
         start of names, or use --force to ignore this error"
    };
    let message = format!("no {what} found under {place}: nothing was deleted");
    Failure::new(codes::NO_SUCH_KEY, message).next(next)
}

async fn below(client: &Client, selection: &Selection) -> Result<u64, Failure> {
    let mut deleted = 0;
    // The trash lists the keys of one folder as one entry.
    let folder = Some(selection.place.key.as_str()).filter(|key| key.ends_with('/'));
    let mut pages = Pages::new(client, &selection.place, None, None);
    while let Some(page) = pages.next().await? {
        let targets = page.items.into_iter().filter(|object| selection.contains(object));
        delete_all(client, targets.map(|object| (object, None)), folder, &mut deleted).await?;

        // A key is listed before all others that start with it.
        if selection.is_exact {
            break;
        }
    }
    Ok(deleted)
}

/// Every version and delete marker. Always the first page: what it had is gone when the next is asked for.
async fn all_versions(client: &Client, selection: &Selection) -> Result<u64, Failure> {
    let mut deleted = 0;
    loop {
        let mut page = first_versions(client, &selection.place).await?;
        page.retain(|version| selection.contains(version));

        let before = deleted;
        let targets = page.into_iter().map(|version| {
            let id = version.version.clone();
            (version, Some(id))
        });
        delete_all(client, targets, None, &mut deleted).await?;

        // The marker of a home stays, so the last page need not be empty.
        if deleted == before {
            return Ok(deleted);
        }
    }
}

async fn delete_all(
    client: &Client,
    targets: impl Iterator<Item = (wire::Object, Option<String>)>,
    folder: Option<&str>,
    deleted: &mut u64,
) -> Result<(), Failure> {
    let mut running = futures::stream::iter(targets)
        .map(|(object, version)| async move {
            let place = ObjectPath { bucket: object.bucket, key: object.key };
            delete(client, url(&place, version.as_deref()).maybe("with_folder", folder)).await
        })
        .buffer_unordered(AT_ONCE);
    while let Some(done) = running.next().await {
        let count = done.map_err(|failure| {
            let done = output::count(*deleted, "object");
            let message = format!("after {done}: {} [{}]", failure.message, failure.code);
            Failure::new(codes::PARTIAL, message).next(failure.next)
        })?;
        *deleted += count;
    }
    Ok(())
}

fn url(place: &ObjectPath, version: Option<&str>) -> Url {
    Url::new("/api/v1/objects").segment(&place.bucket).key(&place.key).maybe("version", version)
}

/// Returns the number of objects that the node has deleted: one or none.
async fn delete(client: &Client, url: Url) -> Result<u64, Failure> {
    let done: wire::Deleted = client.delete(url).await?;
    Ok(done.position.is_some().into())
}
