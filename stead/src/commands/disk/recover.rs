//! `disk recover` and `up --from-disk`.

use crate::args::Global;
use crate::client::local_directory;
use crate::failure::{self, Failure};
use crate::{output, service};
use std::path::{Path, PathBuf};
use stead_cli::progress;
use stead_node::directory::Directory;
use stead_node::disks::{Recovered, has_register};

pub(super) async fn recover(global: &Global, disk: String, force: bool) -> Result<u8, Failure> {
    let data = local_directory(global)?;
    service::run_as_owner(&data)?;
    let recovered = copy_from(global, data.clone(), disk, force).await?;

    let source = recovered.disk.display().to_string();
    let data = data.display().to_string();
    if global.json {
        let Recovered { last_event, doubt, .. } = recovered;
        let last_event = last_event.map(|time| time.to_string());
        output::json(
            &serde_json::json!({ "data": data, "from": source, "last_event": last_event, "doubt": doubt }),
        );
        return Ok(failure::OK);
    }

    output::line(format_args!("recovered {data} from {source}; you can start the node now"));
    output::line(format_args!("last event: {}", last_event(&recovered)));
    if let Some(doubt) = recovered.doubt {
        output::line(format_args!("later writes may be missing: {doubt}"));
    }
    Ok(failure::OK)
}

/// `up --from-disk`. Only the first start recovers, so the option can stay in a unit or a script.
pub async fn recover_if_needed(global: &Global, data: &Path, disk: &str) -> Result<(), Failure> {
    if has_register(data) && !Directory::is_restoring(data) {
        tracing::info!("ignoring --from-disk: the data directory already has a disk pool");
        return Ok(());
    }

    let recovered = copy_from(global, data.to_owned(), disk.to_owned(), false).await?;
    let disk = recovered.disk.display();
    tracing::info!(%disk, last_event = %last_event(&recovered), "recovered the data directory");
    Ok(())
}

async fn copy_from(global: &Global, data: PathBuf, disk: String, force: bool) -> Result<Recovered, Failure> {
    let spinner = progress::spinner("recovering", global.json);
    let result =
        stead_runtime::blocking(move || stead_node::disks::recover(&data, Path::new(&disk), force)).await;
    spinner.finish_and_clear();
    result
}

fn last_event(recovered: &Recovered) -> String {
    recovered.last_event.map_or_else(|| "unknown".to_owned(), |time| time.to_string())
}
