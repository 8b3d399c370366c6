//! Pins the JSON of events, tables and the API.

use crate::*;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

const LEASE: &str = "lease:usb-1:usb-1@a:ttyUSB#0:/dev/serial/by-path/pci-0000:00";

/// Decodes `text`, and checks that encoding returns the same bytes.
fn round_trip<T: Serialize + DeserializeOwned>(text: &str) -> T {
    let value = serde_json::from_str(text).unwrap();
    assert_eq!(serde_json::to_string(&value).unwrap(), text);
    value
}

#[test]
fn destinations_are_stored_among_the_homes() {
    let status: Status = round_trip(concat!(
        r#"{"phase":"pending","current":2,"stable":null,"message":"","rollback":null,"#,
        r#""homes":{"db":"a","destination/web":"b","files":"c"}}"#,
    ));

    assert_eq!(json!(status.affinity.homes), json!({ "db": "a", "files": "c" }));
    assert_eq!(json!(status.affinity.destinations), json!({ "web": "b" }));
}

#[test]
fn the_path_of_a_route_is_stored_in_its_host() {
    for (host, path, strip) in [
        ("a.test", "", false),
        ("a.test/", "", true),
        ("a.test/x/y", "/x/y", false),
        ("a.test/x/", "/x", true),
    ] {
        let Route { location, .. } = round_trip(&format!(r#"{{"host":"{host}","port":80,"sign_in":null}}"#));

        assert_eq!(location.host, "a.test");
        assert_eq!((location.path.as_str(), location.strip), (path, strip));
    }
}

#[test]
fn leases_are_stored_among_the_paths() {
    let paths = format!(r#"["/srv","{LEASE}","nvidia.com/gpu=all"]"#);
    let needs: Needs = round_trip(&format!(
        r#"{{"cpu_millis":1,"memory_bytes":2,"watts":3,"architectures":["arm64"],"paths":{paths},"constraints":[]}}"#
    ));
    assert_eq!(json!(needs.paths), json!(["/srv", "nvidia.com/gpu=all"]));
    assert_eq!(needs.leases.first().unwrap().source, "/dev/serial/by-path/pci-0000:00");

    // The fold copies them into the data of a removed app.
    let service = json!({ "needs": needs, "pinned": true });
    let workload =
        json!({ "revisions": [{ "services": { "db": service } }], "status": { "homes": { "db": "a" } } });
    let workload: Workload = serde_json::from_value(workload).unwrap();
    assert_eq!(json!(workload.homes()[0].paths).to_string(), paths);
}

#[test]
fn leases_keep_the_order_of_their_text() {
    round_trip::<Options>(
        r#"{"leases":["lease:usb-1.port0:l::a","lease:usb-1:l::b"],"health_start_interval_millis":5}"#,
    );
}

#[test]
fn options_are_stored_in_a_task_and_submitted_beside_it() {
    let options = json!({ "init": true, "leases": [LEASE] });
    let task: Task = serde_json::from_value(json!({ "image": "a", "options": options })).unwrap();
    assert!(task.options.init);
    assert_eq!(json!(task)["options"], options);

    let services = json!({ "web": { "task": { "image": "a" } }, "db": { "task": { "options": options } } });
    let submitted = json!({ "services": services, "options": { "web": options } });
    let deployment: Deployment = serde_json::from_value(submitted).unwrap();
    assert_eq!(deployment.services["web"].task, task);

    let written = json!(deployment);
    assert_eq!(written["options"], json!({ "web": options }));
    assert_eq!(written["services"]["web"]["task"].get("options"), None);
    assert_eq!(json!(Deployment::default()), json!({ "services": {}, "timeout_secs": null }));
    assert!(serde_json::from_value::<Deployment>(json!({ "options": { "web": options } })).is_err());
}

#[test]
fn the_hash_covers_options_only_if_there_are_any() {
    let service = json!({ "needs": { "paths": [LEASE] }, "routes": [{ "host": "a.test/x", "port": 80 }] });
    let mut definition: Definition = serde_json::from_value(json!({ "service": service })).unwrap();
    let plain = definition.hash_input();

    let [task, needs, ports]: [Value; 3] = serde_json::from_str(&plain).unwrap();
    assert_eq!(task.get("options"), None);
    assert_eq!(needs["paths"], json!([LEASE]));
    assert_eq!(ports, json!([80]));

    definition.task.options.init = true;
    assert_eq!(definition.hash_input(), format!(r#"{plain}{{"init":true}}"#));
}

#[test]
fn schemas_keep_their_names() {
    let schema = json!(schemars::schema_for!(Deployment));

    assert_eq!(schema["title"], "WorkloadSpec");
    assert!(schema["properties"]["options"].is_object());
    assert!(schema["$defs"]["Task"]["properties"]["options"].is_null());
    assert!(schema["$defs"]["Needs"]["properties"]["paths"].is_object());
    assert_eq!(schema["$defs"]["IngressRoute"]["properties"]["host"]["type"], "string");
}
