//! The workloads that would not survive the failure of their node.
//!
//! A build without `compute` can manage a remote cluster that has workloads, so it must give the same warnings.

#[cfg(feature = "compute")]
pub use stead_scheduler::{WorkloadRisk, workload_risks as fetch};
#[cfg(not(feature = "compute"))]
pub use without_scheduler::{WorkloadRisk, fetch};

#[cfg(not(feature = "compute"))]
mod without_scheduler {
    use crate::client::{Client, Url};
    use serde::{Deserialize, Serialize};
    use std::collections::BTreeSet;
    use stead_module::{Failure, codes};

    #[derive(Serialize, Deserialize)]
    pub struct WorkloadRisk {
        pub workload: String,
        pub service: String,
        pub node: String,
        pub host_data: BTreeSet<String>,
        pub reason: String,
    }

    /// Returns `None` if the node has no scheduler, or if the caller may not ask it.
    pub async fn fetch(client: &Client) -> Result<Option<Vec<WorkloadRisk>>, Failure> {
        let unknown = [codes::INVALID, codes::ACCESS_DENIED, codes::CLUSTER];
        match client.get(Url::new("/api/v1/compute/risks")).await {
            Err(failure) if unknown.iter().any(|code| failure.is(*code)) => Ok(None),
            result => result,
        }
    }
}
