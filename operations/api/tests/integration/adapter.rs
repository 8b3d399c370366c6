//! `Api::new` over an outside implementation of `Operations`.

use crate::common::{Client, Login, builder};
use std::collections::BTreeSet;
use std::sync::Arc;
use stead_auth::{Caller, Identity};
use stead_event::{Position, Tenant, Timestamp};
use stead_gateway_api::{Api, ApiError, Components, Operations, Progress, wire};
use stead_node::Node;

/// Each fallible method fails with its own name. The field is the root access key.
struct Mock(String);

macro_rules! mock {
    ($([$($async:tt)?] $name:ident($($argument:ty),*) -> $output:ty;)*) => {
        #[async_trait::async_trait]
        impl Operations for Mock {
            $($($async)? fn $name(&self $(, _: $argument)*) -> Result<$output, ApiError> {
                Err(ApiError::invalid("mock").next(stringify!($name)))
            })*
            fn facts(&self) -> wire::NodeFacts {
                let (id, release, started) = ("mock".into(), String::new(), Timestamp::from_micros(0));
                wire::NodeFacts { id, release, started, uptime_s: 0, endpoints: Default::default() }
            }
            async fn warnings(&self) -> Vec<wire::Warning> { Vec::new() }
            async fn upkeep(&self) -> wire::Upkeep { wire::Upkeep { sealed_segments: 7, ..Default::default() } }
            fn power(&self) -> Option<wire::Power> { None }
            fn root_key(&self) -> Option<String> { Some(self.0.clone()) }
            fn place(&self, _: &Tenant, _: Position) -> Option<wire::Place> { None }
        }
    };
}

mock! {
    [async] status() -> wire::Status;
    [async] checkpoint(&Tenant) -> String;
    [async] verify(Option<Tenant>, Option<String>, Progress) -> wire::Verified;
    [async] scrub(Option<u64>, Progress) -> wire::Scrubbed;
    [async] collect(wire::Collect, Progress) -> wire::Collected;
    [async] collect_cluster(wire::Collect) -> wire::ClusterCollected;
    [async] empty_disk(&str, Progress) -> wire::EmptiedDisk;
    [] check_backup_keys() -> ();
    [] record_backup(wire::LastBackup) -> ();
    [async] rebuild(Progress) -> wire::Rebuilt;
    [async] doctor() -> wire::Doctor;
    [] console_link(&Identity) -> wire::ConsoleLink;
    [async] cluster() -> wire::Cluster;
    [async] ticket() -> String;
    [async] approve(&str) -> String;
    [async] drain_node(&str, bool) -> ();
    [async] look_for_node(&str, &[String]) -> ();
    [async] begin_drill(&wire::BeginDrill) -> wire::Drill;
    [] clock_status() -> wire::ClockStatus;
    [async] confirm_clock(&wire::ConfirmClock) -> wire::ClockStatus;
    [async] end_drill() -> Vec<String>;
    [async] wake_node(&str) -> wire::Woken;
    [async] start_plan(bool) -> wire::StartPlan;
    [async] start_cluster() -> wire::StartPlan;
    [async] machines() -> Vec<wire::NodeMachine>;
    [async] drawn() -> Vec<wire::NodePower>;
    [async] stop_cluster() -> wire::Stopped;
    [async] remove_node(&str, bool) -> ();
    [async] plan_cluster(Vec<wire::Bucket>) -> wire::PlanInventory;
    [async] plan_check(wire::PlanCheck, Option<Vec<wire::Bucket>>) -> wire::PlanChecked;
    [async] plan_what_if(wire::PlanWhatIf, Option<Vec<wire::Bucket>>) -> wire::PlanForecast;
    [async] plan_draw(wire::PlanDraw, Option<Vec<wire::Bucket>>) -> wire::PlanPicture;
    [async] config() -> wire::Config;
    [async] set_config(wire::SetConfig, Caller) -> wire::ConfigChanged;
}

