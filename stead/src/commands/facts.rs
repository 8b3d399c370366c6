//! Events in words.
//!
//! Never: says what is not in the event.

use super::ls::printable;
use super::node_names::NodeNames;
use serde_json::Value;
use std::sync::LazyLock;
use stead_module::sentences::Sentences;

/// Characters of a client's name for itself that are shown.
const AGENT_CHARS: usize = 40;

fn text<'a>(value: &'a Value, pointer: &str) -> &'a str {
    value.pointer(pointer).and_then(Value::as_str).unwrap_or_default()
}

fn number(value: &Value, pointer: &str) -> u64 {
    value.pointer(pointer).and_then(Value::as_u64).unwrap_or_default()
}

/// The moment of an event: `2026-11-20 13:00:00 UTC`.
pub(super) fn moment(event: &Value) -> String {
    text(event, "/at").parse().map(crate::output::moment).unwrap_or_default()
}

/// The column headings of the log listing.
pub(super) const HEADING: &str = "POSITION  TIME                     USER  EVENT";

/// One line for the log: position, moment, who, what.
pub(super) fn line(event: &Value) -> String {
    let (seq, at) = (number(event, "/seq"), moment(event));
    let through = text(event["body"].get("body").unwrap_or(&event["body"]), "/via/protocol");
    let through = if through.is_empty() { String::new() } else { format!("  ({through})") };
    format!("{seq:>8}  {at}  {}  {}{through}", printable(text(event, "/actor")), deed(event))
}

/// Describes an event's actor, action, gateway and origin in a sentence without a full stop.
pub(super) fn sentence(event: &Value, names: &NodeNames) -> String {
    let who = printable(text(event, "/actor"));
    format!("{who} {}{}", deed(event), route(event, names))
}

/// `through s3 (aws-cli/2.1) from 10.0.0.7:5512 on node attic`
fn route(event: &Value, names: &NodeNames) -> String {
    let protocol = match text(event, "/body/via/protocol") {
        "" => return String::new(),
        "cli" => "the command line",
        "api" => "the API",
        "s3" => "S3",
        "form" => "an upload form",
        "start" => "the first start",
        other => other,
    };
    let mut route = format!(" through {protocol}");
    let agent = text(event, "/body/via/agent");
    if !agent.is_empty() {
        route.push_str(&format!(" ({})", printable(&short(agent))));
    }
    match text(event, "/body/via/remote") {
        "" => {}
        remote => route.push_str(&format!(" from {}", printable(remote))),
    }
    let node = text(event, "/node");
    route.push_str(&format!(" on node {}", printable(names.get(node))));
    route
}

/// A client's name for itself, of which some make a paragraph: cut behind the last word that fits. JSON has
/// all of it.
fn short(agent: &str) -> String {
    if agent.chars().count() <= AGENT_CHARS {
        return agent.to_owned();
    }
    let begin: String = agent.chars().take(AGENT_CHARS).collect();
    let words = begin.rsplit_once(' ').map_or(begin.as_str(), |(words, _)| words);
    format!("{} …", words.trim_end())
}

/// The words that follow the actor.
fn deed(event: &Value) -> String {
    static SENTENCES: LazyLock<Sentences> =
        LazyLock::new(|| crate::modules::registry().unwrap_or_default().sentences());
    printable(&SENTENCES.describe(event).text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_long_agent_is_cut_at_a_word() {
        assert_eq!(short("aws-cli/2.1"), "aws-cli/2.1");
        let long = "Boto3/1.40.0 md/Botocore#1.40.0 ua/2.1 os/linux#6.1 md/arch#x86_64 lang/python#3.11";
        assert_eq!(short(long), "Boto3/1.40.0 md/Botocore#1.40.0 ua/2.1 …");
        assert_eq!(short(&"x".repeat(80)), format!("{} …", "x".repeat(40)));
    }

    #[test]
    fn every_kind_of_event_has_a_sentence() {
        let registry = crate::modules::registry().unwrap();
        let core = stead_event::Body::KINDS.iter().filter(|kind| **kind != "ext").map(|kind| ("", *kind));
        let schemas = registry.declared::<stead_module::state::Schema>();
        let mut missing = Vec::from_iter(
            schemas.flat_map(|(module, schema)| schema.kinds().map(move |kind| (module, kind))).chain(core),
        );
        let sentences = registry.sentences();
        missing.retain(|(module, kind)| !sentences.covers(module, kind));
        assert!(missing.is_empty(), "{missing:?}");
    }

    #[test]
    fn a_put_is_a_sentence() {
        let event = json!({
            "actor": "ana", "at": "2026-11-20T13:00:00.123456Z", "kind": "object.put", "seq": 42,
            "node": "4f2a5bdeadbeef0011", "body": {
                "bucket": "photos", "key": "cat\u{1b}[2J.jpg", "size": 1536,
                "via": {"protocol": "s3", "agent": "aws-cli/2.1", "remote": "10.0.0.7:5512"},
            }
        });
        assert_eq!(
            sentence(&event, &NodeNames::default()),
            "ana put photos/cat\u{fffd}[2J.jpg (1.5 KiB) through S3 (aws-cli/2.1) from 10.0.0.7:5512 on node 4f2a5bdeadbe"
        );
        assert_eq!(
            line(&event),
            "      42  2026-11-20 13:00:00 UTC  ana  put photos/cat\u{fffd}[2J.jpg (1.5 KiB)  (s3)"
        );
    }
}
