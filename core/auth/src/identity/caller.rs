//! The caller of a service: tenant, principal, source address, transport and condition keys.
//!
//! The caller's own copy of its [`Identity`] holds all of these, so methods that take only `&Identity` see them too.

use super::{AccountDetails, Identity};
use crate::access::Permits;
use crate::access::policy::{Key, Values};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use stead_event::Via;
use stead_net::Peer;

/// The caller of a service method.
#[derive(Clone, Debug)]
pub struct Caller {
    /// The principal and its tenant.
    pub identity: Arc<Identity>,
    /// The protocol and source address, which events record.
    pub via: Via,
}

/// The policy condition keys that only the gateway knows.
#[derive(Clone, Debug, Default)]
pub struct Conditions {
    /// `aws:SecureTransport`: whether the client's connection is encrypted.
    pub secure: bool,
    /// Protocol-specific keys and their values, such as `aws:Referer`.
    pub keys: Vec<(&'static str, String)>,
}

#[derive(Default)]
pub(super) struct Origin {
    address: Option<IpAddr>,
    conditions: Conditions,
    /// Only a caller that lives for one request keeps permits.
    permits: Option<Permits>,
}

/// Describes a connection from `peer`.
pub fn via(protocol: &str, peer: Peer) -> Via {
    Via {
        protocol: protocol.to_owned(),
        remote: peer.remote.map(|remote| remote.to_string()),
        ..Via::default()
    }
}

/// The client's address, unless it used the control socket.
pub(crate) fn address(via: &Via) -> Option<IpAddr> {
    Some(via.remote.as_ref()?.parse::<SocketAddr>().ok()?.ip().to_canonical())
}

impl Caller {
    /// A caller that may be kept for a whole session: every call is evaluated against the current policy.
    pub fn new(identity: Arc<Identity>, via: Via) -> Self {
        Self::build(&identity, via, identity.origin.conditions.clone(), None)
    }

    /// Sets the transport and condition keys of a session. The default is an unencrypted connection.
    #[must_use]
    pub fn with_conditions(self, conditions: Conditions) -> Self {
        Self::build(&self.identity, self.via, conditions, None)
    }

    /// A caller for a single request. It keeps [permits](crate::access::Access::permit), so do not reuse it.
    pub fn for_request(identity: &Identity, via: Via, conditions: Conditions) -> Self {
        Self::build(identity, via, conditions, Some(Permits::default()))
    }

    /// Whether the client's connection is encrypted.
    pub fn is_secure(&self) -> bool {
        self.identity.origin.conditions.secure
    }

    /// The same request with an administrator's rights, after a role has allowed its route.
    #[must_use]
    pub fn delegated(self) -> Self {
        self.with_account(|account| account.delegated = true)
    }

    /// The caller with only its own rights, for decisions that a route's action does not cover.
    #[must_use]
    pub fn undelegated(&self) -> Self {
        self.with_account(|account| {
            account.delegated = false;
            account.permit = None;
        })
    }

    /// The caller for the steps of an operation whose file permissions were checked as a whole, such as a rename.
    #[must_use]
    pub fn without_file_permissions(&self) -> Self {
        self.with_account(|account| account.ignores_file_permissions = true)
    }

    pub(super) fn with_account(&self, change: impl FnOnce(&mut AccountDetails)) -> Self {
        Self { identity: Arc::new(self.identity.with_account(change)), via: self.via.clone() }
    }

    fn build(identity: &Identity, via: Via, conditions: Conditions, permits: Option<Permits>) -> Self {
        let address = address(&via);
        let identity = Arc::new(identity.with_origin(Origin { address, conditions, permits }));
        Self { identity, via }
    }
}

impl Identity {
    /// A copy with other rights, and therefore without the cached decisions.
    fn with_account(&self, change: impl FnOnce(&mut AccountDetails)) -> Self {
        let Origin { address, conditions, .. } = &self.origin;
        let mut identity =
            self.with_origin(Origin { address: *address, conditions: conditions.clone(), permits: None });
        change(&mut identity.account);
        identity
    }

    /// A copy that only roles, shares and policies bind.
    #[must_use]
    pub fn without_file_permissions(&self) -> Self {
        self.with_account(|account| account.ignores_file_permissions = true)
    }

    /// A copy for the visitors of a link to a folder. From that folder down, file permissions also bind it like an
    /// anonymous caller.
    #[must_use]
    pub fn visiting(&self, folder: &str) -> Self {
        self.with_account(|account| account.visited_folder = Some(folder.into()))
    }

    pub(crate) fn permits(&self) -> Option<&Permits> {
        self.origin.permits.as_ref()
    }
}

impl Values for Identity {
    fn get(&self, key: &Key) -> Option<Vec<String>> {
        let Conditions { secure, keys } = &self.origin.conditions;
        Some(vec![match key.name {
            "aws:SourceIp" => self.origin.address?.to_string(),
            "aws:SecureTransport" => secure.to_string(),
            name => keys.iter().find(|(known, _)| *known == name)?.1.clone(),
        }])
    }
}
