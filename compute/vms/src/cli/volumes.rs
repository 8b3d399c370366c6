//! A machine's volumes. They are ordinary ones, so these functions call the volume API.

use crate::disk_of;
use http::Method;
use serde_json::{Value, json};
use std::os::unix::fs::FileExt;
use std::path::Path;
use stead_cli::client::{self, Url};
use stead_cli::output;
use stead_engine::programs;
use stead_module::{Failure, codes};
use stead_scheduler::cli::Remote;
use stead_workload::MachineVolume;

/// The position of the identifier in a disc's first volume descriptor.
const DISC_SIGNATURE_OFFSET: u64 = 16 * 2048 + 1;
const MAX_DISK_BYTES: u64 = 16 << 40;

pub fn url(volume: &str) -> Url {
    Url::new("/api/v1/volumes").segment(volume)
}

pub fn snapshot_url(volume: &str, snapshot: &str) -> Url {
    url(volume).segment("snapshots").segment(snapshot)
}

/// False also if the caller's role does not cover the volume.
pub async fn exists(remote: &Remote<'_>, volume: &str) -> Result<bool, Failure> {
    match remote.client.get::<Value>(url(volume)).await {
        Err(failure) if failure.is(stead_volumes::NOT_FOUND) || failure.is(codes::ACCESS_DENIED) => Ok(false),
        result => result.map(|_| true),
    }
}

async fn has_snapshot(remote: &Remote<'_>, volume: &str, snapshot: &str) -> Result<bool, Failure> {
    let snapshots: Vec<Value> = remote.client.get(url(volume).segment("snapshots")).await?;
    Ok(snapshots.iter().any(|one| one["name"] == snapshot))
}

/// Deletes a volume with its snapshots.
pub async fn delete(remote: &Remote<'_>, volume: &str) -> Result<(), Failure> {
    remote.client.call(Method::DELETE, url(volume).with("snapshots", "true")).await
}

/// Returns whether the volume existed.
pub async fn delete_if_present(remote: &Remote<'_>, volume: &str) -> Result<bool, Failure> {
    match exists(remote, volume).await? {
        true => delete(remote, volume).await.map(|()| true),
        false => Ok(false),
    }
}

/// Fails if [`resize`] would.
pub async fn check_growth(remote: &Remote<'_>, volume: &str, size: u64) -> Result<(), Failure> {
    let current = remote.client.get::<Value>(url(volume)).await?["size_bytes"].as_u64().unwrap_or(0);
    match (current..=MAX_DISK_BYTES).contains(&size) && size.is_multiple_of(512) {
        true => Ok(()),
        false => Err(Failure::usage(format!(
            "the disk has {}, and can only grow, to a multiple of 512 bytes up to 16 TiB",
            output::size(current)
        ))),
    }
}

pub async fn resize(remote: &Remote<'_>, volume: &str, size: u64) -> Result<(), Failure> {
    let body = json!({ "size_bytes": size });
    remote.client.post::<Value>(url(volume).segment("resize"), &body).await.map(drop)
}

/// The volume with the UEFI variables that belong to a disk, if there is one.
pub async fn variables_of(remote: &Remote<'_>, disk: &str) -> Result<Option<String>, Failure> {
    let volume = MachineVolume::Variables.name(disk);
    Ok(exists(remote, &volume).await?.then_some(volume))
}

/// Copies UEFI variables as of a snapshot. A scheduled snapshot has only the disk, and gets the current ones.
pub async fn copy_variables(
    remote: &Remote<'_>,
    source: &str,
    snapshot: &str,
    target: &str,
) -> Result<(), Failure> {
    let snapshot = has_snapshot(remote, source, snapshot).await?.then_some(snapshot);
    let export = client::request(
        Method::GET,
        url(source).segment("data").maybe("snapshot", snapshot),
        client::empty(),
    )?;
    let content = client::read_bytes(remote.client.send(export).await?).await?;
    let target = url(target).segment("data").with("length", &content.len().to_string());
    let import = client::request(Method::PUT, target, client::bytes_body(content))?;
    remote.client.send(import).await.map(drop)
}

/// Takes a snapshot of a machine's disk and UEFI variables.
pub async fn snapshot(remote: &Remote<'_>, name: &str, snapshot: &str) -> Result<(), Failure> {
    let (client, disk) = (&remote.client, disk_of(name));
    let variables = variables_of(remote, &disk).await?;
    client.call(Method::POST, snapshot_url(&disk, snapshot)).await?;
    let Some(variables) = variables else {
        return Ok(());
    };
    // Deleting a snapshot of the disk leaves that of the variables.
    if has_snapshot(remote, &variables, snapshot).await? {
        client.call(Method::DELETE, snapshot_url(&variables, snapshot)).await?;
    }
    client.call(Method::POST, snapshot_url(&variables, snapshot)).await
}

