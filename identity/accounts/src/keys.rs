//! Replicates the keyring and the root credential, which stay outside the log.
//!
//! A new key is on the disk of every online member before an event names it. Each member then follows the log: it asks for keys
//! that it lacks, and erases destroyed ones. Keys are only ever sent to members that are not witnesses.

use crate::{Accounts, Result};
use futures::future::join_all;
use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;
use stead_event::{NodeId, Tenant};
use stead_module::Failure;
use stead_module::auth::ObjectError;
use stead_module::auth::keyring::{self, Keyring};
use stead_module::files::write_private;
use stead_module::follow_root_rotation;

const RPC_TIMEOUT: Duration = Duration::from_secs(3);
/// The delay before missing keys are requested again.
const RETRY: Duration = Duration::from_secs(2);
/// The interval at which a lost or damaged keyring file is rewritten from memory.
const VERIFY_INTERVAL: Duration = Duration::from_secs(30);

stead_module::requests! {
    /// Keys, as in the file.
    KeyringStore(String) -> ();
    /// Asks for keys by id. They are sent separately, so that the mesh authenticates their receiver.
    KeyringSend(NodeId, Vec<String>) -> ();
}

pub fn start(accounts: &Arc<Accounts>) {
    accounts.host.handle(accounts, |this, KeyringStore(text)| async move {
        this.update_keyring(&Vec::from_iter(Keyring::parse(&text)), &[]).map_err(|error| error.body.detail)
    });
    accounts.host.handle(accounts, |this, KeyringSend(to, ids)| async move {
        let keys: Vec<_> = ids.iter().filter_map(|id| this.context().keyring().key(id)).collect();
        let nodes = this.host.cluster().nodes().await;
        if !keys.is_empty() && nodes.iter().any(|node| node.node == to && !node.witness) {
            this.send_keys(&to, &keys).await;
        }
        Ok(())
    });
    let this = accounts.clone();
    accounts.host.spawn("keyring", async move {
        let (context, system) = (this.context(), Tenant::system());
        loop {
            let position = context.views.position(&system);
            let result = this.reconcile_keys().await;
            if let Err(error) = &result {
                tracing::debug!(%error, "cannot update the keyring");
            }
            let timeout = if matches!(result, Ok(true)) { VERIFY_INTERVAL } else { RETRY };
            _ = tokio::time::timeout(timeout, context.tail.wait_past(&system, position)).await;
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    });
}

fn text_of(keys: &[[u8; 32]]) -> String {
    Keyring::default().text_after(keys, &[])
}

impl Accounts {
    /// Creates keys and stores them on the members. Each needs a `KeyRow` in the change that uses it.
    /// They need two copies if the cluster has at least `min_holders` members that store data.
    pub(crate) async fn new_keys(&self, count: usize, min_holders: usize) -> Result<Vec<String>> {
        self.context().caught_up().await?;
        let keys: Vec<[u8; 32]> = (0..count).map(|_| self.context().rng.bytes()).collect();
        self.update_keyring(&keys, &[])?;
        let (own, mut holders) = (&self.context().node, self.host.cluster().nodes().await);
        holders.retain(|node| !node.witness && !node.out);
        let peers = holders.iter().filter(|node| node.node != *own && node.up != Some(false) && !node.asleep);
        let results = join_all(peers.map(|node| self.send_keys(&node.node, &keys))).await;
        let stored = 1 + results.iter().filter(|stored| **stored).count();
        if stored < 2 && holders.len() >= min_holders {
            return Err(
                ObjectError::Behind("no other member could store the new encryption key".into()).into()
            );
        }
        Ok(keys.iter().map(Keyring::id).collect())
    }

    pub(crate) async fn new_key(&self) -> Result<String> {
        // The same rule as for a block.
        Ok(self.new_keys(1, 3).await?.concat())
    }

    async fn send_keys(&self, node: &NodeId, keys: &[[u8; 32]]) -> bool {
        self.host
            .request(node, &KeyringStore(text_of(keys)), RPC_TIMEOUT)
            .await
            .inspect_err(|error| tracing::warn!(?error, node = %node.short(), "cannot send keys"))
            .is_ok()
    }

    /// Writes the file if it differs, and only then changes the keys in memory.
    fn update_keyring(&self, add: &[[u8; 32]], remove: &[String]) -> Result<()> {
        let (keyring, path) = (self.context().keyring(), self.host.data().join(keyring::FILE));
        tokio::task::block_in_place(|| {
            let _writing = self.keyring_file.lock();
            // The operator may have copied keys into the file.
            let stored = match std::fs::read(&path) {
                Ok(bytes) => String::from_utf8_lossy(&bytes).into_owned(),
                Err(error) if error.kind() == ErrorKind::NotFound => String::new(),
                Err(error) => {
                    tracing::warn!(%error, "cannot read the keyring file");
                    // A damaged file is rewritten from memory, but one with the wrong owner may have more keys.
                    if error.kind() == ErrorKind::PermissionDenied {
                        return Err(Failure::io(path.display(), &error).into());
                    }
                    String::new()
                }
            };
            let in_memory = |key: &[u8; 32]| keyring.key(&Keyring::id(key)).is_some();
            let mut add = add.to_vec();
            add.extend(Vec::from_iter(
                Keyring::parse(&stored).filter(|key| !in_memory(key) && !add.contains(key)),
            ));
            let text = keyring.text_after(&add, remove);
            if text.len() != stored.len()
                || !add.is_empty()
                || Keyring::parse(&stored).count() != text.lines().count()
            {
                write_private(self.host.mirror(), &path, text.as_bytes())
                    .inspect_err(|error| tracing::warn!(%error, "cannot write the keyring file"))
                    .map_err(|error| Failure::io(path.display(), &error))?;
                keyring.apply(add, remove);
            }
            Ok(())
        })
    }

    /// Returns whether this node has every key.
    pub(crate) async fn reconcile_keys(&self) -> Result<bool> {
        let (missing, destroyed) = self.rows()?.compare_keys(self.context().keyring())?;
        self.update_keyring(&[], &destroyed)?;
        if !missing.is_empty() {
            let request = KeyringSend(self.context().node.clone(), missing.clone());
            self.host.request_all(&request, RPC_TIMEOUT * 2).await;
        }
        self.update_root_file()?;
        Ok(missing.is_empty())
    }

    fn update_root_file(&self) -> Result<()> {
        let (credentials, first) = (self.context().credentials(), self.host.root_access_key());
        tokio::task::block_in_place(|| {
            // Without the lock, a slower call could write an older key last.
            let _writing = self.keyring_file.lock();
            follow_root_rotation(credentials, self.host.data(), first, self.host.mirror())?;
            Ok(())
        })
    }
}
