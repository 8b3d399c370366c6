//! Lists and removes the devices of a user who leaves.

use crate::devices::{self, Device};
use stead_accounts::store::Store;
use stead_accounts::{Account, Result};
use stead_module::auth::Caller;
use stead_module::offboarding::{Arrangement, Offboarding};
use stead_module::{Host, async_trait};

pub struct Devices;

#[async_trait]
impl Offboarding for Devices {
    /// It includes the devices of a disabled user, which would work again if the user were enabled.
    async fn list(&self, host: &Host, _: &Caller, account: &Account) -> Result<Vec<Arrangement>> {
        let devices = Store::new(host).rows()?.list::<Device>(&format!("{}/", account.id))?;
        let describe = |device: Device| {
            let description = format!("VPN device {} at {}", device.name, device.address);
            Arrangement::new("vpn-device", device.name, description)
        };
        Ok(devices.into_iter().map(describe).collect())
    }

    async fn end(&self, host: &Host, caller: &Caller, account: &Account, item: &Arrangement) -> Result<()> {
        devices::remove(&Store::new(host), caller, account, &item.name).await
    }
}
