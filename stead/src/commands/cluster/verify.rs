//! Shows the progress of the verification that guards a drain or a removal.

use crate::args::Global;
use crate::client::{Client, Url, json_request};
use crate::commands::progress;
use crate::failure::Failure;
use crate::output;
use http::Method;
use stead_client::wire;

/// Has the node verify and repair the replicas that remain without `node`.
pub(super) async fn run(
    global: &Global,
    client: &Client,
    node: &str,
    require: Option<wire::NodeReadiness>,
) -> Result<wire::VerifiedReplicas, Failure> {
    let url = Url::new("/api/v1/cluster/nodes").segment(node).segment("verify");
    let request = json_request(Method::POST, url, &wire::VerifyReplicas { require })?;

    let spinner = progress::spinner("verifying replicas", global.json);
    let show = |step: wire::Progress| progress::message(&spinner, &output::count(step.done, "block"));
    let result = client.steps(request, show).await;
    spinner.finish_and_clear();
    let verified: wire::VerifiedReplicas = result?;

    if verified.repaired > 0 && !global.json {
        output::notice(format_args!("repaired {}", output::count(verified.repaired, "replica")));
    }
    if verified.already_lost > 0 && !global.json {
        let objects = output::count(verified.already_lost, "object");
        output::notice(format_args!("warning: no node can supply {objects}; run `stead doctor`"));
    }
    Ok(verified)
}

/// Does the reading with a progress display, so that the requests that follow return quickly.
pub(in crate::commands) async fn before_assessment(global: &Global, client: &Client, node: &str) {
    // Those requests verify whatever this one did not, and report their own errors.
    if let Err(failure) = run(global, client, node, None).await {
        tracing::debug!(error = failure.message, "cannot verify the replicas in advance");
    }
}
