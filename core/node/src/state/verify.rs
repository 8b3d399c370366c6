//! Whether the log is what it was: its chain, and what a checkpoint signed.

use super::NodeState;
use stead_client::wire;
use stead_event::{ChainHead, Position, Tenant};
use stead_log::archive;
use stead_log::{Checkpoint, CheckpointError};
use stead_module::api::{ApiError, Progress};
use stead_runtime::blocking;

impl NodeState {
    /// Verifies one tenant's log or all logs, optionally against a signed checkpoint.
    pub(crate) async fn verify(
        &self,
        tenant: Option<Tenant>,
        against: Option<String>,
        progress: Progress,
    ) -> Result<wire::LogsVerified, ApiError> {
        let tenants = tenant.map_or_else(|| self.read.views.tenants(), |tenant| vec![tenant]);
        let mut logs = Vec::new();
        for tenant in tenants {
            logs.push(self.verify_log(tenant, progress.clone()).await?);
        }
        let checkpoint = match against {
            Some(text) => Some(self.check(text, progress).await?),
            None => None,
        };
        let ok = logs.iter().all(|log| log.damage.is_none())
            && checkpoint.as_ref().is_none_or(|verdict| verdict.ok);
        Ok(wire::LogsVerified { ok, logs, checkpoint, ..Default::default() })
    }

    /// Verifies one tenant's hash chain. Damage is part of the result, and not an error.
    pub(crate) async fn verify_log(
        &self,
        tenant: Tenant,
        progress: Progress,
    ) -> Result<wire::VerifiedLog, ApiError> {
        let (dir, whose) = (self.log_dir(), tenant.clone());
        // Not the end of the files themselves: a log that was cut off would be compared with what is left.
        let mut expected = self.read.views.expected(&tenant);
        let total = expected.seq;
        let tail = self.read.tail.clone();
        let verified = blocking(move || {
            let mut told = 0;
            loop {
                let archived = archive::archived(&tail, &whose);
                let verified = stead_log::verify(&dir, &whose, Some(expected), &mut |at| {
                    if at >= told + 4096 {
                        told = at;
                        progress(wire::Progress { done: at, total });
                    }
                });
                // Segments that were archived meanwhile are not missing.
                if verified.is_ok() || archived == archive::archived(&tail, &whose) {
                    return verified;
                }
                expected = tail.head(&whose);
            }
        })
        .await;
        let mut log = wire::VerifiedLog {
            tenant: tenant.to_string(),
            position: expected.seq,
            head: expected.cid.map(|cid| cid.to_string()),
            segments: 0,
            damage: None,
        };
        match verified {
            Ok(verified) => log.segments = verified.segments,
            // The tenant was purged meanwhile, so its log is now empty.
            Err(_) if matches!(self.read.views.is_purged(&tenant), Ok(true)) => {
                log.position = 0;
                log.head = None;
            }
            Err(error) => log.damage = Some(error.to_string()),
        }
        self.findings.record_log(&log.tenant, log.damage.clone()).await;
        Ok(log)
    }

    /// Verifies the logs with recorded damage again, or `all` logs, and updates the findings.
    pub(crate) async fn reverify_logs(&self, all: bool) {
        let damaged = self.findings.damaged_logs();
        for tenant in self.read.views.tenants() {
            if (all || damaged.contains_key(tenant.as_str()))
                && let Err(error) = self.verify_log(tenant, std::sync::Arc::new(|_| {})).await
            {
                tracing::warn!(%error, "cannot verify the log");
            }
        }
    }

    /// Verifies that the log has the line that a checkpoint signed, and an intact chain before it.
    async fn check(&self, text: String, progress: Progress) -> Result<wire::CheckpointVerdict, ApiError> {
        let checkpoint = Checkpoint::from_line(&text).map_err(|e| {
            ApiError::invalid(format!("invalid checkpoint file: {e}"))
                .next("use the unmodified output of `stead log checkpoint`")
        })?;
        let why =
            if (1..=archive::archived(&self.read.tail, &checkpoint.tenant)).contains(&checkpoint.position) {
                self.in_archive(&checkpoint).await
            } else {
                let (tail, of) = (self.read.tail.clone(), checkpoint.clone());
                match blocking(move || of.verify_against(&tail)).await {
                    Ok(()) => self.below(&checkpoint, progress).await,
                    Err(CheckpointError::Log(error)) => {
                        Some(format!("cannot read the log at that position: {error}"))
                    }
                    Err(error) => Some(error.to_string()),
                }
            };
        Ok(wire::CheckpointVerdict {
            ok: why.is_none(),
            position: checkpoint.position,
            own: checkpoint.node == self.read.node,
            node: checkpoint.node.to_string(),
            why,
        })
    }

    /// The reason why the archive does not confirm a checkpoint, if it does not.
    async fn in_archive(&self, checkpoint: &Checkpoint) -> Option<String> {
        if let Err(error) = checkpoint.verify() {
            return Some(error.to_string());
        }
        match crate::archive::signed_line(self, &checkpoint.tenant, checkpoint.position).await {
            Ok(cid) if cid == checkpoint.head => None,
            Ok(cid) => Some(format!("the archived line is {cid}: history was rewritten")),
            Err(error) => Some(error.body.detail),
        }
    }

    /// The defect in the chain before a checkpoint's line, if any.
    async fn below(&self, checkpoint: &Checkpoint, progress: Progress) -> Option<String> {
        let (dir, of) = (self.log_dir(), checkpoint.clone());
        let total = of.position;
        let verified = blocking(move || {
            let expected = ChainHead { seq: of.position, cid: Some(of.head) };
            let mut tell = |done: Position| {
                if done.is_multiple_of(4096) {
                    progress(wire::Progress { done, total });
                }
            };
            stead_log::verify(&dir, &of.tenant, Some(expected), &mut tell)
        })
        .await;
        let broken = verified.err()?;
        Some(format!("the signed line matches, but the hash chain before it is broken: {broken}"))
    }
}
