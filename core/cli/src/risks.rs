//! Asks the scheduler which workloads a node failure would affect.

use crate::client::{Client, Url};
use serde::de::DeserializeOwned;
use stead_module::{Failure, codes};

/// The scheduler's route for the workloads that would not survive the failure of their node.
pub const RISKS_PATH: &str = "/api/v1/compute/risks";

/// Requests [`RISKS_PATH`]. Returns `None` if the node has no scheduler, or if the caller may not ask it.
pub async fn workload_risks<T: DeserializeOwned>(client: &Client) -> Result<Option<Vec<T>>, Failure> {
    let unknown = [codes::INVALID, codes::ACCESS_DENIED, codes::CLUSTER];
    match client.get(Url::new(RISKS_PATH)).await {
        Err(failure) if unknown.iter().any(|code| failure.is(*code)) => Ok(None),
        result => result,
    }
}
