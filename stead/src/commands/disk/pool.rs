//! `disk add`, `replace`, `remove` and `status`.

use super::format::Host;
use crate::args::Global;
use crate::client::{Client, Needs, Url, find, json_request, local_directory};
use crate::codes;
use crate::failure::{self, Failure};
use crate::output::{self, count, size};
use http::Method;
use std::os::unix::fs::FileTypeExt;
use std::path::Path;
use stead_cli::{confirm, progress};
use stead_client::wire::{ChangeDisks, DiskPool, DiskRole, PoolDisk};

const ROUTE: &str = "/api/v1/disks";

/// Requests the disks of the node that answers.
pub async fn fetch(client: &Client) -> Result<DiskPool, Failure> {
    match client.get(Url::new(ROUTE)).await {
        Err(failure) if failure.is(codes::INVALID) => {
            Err(failure.next("upgrade the node to a release with disk pools"))
        }
        result => result,
    }
}

pub(super) async fn status(global: &Global) -> Result<u8, Failure> {
    let client = find(global, Needs::Node).await?;
    let pool = fetch(&client).await?;
    output::report(global, &pool, print_status);
    Ok(failure::OK)
}

pub(super) async fn change(
    global: &Global,
    mut change: ChangeDisks,
    serials: &[String],
) -> Result<u8, Failure> {
    let client = find(global, Needs::Node).await?;
    // A node that cannot report its pool must fail the command before a device is erased.
    let before = fetch(&client).await?;
    // The working directory means nothing to a remote node.
    if local_directory(global).is_ok() {
        for path in change.add.iter_mut().chain(&mut change.remove) {
            *path = crate::args::absolute_path(path).map_err(Failure::usage)?;
        }
    }
    if change.add.iter().any(|path| is_device(path)) {
        mount_devices(global, &before, &mut change, serials)?;
    } else if !serials.is_empty() {
        return Err(Failure::usage("--serial requires a block device"));
    }
    let request = json_request(Method::POST, Url::new(ROUTE), &change)?;
    let bar = progress::count("checking and rebuilding", 0, global.json);
    let result = client.steps::<DiskPool>(request, progress::follow(&bar)).await;
    bar.finish_and_clear();
    let pool = result?;
    output::report(global, &pool, print_status);
    Ok(failure::OK)
}

fn is_device(path: &str) -> bool {
    std::fs::metadata(path).is_ok_and(|file| file.file_type().is_block_device())
}

/// Replaces each block device in `change` with its mount point. Nothing is erased until all are confirmed.
fn mount_devices(
    global: &Global,
    pool: &DiskPool,
    change: &mut ChangeDisks,
    serials: &[String],
) -> Result<(), Failure> {
    let data = local_directory(global)?;
    if !rustix::process::geteuid().is_root() {
        return Err(Failure::usage("formatting a device requires root").next("run the command with sudo"));
    }
    if let Some(old) = &change.remove
        && !pool.disks.iter().any(|disk| disk.path == *old && disk.role != DiskRole::System)
    {
        return Err(Failure::usage(format!("{old} is not a disk of the pool"))
            .next("`stead disk status` lists the disks"));
    }
    let host = Host::local();
    let may_ask = serials.is_empty() && !global.json && confirm::is_interactive();
    let mut confirmed = Vec::new();
    for path in &mut change.add {
        if is_device(path) {
            let device = host.inspect(path)?;
            device.confirm(serials, may_ask)?;
            *path = device.mount_point();
            confirmed.push(device);
        } else if !Path::new(path.as_str()).is_dir() {
            return Err(Failure::usage(format!("{path} is not a directory or a block device")));
        }
    }
    let spinner = progress::spinner("formatting", global.json);
    let result = confirmed.iter().try_for_each(|device| host.prepare(device, &data));
    spinner.finish_and_clear();
    result
}

fn print_status(pool: &DiskPool) {
    let headings = ["DISK", "DEVICES", "ROLE", "STATE", "BLOCKS", "FREE", "SIZE", "LOG"];
    output::table(&headings, "no disks", pool.disks.iter().map(status_row));
    for disk in &pool.disks {
        if let Some(problem) = &disk.problem {
            output::line(format_args!("{}: {problem}", disk.path));
        }
        if disk.is_on_system_disk {
            output::line(format_args!(
                "{}: on the system disk, so its blocks go to the data directory; if you mount a disk there, add it again",
                disk.path
            ));
        }
    }
    let tolerance = match pool.survives {
        Some(disks) => count(u64::from(disks), "disk"),
        None => "not checked yet".to_owned(),
    };
    output::line(format_args!("fault tolerance: {tolerance} (parity {})", pool.parity));
    output::line(format_args!("usable free space: about {}", size(pool.usable_free_bytes)));
    if pool.unprotected_blocks > 0 {
        output::line(format_args!("unprotected: {}", count(pool.unprotected_blocks, "block")));
    }
    if let Some(percent) = pool.rebuild_percent {
        output::line(format_args!("checking and rebuilding: {percent}%"));
    }
}

fn status_row(disk: &PoolDisk) -> Vec<String> {
    let role = match disk.role {
        DiskRole::System => "system",
        DiskRole::Pool => "pool",
        DiskRole::Unprotected => "unprotected",
    };
    // An unreachable disk has no known size.
    let space = |bytes: u64| match disk.total_bytes {
        0 => "-".to_owned(),
        _ => size(bytes),
    };
    let has_log = if disk.has_log { "yes" } else { "no" };
    vec![
        disk.path.clone(),
        disk.devices.join(","),
        role.to_owned(),
        disk.state.name().to_owned(),
        space(disk.bytes),
        space(disk.free_bytes),
        space(disk.total_bytes),
        has_log.to_owned(),
    ]
}

/// Prints the disk table of `cluster can-lose`.
pub fn print_losses(pool: &DiskPool) {
    let rows = pool.disks.iter().map(|disk| {
        let data = if disk.can_lose {
            "safe on this node's other disks"
        } else if pool.parity > 0 && pool.survives.is_none() {
            "not checked yet"
        } else {
            "needs another node or a backup"
        };
        vec![disk.path.clone(), disk.state.name().to_owned(), data.to_owned()]
    });
    output::table(&["DISK", "STATE", "DATA IF LOST"], "no disks", rows);
}
