//! The stored devices and server key, and the rules for changing them.

use crate::networks::is_device_address;
use base64::prelude::{BASE64_STANDARD, Engine};
use ipnet::Ipv4Net;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use stead_accounts::errors::{conflict, exists, not_found};
use stead_accounts::store::{Change, Store};
use stead_accounts::{Account, Directory, Result, row};
use stead_engine::wireguard::KeyPair;
use stead_event::{Tenant, Timestamp};
use stead_module::Host;
use stead_module::api::ApiError;
use stead_module::auth::{Caller, ObjectError};
use stead_module::sentences::Rules;

pub const MAX_PER_USER: usize = 10;
/// As for access keys: an external provider may not report that it has removed a user.
const EXTERNAL_LIFETIME_SECS: i64 = 90 * 86_400;
const SERVER: &str = "server";
const SEAL_LABEL: &str = "vpn server key";

pub const SENTENCES: Rules = &[
    ("device", "added VPN device {audit.target}"),
    ("device-removed?audit.action", "removed VPN device {audit.target}"),
    ("device-removed", "~removed the VPN device of a deleted user"),
    ("server-key", "~updated the VPN server key and address counter"),
    ("server-key-removed", "~removed the VPN server key"),
];

#[derive(Clone, Serialize, Deserialize)]
pub struct Device {
    tenant: Tenant,
    /// The account's id, which a later user of the same name does not have.
    pub user: String,
    pub name: String,
    pub public_key: String,
    pub address: Ipv4Addr,
    pub created: Timestamp,
    pub expires: Option<Timestamp>,
}

row!(Device, "device", |row| format!("{}/{}", row.user, row.name));

/// Every new device rewrites this row, so concurrent additions cannot take one address or exceed a limit.
#[derive(Clone, Serialize, Deserialize)]
pub struct ServerKey {
    tenant: Tenant,
    /// The key's seed in base64, sealed under the cluster's key.
    sealed: String,
    last_address: Ipv4Addr,
}

row!(ServerKey, "server-key", |_row| SERVER.to_owned());

/// Only an active device can connect.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
#[schemars(rename = "VpnDeviceStatus")]
pub enum Status {
    Active,
    UserDisabled,
    Expired,
    /// Its address is not in `vpn.network`.
    OutsideNetwork,
}

impl Device {
    pub fn status(&self, owner: &Account, tunnel: Ipv4Net, now: Timestamp) -> Status {
        if self.expires.is_some_and(|expires| expires <= now) {
            Status::Expired
        } else if !is_device_address(tunnel, self.address) {
            Status::OutsideNetwork
        } else if owner.disabled {
            Status::UserDisabled
        } else {
            Status::Active
        }
    }

    fn owner(&self, users: &Directory) -> Result<Option<Account>> {
        let owner = users.of_tenant::<Account>(&self.tenant, &self.user)?;
        Ok(owner.filter(|owner| !owner.deleted))
    }
}

/// The devices of existing users, each with its user.
pub fn with_owners(host: &Host, rows: &Directory) -> Result<Vec<(Device, Account)>> {
    let (users, mut owned) = (Directory::open(&host.context().views)?, Vec::new());
    for device in rows.list::<Device>("")? {
        owned.extend(device.owner(&users)?.map(|owner| (device, owner)));
    }
    Ok(owned)
}

fn decode_key(text: &str) -> Option<[u8; 32]> {
    BASE64_STANDARD.decode(text).ok()?.try_into().ok()
}

/// The decoder accepts only one spelling of each key, so keys can be compared as text.
pub fn check_public_key(text: &str) -> Result<()> {
    match decode_key(text).is_some_and(|key| key != [0; 32]) {
        true => Ok(()),
        false => Err(ApiError::invalid("the public key is not a WireGuard key")
            .next("give the 44 characters that `wg pubkey` prints")),
    }
}

impl ServerKey {
    pub fn read(rows: &Directory) -> Result<Option<Self>> {
        Ok(rows.get(SERVER)?)
    }

    fn generate(host: &Host) -> Self {
        let context = host.context();
        let seed = BASE64_STANDARD.encode(context.rng.bytes::<32>());
        Self {
            tenant: Tenant::main(),
            sealed: context.secrets.seal(SEAL_LABEL, &seed, &context.rng),
            last_address: Ipv4Addr::UNSPECIFIED,
        }
    }

