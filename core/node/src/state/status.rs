//! How the node is, in figures.

use super::NodeState;
use crate::{disks, health, members};
use std::collections::BTreeMap;
use stead_client::wire;
use stead_module::api::{ApiError, NodeInfo};
use stead_runtime::{TaskKind, free_bytes};

impl NodeState {
    pub(crate) async fn status_now(&self) -> Result<wire::Status, ApiError> {
        let cluster = async {
            match &self.running {
                Some(running) => members::cluster(&running.raft, self).await,
                None => wire::Cluster::default(),
            }
        };
        let (cluster, report) = tokio::join!(cluster, health::evaluate(self));
        let warnings = report.warnings();
        let names = self.read.views.names()?;
        let buckets = names.buckets()?;
        let mut counts = (0, 0);
        for (bucket, _) in &buckets {
            let of = names.counts(bucket)?;
            counts = (counts.0 + of.objects, counts.1 + of.bytes);
        }
        let logs = self.read.tail.tenants().into_iter().map(|tenant| {
            let head = self.read.tail.head(&tenant);
            wire::LogStatus {
                tenant: tenant.to_string(),
                position: head.seq,
                head: head.cid.map(|cid| cid.to_string()),
            }
        });
        let stat = self.read.store.stat();
        let up = self.uptime().as_secs();
        Ok(wire::Status {
            running: self.running.is_some(),
            health: Some(wire::Health::of(&warnings)),
            warnings,
            node: self.read.node.to_string(),
            release: env!("CARGO_PKG_VERSION").to_owned(),
            uptime_secs: self.running.as_ref().map(|_| up),
            endpoints: self.public_endpoints(),
            data: self.data.display().to_string(),
            free_bytes: free_bytes(&self.data).unwrap_or_default(),
            logs: logs.collect(),
            buckets: buckets.len() as u64,
            objects: counts.0,
            object_bytes: counts.1,
            history_bytes: self.history_size.bytes(&self.read).await?,
            blocks: wire::BlockStatus {
                blocks: stat.blocks,
                bytes: stat.bytes,
                disk_bytes: stat.disk_bytes,
                packs: stat.packs,
            },
            disks: disks::list(&self.read.store),
            raft: self.raft_status(),
            tasks: if self.running.is_some() { self.task_list() } else { Vec::new() },
            power: self.power(),
            cluster,
        })
    }

    pub(crate) fn raft_status(&self) -> Option<wire::RaftStatus> {
        let status = self.running.as_ref()?.raft.status();
        Some(wire::RaftStatus {
            term: status.term,
            leader: status.leader,
            voters: status.voters,
            last_log: status.last_log,
            applied: status.applied,
            durable: status.durable,
            purged: status.purged,
            wal_bytes: status.wal_bytes,
        })
    }

    fn task_list(&self) -> Vec<wire::TaskStatus> {
        let mut counts = BTreeMap::<(String, String), u64>::new();
        for task in self.read.tasks.list() {
            let kind = match task.kind {
                TaskKind::Connection => "connection",
                TaskKind::Listener => "listener",
                TaskKind::Core => "core",
                TaskKind::Background => "background",
            };
            *counts.entry((kind.to_owned(), task.name)).or_default() += 1;
        }
        counts.into_iter().map(|((kind, name), count)| wire::TaskStatus { kind, name, count }).collect()
    }
}
