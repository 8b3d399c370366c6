//! The running cluster, asked for by a command.

use crate::args::Global;
use crate::client::{Needs, Url, find};
use crate::failure::Failure;
use stead_client::wire;
use stead_plan::live::Live;

/// How the cluster is now, by the node that is asked.
pub(crate) async fn state(global: &Global) -> Result<Live, Failure> {
    let client = find(global, Needs::Node).await?;
    let cluster: wire::Cluster = client.get(Url::new("/api/v1/cluster")).await?;
    let buckets: wire::Page<wire::Bucket> = client.all(Url::new("/api/v1/buckets")).await?;
    Ok(stead_plan_api::state(&cluster, &buckets.items))
}