    pub fn open(&self, host: &Host) -> Result<KeyPair> {
        let seed = host.context().secrets.unseal(SEAL_LABEL, &self.sealed).ok();
        let seed = seed.as_deref().and_then(decode_key).ok_or_else(|| {
            ObjectError::Behind("this node lacks the key that seals the VPN server key".into())
        })?;
        Ok(KeyPair::from_seed(&seed))
    }
}

/// Addresses are used in turn, so that a new device does not receive the traffic of one that was just
/// removed.
fn next_address(tunnel: Ipv4Net, last: Ipv4Addr, used: &BTreeSet<Ipv4Addr>) -> Option<Ipv4Addr> {
    let free =
        tunnel.hosts().filter(|address| is_device_address(tunnel, *address) && !used.contains(address));
    free.min_by_key(|address| (*address <= last, *address))
}

/// Removes the devices of deleted users, and returns the others.
fn remove_orphans(host: &Host, change: &mut Change) -> Result<Vec<Device>> {
    let (users, mut kept) = (Directory::open(&host.context().views)?, Vec::new());
    for device in change.rows.list::<Device>("")? {
        match device.owner(&users)? {
            Some(_) => kept.push(device),
            None => change.remove("", "", &device)?,
        }
    }
    Ok(kept)
}

/// Adds a device, and returns it with the server's public key. The first device gets a new server key.
pub fn add(
    host: &Host,
    change: &mut Change,
    tunnel: Ipv4Net,
    owner: &Account,
    name: &str,
    public_key: &str,
) -> Result<(Device, String)> {
    let others = remove_orphans(host, change)?;
    let own = || others.iter().filter(|device| device.user == owner.id);
    if own().any(|device| device.name == name) {
        return Err(exists("device", name));
    }
    if own().count() >= MAX_PER_USER {
        let message = format!("{} has reached the limit of {MAX_PER_USER} devices", owner.name);
        return Err(conflict(message).next("remove a device first"));
    }
    let stored = ServerKey::read(&change.rows)?;
    let last_address = stored.as_ref().map_or(tunnel.addr(), |server| server.last_address);
    let mut server = stored.filter(|_| !others.is_empty()).unwrap_or_else(|| ServerKey::generate(host));
    let server_key = server.open(host)?.public_key();
    if public_key == server_key || others.iter().any(|device| device.public_key == public_key) {
        return Err(conflict("the public key is already in use").next("generate a new key on the device"));
    }
    let used = others.iter().map(|device| device.address).collect();
    server.last_address = next_address(tunnel, last_address, &used).ok_or_else(|| {
        conflict(format!("vpn.network {tunnel} has no free address")).next("remove a device first")
    })?;
    let created = host.context().now();
    let device = Device {
        tenant: Tenant::main(),
        user: owner.id.clone(),
        name: name.to_owned(),
        public_key: public_key.to_owned(),
        address: server.last_address,
        created,
        expires: owner.external.as_ref().map(|_| created.plus_secs(EXTERNAL_LIFETIME_SECS)),
    };
    change.put("", "", &server)?;
    change.put("vpn-device.added", &format!("{}/{name}", owner.name), &device)?;
    Ok((device, server_key))
}

/// Removes a device. The caller must already be authorized.
pub async fn remove(store: &Store, caller: &Caller, owner: &Account, name: &str) -> Result<()> {
    let target = format!("{}/{name}", owner.name);
    let remove = |change: &mut Change| {
        let device = change.rows.get::<Device>(&format!("{}/{name}", owner.id))?;
        let device = device.ok_or_else(|| not_found("device", &target).next("see `stead vpn list`"))?;
        change.remove("vpn-device.removed", &target, &device)
    };
    store.change(caller, remove).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_used_in_turn() {
        let (tunnel, at) = ("10.0.0.0/28".parse().unwrap(), |host| Ipv4Addr::new(10, 0, 0, host));
        assert_eq!(next_address(tunnel, at(0), &BTreeSet::new()), Some(at(2)));
        assert_eq!(next_address(tunnel, at(5), &[at(6)].into()), Some(at(7)));
        assert_eq!(next_address(tunnel, at(14), &[at(2)].into()), Some(at(3)));
        assert_eq!(next_address(tunnel, at(9), &(2..=14).map(at).collect()), None);
    }
}
