//! Tells WebDAV, on any node, whether an SMB client's open file forbids a change.

use crate::feed::{exists, path_of};
use crate::{Server, shares};
use std::collections::HashSet;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use stead_files::ShareModes;
use stead_files::{ErrorKind, Result};
use stead_module::{Host, MemberError, async_trait};

const RPC_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a client gets to close a handle that it has only cached.
const CLOSE_DELAY: Duration = Duration::from_millis(500);

stead_module::requests! {
    SmbFileInUse { bucket: String, key: String, deep: bool } -> Result<bool>;
}

pub fn start(server: &Arc<Server>) {
    let service: Box<dyn ShareModes> = Box::new(Members(server.host.clone()));
    server.host.provide(Arc::new(service));
    server.host.handle(server, |server, request: SmbFileInUse| async move {
        Ok(is_in_use(&server, &request).await.map_err(unknown))
    });
}

fn unknown(cause: impl std::fmt::Display) -> stead_files::Error {
    ErrorKind::Unavailable.with(format!("cannot check the open files of SMB clients: {cause}"))
}

struct Members(Host);

#[async_trait]
impl ShareModes for Members {
    async fn is_in_use(&self, bucket: &str, key: &str, deep: bool) -> Result<bool> {
        if !is_on_share(&self.0, bucket, key).map_err(unknown)? {
            return Ok(false);
        }
        let request = SmbFileInUse { bucket: bucket.to_owned(), key: key.to_owned(), deep };
        let mut is_in_use = false;
        for (node, response) in self.0.request_members(&request, RPC_TIMEOUT).await {
            match response {
                Ok(answer) => is_in_use |= answer?,
                Err(MemberError::Offline | MemberError::Unsupported) => {}
                // One unreachable node must not stop WebDAV. Its SMB clients get an error if their file is replaced.
                Err(error) => {
                    tracing::warn!(node = node.0, %error, "cannot check the open files of SMB clients")
                }
            }
        }
        Ok(is_in_use)
    }
}

/// Whether the key is an existing file or directory of a shared bucket.
fn is_on_share(host: &Host, bucket: &str, key: &str) -> io::Result<bool> {
    let shares = shares::all(host).map_err(|error| io::Error::other(error.to_string()))?;
    if !shares.iter().any(|share| share.bucket == bucket) {
        return Ok(false);
    }
    let names = host.context().views.names().map_err(io::Error::other)?;
    let now = names.position().map_err(io::Error::other)?;
    Ok(key.is_empty()
        || exists(&names, bucket, key, now)?
        || exists(&names, bucket, &format!("{key}/"), now)?)
}

async fn is_in_use(server: &Server, request: &SmbFileInUse) -> io::Result<bool> {
    let Some(router) = server.router.lock().upgrade() else {
        return Ok(false);
    };
    let Some(mount_point) = router.mount_points().remove(&request.bucket) else {
        return Ok(false);
    };
    let path = path_of(&mount_point, &request.key);
    let below = request.deep.then(|| format!("{}/", path.trim_end_matches('/')));
    let paths = HashSet::from_iter(below.into_iter().chain([path]));
    let in_use = router.leases.files_in_use(&paths).await?;
    if in_use.is_empty() {
        return Ok(false);
    }
    // Under a lease, a client keeps a handle after its program has closed the file.
    router.leases.revoke(&router, &in_use).await?;
    tokio::time::sleep(CLOSE_DELAY).await;
    Ok(!router.leases.files_in_use(&paths).await?.is_empty())
}
