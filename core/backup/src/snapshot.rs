//! The manifest of a snapshot and its pages of roots.

use crate::{BackupError, Repository, Result};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use stead_event::{ChainHead, Cid, Position, Tenant, Timestamp, cids};
use stead_log::archive::Record;

/// Keeps a page of roots with the longest object names below the block size limit.
const MAX_PAGE_ROOTS: usize = 1024;
/// Starts the manifest of a snapshot whose logs do not all begin at position 1.
const ARCHIVED_PREFIX: &str = "archived ";

/// Content that a snapshot must hold, with every block that it links to.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Root {
    /// The root block.
    pub cid: Cid,
    /// Names the content in damage reports, for example `photos/cat.jpg`. A module's roots start with `module:`.
    pub name: String,
    /// True for an IPFS pin that the cluster deliberately holds only in part.
    pub partial: bool,
}

/// Consecutive log lines, each with its line feed, split into blocks.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct LogPage {
    pub blocks: Vec<Cid>,
    pub end: ChainHead,
}

/// The state of a cluster at one log position. It has no `Debug` form because it holds keys.
#[derive(Default, Serialize, Deserialize)]
pub struct Snapshot {
    /// Blocks of partial pins that the cluster did not have.
    pub(crate) absent: BTreeSet<Cid>,
    /// The last state checkpoint in the system log. The pages of each log start after its archived lines.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) checkpoint: Option<Record>,
    /// False if the cluster could not read some referenced blocks.
    pub complete: bool,
    /// For display and retention. Snapshots are ordered by number.
    pub created: Timestamp,
    /// Key and settings files, by name.
    pub files: BTreeMap<String, String>,
    pub(crate) logs: BTreeMap<Tenant, Vec<LogPage>>,
    /// Counts from 1.
    pub number: u64,
    /// Blocks that each hold a DAG-CBOR list of roots.
    pub(crate) roots: Vec<Cid>,
}

impl Snapshot {
    /// The position of the main tenant's log.
    pub fn position(&self) -> Position {
        self.head(&Tenant::main()).seq
    }

    /// The position of each tenant's log.
    pub fn positions(&self) -> impl Iterator<Item = (&Tenant, Position)> {
        self.logs.keys().map(|tenant| (tenant, self.head(tenant).seq))
    }

    /// The line before a log's first page.
    pub(crate) fn start(&self, tenant: &Tenant) -> ChainHead {
        let span = self.checkpoint.as_ref().map(|record| record.span(tenant));
        span.unwrap_or_default().archived
    }

    /// The root of the checkpoint, if the logs cannot be restored without it.
    pub(crate) fn required_checkpoint(&self) -> Option<Cid> {
        let is_archived = self.logs.keys().any(|tenant| self.start(tenant).seq > 0);
        self.checkpoint.as_ref().filter(|_| is_archived).map(|record| record.root)
    }

    pub(crate) fn head(&self, tenant: &Tenant) -> ChainHead {
        self.pages(tenant).last().map(|page| page.end).unwrap_or_default()
    }

    pub(crate) fn pages(&self, tenant: &Tenant) -> &[LogPage] {
        self.logs.get(tenant).map_or(&[], Vec::as_slice)
    }

    pub(crate) fn log_blocks(&self) -> impl Iterator<Item = &Cid> {
        self.logs.values().flatten().flat_map(|page| &page.blocks)
    }

    /// Two lines: the CID of the manifest, then the manifest in DAG-JSON.
    pub(crate) fn encode(&self) -> Result<Vec<u8>> {
        let json = serde_ipld_dagjson::to_vec(self).map_err(BackupError::damaged)?;
        // An older release would drop the checkpoint from the next snapshot, so it must not be able to read this one.
        let prefix = self.required_checkpoint().map_or("", |_| ARCHIVED_PREFIX);
        Ok([prefix.as_bytes(), cids::dag_json(&json).to_string().as_bytes(), b"\n", &json, b"\n"].concat())
    }

    pub(crate) fn decode(file: &[u8]) -> Option<Self> {
        let (checksum, json) = str::from_utf8(file).ok()?.split_once('\n')?;
        let json = json.strip_suffix('\n')?.as_bytes();
        let intact =
            cids::dag_json(json).to_string() == checksum.strip_prefix(ARCHIVED_PREFIX).unwrap_or(checksum);
        intact.then(|| serde_ipld_dagjson::from_slice(json).ok())?
    }
}

impl Repository {
    /// Stores roots in pages. Page boundaries depend on content, so one new object changes one page.
    pub(crate) fn store_roots(&self, mut next: impl FnMut() -> Result<Option<Root>>) -> Result<Vec<Cid>> {
        let (mut pages, mut page) = (Vec::new(), Vec::new());
        loop {
            let root = next()?;
            let finished = root.is_none();
            let boundary = root.as_ref().is_none_or(|root| {
                let entry = [root.name.as_bytes(), root.cid.hash().digest()].concat();
                cids::raw(&entry).hash().digest()[0] == 0
            });
            page.extend(root);
            if !page.is_empty() && (boundary || page.len() == MAX_PAGE_ROOTS) {
                pages.push(self.put(serde_ipld_dagcbor::to_vec(&page).map_err(BackupError::damaged)?)?);
                page.clear();
            }
            if finished {
                return Ok(pages);
            }
        }
    }

    pub(crate) fn roots(&self, page: &Cid) -> Result<Vec<Root>> {
        serde_ipld_dagcbor::from_slice(&self.require(page, "object list")?).map_err(BackupError::damaged)
    }
}
