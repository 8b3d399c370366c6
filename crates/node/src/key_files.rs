//! Checks that the key files on disk would still work after a restart or a restore.

use super::state::NodeState;
use crate::directory::{NODE_KEY, SECRET_KEY, node_id, read_root};
use ed25519_dalek::SigningKey;
use stead_auth::SecretBox;
use stead_auth::identity::CredentialError;
use stead_module::Failure;
use stead_module::codes;

/// Checks `secret.key` and `root.json`, which all members share.
pub(super) fn check_shared(node: &NodeState) -> Result<(), Failure> {
    let next = "copy the file from another member or from a restored backup; if there is none, export \
                encrypted objects with `stead cp` before you stop the node";
    let root = read_root(&node.data).map_err(|failure| failure.next(next))?;
    let fingerprint = |secrets: &SecretBox| secrets.sign("fingerprint", b"");
    let on_disk = read(node, SECRET_KEY).map(|key| fingerprint(&SecretBox::new(key)));
    let root = root.map(|root| node.read.credentials().find(&root.access_key));
    if on_disk != Some(fingerprint(&node.read.secrets))
        || matches!(root, Some(Err(CredentialError::Sealed(_))))
    {
        return Err(mismatch(node, SECRET_KEY).next(next));
    }
    Ok(())
}

/// Checks `node.key`.
pub(super) fn check_identity(node: &NodeState) -> Result<(), Failure> {
    if read(node, NODE_KEY).is_some_and(|key| node_id(&SigningKey::from_bytes(&key)) == node.read.node) {
        return Ok(());
    }
    Err(mismatch(node, NODE_KEY)
        .next("put the original file back; otherwise run `stead backup create` now, then replace or restore the node"))
}

fn read(node: &NodeState, name: &str) -> Option<[u8; 32]> {
    let text = std::fs::read_to_string(node.data.join(name)).ok()?;
    hex::decode(text.trim()).ok()?.try_into().ok()
}

fn mismatch(node: &NodeState, name: &str) -> Failure {
    let path = node.data.join(name);
    Failure::new(
        codes::KEY_FILE,
        format!("{} is missing, damaged or not this node's key", path.display()),
    )
}
