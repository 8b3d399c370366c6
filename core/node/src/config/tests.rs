//! Tests of layering, and of the settings that modules see.

use super::layers::Revision;
use super::*;
use serde_json::Value;
use std::sync::Arc;
use std::time::Duration;
use stead_client::wire::Origin;
use stead_module::settings::Scope;
use stead_module::{Failure, Host, Manifest, Module, Registry, async_trait};
use stead_runtime::Mirror;

stead_module::settings! {
    struct Queue in "queue" {
        /// Maximum number of jobs.
        live limit: u64 = 10, range(1, 100);
        /// Number of workers.
        shared workers: u64 = 1;
    }
}

struct QueueModule;

#[async_trait]
impl Module for QueueModule {
    fn manifest(&self) -> Manifest {
        Manifest::new("queue", "Jobs").settings::<Queue>()
    }

    async fn start(&self, host: &Host) -> Result<(), Failure> {
        host.provide(Arc::new(host.clone()));
        Ok(())
    }
}

fn registry() -> Registry {
    Registry::new(vec![
        Manifest::new("s3", "S3").listen("http", 7300),
        Manifest::new("api", "API").listen("http", 7301),
    ])
}

fn layered(shared: &str, own: &str) -> Arc<Live> {
    let data = tempfile::tempdir().unwrap();
    let live = Live::load(data.path(), &registry(), &[own.to_owned()]).unwrap();
    live.apply(shared).unwrap();
    live
}

#[test]
fn local_values_override_shared_ones() {
    let live = layered("[gc]\nretention_days = 7\ngrace_hours = 1", "gc.retention_days = 9");
    let gc = live.now().gc;
    assert_eq!((gc.retention_days, gc.grace_hours, gc.every_hours), (9, 1, 24));
    let shown = live.show(0, String::new(), None).settings;
    let origin = |name| shown.iter().find(|setting| setting.name == name).unwrap().origin;
    assert_eq!(origin("gc.retention_days"), Origin::Node);
    assert_eq!(origin("gc.grace_hours"), Origin::Cluster);
    assert_eq!(origin("gc.every_hours"), Origin::Default);
}

#[test]
fn module_lists_add_up() {
    let live = layered("modules.enable = ['api', 's3']", "modules.enable = ['s3']");
    assert_eq!(live.now().modules.enable, ["api", "s3"]);
}

#[test]
fn shared_settings_of_a_missing_module_only_raise_a_warning() {
    let shared = "modules.enable = ['queue']\nqueue.limit = 5\ngc.grace_hours = 1";
    let (live, registry) = (layered(shared, ""), registry());
    live.register(&registry, None);
    assert_eq!(live.now().gc.grace_hours, 1);
    assert!(registry.checks()[0].1.message.ends_with(": queue.limit"));
    live.apply("").unwrap();
    assert!(registry.checks().is_empty());

    // This node can still edit the settings that it knows.
    let parse = |text: &str| live.schema().parse(text, Scope::Shared).unwrap();
    let accepts = |from, to| parse(&shared.replace(from, to)).reject_unknown(&parse(shared)).is_ok();
    assert!(accepts("hours = 1", "hours = 2"));
    assert!(!accepts("limit = 5", "limit = 6"));
    assert!(!accepts("'queue'", "'queue', 'other'"));
}

#[test]
fn an_unusable_cache_leaves_the_local_file() {
    let data = tempfile::tempdir().unwrap();
    std::fs::write(data.path().join("stead.toml"), "gc.grace_hours = 2").unwrap();
    let document = "gc.retention_days = 7".to_owned();
    Revision { revision: 3, document }.save(data.path(), &Mirror::NONE).unwrap();
    let load = || {
        let gc = Live::load(data.path(), &registry(), &[]).unwrap().now().gc;
        (gc.retention_days, gc.grace_hours)
    };
    assert_eq!(load(), (7, 2));
    for broken in ["{", r#"{"revision":1,"document":"[nothing]"}"#, r#"{"revision":1,"document":"["}"#] {
        std::fs::write(data.path().join(COPY), broken).unwrap();
        assert_eq!(load(), (30, 2));
    }
}

#[test]
fn a_join_applies_all_live_settings() {
    let data = tempfile::tempdir().unwrap();
    let registry = Registry::new(vec![QueueModule.manifest()]);
    let live = Live::load(data.path(), &registry, &[]).unwrap();
    let joined = Revision {
        revision: 3,
        document: "copies.mib_per_second = 5\nqueue.limit = 7\nqueue.workers = 2".to_owned(),
    };
    joined.save(data.path(), &Mirror::NONE).unwrap();

    live.take_cached(&Mirror::NONE);
    assert_eq!(live.repair_options().get().bytes_per_second, 5 << 20);
    let effective = live.effective();
    assert_eq!(effective.0.get("queue.limit"), Some(&Value::from(7)));
    // This setting needs a restart.
    assert!(!effective.0.contains_key("queue.workers"));
}

