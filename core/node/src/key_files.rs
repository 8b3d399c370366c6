//! Checks that the key files on disk would still work after a restart or a restore.

use super::state::NodeState;
use crate::directory::{NODE_KEY, SECRET_KEY, is_witness, node_id, read_keyring, read_root};
use ed25519_dalek::SigningKey;
use stead_auth::SecretBox;
use stead_auth::directory::Directory;
use stead_auth::identity::CredentialError;
use stead_auth::keyring::{self, Keyring};
use stead_module::Failure;
use stead_module::codes;
use stead_module::text::count;

/// Checks `secret.key`, `root.json` and `keyring`, which all members share.
pub(super) fn check_shared(node: &NodeState) -> Result<(), Failure> {
    let next = "copy the file from another member or from a restored backup; if there is none, export \
                encrypted objects with `stead cp` before you stop the node";
    let root = read_root(&node.data).map_err(|failure| failure.next(next))?;
    let fingerprint = |secrets: &SecretBox| secrets.sign("fingerprint", b"");
    let on_disk = read(node, SECRET_KEY).map(|key| fingerprint(&SecretBox::new(key)));
    let root = root.map(|root| node.read.credentials().find(&root.access_key));
    if on_disk != Some(fingerprint(&node.read.secrets)) {
        return Err(mismatch(node, SECRET_KEY).next(next));
    }
    check_keyring(node)?;
    match root {
        Some(Err(CredentialError::Sealed(_))) => Err(mismatch(node, SECRET_KEY).next(next)),
        _ => Ok(()),
    }
}

fn check_keyring(node: &NodeState) -> Result<(), Failure> {
    // The file is read after the directory, because a key is stored before its event.
    let (directory, keyring) = (Directory::open(&node.read.views), Keyring::default());
    keyring.apply(Keyring::parse(&read_keyring(&node.data)?.unwrap_or_default()), &[]);
    // Another check reports an unreadable directory.
    let (missing, _) = directory.and_then(|directory| directory.compare_keys(&keyring)).unwrap_or_default();
    if missing.is_empty() || is_witness(&node.data) {
        return Ok(());
    }
    let message =
        format!("{} lacks {}", node.data.join(keyring::FILE).display(), count(missing.len() as u64, "key"));
    Err(Failure::new(codes::KEY_FILE, message).next(
        "bring another member online, or append the keyring of a restored backup to this file, without replacing it; \
         if the keys are gone for good, run `stead key rotate --abandon-lost-keys`",
    ))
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
    Failure::new(codes::KEY_FILE, format!("{} is missing, damaged or not this node's key", path.display()))
}
