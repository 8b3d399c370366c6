//! The IPFS service's handle.

use std::ops::Deref;
use stead_objects::{Fence, Objects, WriteContext};

/// The object service, extended with IPFS publishing, import and export. Cheap to clone.
#[derive(Clone)]
pub struct IpfsService(Objects);

impl IpfsService {
    /// Creates the service.
    pub fn new(context: WriteContext) -> Self {
        Self(Objects::new(context))
    }

    /// See [`Objects::fenced`].
    pub fn fenced(&self, fence: Option<Fence>) -> Self {
        Self(self.0.fenced(fence))
    }
}

impl Deref for IpfsService {
    type Target = Objects;

    fn deref(&self) -> &Objects {
        &self.0
    }
}

impl From<Objects> for IpfsService {
    fn from(objects: Objects) -> Self {
        Self(objects)
    }
}

impl From<IpfsService> for Objects {
    fn from(service: IpfsService) -> Self {
        service.0
    }
}
