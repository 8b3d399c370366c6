//! Compares indexed reads of streams with a plain list, under random appends, deletions and retention rules.

use serde_json::{Value, json};
use stead_node::testing::TestNode;
use stead_runtime::Rng;

const STREAMS: [&str; 7] = ["a", "a/1", "a/10", "a/b/1", "a/b/c/d/1", "a-1/x", "ab"];
const SOURCES: [&str; 9] = ["*", "a*", "a/*", "a/1*", "a/b/*", "a/b/c/d/*", "a-*", "a/1", "z*"];
const TYPES: [&str; 3] = ["A", "AB", "C"];

fn pick<'a>(rng: &Rng, names: &[&'a str]) -> &'a str {
    names[rng.below(names.len() as u64) as usize]
}

/// Follows the cursor of a read, and returns the events' data and the last cursor.
async fn read(node: &TestNode, path: &str, mut after: u64) -> (Vec<u64>, u64) {
    let mut numbers = Vec::new();
    loop {
        let page = node.call(&format!("GET {path}&after={after}"), Value::Null).await.unwrap();
        let events = page["events"].as_array().unwrap();
        numbers.extend(events.iter().map(|event| event["data"].as_u64().unwrap()));
        after = page["next"].as_u64().unwrap();
        if page["more"] == false {
            return (numbers, after);
        }
    }
}

struct Event {
    stream: &'static str,
    kind: &'static str,
    number: u64,
    position: u64,
    version: u64,
}

#[tokio::test(flavor = "multi_thread")]
async fn indexed_reads_equal_a_scan() {
    let node = TestNode::start(|node| {
        node.module(stead_types::TypesModule)
            .module(stead_streams::StreamsModule)
            .module(stead_gateway_api::ApiModule)
    })
    .await
    .unwrap();
    let rng = Rng::seeded(71);
    let mut model: Vec<Event> = Vec::new();
    let numbers = |events: &[Event], filter: &dyn Fn(&Event) -> bool| {
        Vec::from_iter(events.iter().filter(|event| filter(event)).map(|event| event.number))
    };
    for round in 0..200 {
        let stream = pick(&rng, &STREAMS);
        let kinds = Vec::from_iter((0..=rng.below(40)).map(|_| pick(&rng, &TYPES)).zip(round * 100..));
        let events =
            Vec::from_iter(kinds.iter().map(|(kind, number)| json!({ "type": kind, "data": number })));
        let result = node.call(&format!("POST streams/{stream}"), json!({ "events": events })).await.unwrap();
        let last_position = result["position"].as_u64().unwrap();
        let last_version = result["version"].as_u64().unwrap();
        for (&(kind, number), later) in kinds.iter().zip((0..kinds.len() as u64).rev()) {
            model.push(Event {
                stream,
                kind,
                number,
                position: last_position - later,
                version: last_version - later,
            });
        }
        if rng.below(8) == 0 {
            let keep = 1 + rng.below(150);
            let route = format!("PUT stream-retention/{stream}?free_now=true");
            node.call(&route, json!({ "max_events": keep })).await.unwrap();
            node.call(&route, json!({})).await.unwrap();
            model.retain(|event| event.stream != stream || last_version - event.version < keep);
        }

        let limit = 1 + rng.below(200);
        let version = rng.below(2) * rng.below(last_version + 3);
        let path = format!("streams/{stream}?limit={limit}");
        let later = numbers(&model, &|event| event.stream == stream && event.version > version);
        assert_eq!(read(&node, &path, version).await.0, later, "{path} after {version}");
        let mut earlier =
            numbers(&model, &|event| event.stream == stream && (version == 0 || event.version < version));
        earlier.reverse();
        assert_eq!(
            read(&node, &format!("{path}&backward=true"), version).await.0,
            earlier,
            "{path} below {version}"
        );

        if rng.below(20) == 0 {
            node.call(&format!("DELETE streams/{stream}"), Value::Null).await.unwrap();
            model.retain(|event| event.stream != stream);
        }

        let source = pick(&rng, &SOURCES);
        let kind = (rng.below(2) == 0).then(|| pick(&rng, &TYPES));
        let after = rng.below(last_position);
        let filter = kind.map(|kind| format!("&type={kind}")).unwrap_or_default();
        let path = format!("stream-events?source={source}&limit={limit}{filter}");
        let selected = numbers(&model, &|event| {
            let start = source.strip_suffix('*');
            let in_source = start.map_or(event.stream == source, |start| event.stream.starts_with(start));
            in_source && event.position > after && kind.is_none_or(|kind| kind == event.kind)
        });
        assert_eq!(read(&node, &path, after).await, (selected, last_position), "{path} after {after}");
    }
    node.stop().await.unwrap();
}
