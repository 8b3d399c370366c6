//! The first events of a node: that it started, and the root access key.

use crate::directory::{Directory, RootCredential};
use stead_auth::{Caller, Identity};
use stead_event::body::{NodeStarted, Scope};
use stead_event::{Body, Principal, Tenant, Via};
use stead_log::{Append, Draft};
use stead_module::Failure;
use stead_module::codes;
use stead_module::follow_root_rotation;
use stead_objects::WriteContext;
use stead_objects::{KeyRequest, Objects};

/// The name that the root access key's user has in the log.
const NAME: &str = "root";

/// The root access key.
pub struct Root {
    /// Access key and secret.
    pub credential: RootCredential,
    /// Whether this start created it.
    pub new: bool,
}

/// Returns the stored root access key, or creates one.
pub(super) async fn credential(directory: &Directory, write: &WriteContext) -> Result<Root, Failure> {
    if let Some(credential) = directory.root_credential()? {
        return Ok(Root { credential: follow_rotation(directory, write, credential), new: false });
    }
    let via = Via { protocol: "start".into(), ..Via::default() };
    let caller = Caller::new(Identity::local(&Principal::node().0), via);
    let request = KeyRequest { name: NAME.into(), scope: Scope::default(), given: None };
    let made = Objects::new(write.clone())
        .create_key(request, caller)
        .await
        .map_err(|e| Failure::new(codes::START, format!("cannot create the root access key: {e}")))?;
    let credential = RootCredential { access_key: made.access_key, secret_key: made.secret_key };
    directory.save_root_credential(&credential)?;
    Ok(Root { credential, new: true })
}

/// Replaces a stored credential that was rotated. The file lags behind the log, so a backup or a crash can keep the old one.
fn follow_rotation(directory: &Directory, write: &WriteContext, stored: RootCredential) -> RootCredential {
    match follow_root_rotation(write.credentials(), directory.path(), &stored.access_key, directory.mirror())
    {
        Ok(Some(current)) => {
            RootCredential { access_key: current.access_key.clone(), secret_key: current.secret().to_owned() }
        }
        Ok(None) => stored,
        // The node must start on a full disk too. The identity module tries again later.
        Err(failure) => {
            tracing::warn!(error = failure.message, "cannot update the root credential");
            stored
        }
    }
}

/// Records the node's first start in the `system` log.
pub(super) async fn first_event(write: &WriteContext) -> Result<(), Failure> {
    if write.tail.head(&Tenant::system()).seq > 0 {
        return Ok(());
    }
    let started = NodeStarted { node: write.node.clone(), release: env!("CARGO_PKG_VERSION").into() };
    append(write, Tenant::system(), Vec::new(), started.into())
        .await
        .map_err(|e| Failure::new(codes::START, format!("the first event cannot be written: {e}")))
}

/// Appends one event of the node's own.
pub(super) async fn append(
    write: &WriteContext,
    tenant: Tenant,
    require: Vec<stead_log::Precondition>,
    body: Body,
) -> Result<(), stead_log::LogError> {
    let draft = Draft { actor: Principal::node(), at: write.now(), body, cause: None, id: write.event_id() };
    let append = Append { node: None, tenant, require, events: vec![draft], blocks: Vec::new() };
    write.log().append(append).await.map(|_| ())
}
