//! Placing roles in a cluster of three.

use parking_lot::Mutex;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use stead_node::Builder;
use stead_node::module::roles::{Need, Role, Terms};
use stead_node::module::state::{Schema, Table};
use stead_node::module::{Failure, Host, Manifest, Module, async_trait};
use stead_node::testing::TestNode;
use tokio::time::{sleep, timeout};

const NAME: &str = "printer";
const POLL: Duration = Duration::from_millis(20);
const HOLDER: Table<String> = Table::new("holder");

stead_node::module::events! {
    "claimed" Claimed { node: String }
}

/// The nodes that act in the role now, and their highest number so far.
#[derive(Default)]
struct Holders {
    now: Mutex<Vec<&'static str>>,
    most: AtomicUsize,
}

struct Active(Arc<Holders>, &'static str);

impl Active {
    fn begin(holders: &Arc<Holders>, name: &'static str) -> Self {
        let mut now = holders.now.lock();
        now.push(name);
        holders.most.fetch_max(now.len(), Ordering::SeqCst);
        Self(holders.clone(), name)
    }
}

impl Drop for Active {
    fn drop(&mut self) {
        self.0.now.lock().retain(|name| *name != self.1);
    }
}

/// Holds a leased role that needs a directory.
struct Printer {
    node: &'static str,
    directory: PathBuf,
    holders: Arc<Holders>,
}

#[async_trait]
impl Module for Printer {
    fn manifest(&self) -> Manifest {
        let schema =
            Schema::new(1).on::<Claimed>(|tables, event| tables.put(&HOLDER, NAME, &event.data.node));
        Manifest::new(NAME, "Prints on one node").always_on().state(schema)
    }

    async fn start(&self, host: &Host) -> Result<(), Failure> {
        let terms = Terms {
            duration: Duration::from_secs(4),
            subject: NAME,
            holder: HOLDER,
            record: |transaction, node| transaction.append(NAME, &Claimed { node: node.0.clone() }),
        };
        let directory = self.directory.clone();
        let lease =
            host.lease_role(terms, move || Some(Role::new(NAME).needs(Need::Directory(directory.clone()))));

        let holders = self.holders.clone();
        let node = self.node;
        host.spawn(NAME, async move {
            loop {
                if let Ok(tenure) = lease.tenure() {
                    let _active = Active::begin(&holders, node);
                    while !tenure.remaining().is_zero() {
                        sleep(POLL).await;
                    }
                }
                sleep(POLL).await;
            }
        });
        Ok(())
    }
}

/// Waits until `holder` acts in the role and is reported, and only the failures in `fatal` stop it.
async fn expect(node: &TestNode, holders: &Holders, holder: &str, fatal: &[&str]) {
    let poll = async {
        loop {
            let cluster = node.cluster().await.unwrap();
            let stopping = cluster.losses.iter().filter(|loss| !loss.stops.is_empty());
            let stopping = Vec::from_iter(stopping.map(|loss| loss.name.as_str()));
            let found = cluster.roles.first().and_then(|role| role.holder.as_deref());

            let is_active = *holders.now.lock() == [holder];
            if is_active && cluster.voters.len() == 3 && found == Some(holder) && stopping == fatal {
                return;
            }
            sleep(10 * POLL).await;
        }
    };
    timeout(Duration::from_secs(60), poll).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leased_role_follows_its_needs_and_never_has_two_holders() {
    let disks = tempfile::tempdir().unwrap();
    let holders = Arc::<Holders>::default();
    let disk = |name: &str| disks.path().join(name);
    let named = |name: &'static str| {
        let printer = Printer { node: name, directory: disk(name), holders: holders.clone() };
        move |builder: Builder| builder.name(name).module(printer)
    };

    std::fs::create_dir(disk("a")).unwrap();
    let a = TestNode::start(named("a")).await.unwrap();
    let b = a.add_member(named("b")).await.unwrap();
    let c = a.add_member(named("c")).await.unwrap();
    expect(&c, &holders, "a", &["a"]).await;

    // The disk moves to another machine.
    std::fs::rename(disk("a"), disk("b")).unwrap();
    expect(&c, &holders, "b", &["b"]).await;

    // A second node that meets the needs does not displace the holder, but succeeds it.
    std::fs::create_dir(disk("c")).unwrap();
    expect(&a, &holders, "b", &[]).await;
    b.stop().await.unwrap();
    expect(&a, &holders, "c", &[]).await;

    assert_eq!(holders.most.load(Ordering::SeqCst), 1);
    a.stop().await.unwrap();
    c.stop().await.unwrap();
}
