//! `history` and `why`: where something came from, in sentences, with the proof.

use super::facts::{moment, sentence};
use super::node_names::NodeNames;
use super::path::parse_path;
use crate::args::{Global, History, Why};
use crate::client::{Needs, Url, find};
use crate::failure::{self, Failure};
use crate::output::{self, Align, Table, count, size};
use crate::when;
use serde_json::Value;
use stead_cli::note_log_start;
use stead_client::wire;
use stead_event::{Cid, cids};

/// Tries `BUCKET/KEY` first, because a bucket may be named like a kind.
async fn object_or_resource(
    path: &str,
    tenant: Option<&str>,
    object: impl Future<Output = Result<u8, Failure>>,
    resource: impl Future<Output = Result<(), Failure>>,
) -> Result<u8, Failure> {
    let missing = match tenant {
        Some(_) => return resource.await.map(|()| failure::OK),
        None => match object.await {
            Err(failure) => failure,
            found => return found,
        },
    };
    let kinds = crate::modules::registry()?.resource_kinds();
    let is_kind = |name| ["job", "run"].contains(&name) || kinds.iter().any(|kind| kind.name == name);
    if !path.split_once('/').is_some_and(|(kind, name)| is_kind(kind) && !name.is_empty()) {
        return Err(missing);
    }
    // Programs rely on the code for a missing object.
    resource.await.map(|()| failure::OK).map_err(|failure| Failure { code: missing.code, ..failure })
}

pub(super) async fn history(global: &Global, args: &History) -> Result<u8, Failure> {
    let tenant = args.tenant.as_deref();
    let resource = async {
        match args.archive {
            true => stead_resources::archived_history(global, &args.path, tenant).await,
            false => stead_resources::history(global, &args.path, tenant, args.full).await,
        }
    };
    object_or_resource(&args.path, tenant, object_history(global, args), resource).await
}

pub(super) async fn why(global: &Global, args: &Why) -> Result<u8, Failure> {
    let (tenant, at) = (args.tenant.as_deref(), when::at(args.at.at.as_deref())?);
    let resource = stead_resources::why(global, &args.what, tenant, at.as_deref());
    object_or_resource(&args.what, tenant, why_object(global, args), resource).await
}

async fn object_history(global: &Global, args: &History) -> Result<u8, Failure> {
    let place = parse_path(&args.path)?;
    let client = find(global, Needs::Read).await?;
    let url = Url::new("/api/v1/history").segment(&place.bucket);
    let url = if place.key.is_empty() { url } else { url.key(&place.key) };
    let url = if args.full { url.with("full", "1") } else { url };
    let url = url.maybe("archive", args.archive.then_some("1"));
    let mut history: wire::History = match client.get(url.clone()).await {
        Err(denied)
            if denied.is(crate::codes::ACCESS_DENIED)
                && !place.key.is_empty()
                && !args.full
                && !args.archive =>
        {
            return super::file_versions::print(global, &client, &place, denied).await;
        }
        result => result?,
    };
    while let Some(next) = history.next.take() {
        let page: wire::History = client.get(url.clone().with("cursor", &next)).await?;
        history.items.extend(page.items);
        history.next = page.next;
    }
    if global.json {
        let mut document = serde_json::json!({
            "bucket": history.bucket,
            "key": history.key,
            "facts": history.items,
            "complete": history.complete,
        });
        if let Some(start) = history.local_start {
            document["local_start"] = start.into();
        }
        output::json(&document);
        return Ok(failure::OK);
    }
    // Where there are versions, their ids are what `cat --version` and its like take.
    let versions = history.items.iter().any(|fact| fact.version.is_some());
    let mut columns = vec![("POSITION", Align::Right), ("TIME", Align::Left)];
    if versions {
        columns.push(("VERSION", Align::Left));
    }
    columns.push(("EVENT", Align::Left));
    let mut table = Table::new(&columns).or("no history");
    let names = NodeNames::fetch(&client).await;
    for fact in &history.items {
        let mut cells = vec![fact.position.to_string(), moment(&fact.event)];
        if versions {
            cells.push(fact.version.clone().unwrap_or_default());
        }
        cells.push(sentence(&fact.event, &names));
        table.row(cells);
    }
    table.print();
    if !history.complete && !args.full && !args.archive {
        output::notice("note: older states have expired; use --full to scan the whole log");
    }
    note_log_start(history.local_start.filter(|_| !history.complete));
    Ok(failure::OK)
}

async fn why_object(global: &Global, args: &Why) -> Result<u8, Failure> {
    #[cfg(feature = "information")]
    if stead_streams::is_event_id(&args.what) {
        let causes = stead_streams::causes(&find(global, Needs::Node).await?, &args.what).await?;
        output::report(global, causes, |causes| output::print(&causes.explain(0)));
        return Ok(failure::OK);
    }
    let at = when::at(args.at.at.as_deref())?;
    let url = Url::new("/api/v1/why");
    let url = if args.what.parse::<Cid>().is_ok() {
        url.with("cid", &args.what).maybe("archive", args.archive.then_some("1"))
    } else {
        let place = super::path::object(&args.what)?;
        url.with("path", &place.to_string()).maybe("at", at.as_deref())
    };
    let client = find(global, Needs::Read).await?;
    let why: wire::Why = client.get(url).await?;
    #[cfg(feature = "information")]
    let causes = causes_of_put(&client, &why).await;
    #[cfg(not(feature = "information"))]
    let causes: Option<(Value, String)> = None;
    if global.json {
        let mut all = serde_json::json!(why);
        if let Some((json, _)) = causes {
            all["causes"] = json;
        }
        output::json(&all);
    } else {
        let mut text = tell(&why, &NodeNames::fetch(&client).await);
        if let Some((_, explanation)) = causes {
            text.push('\n');
            text.push_str(&explanation);
        }
        output::print(&text);
        note_log_start(why.local_start);
    }
    Ok(failure::OK)
}

