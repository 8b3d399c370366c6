//! The default for commands that name no backup.

use super::Source;
use crate::api::BackupTarget;
use stead_cli::Global;
use stead_cli::client::{Needs, Url, find};
use stead_module::Failure;

/// The name of the cluster's only target.
pub async fn only_target(global: &Global) -> Result<String, Failure> {
    let usage = |reason: &str| Failure::usage(format!("name a backup, for example with --target: {reason}"));
    let client = find(global, Needs::Node).await;
    let client = client.map_err(|failure| usage(&failure.message))?;
    let mut targets: Vec<BackupTarget> = client.get(Url::new("/api/v1/backup/targets")).await?;
    match targets.len() {
        0 => Err(usage("the cluster has no backup target").next("add one with `stead backup target add`")),
        1 => Ok(targets.remove(0).name),
        _ => {
            Err(usage("the cluster has several backup targets").next("`stead backup target list` shows them"))
        }
    }
}

/// Selects the only target if `source` is empty.
pub async fn or_only_target(mut source: Source, global: &Global) -> Result<Source, Failure> {
    if source.dir.is_none() && source.target.is_none() && source.kit.is_none() {
        source.target = Some(only_target(global).await?);
    }
    Ok(source)
}