/// Rolls a machine's disk and UEFI variables back, and returns the snapshot of their replaced state.
///
/// Repeating it completes an interrupted restore.
pub async fn restore(remote: &Remote<'_>, name: &str, snapshot: &str) -> Result<Option<String>, Failure> {
    let restore = async |volume: &str, previous: Option<&str>| {
        let url = snapshot_url(volume, snapshot).segment("restore").maybe("previous", previous);
        remote.client.post::<Value>(url, &json!({})).await
    };

    let restored = restore(&disk_of(name), None).await?;
    let previous = restored["previous"].as_str();
    match variables_of(remote, &disk_of(name)).await? {
        Some(variables) if has_snapshot(remote, &variables, snapshot).await? => {
            restore(&variables, previous).await?;
        }
        Some(_) => output::notice("the snapshot has only the disk, so the UEFI variables stay as they are"),
        None => {}
    }
    Ok(previous.map(str::to_owned))
}

/// Fails unless the file is an ISO 9660 or UDF image.
pub fn check_iso(iso: &Path) -> Result<(), Failure> {
    let mut signature = [0; 5];
    std::fs::File::open(iso)
        .and_then(|file| file.read_at(&mut signature, DISC_SIGNATURE_OFFSET))
        .map_err(|error| Failure::io(format_args!("cannot read {}", iso.display()), &error))?;
    match &signature {
        b"CD001" | b"BEA01" => Ok(()),
        _ => Err(Failure::usage(format!("{} is not an ISO image", iso.display()))
            .next("unpack it if it is compressed, or use --image for a disk image")),
    }
}

/// Stores an ISO image for a machine, and returns its volume.
pub async fn import_iso(remote: &Remote<'_>, name: &str, iso: &Path) -> Result<String, Failure> {
    let volume = MachineVolume::Cdrom.name(&disk_of(name));
    if exists(remote, &volume).await? {
        return Err(Failure::new(codes::CONFLICT, format!("volume {volume} already has an ISO image"))
            .next(format!("run `stead vm eject {name}`, or delete the volume if the machine is gone")));
    }
    stead_volumes::upload(remote.global, &remote.client, &volume, iso).await?;
    Ok(volume)
}

/// Creates a disk from a raw or qcow2 image.
pub async fn import(remote: &Remote<'_>, disk: &str, image: &Path) -> Result<(), Failure> {
    let (failed, mut signature) =
        (|error| Failure::io(format_args!("cannot read {}", image.display()), &error), [0; 80]);
    std::fs::File::open(image).and_then(|file| file.read_at(&mut signature, 0)).map_err(failed)?;
    if [&b"\x1f\x8b\x08"[..], b"\xfd7zXZ", b"\x28\xb5\x2f\xfd", b"BZh", b"PK\x03\x04"]
        .iter()
        .any(|magic| signature.starts_with(magic))
    {
        return Err(Failure::usage(format!("{} is compressed", image.display()))
            .next("unpack it to a raw or qcow2 image"));
    }
    if !signature.starts_with(b"QFI\xfb") {
        return stead_volumes::upload(remote.global, &remote.client, disk, image).await;
    }
    // A backing file could name any file of this machine.
    if signature[8..16] != [0; 8] {
        return Err(Failure::usage(format!("{} has a backing file", image.display()))
            .next("flatten it with `qemu-img convert`"));
    }
    // So could an external data file, which is bit 2 of the incompatible features of version 3.
    if signature[7] >= 3 && signature[79] & 4 != 0 {
        return Err(Failure::usage(format!("{} has an external data file", image.display()))
            .next("flatten it with `qemu-img convert`"));
    }
    let raw = tempfile::NamedTempFile::new_in("/var/tmp").map_err(failed)?;
    let status = programs::command("qemu-img", ["convert", "-f", "qcow2", "-O", "raw", "--"])
        .args([image, raw.path()])
        .status()
        .await;
    match status.is_ok_and(|status| status.success()) {
        true => stead_volumes::upload(remote.global, &remote.client, disk, raw.path()).await,
        false => Err(Failure::usage(format!("qemu-img cannot convert {}", image.display()))
            .next("install qemu-utils, and check the image")),
    }
}