/// The events that caused an object to be written, as JSON and as text.
#[cfg(feature = "information")]
async fn causes_of_put(client: &crate::client::Client, why: &wire::Why) -> Option<(Value, String)> {
    let id = stead_streams::caused_put(&why.fact.event)?;
    match stead_streams::causes(client, &id).await {
        Ok(causes) => Some((serde_json::json!(causes), causes.explain(1))),
        Err(failure) => {
            output::notice(format_args!("cannot follow its causes: {}", failure.message));
            None
        }
    }
}

/// The whole answer in words.
fn tell(why: &wire::Why, names: &NodeNames) -> String {
    let mut text = format!("{}\n", output::escape_line(&why.subject));
    let mut say = |line: String| {
        text.push_str(&line);
        text.push('\n');
    };
    say(format!("  On {} {}.", moment(&why.fact.event), sentence(&why.fact.event, names)));
    if let Some(object) = &why.object
        && !object.cid.is_empty()
    {
        say(format!("  Size {}, CID {}.", size(object.size), object.cid));
    }
    if let Some(upload) = why.fact.event.pointer("/body/upload").and_then(Value::as_str) {
        say(format!("  It completed upload {upload}."));
    }
    before(why, names, &mut say);
    for fact in &why.after {
        say(format!(
            "  Since then, on {}, {} (position {}).",
            moment(&fact.event),
            sentence(&fact.event, names),
            fact.position
        ));
    }
    for fact in &why.also {
        say(format!(
            "  The same content: on {}, {} (position {}).",
            moment(&fact.event),
            sentence(&fact.event, names),
            fact.position
        ));
    }
    proof(why, &mut say);
    text
}

fn before(why: &wire::Why, names: &NodeNames, say: &mut impl FnMut(String)) {
    if why.object.is_none() {
        return;
    }
    if why.before.is_empty() {
        say("  This key has no earlier history.".to_owned());
        return;
    }
    say(format!("  Before that there {} of this key:", states(why.before.len() as u64)));
    for fact in why.before.iter().rev() {
        say(format!("    {:>8}  {}  {}", fact.position, moment(&fact.event), sentence(&fact.event, names)));
    }
}

fn states(n: u64) -> String {
    if n == 1 { "was 1 state".to_owned() } else { format!("were {}", count(n, "state")) }
}

/// Prints the proof, and how to verify it manually.
fn proof(why: &wire::Why, say: &mut impl FnMut(String)) {
    let fact = &why.fact;
    say(String::new());
    say("  Proof".to_owned());
    say(format!("    position  {} of the log of {}", fact.position, fact.tenant));
    say(format!("    line      {}", fact.cid));
    say(format!("    previous  {}", fact.prev.as_deref().unwrap_or("none (first line)")));
    if let Some(place) = &fact.place
        && let Some(digest) = digest(&fact.cid)
    {
        let read = if place.file.ends_with(".zst") { "zstdcat" } else { "cat" };
        say("  To verify manually, print the digest in the line's CID:".to_owned());
        say(format!("    {read} {} | sed -n {}p | tr -d '\\n' | sha256sum", shell(&place.file), place.line));
        say(format!("    {digest}"));
        say("  The next line links to this one in `prev`; `stead log verify` checks all links.".to_owned());
    }
    let raw = why.object.as_ref().and_then(|object| {
        let cid: Cid = object.cid.parse().ok()?;
        (cid.codec() == cids::RAW).then(|| digest(&object.cid)).flatten()
    });
    let put = why
        .before
        .iter()
        .chain([&why.fact])
        .find(|fact| why.object.as_ref().is_some_and(|object| object.position == fact.position));
    if put.is_some_and(|fact| !fact.event["body"]["encryption"].is_null()) {
        say("  The object is encrypted, so its CID covers the ciphertext.".to_owned());
    } else if let Some(digest) = raw {
        say(format!("  Content digest, as printed by `stead cat {} | sha256sum`:", shell(&why.subject)));
        say(format!("    {digest}"));
    } else if why.object.as_ref().is_some_and(|object| !object.cid.is_empty()) {
        say("  To compute the content's CID independently:".to_owned());
        say("    ipfs add --only-hash --cid-version=1 --raw-leaves --chunker=size-1048576 --max-file-links=1024".to_owned());
    }
}

/// The SHA-256 inside a CID, in hexadecimal.
fn digest(cid: &str) -> Option<String> {
    let cid: Cid = cid.parse().ok()?;
    cids::digest(&cid).map(hex::encode)
}

/// A word that a shell takes as it is.
fn shell(word: &str) -> String {
    let plain = |c: char| c.is_ascii_alphanumeric() || "-_./:@%+=,".contains(c);
    if !word.is_empty() && word.chars().all(plain) {
        return word.to_owned();
    }
    format!("'{}'", word.replace('\'', "'\\''"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_survive_a_shell() {
        assert_eq!(shell("a/b.jsonl"), "a/b.jsonl");
        assert_eq!(shell("it's here"), "'it'\\''s here'");
        assert_eq!(shell("$(rm)"), "'$(rm)'");
    }
}
