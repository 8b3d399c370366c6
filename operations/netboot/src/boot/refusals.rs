//! The reasons that listed machines cannot boot the installer. Each member remembers the requests that it has seen.

use crate::Netboot;
use crate::installers::RPC_TIMEOUT;
use crate::mac::Mac;
use crate::state::Snapshot;
use std::collections::BTreeMap;
use std::sync::Arc;
use stead_module::Host;

/// The machines whose latest request was refused, each with the reason.
pub type Refusals = BTreeMap<Mac, String>;

stead_module::requests! {
    NetbootRefusals -> Refusals;
}

pub fn start(netboot: &Arc<Netboot>) {
    netboot.host.handle(netboot, |netboot, NetbootRefusals| async move { Ok(netboot.local_refusals()) });
}

/// The refusals of all members that answer.
pub async fn all(host: &Host) -> Refusals {
    let replies = host.request_all(&NetbootRefusals, RPC_TIMEOUT).await;
    replies.into_iter().flat_map(|(_, reply)| reply).flatten().collect()
}

impl Netboot {
    /// Only listed machines get here, which bounds the list.
    pub fn record_request(&self, mac: Mac, refusal: Option<&str>) {
        let mut refusals = self.refusals.lock();
        let Some(reason) = refusal else {
            refusals.remove(&mac);
            return;
        };
        if refusals.insert(mac, reason.to_owned()).is_none() {
            tracing::warn!(%mac, reason, "a listed machine cannot boot the installer");
        }
    }

    /// Forgets the machines that were installed or removed, or that run the installer from a stick.
    pub fn local_refusals(&self) -> Refusals {
        let installers = self.local_installers();
        let mut refusals = self.refusals.lock();
        match Snapshot::read_local(&self.host) {
            Ok(state) => refusals.retain(|mac, _| {
                let has_booted = installers.iter().any(|one| one.report.hardware.macs.contains(mac));
                state.image_for(*mac).is_some() && !has_booted
            }),
            Err(error) => tracing::warn!(%error, "cannot read the list of machines"),
        }
        refusals.clone()
    }
}
