//! Removes the IPFS pins that would keep erased content.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use stead_event::body::IpfsUnpinned;
use stead_event::{Body, Cid, Via};
use stead_module::Host;
use stead_module::api::ApiError;
use stead_module::space::{ErasedStates, FindPins};
use stead_objects::ObjectError;
use stead_objects::trash::FileState;
use stead_view::{Names, Pinned};

#[derive(Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "ErasedIpfsPin")]
pub struct IpfsPin {
    /// The root of the imported DAG.
    cid: String,
    bucket: String,
    /// The key at which it was imported.
    key: String,
}

impl std::fmt::Display for IpfsPin {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "the IPFS pin {} at {}/{}", self.cid, self.bucket, self.key)
    }
}

impl IpfsPin {
    /// The pins that hold any of these states. Blocking.
    pub fn find<'a>(
        host: &Host,
        names: &Names,
        bucket: &str,
        states: impl Iterator<Item = &'a FileState>,
        may_erase: &dyn Fn(&str) -> bool,
    ) -> Result<Vec<Self>, ApiError> {
        let Some((_, find)) = host.registry().declared::<FindPins>().next() else {
            return Ok(Vec::new());
        };

        let locations = names.locations(bucket, None)?;
        let locations = locations.ok_or_else(|| ObjectError::NoSuchBucket(bucket.to_owned()))?;
        let mut by_key = Vec::new();
        for state in states {
            by_key.push((locations.key(&state.location)?, &state.record));
        }

        let pins = find.0(host.context(), &ErasedStates { bucket, states: &by_key, may_erase })?;
        let describe = |Pinned { cid, bucket, key, .. }| Self { cid: cid.to_string(), bucket, key };
        Ok(pins.into_iter().map(describe).collect())
    }

    /// The event that removes the pin.
    pub fn removal(&self, via: &Via) -> Result<Body, ApiError> {
        let cid = self.cid.parse::<Cid>().map_err(|error| ApiError::internal(error.to_string()))?;
        Ok(IpfsUnpinned { bucket: self.bucket.clone(), cid, key: self.key.clone(), via: via.clone() }.into())
    }
}
