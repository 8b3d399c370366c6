//! Changes whose responses refill the cache, because Samba reads a file's attributes again after each one.

use crate::mount::{Mount, Result};
use serde::de::DeserializeOwned;
use stead_files::wire::{Description, Request};

impl Mount {
    /// Like [`Self::call`]. On an SMB share, it also caches the descriptions of the changed nodes.
    pub async fn call_and_describe<T: DeserializeOwned>(&self, request: Request) -> Result<T> {
        let sent = self.clock.instant();
        // Boxed, so that it does not enlarge the task of every change.
        let Some(response) = Box::pin(self.send_described::<T>(&request)).await else {
            return self.call(request).await;
        };
        let (value, mut descriptions) = response.map_err(|error| {
            self.forget_changed(&request);
            self.report(error)
        })?;
        // A description includes this change, but may lack another one that has ended meanwhile.
        descriptions.retain(|description| self.cache.lock().accepts(description.stat.node, sent));
        self.forget_changed(&request);
        let now = self.clock.instant();
        for description in &descriptions {
            self.cache.lock().learn(description, now);
        }
        Ok(value)
    }

    /// Returns `None` if the plain request must be sent instead.
    async fn send_described<T: DeserializeOwned>(
        &self,
        request: &Request,
    ) -> Option<stead_files::Result<(T, Vec<Description>)>> {
        match request {
            _ if self.shared.is_none() => None,
            Request::Create(directory, name, new) => {
                let create = Request::CreateDescribed(*directory, name.clone(), new.clone());
                Some(self.try_call(&create).await)
            }
            Request::Set(node, change, defer) if !change.xattrs.is_empty() => {
                let set = Request::SetDescribed(*node, change.clone(), *defer);
                Some(self.retrying(&set).await)
            }
            _ => None,
        }
    }
}
