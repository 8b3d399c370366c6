//! Converts the systemd unit that runs the sync script through mqtt-exec.

use super::context::{Context, Place, Text, file_name};
use super::document::{Document, list};
use crate::options::topic_matches;
use std::collections::{BTreeMap, BTreeSet};
use toml_edit::{InlineTable, Table, value};

/// The projects that the script syncs, by the topic that it expects in `$1`.
pub type Topics = BTreeMap<String, BTreeSet<String>>;

pub fn convert(context: &mut Context, document: &mut Document, unit: &Text, topics: &Topics) {
    let command = unit.statements().into_iter().find_map(|(place, line)| {
        let words = shlex::split(line.strip_prefix("ExecStart=")?)?;
        (file_name(words.first()?) == "mqtt-exec").then_some((place, words))
    });
    let Some((place, words)) = command else {
        return context.report(&unit.place(0), "unit not imported: found no ExecStart line for mqtt-exec");
    };
    let (mut mqtt, filters) = options(context, &place, &words[1..]);
    let subscribed =
        topics.iter().filter(|(topic, _)| filters.iter().any(|filter| topic_matches(filter, topic)));
    let mapped: Table = subscribed.map(|(topic, projects)| (topic, list(projects))).collect();
    if mapped.is_empty() {
        return context.report(&place, "MQTT not imported: the script compares $1 with no subscribed topic");
    }
    mqtt["topics"] = mapped.into();
    document.file["mqtt"] = mqtt.into();
    if crate::Fleet::parse(&document.file.to_string()).is_err() {
        document.file.remove("mqtt");
        context.report(&place, "MQTT not imported: the broker, user or a topic is invalid");
    }
}

/// Returns the `[mqtt]` table without topics, and the topic filters.
fn options<'a>(context: &mut Context, place: &Place, words: &'a [String]) -> (Table, Vec<&'a str>) {
    let (mut host, mut port, mut filters) = ("localhost", "1883", Vec::new());
    let (mut scheme, mut keys) = ("mqtt", InlineTable::new());
    let mut words = words.iter().map(String::as_str).take_while(|word| *word != "--").peekable();
    while let Some(word) = words.next_if(|word| word.starts_with('-')) {
        let (option, inline) = match word.starts_with("--") {
            true => word.split_once('=').unwrap_or((word, "")),
            false => word.split_at_checked(2).unwrap_or((word, "")),
        };
        if ["-v", "--verbose", "-d", "--debug", "-c", "--disable-clean-session"].contains(&option) {
            continue;
        }
        let argument =
            Some(inline).filter(|text| !text.is_empty()).or_else(|| words.next()).unwrap_or_default();
        match option {
            "-h" | "--host" => host = argument,
            "-p" | "--port" => port = argument,
            "-t" | "--topic" => filters.push(argument),
            "-u" | "--username" => _ = keys.insert("user", argument.into()),
            "-P" | "--password" => {
                keys.insert("password_secret", "mqtt-password".into());
                context.report(
                    place,
                    "MQTT password not imported: store it with `stead secret set mqtt-password`",
                );
            }
            "--cafile" | "--capath" => {
                scheme = "mqtts";
                keys.extend((option == "--cafile").then_some(("ca_file", argument)));
            }
            "-i" | "--id" | "-k" | "--keepalive" | "-q" | "--qos" => {}
            _ => context.report(place, format_args!("mqtt-exec option {option} not imported")),
        }
    }
    let mut mqtt = Table::new();
    mqtt["broker"] = value(format!("{scheme}://{host}:{port}"));
    mqtt.extend(keys);
    (mqtt, filters)
}
