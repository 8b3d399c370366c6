//! Compares the needs of a role with what this node has.

use super::{Fit, Offer, Role, site};
use crate::Host;
use futures::future::{BoxFuture, FutureExt, Shared};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;
use stead_runtime::blocking;

/// Leaves time to respond before the survey ends.
const DIRECTORY_TIMEOUT: Duration = Duration::from_millis(600);

/// The unfinished lookups of directories. A hung mount must block one thread, and not one for each survey.
static LOOKUPS: Mutex<BTreeMap<PathBuf, Shared<BoxFuture<'static, bool>>>> = Mutex::new(BTreeMap::new());

/// A requirement of a role.
#[derive(Clone, Debug)]
pub enum Need {
    /// This directory must exist. The [preferred](Role::prefer) node owns it, and stays the last resort without it, so
    /// that it reports the missing disk.
    Directory(PathBuf),
    /// The node must be at the cluster's main site, where its users are.
    MainSite,
    /// This module must listen on an address that other machines can reach.
    Listener(&'static str),
    /// The role of this name runs wherever this one does, so a node that can hold both is preferred.
    Carries(&'static str),
    /// See [`Role::limit`].
    Limit(Fit, String),
}

async fn has_directory(path: &Path) -> bool {
    let look_up = || {
        let path = path.to_owned();
        let is_directory = move || {
            let is_directory = path.is_dir();
            LOOKUPS.lock().remove(&path);
            is_directory
        };
        blocking(is_directory).boxed().shared()
    };

    let lookup = LOOKUPS.lock().entry(path.to_owned()).or_insert_with(look_up).clone();
    tokio::time::timeout(DIRECTORY_TIMEOUT, lookup).await == Ok(true)
}

impl Host {
    /// This node's offer for a role.
    pub async fn offer(&self, role: &Role) -> Offer {
        let own = &self.context().node;
        let is_preferred = role.preferred.as_ref() == Some(own);

        let mut limits = Vec::new();
        for need in &role.needs {
            limits.extend(self.limit_of(need, is_preferred).await);
        }
        if !is_preferred && self.is_draining(own) {
            limits.push((Fit::LastResort, "it is being drained".to_owned()));
        }

        let best = if is_preferred || self.can_carry(role).await { Fit::Preferred } else { Fit::Able };
        let (fit, reason) = limits.into_iter().min().unzip();
        let holds = role.is_held || (role.follows_leader && self.context().is_leader());
        Offer { role: role.name.clone(), fit: fit.unwrap_or(best), reason, holds }
    }

    /// Whether another role depends on this one, and this node can hold it.
    async fn can_carry(&self, role: &Role) -> bool {
        for need in &role.needs {
            if let Need::Carries(other) = need {
                return self
                    .registry()
                    .local_offers(Some(other))
                    .await
                    .iter()
                    .any(|offer| offer.fit >= Fit::Able);
            }
        }
        false
    }

    /// The best fit that a need allows, and the reason, unless this node meets it.
    async fn limit_of(&self, need: &Need, is_preferred: bool) -> Option<(Fit, String)> {
        match need {
            Need::Directory(path) if has_directory(path).await => None,
            Need::Directory(path) => {
                let fit = if is_preferred { Fit::LastResort } else { Fit::Unable };
                Some((fit, format!("it does not have {}", path.display())))
            }
            // The operator's choice stands, even if other machines cannot reach that node.
            Need::MainSite if is_preferred => None,
            Need::MainSite => {
                let members = self.cluster().members();
                let reason = site::remoteness(&members, &self.context().node, &site::local_networks())?;
                Some((Fit::LastResort, reason))
            }
            Need::Listener(module) => match self.registry().listener_address(module) {
                None => Some((Fit::Unable, format!("it does not run the module {module}"))),
                Some(address) if address.ip().is_loopback() && !is_preferred => {
                    Some((Fit::LastResort, format!("its module {module} listens only on loopback")))
                }
                Some(_) => None,
            },
            Need::Carries(_) => None,
            Need::Limit(fit, reason) => Some((*fit, reason.clone())),
        }
    }
}
