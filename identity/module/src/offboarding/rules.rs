//! The events that give access or send data away. Each replaces all earlier setups of its slot.
//!
//! Stored events never change their form, so these rules do not depend on the crates that write them.

use super::Step;
use super::ending::{Ending, NOTIFICATION};
use http::Method;
use serde::Deserialize;
use serde_json::{Value, json};
use std::net::IpAddr;
use stead_client::Url;

/// Every line that [`recognize`] accepts contains one of these.
pub const MARKERS: &[&str] = &[
    "\"key.created\"",
    "\"user.invited\"",
    "\"config.set\"",
    "\"name\":\"notification\"",
    "\"kind\":\"ipfs.",
    "subscribed\"",
    "exported\"",
    "\"type\":\"receiver-",
    "\"type\":\"password_",
    "\"owner\":\"solid\"",
    "\"push-token-changed\"",
    "\"subject\":\"friend/",
];

/// Something that an event has set up. All but `Other` can lapse without a further event in their slot.
pub enum Setup {
    Key(String),
    /// With the id of the invited account.
    Invitation(String),
    /// With the id of the account that it belongs to.
    SmbPassword(String),
    /// It ends with its bucket, which was created before it.
    OfBucket(String, Step),
    Other(Step),
}

/// One of the setups in a slot.
pub struct Entry {
    pub setup: Setup,
    /// For a slot that several people edit. An entry keeps its author while this stays the same.
    pub content: Option<Value>,
}

impl From<Setup> for Entry {
    fn from(setup: Setup) -> Self {
        Self { setup, content: None }
    }
}

pub fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn route(path: &str, name: &str) -> Url {
    Url::new(&format!("/api/v1/{path}")).segment(name)
}

/// The slot that a line of the log writes, and its new entries.
pub fn recognize(line: &Value) -> Option<(String, Vec<Entry>)> {
    let body = &line["body"];
    let bucket = text(&body["bucket"]);
    match text(&line["kind"]) {
        "key.created" => {
            let key = text(&body["access_key"]);
            Some((format!("key/{key}"), vec![Setup::Key(key.into()).into()]))
        }
        "bucket.configured" if body["name"] == NOTIFICATION => {
            Some((format!("notification/{bucket}"), notifications(bucket, text(&body["document"]))))
        }
        kind @ ("ipfs.published" | "ipfs.unpublished") => {
            let prefix = text(&body["prefix"]);
            let (name, url) = (format!("{bucket}/{prefix}"), Url::new("/api/v1/ipfs/unpublish"));
            let ending = Ending::Route {
                method: Method::POST,
                url,
                body: json!({ "bucket": bucket, "prefix": prefix }),
            };
            let step = Step::ends("ipfs", &name, "Publishes these objects to everyone", ending);
            let setup = (kind == "ipfs.published").then(|| Setup::OfBucket(bucket.into(), step).into());
            Some((format!("ipfs/{name}"), Vec::from_iter(setup)))
        }
        "config.set" => {
            let revision = body["revision"].to_string();
            let step = Step::review(
                "settings",
                &revision,
                "A change to the shared settings; see `stead config history`",
            );
            Some((format!("settings/{revision}"), vec![Setup::Other(step).into()]))
        }
        "ext" => of_module(text(&body["owner"]), &body["body"]),
        _ => None,
    }
}

fn of_module(module: &str, event: &Value) -> Option<(String, Vec<Entry>)> {
    let (subject, data) = (text(&event["subject"]), &event["data"]);
    let name = subject.split_once('/').map_or(subject, |(_, name)| name);
    let ends =
        |kind, description: &str, ending| Some(Setup::Other(Step::ends(kind, name, description, ending)));
    let mut slot = format!("{module}/{subject}");
    let setup = match (module, text(&event["type"])) {
        ("identity", "credential") if data["audit"]["action"] == "key.created" => {
            Some(Setup::Key(text(&data["row"]["id"]).into()))
        }
        ("identity", "ticket") if data["audit"]["action"] == "user.invited" => {
            let user = text(&data["row"]["user"]);
            slot = format!("invitation/{user}");
            Some(Setup::Invitation(user.into()))
        }
        ("smb", "password_set") => Some(Setup::SmbPassword(subject.into())),
        ("nfs", "exported") => return Some((slot, exports(subject, &data["rules"]))),
        ("streams", "subscribed") if !data["definition"]["webhook"].is_null() => {
            let description =
                format!("Sends the events of {} to a webhook", text(&data["definition"]["source"]));
            ends("subscription", &description, Ending::Resource("subscription", name.into()))
        }
        ("alerts", "receiver-set") => {
            ends("alert", "Receives the cluster's alerts", Ending::delete(route("alerts/receivers", name)))
        }
        ("solid", "set") if !data["pod"].is_null() => {
            let description = format!("Serves the bucket as a Solid pod of {}", text(&data["pod"]["owner"]));
            let step = Step::ends("pod", name, description, Ending::delete(route("pods", name)));
            Some(Setup::OfBucket(name.into(), step))
        }
        ("mirror", "push-token-changed") if !data["sha256"].is_null() => {
            let ending = Ending::delete(route("mirror/projects", name).segment("push-token"));
            ends("push-token", "Starts syncs of this mirror project", ending)
        }
        ("backups", "friend-set") => {
            Some(Setup::Other(Step::review("friend", name, "Stores its backups in this cluster")))
        }
        ("smb", "password_removed")
        | ("nfs", "unexported")
        | ("streams", "subscribed" | "unsubscribed")
        | ("alerts", "receiver-removed")
        | ("solid", "set")
        | ("mirror", "push-token-changed")
        | ("backups", "removed") => None,
        _ => return None,
    };
    Some((slot, Vec::from_iter(setup.map(Entry::from))))
}

/// The log stores a network as its octets and prefix length, under the key `V4` or `V6`.
fn network(stored: &Value) -> Option<String> {
    let numbers = Vec::<u8>::deserialize(stored.as_object()?.values().next()?).ok()?;
    let (length, octets) = numbers.split_last()?;
    let address = match <[u8; 4]>::try_from(octets) {
        Ok(octets) => IpAddr::from(octets),
        Err(_) => IpAddr::from(<[u8; 16]>::try_from(octets).ok()?),
    };
    Some(format!("{address}/{length}"))
}

fn exports(bucket: &str, rules: &Value) -> Vec<Entry> {
    let entry = |rule: &Value| {
        let network = network(&rule["network"]).unwrap_or_default();
        let step = Step::ends(
            "nfs-export",
            format!("{bucket}/{network}"),
            format!("Lets {network} mount bucket {bucket} without a password"),
            Ending::delete(route("exports", bucket).with("allow", &network)),
        );
        Entry { setup: Setup::OfBucket(bucket.into(), step), content: Some(rule.clone()) }
    };
    rules.as_array().into_iter().flatten().map(entry).collect()
}

fn notifications(bucket: &str, document: &str) -> Vec<Entry> {
    let entry = |target: &Value| {
        let id = text(&target["id"]);
        let step = Step::ends(
            "notification",
            format!("{bucket}/{id}"),
            format!("Sends the events of bucket {bucket} to webhook {}", text(&target["webhook"])),
            Ending::Notification { bucket: bucket.into(), id: id.into() },
        );
        Entry { setup: Setup::OfBucket(bucket.into(), step), content: Some(target.clone()) }
    };
    let document: Value = serde_json::from_str(document).unwrap_or_default();
    document["targets"].as_array().into_iter().flatten().map(entry).collect()
}
