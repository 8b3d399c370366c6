//! The logs of this node's instances, in `logs/WORKLOAD/SERIAL-LABEL`. They outlive their instances.

use super::Agent;
use super::supervisor::Assignment;
use crate::Snapshot;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use stead_engine::{list, logs};
use stead_runtime::blocking;

/// For each workload, the logs of removed instances that are kept.
const KEPT: usize = 10;
/// A response takes no further logs once it has this much text.
const RESPONSE_BYTES: usize = 512 << 10;

/// A part of one instance's log.
#[derive(Serialize, Deserialize)]
pub struct Excerpt {
    pub serial: u32,
    pub label: String,
    pub lines: Vec<(i64, String)>,
    pub next: u64,
}

/// The serial numbers and labels, newest first.
pub(super) fn entries(directory: &Path) -> Vec<(u32, String)> {
    let parse = |name: &String| {
        name.split_once('-').and_then(|(serial, label)| Some((serial.parse().ok()?, label.to_owned())))
    };
    let mut entries: Vec<_> = list(directory).iter().filter_map(parse).collect();
    entries.sort_by(|a, b| b.cmp(a));
    entries
}

impl Agent {
    pub(super) fn log_directory(&self, Assignment { workload, instance, .. }: &Assignment) -> PathBuf {
        self.root.join(format!("logs/{}/{}-{}", workload.id, instance.serial, instance.label()))
    }

    pub async fn read_logs(
        &self,
        workload: u64,
        service: Option<String>,
        offsets: Option<BTreeMap<u32, u64>>,
    ) -> io::Result<Vec<Excerpt>> {
        let directory = self.root.join(format!("logs/{workload}"));
        let read = move || {
            let (mut excerpts, mut bytes) = (Vec::new(), 0);
            let is_wanted = |label: &str| {
                service.as_deref().is_none_or(|service| {
                    label == service || label.rsplit_once('.').is_some_and(|(name, _)| name == service)
                })
            };
            for (serial, label) in entries(&directory).into_iter().filter(|(_, label)| is_wanted(label)) {
                let offset = offsets.as_ref().map(|offsets| offsets.get(&serial).copied().unwrap_or(0));
                let is_full = bytes >= RESPONSE_BYTES;
                // An old log that does not fit is skipped, and one that is being followed is continued later.
                if !is_full || offset.is_none() {
                    let (lines, next) = logs::read(
                        &directory.join(format!("{serial}-{label}")),
                        if is_full { Some(u64::MAX) } else { offset },
                    )?;
                    bytes += lines.iter().map(|(_, text)| text.len() + 20).sum::<usize>();
                    excerpts.push(Excerpt { serial, label, lines, next });
                }
            }
            Ok(excerpts)
        };
        blocking(read).await
    }

    pub(super) fn prune_logs(&self, snapshot: &Snapshot) -> io::Result<()> {
        for name in list(&self.root.join("logs")) {
            let directory = self.root.join("logs").join(&name);
            let Some(workload) = snapshot.workloads.iter().find(|workload| workload.id.to_string() == name)
            else {
                std::fs::remove_dir_all(directory)?;
                continue;
            };
            let removed = entries(&directory)
                .into_iter()
                .filter(|(serial, _)| !workload.instances.iter().any(|instance| instance.serial == *serial));
            removed.skip(KEPT).try_for_each(|(serial, label)| {
                std::fs::remove_dir_all(directory.join(format!("{serial}-{label}")))
            })?;
        }
        Ok(())
    }
}