/// The route, its method in `Operations`, whether a read-only token may call it, and a valid body.
#[rustfmt::skip]
const ROUTES: &[(&str, &str, bool, &str)] = &[
    ("GET status", "status", true, "{}"),
    ("GET doctor", "doctor", true, "{}"),
    ("GET cluster", "cluster", true, "{}"),
    ("GET cluster/machines", "machines", true, "{}"),
    ("GET cluster/power", "drawn", true, "{}"),
    ("GET cluster/start", "start_plan", true, "{}"),
    ("POST log/checkpoint", "checkpoint", true, "{}"),
    ("POST log/verify", "verify", true, "{}"),
    ("GET plan/cluster", "plan_cluster", true, "{}"),
    ("POST plan/check", "plan_check", true, r#"{"inventory":""}"#),
    ("POST plan/what-if", "plan_what_if", true, r#"{"inventory":"","words":""}"#),
    ("POST plan/draw", "plan_draw", true, r#"{"inventory":"","view":"rack"}"#),
    ("POST scrub", "scrub", false, "{}"),
    ("POST gc", "collect", false, "{}"),
    ("POST gc/cluster", "collect_cluster", false, "{}"),
    ("POST disks/empty", "empty_disk", false, r#"{"path":"d"}"#),
    ("POST view/rebuild", "rebuild", false, "{}"),
    ("POST console/link", "console_link", false, "{}"),
    ("POST cluster/ticket", "ticket", false, "{}"),
    ("POST cluster/approve", "approve", false, r#"{"code":"1"}"#),
    ("POST cluster/stop", "stop_cluster", false, "{}"),
    ("POST cluster/start", "start_cluster", false, "{}"),
    ("POST cluster/drill", "begin_drill", false, r#"{"what":"n","seconds":1}"#),
    ("DELETE cluster/drill", "end_drill", false, "{}"),
    ("PUT cluster/nodes/n/drain", "drain_node", false, r#"{"drain":true}"#),
    ("PUT cluster/nodes/n/address", "look_for_node", false, r#"{"addresses":[]}"#),
    ("POST cluster/nodes/n/wake", "wake_node", false, "{}"),
    ("DELETE cluster/nodes/n", "remove_node", false, "{}"),
    ("GET clock", "clock_status", false, "{}"),
    ("POST clock/confirm", "confirm_clock", false, r#"{"time":"2026-01-01T00:00:00.000000Z"}"#),
    ("GET config", "config", false, "{}"),
    ("PUT config", "set_config", false, r#"{"document":"","revision":0}"#),
    ("GET backup/state", "check_backup_keys", false, "{}"),
];

fn client(node: &Node) -> Client {
    let api = Api::new(Components {
        read: node.context().read_only().clone(),
        write: Some(node.context().clone()),
        operations: Arc::new(Mock(node.root().credential.access_key.clone())),
    });
    Client(api, Login::Socket)
}

#[tokio::test(flavor = "multi_thread")]
async fn each_route_authorizes_and_calls_its_operation() {
    let dir = tempfile::tempdir().unwrap();
    let node = builder(dir.path()).start().await.unwrap();
    let owner = client(&node);
    let (user, monitor) = (owner.user(&node).await, owner.monitor().await);
    for &(route, operation, read_only, body) in ROUTES {
        let (_, response) = owner.send(route, body.parse().unwrap()).await;
        assert_eq!(
            response.get("error").unwrap_or(&response)["next"],
            operation,
            "{response}"
        );
        assert_eq!(monitor.call(route).await.0 != 403, read_only, "{route}");
        assert_eq!(
            user.call(route).await.0 != 403,
            operation == "console_link",
            "{route}"
        );
    }
    assert_eq!(owner.call("GET upkeep").await.1["sealed_segments"], 7);
    assert_eq!(owner.call("GET overview").await.1["node"]["id"], "mock");
    for route in ["GET locks", "GET ipfs"] {
        assert_eq!(user.call(route).await.0, 200, "{route}");
    }
    node.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn all_released_routes_exist() {
    let dir = tempfile::tempdir().unwrap();
    let node = builder(dir.path()).start().await.unwrap();
    let (_, document) = client(&node).call("GET openapi.json").await;
    let snapshot = include_str!("../../../../tests/compat/interface-3c48d1b.txt");
    let released: BTreeSet<Vec<_>> = snapshot
        .lines()
        .filter_map(|line| Some(line.strip_prefix("route ")?.split(' ').take(2).collect()))
        .collect();
    assert!(released.len() > 80);
    for route in released {
        assert!(
            document["paths"][route[1]][route[0].to_lowercase()].is_object(),
            "{route:?}"
        );
    }
    node.stop().await.unwrap();
}
