//! The `disk` commands.

mod format;
pub(super) mod pool;
pub(super) mod recover;

use super::progress;
use crate::args::{DiskCommand, Global};
use crate::client::{Needs, Url, find, json_request, local_directory};
use crate::codes;
use crate::failure::{self, Failure};
use crate::output::{self, Align, Table, count, size};
use http::Method;
use stead_client::wire::{self, DiskState};
use stead_client::wire::{ChangeDisks, ImportBlocks, ImportedBlocks};

pub(super) async fn disk(global: &Global, command: DiskCommand) -> Result<u8, Failure> {
    match command {
        DiskCommand::Add { paths, parity, serial, force } => {
            let change = ChangeDisks { add: paths, remove: None, parity, force };
            pool::change(global, change, &serial).await
        }
        DiskCommand::Replace { old, new, serial, force } => {
            let change = ChangeDisks { add: vec![new], remove: Some(old), parity: None, force };
            pool::change(global, change, serial.as_slice()).await
        }
        DiskCommand::Remove { path, parity, force } => {
            let change = ChangeDisks { add: Vec::new(), remove: Some(path), parity, force };
            pool::change(global, change, &[]).await
        }
        DiskCommand::Status => pool::status(global).await,
        DiskCommand::Recover { path, force } => recover::recover(global, path, force).await,
        DiskCommand::List => list(global).await,
        DiskCommand::Empty { path } => leave(global, path).await,
        DiskCommand::Import { path } => import(global, path).await,
        DiskCommand::Claim { force } => claim(global, force).await,
    }
}

async fn import(global: &Global, mut path: String) -> Result<u8, Failure> {
    let client = find(global, Needs::Node).await?;
    // The working directory means nothing to a remote node.
    if local_directory(global).is_ok() {
        path = crate::args::absolute_path(&path).map_err(Failure::usage)?;
    }
    let request = json_request(Method::POST, Url::new("/api/v1/disks/import"), &ImportBlocks { path })?;
    let spinner = stead_cli::progress::spinner("importing", global.json);
    let result = client.steps::<ImportedBlocks>(request, progress::follow(&spinner)).await;
    spinner.finish_and_clear();
    let imported = result?;
    output::report(global, &imported, print_import);
    let missing = imported.references.lost + imported.references.unverified;
    if missing > 0 {
        let message = format!("blocks of {} are still missing", count(missing, "object"));
        let next = "mount the node's other disks at their original paths and repeat the command, or run `stead scrub` to repair from backups";
        return Err(Failure::new(codes::FOUND, message).next(next));
    }
    Ok(failure::OK)
}

fn print_import(imported: &ImportedBlocks) {
    output::line(format_args!("imported {} ({})", count(imported.blocks, "block"), size(imported.bytes)));
    for object in &imported.references.affected {
        if object.state >= wire::Availability::Unverified {
            output::line(format_args!("still missing: {object}"));
        }
    }
}

async fn claim(global: &Global, force: bool) -> Result<u8, Failure> {
    let data = local_directory(global)?;
    crate::service::run_as_owner(&data)?;
    let claimed = stead_node::disks::claim(&data, &crate::modules::registry()?, force).await?;
    let paths: Vec<_> = claimed.iter().map(|path| path.display().to_string()).collect();
    if global.json {
        output::json(&serde_json::json!({ "claimed": paths }));
    } else if paths.is_empty() {
        output::line("this node has no external disks to claim");
    } else {
        output::line(format_args!("claimed {}", paths.join(", ")));
    }
    Ok(failure::OK)
}

async fn list(global: &Global) -> Result<u8, Failure> {
    let client = find(global, Needs::Read).await?;
    let status: wire::Status = client.get(Url::new("/api/v1/status")).await?;
    if global.json {
        output::json(&status.disks);
        return Ok(failure::OK);
    }
    let mut table = Table::new(&[
        ("DIRECTORY", Align::Left),
        ("STATE", Align::Left),
        ("BLOCKS", Align::Right),
        ("FREE", Align::Right),
        ("SIZE", Align::Right),
    ]);
    for disk in &status.disks {
        let of_disk = |bytes| match disk.state {
            DiskState::Away => "-".to_owned(),
            _ => size(bytes),
        };
        table.row([
            disk.path.clone(),
            disk.state.label().to_owned(),
            of_disk(disk.bytes),
            of_disk(disk.free_bytes),
            of_disk(disk.total_bytes),
        ]);
    }
    table.print();
    Ok(failure::OK)
}

async fn leave(global: &Global, path: String) -> Result<u8, Failure> {
    let client = find(global, Needs::Node).await?;
    let bar = progress::count("moving", 0, global.json);
    let asked = wire::EmptyDisk { path: path.clone() };
    let wanted = json_request(Method::POST, Url::new("/api/v1/disks/empty"), &asked)?;
    let done: wire::EmptiedDisk = client.steps(wanted, progress::follow(&bar)).await?;
    bar.finish_and_clear();
    if global.json {
        output::json(&done);
    } else {
        output::line(format_args!("moved {} of {}", size(done.bytes), count(done.moved, "file")));
    }
    if !global.json {
        output::line(format_args!("{path} is empty, and was removed from the pool"));
    }
    Ok(failure::OK)
}
