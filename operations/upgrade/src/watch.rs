//! Remembers the latest check of the release channel, and repeats it daily if the operator has asked for that.

use crate::channel::Found;
use crate::errors::CHANNEL;
use crate::service::Upgrades;
use std::sync::Arc;
use std::time::Duration;
use stead_module::Failure;
use stead_module::api::ApiError;
use stead_module::health::{self, Check};
use tokio::time::sleep;

const INTERVAL: Duration = Duration::from_hours(24);
const RETRY_INTERVAL: Duration = Duration::from_hours(1);

stead_module::settings! {
    /// Upgrades.
    pub(crate) struct Settings in "upgrade" {
        /// Whether each node checks its [release channel](cluster.md#release-channels) daily. It installs nothing.
        live check_daily: bool = false;
    }
}

/// The release in the channel, or the reason that it is unknown.
pub type LastCheck = Result<Found, String>;

impl Upgrades {
    pub async fn check_channel(&self) -> Result<Found, ApiError> {
        let result = self.read_channel().await;
        if let Ok(found) = &result {
            self.release_available.set(found.file.supersedes(&self.build).into());
        }
        let remembered = result.clone().map_err(|error| Failure::from(error).message);
        *self.last_check.lock() = Some(remembered);
        result
    }

    pub fn last_found(&self) -> Option<Found> {
        self.last_check.lock().clone()?.ok()
    }

    fn release_check(&self) -> Option<Check> {
        if !self.host.settings::<Settings>().ok()?.check_daily {
            return None;
        }
        Some(match self.last_check.lock().as_ref()? {
            Ok(found) => health::ok("releases", found.describe([&self.build].into_iter()).to_string()),
            Err(error) => health::warn("releases", error, CHANNEL.next),
        })
    }
}

pub fn start(upgrades: &Arc<Upgrades>) -> Result<(), Failure> {
    let host = &upgrades.host;
    let mut settings = host.watch_settings::<Settings>()?;
    let checked = upgrades.clone();
    host.health_check(move || Vec::from_iter(checked.release_check().map(|check| (CHANNEL.code, check))));
    let upgrades = upgrades.clone();
    host.spawn("upgrade-channel", async move {
        loop {
            while !settings.current().check_daily {
                settings.changed().await;
            }
            upgrades.host.registry().promoted().await;
            let pause = match upgrades.check_channel().await {
                Ok(_) => INTERVAL,
                Err(error) => {
                    tracing::warn!(error = Failure::from(error).message, "cannot check for releases");
                    RETRY_INTERVAL
                }
            };
            tokio::select! {
                () = sleep(pause) => {}
                _ = settings.changed() => {}
            }
        }
    });
    Ok(())
}
