//! `stop`: shuts down one node.

use super::progress;
use crate::args::Global;
use crate::client::{Needs, Url, find, local_directory};
use crate::failure::{self, Failure};
use crate::{directory, output};
use http::Method;

pub(super) async fn run(global: &Global) -> Result<u8, Failure> {
    find(global, Needs::Node)
        .await?
        .call(Method::POST, Url::new("/api/v1/node/stop"))
        .await?;
    // A remote node closes its listeners first, so the end of its shutdown cannot be observed.
    let local = local_directory(global).ok();
    if let Some(data) = &local {
        let spinner = progress::spinner("stopping", global.json);
        let unlocked = tokio::task::block_in_place(|| directory::wait_until_unlocked(data));
        spinner.finish_and_clear();
        unlocked.map_err(|error| Failure::io("cannot wait for the node to stop", &error))?;
    }
    let state = if local.is_some() { "stopped" } else { "stopping" };
    if global.json {
        output::json(&serde_json::json!({ "state": state }));
    } else {
        output::line(format!("The node is {state}."));
    }
    Ok(failure::OK)
}