#[tokio::test]
async fn a_returning_member_uses_the_newest_repair_rate_unless_it_has_its_own() {
    let registry = Registry::new(vec![QueueModule.manifest()]);
    let load = |revision: u64, rate: u64, local: &str| {
        let data = tempfile::tempdir().unwrap();
        let document = format!("copies.mib_per_second = {rate}");
        Revision { revision, document }.save(data.path(), &Mirror::NONE).unwrap();
        let live = Live::load(data.path(), &registry, &[local.to_owned()]).unwrap();
        (data, live)
    };
    let (_source_data, source) = load(5, 50, "copies.mib_per_second = 9");
    repair_rate::serve_peers(&registry, &source);

    for (revision, local, expected) in [(4, "", 50), (6, "", 1), (4, "copies.mib_per_second = 7", 7)] {
        let (_data, member) = load(revision, 1, local);
        let poll = repair_rate::poll(member.clone());
        let reply = registry.dispatch(&poll.request).await.unwrap();
        (poll.on_reply)(reply);
        assert_eq!(member.repair_options().get().bytes_per_second >> 20, expected);
    }
}

#[test]
fn invalid_declarations_are_rejected() {
    stead_module::settings! {
        struct Leaky in "queue" {
            /// A password.
            shared password: String = String::new(), secret();
        }
    }
    let error = |manifest| Schema::new(&Registry::new(vec![manifest])).err().unwrap().message;
    assert!(error(QueueModule.manifest().settings::<Queue>()).contains("declared twice"));
    assert!(error(QueueModule.manifest().settings::<Leaky>()).contains("must be local"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_module_sees_changes_of_live_settings_only() {
    let data = tempfile::tempdir().unwrap();
    let builder = crate::Node::builder(data.path()).module(QueueModule);
    let failure = builder.clone().settings("queue.limit = 0").start().await.err().unwrap();
    assert!(failure.message.contains("line 1: queue.limit is 0"), "{failure:?}");
    let node = builder.settings("modules.enable = ['queue']").start().await.unwrap();
    let host = node.core.registry.service::<Host>().unwrap();
    let mut watch = host.watch_settings::<Queue>().unwrap();
    assert_eq!(*watch.current(), Queue::default());
    node.state.live.apply("[queue]\nlimit = 5\nworkers = 2").unwrap();
    let changed = tokio::time::timeout(Duration::from_secs(10), watch.changed()).await;
    assert_eq!(*changed.unwrap(), Queue { limit: 5, workers: 1 });
    node.stop().await.unwrap();
}

#[test]
fn bound_addresses_are_shown() {
    let data = tempfile::tempdir().unwrap();
    let live = Live::load(data.path(), &registry(), &[]).unwrap();
    let part = |setting, at: &str, said| Listening { setting, at: at.parse().unwrap(), said };
    live.listens(part("s3.listen".into(), "10.0.0.1:7400", true));
    live.listens(part("mesh.listen".into(), "0.0.0.0:0", false));
    let config = live.show(0, String::new(), Some(7405));
    let shown = |name: &str| {
        let setting = config.settings.iter().find(|setting| setting.name == name);
        setting.map(|setting| (setting.value.clone(), setting.origin)).unwrap()
    };
    assert_eq!(shown("s3.listen"), (Value::from("10.0.0.1:7400"), Origin::Start));
    assert_eq!(shown("mesh.listen"), (Value::from("0.0.0.0:7405"), Origin::Default));
    assert_eq!(shown("api.listen"), (Value::from("127.0.0.1:7301"), Origin::Default));
    assert!(config.waiting.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn successive_shortenings_wait_for_the_trash_period_in_force() {
    const DAY: u64 = 86_400;
    let node = crate::testing::TestNode::start(|builder| {
        builder.module(QueueModule).settings("modules.enable = ['queue']")
    })
    .await
    .unwrap();
    let host = node.service::<Host>().unwrap();
    let context = host.context();
    let now = context.retention_now();
    let day = |number: i64| now.plus_secs(number * DAY as i64);
    for (start, history_days) in [(-90, 3650), (-92, 1)] {
        let mut periods = stead_module::retention::periods(&host).unwrap();
        periods.change([3650 * DAY, 90 * DAY, u64::MAX], day(-200), context);
        periods.change([3650 * DAY, 0, u64::MAX], day(start), context);
        periods.change([DAY, 0, DAY], day(start + 1), context);
        assert_eq!(periods.log.in_force(context).as_secs() == DAY, history_days == 1);
        assert_eq!(periods.history.in_force(context).as_secs(), history_days * DAY);
        assert_eq!(periods.trash_expiry(day(start - 1), context), day(start + 89));
        assert_eq!(periods.trash_expiry(day(start + 1), context), day(start + 1));
        assert_eq!(periods.takes_effect(context), None);
    }
    drop(host);
    node.stop().await.unwrap();
}
