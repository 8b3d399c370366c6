//! The workloads that would not survive the failure of their node.
//!
//! A build without `compute` can manage a remote cluster that has workloads, so it must give the same warnings.

use crate::client::Client;
use serde::{Deserialize, Serialize};
use stead_module::Failure;

#[derive(Serialize, Deserialize)]
pub struct WorkloadRisk {
    pub workload: String,
    pub service: String,
    pub node: String,
    pub host_data: std::collections::BTreeSet<String>,
    pub reason: String,
}

pub async fn fetch(client: &Client) -> Result<Option<Vec<WorkloadRisk>>, Failure> {
    stead_cli::workload_risks(client).await
}
