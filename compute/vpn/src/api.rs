//! The routes that manage devices. Signed-in users manage their own, and administrators manage all.

use crate::client_config::{ClientConfig, qr_code};
use crate::devices::{self, Device, ServerKey, Status};
use crate::monitor::{Usage, cluster_usage};
use crate::networks::{Networks, member_addresses, server_address};
use crate::settings::Settings;
use crate::{UNAVAILABLE, Vpn};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::net::Ipv4Addr;
use stead_accounts::errors::{conflict, denied, not_found};
use stead_accounts::store::Change;
use stead_accounts::{Account, Result, check_name};
use stead_engine::wireguard::KeyPair;
use stead_event::{Tenant, Timestamp};
use stead_module::api::{
    Access, ApiError, Endpoint, Json, JsonBody, Path, Query, Service, StatusCode, delete, get, post,
};
use stead_module::auth::Caller;
use stead_module::auth::Permission;

const TAG: &str = "access";

#[derive(Deserialize, JsonSchema)]
struct VpnUserQuery {
    /// The user who owns the devices. Only an administrator may name another user.
    user: Option<String>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct VpnDevice {
    pub name: String,
    pub user: String,
    pub address: Ipv4Addr,
    pub public_key: String,
    pub status: Status,
    #[schemars(with = "String")]
    pub created: Timestamp,
    /// Only the devices of users from an external provider expire.
    #[schemars(with = "Option<String>")]
    pub expires: Option<Timestamp>,
    /// Like the byte counts, it covers the time since each node's interface was created.
    #[schemars(with = "Option<String>")]
    pub last_handshake: Option<Timestamp>,
    /// Bytes from the device to the cluster.
    pub uploaded_bytes: u64,
    /// Bytes from the cluster to the device.
    pub downloaded_bytes: u64,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct VpnDeviceList {
    pub devices: Vec<VpnDevice>,
    /// The setting `vpn.endpoint`.
    pub endpoint: Option<String>,
    /// Absent before the first device, and on a node that cannot open the key.
    pub server_public_key: Option<String>,
    /// The number of members that did not report handshakes and traffic.
    pub unavailable_nodes: usize,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct VpnDeviceOptions {
    /// A key that the device has generated, in base64. Without it, the node generates a key pair.
    pub public_key: Option<String>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct NewVpnDevice {
    pub device: VpnDevice,
    /// The file for `wg-quick` and the WireGuard apps. Its private key is not shown again.
    pub config: String,
    /// The file as a QR code: one row of `0` and `1` per string. Absent if the file has no private key.
    pub qr: Option<Vec<String>>,
}

pub fn routes() -> [Endpoint; 3] {
    const DEVICE: &str = "/api/v1/vpn/devices/{name}";
    [
        get("/api/v1/vpn/devices", TAG, "Lists VPN devices", list).json::<VpnDeviceList>().allow_stale(),
        post(DEVICE, TAG, "Adds a VPN device, and returns its configuration", add)
            .takes::<VpnDeviceOptions>()
            .created::<NewVpnDevice>(),
        delete(DEVICE, TAG, "Removes a VPN device", remove).status(204),
    ]
    .map(|route| route.query::<VpnUserQuery>().access(Access::Authenticated))
}

impl Vpn {
    /// The user whose devices a request concerns. It is `None` if an administrator names no user.
    fn authorize(&self, caller: &Caller, user: Option<&str>) -> Result<Option<Account>> {
        let (rows, main) = (self.accounts.rows()?, Tenant::main());
        if Permission::ManageUsers.allows(&caller.identity) {
            self.accounts.manage(caller, Some(&main))?;
            let find = |name: &str| rows.account_named(&main, name)?.ok_or_else(|| not_found("user", name));
            return user.map(find).transpose();
        }
        let (account, _) = self.accounts.signed_in(&rows, caller)?;
        match account.tenant == main && user.is_none_or(|name| name == account.name) {
            true => Ok(Some(account)),
            false => Err(denied(caller, "manage", "the VPN devices of other users")),
        }
    }

    /// Like [`Self::authorize`], but an administrator who names no user means their own account.
    fn owner(&self, caller: &Caller, user: Option<&str>) -> Result<Account> {
        if let Some(account) = self.authorize(caller, user)? {
            return Ok(account);
        }
        let own =
            self.accounts.rows()?.of_tenant::<Account>(&Tenant::main(), &caller.identity.canonical_id)?;
        own.ok_or_else(|| {
            ApiError::invalid("a device belongs to a user, and this credential has no account")
                .next("name the user with --user NAME; `stead user list` shows them")
        })
    }

    /// Keeps a stolen or unattended session from creating lasting access.
    fn require_recent_sign_in(&self, caller: &Caller) -> Result<()> {
        if !caller.identity.is_session() {
            return Ok(());
        }
        self.accounts.recently_signed_in(&self.accounts.rows()?, caller).map(drop)
    }

    fn describe(&self, settings: &Settings, device: Device, owner: &Account, usage: Usage) -> VpnDevice {
        VpnDevice {
            status: device.status(owner, settings.network, self.host.context().now()),
            name: device.name,
            user: owner.name.clone(),
            address: device.address,
            public_key: device.public_key,
            created: device.created,
            expires: device.expires,
            last_handshake: (usage.handshake_secs > 0)
                .then(|| Timestamp::from_micros(0).plus_secs(usage.handshake_secs)),
            uploaded_bytes: usage.received_bytes,
            downloaded_bytes: usage.sent_bytes,
        }
    }
}

async fn list(
    Service(vpn): Service<Vpn>,
    caller: Caller,
    Query(query): Query<VpnUserQuery>,
) -> Result<Json<VpnDeviceList>> {
    let user = vpn.authorize(&caller, query.user.as_deref())?;
    let (usages, unavailable_nodes) = cluster_usage(&vpn.host).await;
    let (settings, rows) = (vpn.host.settings::<Settings>()?, vpn.store.rows()?);
    let mut devices = Vec::new();
    for (device, owner) in devices::with_owners(&vpn.host, &rows)? {
        if user.as_ref().is_none_or(|user| user.id == owner.id) {
            let usage = usages.get(&device.public_key).copied().unwrap_or_default();
            devices.push(vpn.describe(&settings, device, &owner, usage));
        }
    }
    devices.sort_by(|a, b| (&a.user, &a.name).cmp(&(&b.user, &b.name)));
    let server = ServerKey::read(&rows)?.and_then(|server| server.open(&vpn.host).ok());
    Ok(Json(VpnDeviceList {
        devices,
        endpoint: settings.endpoint,
        server_public_key: server.map(|server| server.public_key()),
        unavailable_nodes,
    }))
}

async fn add(
    Service(vpn): Service<Vpn>,
    caller: Caller,
    Path(name): Path<String>,
    Query(query): Query<VpnUserQuery>,
    JsonBody(options): JsonBody<VpnDeviceOptions>,
) -> Result<(StatusCode, Json<NewVpnDevice>)> {
    let (host, owner) = (&vpn.host, vpn.owner(&caller, query.user.as_deref())?);
    vpn.require_recent_sign_in(&caller)?;
    check_name("device", &name)?;
    if owner.disabled {
        return Err(conflict(format!("user {} is disabled", owner.name)).next("enable the user first"));
    }
    let settings = host.settings::<Settings>()?;
    let endpoint = settings.endpoint.as_deref().ok_or_else(|| {
        let message = "the cluster's public address is unknown, because vpn.endpoint is not set";
        ApiError::new(StatusCode::CONFLICT, UNAVAILABLE, message)
            .next("as an administrator, run `stead config set vpn.endpoint HOST:PORT`")
    })?;
    let networks = Networks::read(host, &settings, &member_addresses(host).await).map_err(|failure| {
        ApiError::new(StatusCode::CONFLICT, UNAVAILABLE, failure.message).next(failure.next)
    })?;
    let (private_key, public_key) = match options.public_key {
        Some(key) => devices::check_public_key(&key).map(|()| (None, key))?,
        None => {
            let pair = KeyPair::from_seed(&host.context().rng.bytes());
            (Some(pair.private_key()), pair.public_key())
        }
    };
    let add = |change: &mut Change| devices::add(host, change, networks.tunnel, &owner, &name, &public_key);
    let (device, server_key) = vpn.store.change(&caller, add).await?;
    let has_dns = host.registry().is_running("dns");
    let config = ClientConfig {
        private_key: private_key.as_deref(),
        address: device.address,
        dns: has_dns.then(|| server_address(networks.tunnel)),
        server_key: &server_key,
        endpoint,
        routes: &networks.client_routes(endpoint),
    }
    .text();
    let added = NewVpnDevice {
        device: vpn.describe(&settings, device, &owner, Usage::default()),
        qr: private_key.and_then(|_| qr_code(&config)),
        config,
    };
    Ok((StatusCode::CREATED, Json(added)))
}

async fn remove(
    Service(vpn): Service<Vpn>,
    caller: Caller,
    Path(name): Path<String>,
    Query(query): Query<VpnUserQuery>,
) -> Result<StatusCode> {
    let owner = vpn.owner(&caller, query.user.as_deref())?;
    check_name("device", &name)?;
    devices::remove(&vpn.store, &caller, &owner, &name).await?;
    Ok(StatusCode::NO_CONTENT)
}
