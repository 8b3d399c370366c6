//! The `[mqtt]` table.

use super::FLEET;
use crate::Fleet;
use crate::options::topic_matches;

fn file(keys: &str) -> String {
    format!("{FLEET}[mqtt]\n{keys}")
}

#[test]
fn wildcards_match_whole_levels() {
    for (filter, topic, expected) in [
        ("a/#", "a", true),
        ("a/#", "a/b/c", true),
        ("a/#", "ab", false),
        ("+/b", "é/b", true),
        ("a/+", "a/", true),
        ("a/+", "a", false),
        ("a/+", "a/b/c", false),
        ("#", "$SYS/load", false),
        ("$SYS/#", "$SYS/load", true),
    ] {
        assert_eq!(topic_matches(filter, topic), expected, "{filter} {topic}");
    }
}

#[test]
fn the_table_survives_storage_and_stays_in_the_cluster() {
    let (fleet, options) = Fleet::parse(&file("broker = 'mqtts://[::1]'\ntopics.a = 'epel'")).unwrap();
    assert_eq!(options.mqtt.as_ref().unwrap().address(), ("::1", 8883));
    assert_eq!(options, serde_json::from_value(options.document(&fleet)).unwrap());
    assert_eq!(options.for_node("ams").mqtt, None);
}

#[test]
fn mistakes_are_named_without_the_password() {
    for (keys, expected) in [
        ("broker = 'mqtt://u:hunter2@hub'", "must not contain credentials"),
        ("password = 'hunter2'", "password_secret"),
        ("broker = 'mqtt://hub/topic'", "must not have a path"),
        ("broker = 'mqtt://hub'\nca_file = 'ca.pem'", "needs an mqtts://"),
        ("password_secret = 'name'", "needs `user`"),
        ("topics.'a/#/b' = 'epel'", "only as the last"),
        ("topics.'a+' = 'epel'", "whole level"),
        ("topics.a = 'epell'", "did you mean \"epel\""),
        ("broker = 'mqtt://hub'", "expected 1 to 1000 entries"),
    ] {
        let message = Fleet::parse(&file(keys)).unwrap_err().message;
        assert!(message.contains(expected) && !message.contains("hunter2"), "{message}");
    }
}
