//! Chooses the one node that runs Samba. Two servers would not see each other's locks.

use crate::config::Global;
use crate::{NAME, unavailable};
use std::time::Duration;
use stead_module::state::{Schema, StateError, Table};
use stead_module::{Failure, Host};

/// The node that serves unless a setting decides.
const ASSIGNED: Table<String> = Table::new("assigned");
/// No bucket has this name.
const SUBJECT: &str = "/server";
const COMMIT_TIMEOUT: Duration = Duration::from_secs(5);

stead_module::events! {
    "assigned" Assigned { node: String }
}

pub fn declare(schema: Schema) -> Schema {
    schema.on::<Assigned>(|tables, event| tables.put(&ASSIGNED, NAME, &event.data.node))
}

/// Returns `None` if this node is the server, and otherwise the reason why it is not.
pub async fn standby_reason(host: &Host, global: &Global) -> Result<Option<String>, Failure> {
    if let Some(address) = global.floating {
        // The kernel removes the address from a node that has lost its quorum, before another node takes it.
        let interfaces =
            if_addrs::get_if_addrs().map_err(|error| Failure::io("cannot list the interfaces", &error))?;
        return match interfaces.iter().any(|interface| interface.ip() == address) {
            true => Ok(None),
            false if host.registry().is_running("floating-ip") => {
                Ok(Some(format!("the holder of {address} serves SMB")))
            }
            false => {
                Err(unavailable("floating-ip.address is set, but that module is not running on this node")
                    .next("run `stead module enable floating-ip`, or unset the address"))
            }
        };
    }
    let (own, mut members) = (&host.context().node, host.cluster().nodes().await);
    members.retain(|member| !member.witness && !member.out);
    let server = match &global.settings.node {
        Some(name) => {
            members.retain(|member| member.label == *name || member.node.0.starts_with(name));
            let [server] = &members[..] else {
                return Err(unavailable(format!(
                    "smb.node matches {} members that store data",
                    members.len()
                ))
                .next("set it to one name or id from `stead node list`"));
            };
            Some(server)
        }
        None => {
            members.retain(|member| !member.draining);
            let (assigned, revision) = {
                let tables = host.state().read_local(&crate::node())?;
                (tables.get(&ASSIGNED, NAME)?, tables.revision(SUBJECT)?)
            };
            let server = members.iter().find(|member| Some(&member.node.0) == assigned.as_ref());
            if server.is_none()
                && members.iter().any(|member| member.node == *own)
                && claim(host, revision).await?
            {
                return Ok(None);
            }
            server
        }
    };
    match server {
        Some(server) if server.node == *own => Ok(None),
        Some(server) if server.up == Some(false) => {
            Err(unavailable(format!("node {}, which serves SMB, is offline", server.label))
                .next("start it, or run `stead config set smb.node NAME`"))
        }
        Some(server) => Ok(Some(format!("node {} serves SMB", server.label))),
        None => Ok(Some("no node serves SMB yet".into())),
    }
}

/// Returns false if another node was first.
async fn claim(host: &Host, revision: u64) -> Result<bool, Failure> {
    let mut transaction = host.state().transaction(&crate::node());
    transaction.expect(SUBJECT, revision);
    transaction.append(SUBJECT, &Assigned { node: host.context().node.0.clone() })?;
    match tokio::time::timeout(COMMIT_TIMEOUT, transaction.commit()).await {
        Ok(Ok(_)) => {
            tracing::info!("this node now serves SMB");
            Ok(true)
        }
        Ok(Err(StateError::Conflict)) | Err(_) => Ok(false),
        Ok(Err(error)) => Err(error.into()),
    }
}
