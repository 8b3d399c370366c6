//! Lets an administrator find and end everything that a user has set up, in all modules.

use crate::api::ApiError;
use crate::{Host, Manifest};
use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use stead_auth::Caller;
use stead_auth::directory::Account;

/// Something that a user has set up, and that gives access or sends data elsewhere.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[non_exhaustive]
pub struct Arrangement {
    /// Such as `link` or `vpn-device`.
    pub kind: String,
    /// Identifies it within its kind.
    pub name: String,
    /// One line for the administrator.
    pub description: String,
}

impl Arrangement {
    /// An arrangement of this kind and name.
    pub fn new(kind: &str, name: impl Into<String>, description: impl Into<String>) -> Self {
        Self { kind: kind.to_owned(), name: name.into(), description: description.into() }
    }
}

/// A module's part in offboarding. It must also work while the module is disabled on this node.
///
/// `host` is the declaring module's, in the account's tenant. The caller has been authorized as an administrator.
#[async_trait]
pub trait Offboarding: Send + Sync + 'static {
    /// The arrangements of an account that are still in effect.
    async fn list(
        &self,
        host: &Host,
        caller: &Caller,
        account: &Account,
    ) -> Result<Vec<Arrangement>, ApiError>;

    /// Ends an arrangement that [`Self::list`] returned.
    async fn end(
        &self,
        host: &Host,
        caller: &Caller,
        account: &Account,
        item: &Arrangement,
    ) -> Result<(), ApiError>;
}

impl Manifest {
    /// Declares the module's part in offboarding.
    #[must_use]
    pub fn offboarding(self, part: impl Offboarding) -> Self {
        self.declare::<Box<dyn Offboarding>>(Box::new(part))
    }
}

impl Host {
    /// The parts of all modules, each with the host to pass to it.
    pub fn offboarding(&self) -> Vec<(Self, &dyn Offboarding)> {
        let parts = self.registry().declared::<Box<dyn Offboarding>>();
        parts.map(|(module, part)| (self.as_module(module), &**part)).collect()
    }
}
