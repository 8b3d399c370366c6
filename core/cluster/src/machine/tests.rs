//! Taking another node's log over: whole or not at all, and who asks hears why not.

use super::*;
use crate::types::log_id;
use stead_log::{NextLines, Outcome};
use tokio::sync::Notify;

/// Takes lines over, or nothing for the reason that it is given; has the marker when all were there.
struct SnapshotReceiver {
    refuses: Option<&'static str>,
    taken: Arc<Mutex<Option<Marker>>>,
}

impl Machine for SnapshotReceiver {
    fn applied(&self) -> Marker {
        Marker::default()
    }

    fn apply(&mut self, entries: Vec<Committed>) -> Result<Vec<Vec<Outcome>>, MachineError> {
        Ok(entries.iter().map(|_| Vec::new()).collect())
    }

    fn checkpoint(&mut self) -> Result<Marker, MachineError> {
        Ok(Marker::default())
    }

    fn install_snapshot(&mut self, next: NextLines<'_>, marker: Marker) -> Result<(), MachineError> {
        if let Some(why) = self.refuses {
            return Err(MachineError::Damaged(why.into()));
        }
        while next()?.is_some() {}
        *self.taken.lock() = Some(marker);
        Ok(())
    }
}

/// Has so many lines, and is silent when it is asked for more.
struct Source {
    lines: u64,
    silent: Notify,
}

#[async_trait]
impl LineSource for Source {
    async fn prepare(&self, _from: &NodeId, _has_views: bool) -> io::Result<()> {
        Ok(())
    }

    async fn lines(&self, _from: &NodeId, _tenant: &Tenant, after: Position) -> io::Result<Vec<Bytes>> {
        if after >= self.lines {
            self.silent.notify_one();
            std::future::pending::<()>().await;
        }
        Ok(vec![Bytes::from_static(b"a line")])
    }
}

/// Has a machine take ten lines over from somebody who has so many, and gives up when no more come. Answers what became of
/// it, and what was taken.
async fn take_over(refuses: Option<&'static str>, lines: u64) -> (Option<io::Result<()>>, Option<Marker>) {
    let taken = Arc::<Mutex<Option<Marker>>>::default();
    let taker = SnapshotReceiver { refuses, taken: taken.clone() };
    let machine =
        MachineThread::start(Box::new(taker), Default::default(), None, &Tasks::new()).expect("starts");
    let silent = Notify::new();
    let source = Arc::new(Source { lines, silent });
    machine.set_source(source.clone());
    let content = SnapshotContent {
        views: Default::default(),
        from: Some(NodeId("02".repeat(32))),
        heads: vec![(Tenant::main(), 10)],
    };
    let adopted = tokio::select! {
        adopted = machine.adopt(log_id(1, 10), StoredMembership::default(), &content) => Some(adopted),
        () = source.silent.notified() => None,
    };
    machine.stop().await;
    let taken = taken.lock().clone();
    (adopted, taken)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_takeover_that_is_given_up_within_leaves_nothing_taken() {
    let (adopted, taken) = take_over(None, 10).await;
    assert!(matches!(adopted, Some(Ok(()))) && taken.is_some(), "{adopted:?}");
    // Simulates a shutdown request during the operation.
    let (adopted, taken) = take_over(None, 5).await;
    assert!(adopted.is_none(), "{adopted:?}");
    assert_eq!(taken, None, "half of a log counts as all of it");
}

#[tokio::test(flavor = "multi_thread")]
async fn why_nothing_is_taken_over_is_said() {
    let (adopted, _) = take_over(Some("these lines do not follow"), 10).await;
    let Some(Err(why)) = adopted else { panic!("it was refused") };
    assert!(why.to_string().contains("do not follow"), "{why}");
}
