//! Reads a cluster for a backup, through one node's socket.

use crate::client::{Client, LineReader, ResponseBody, Url, empty, read_bytes, request};
use crate::codes;
use crate::failure::Failure;
use bytes::Bytes;
use futures::future::try_join_all;
use http::{Method, Response};
use std::collections::BTreeMap;
use std::path::Path;
use std::str::FromStr;
use std::time::Duration;
use stead_backup::{BackupError, Root, Source};
use stead_client::wire::BackupLine;
use stead_event::{ChainHead, Cid, Position, Tenant};
use tokio::runtime::Handle;

/// Long enough for the node to try every peer and to wake sleeping ones.
const TIMEOUT: Duration = Duration::from_secs(600);

pub(super) struct NodeSource<'a> {
    client: &'a Client,
    data: &'a Path,
    state: Option<LineReader>,
}

impl<'a> NodeSource<'a> {
    pub fn new(client: &'a Client, data: &'a Path) -> Self {
        Self { client, data, state: None }
    }

    async fn get(&self, url: Url) -> Result<Response<ResponseBody>, Failure> {
        self.client.send(request(Method::GET, url, empty())?).await
    }

    async fn next_line(&mut self) -> Result<BackupLine, Failure> {
        let line = self.state.as_mut().ok_or_else(malformed)?.next().await?;
        serde_json::from_slice(&line.ok_or_else(malformed)?).map_err(|_| malformed())
    }

    async fn block(&self, cid: &Cid) -> Result<Option<Bytes>, Failure> {
        match self.get(Url::new("/api/v1/backup/block").with("cid", &cid.to_string())).await {
            Ok(response) => read_bytes(response).await.map(Some),
            Err(failure) if failure.is(codes::BLOCK_DAMAGED) => Ok(None),
            Err(failure) => Err(failure),
        }
    }
}

impl Source for NodeSource<'_> {
    fn begin(&mut self) -> Result<BTreeMap<Tenant, ChainHead>, BackupError> {
        wait(async {
            self.state = Some(LineReader::new(self.get(Url::new("/api/v1/backup/state")).await?));
            let BackupLine::Heads(heads) = self.next_line().await? else {
                return Err(malformed());
            };
            let heads = heads.into_iter().map(|(tenant, seq, cid)| {
                let cid = Some(parse(&cid)?);
                Ok((parse(&tenant)?, ChainHead { seq, cid }))
            });
            heads.collect()
        })
    }

    fn growing_files(&mut self) -> Result<BTreeMap<String, String>, BackupError> {
        stead_node::restore::growing_files(self.data).map_err(|failure| BackupError::Source(failure.into()))
    }

    fn next_root(&mut self) -> Result<Option<Root>, BackupError> {
        wait(async {
            match self.next_line().await? {
                BackupLine::Root { cid, name, partial } => {
                    let cid = parse(&cid)?;
                    Ok(Some(Root { cid, name, partial }))
                }
                BackupLine::End => Ok(None),
                _ => Err(malformed()),
            }
        })
    }

    fn lines(&mut self, tenant: &Tenant, from: Position, limit: usize) -> Result<Vec<Bytes>, BackupError> {
        let url = Url::new("/api/v1/backup/log")
            .with("tenant", tenant.as_str())
            .with("from", &from.to_string())
            .with("limit", &limit.to_string());
        wait(async {
            let (mut response, mut lines) = (LineReader::new(self.get(url).await?), Vec::new());
            while let Some(line) = response.next().await? {
                lines.push(line.freeze());
            }
            Ok(lines)
        })
    }

    fn blocks(&mut self, cids: &[Cid]) -> Result<Vec<Option<Bytes>>, BackupError> {
        wait(try_join_all(cids.iter().map(|cid| self.block(cid))))
    }
}

fn wait<T>(request: impl Future<Output = Result<T, Failure>>) -> Result<T, BackupError> {
    Handle::current()
        .block_on(async { tokio::time::timeout(TIMEOUT, request).await })
        .unwrap_or_else(|_| Err(Failure::new(codes::NOT_RUNNING, "the node stopped responding")))
        .map_err(|failure| BackupError::Source(Box::new(failure)))
}

fn parse<T: FromStr>(text: &str) -> Result<T, Failure> {
    text.parse().map_err(|_| malformed())
}

fn malformed() -> Failure {
    Failure::new(codes::PROTOCOL, "the node's list of objects is malformed or truncated")
}
