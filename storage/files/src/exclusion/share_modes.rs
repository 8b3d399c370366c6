//! Asks the SMB server, which runs on one member, whether its open files forbid changes.

use super::{Affected, Impact};
use crate::{Files, Result};
use serde::{Deserialize, Serialize};
use std::time::Duration;
use stead_event::NodeId;
use stead_module::MemberError;
use stead_objects::file_protocols::{Hold, HoldKind};

const RPC_TIMEOUT: Duration = Duration::from_secs(10);

/// A file or folder that another protocol wants to change.
#[derive(Clone, Serialize, Deserialize)]
pub struct ChangedFile {
    /// A folder's key is empty or ends with a slash, and stands for everything in it.
    pub key: String,
    /// The file's inode, if it is known.
    pub inode: Option<u64>,
    /// Whether the change only writes to the file, which clients that share write access tolerate.
    pub is_in_place: bool,
}

/// An SMB client's objection to a [`ChangedFile`].
#[derive(Serialize, Deserialize)]
pub struct FileInUse {
    /// The key of the change.
    pub key: String,
    /// The Unix id of the client's user.
    pub uid: Option<u32>,
}

stead_module::requests! {
    /// Finds the changes that open files forbid. The response is `None` unless the receiver runs Samba.
    #[allow(missing_docs)]
    pub SmbOpenFiles { bucket: String, files: Vec<ChangedFile> } -> Option<Result<Vec<FileInUse>>>;
    /// Whether a file or folder may not be replaced. Members of release 1d823f41 know only this request.
    #[allow(missing_docs)]
    pub SmbFileInUse { bucket: String, key: String, deep: bool } -> Result<bool>;
}

fn request(bucket: &str, affected: &[Affected], with_commits: bool) -> SmbOpenFiles {
    let is_relevant = |change: &&Affected| match change.impact {
        Impact::Write | Impact::Replace => change.inode.is_some(),
        Impact::Commit => with_commits,
        Impact::Folder => true,
        Impact::Create | Impact::FolderName => false,
    };
    let files = affected.iter().filter(is_relevant).map(|change| ChangedFile {
        key: change.key.clone(),
        inode: change.inode,
        is_in_place: matches!(change.impact, Impact::Write | Impact::Commit),
    });
    SmbOpenFiles { bucket: bucket.to_owned(), files: files.collect() }
}

impl Files {
    pub(super) async fn share_mode_holds(&self, bucket: &str, affected: &[Affected]) -> Result<Vec<Hold>> {
        let in_use = self.files_in_use(bucket, affected).await?;
        if in_use.is_empty() {
            return Ok(Vec::new());
        }

        let users = self.host.context().access().users()?;
        let holds = in_use.into_iter().map(|FileInUse { key, uid }| {
            let user = uid.and_then(|uid| users.name_of_uid(uid)).map(str::to_owned);
            Hold { key, kind: HoldKind::ShareMode, user }
        });
        Ok(holds.collect())
    }

    async fn files_in_use(&self, bucket: &str, affected: &[Affected]) -> Result<Vec<FileInUse>> {
        let remote = request(bucket, affected, true);
        if remote.files.is_empty() {
            return Ok(Vec::new());
        }

        // The SMB clients of this node already see its pending writes, so a commit changes nothing for them.
        let local = request(bucket, affected, false);
        if let Ok(Some(answer)) = self.host.request(&self.host.context().node, &local, RPC_TIMEOUT).await {
            return answer;
        }

        let last_server = self.protocols.smb_server.lock().clone();
        if let Some(node) = last_server {
            if let Ok(Some(answer)) = self.host.request(&node, &remote, RPC_TIMEOUT).await {
                return answer;
            }
            *self.protocols.smb_server.lock() = None;
        }

        self.ask_all_members(&remote).await
    }

    async fn ask_all_members(&self, request: &SmbOpenFiles) -> Result<Vec<FileInUse>> {
        let mut unsupported = Vec::new();
        for (node, response) in self.host.request_members(request, RPC_TIMEOUT).await {
            match response {
                Ok(Some(answer)) => {
                    *self.protocols.smb_server.lock() = Some(node);
                    return answer;
                }
                Ok(None) | Err(MemberError::Offline) => {}
                Err(MemberError::Unsupported) => unsupported.push(node),
                // One unreachable node must not stop all writes. Its SMB clients get an error if their file is replaced.
                Err(error) => {
                    tracing::warn!(node = node.0, %error, "cannot check the open files of SMB clients")
                }
            }
        }

        let mut in_use = Vec::new();
        for node in &unsupported {
            in_use.extend(self.ask_older_member(node, request).await?);
        }
        Ok(in_use)
    }

    /// Such a member runs `smbstatus` for each request, and would refuse writes that its clients tolerate.
    async fn ask_older_member(&self, node: &NodeId, request: &SmbOpenFiles) -> Result<Vec<FileInUse>> {
        let replaced = Vec::from_iter(request.files.iter().filter(|file| !file.is_in_place));
        if replaced.len() > 1 && !self.is_in_use_on(node, &request.bucket, "").await? {
            return Ok(Vec::new());
        }

        let mut in_use = Vec::new();
        for file in replaced {
            if self.is_in_use_on(node, &request.bucket, &file.key).await? {
                in_use.push(FileInUse { key: file.key.clone(), uid: None });
            }
        }
        Ok(in_use)
    }

    async fn is_in_use_on(&self, node: &NodeId, bucket: &str, key: &str) -> Result<bool> {
        let request = SmbFileInUse {
            bucket: bucket.to_owned(),
            key: key.trim_end_matches('/').to_owned(),
            deep: key.is_empty() || key.ends_with('/'),
        };
        // A member without the SMB module does not know this request either.
        self.host.request(node, &request, RPC_TIMEOUT).await.unwrap_or(Ok(false))
    }
}
