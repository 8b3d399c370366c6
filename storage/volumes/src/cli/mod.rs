//! `stead volume`.

mod args;
pub mod image;

use crate::api::{
    CloneVolume, ConfigureVolume, CreateVolume, DetachVolume, ResizeVolume, VolumeDiff, VolumeInfo,
    VolumeRestored, VolumeSnapshot, VolumeToken, VolumeTokenRequest,
};
use crate::state::Schedule;
use args::{Action, Command, SnapshotAction, SnapshotName};
use http::Method;
use serde::Serialize;
use serde_json::json;
use stead_cli::Global;
use stead_cli::client::{self, Client, Needs, Url, find};
use stead_cli::output::{self, Align, Table, count, moment, report as print, size};
use stead_module::failure::{self, Failure};

fn url(name: &str) -> Url {
    Url::new("/api/v1/volumes").segment(name)
}

fn snapshot_url(SnapshotName(volume, snapshot): &SnapshotName) -> Url {
    url(volume).segment("snapshots").segment(snapshot)
}

fn split(name: &str) -> (&str, Option<&str>) {
    name.split_once('@').map_or((name, None), |(volume, snapshot)| (volume, Some(snapshot)))
}

async fn put(client: &Client, url: Url, body: &impl Serialize) -> Result<VolumeInfo, Failure> {
    client::read(client.send(client::json_request(Method::PUT, url, body)?).await?).await
}

fn confirm(global: &Global, action: &str, volume: VolumeInfo) {
    print(global, volume, |volume| {
        output::line(format_args!("{action} volume {} ({})", volume.name, size(volume.size_bytes)))
    });
}

pub async fn run(global: &Global, Command::Volume(action): Command) -> Result<u8, Failure> {
    let client = find(global, Needs::Node).await?;
    match action {
        Action::Create { name, size, write_back, store } => {
            let request = CreateVolume { size_bytes: size, write_back, store };
            confirm(global, "created", client.post(url(&name), &request).await?);
        }
        Action::List => print(global, client.get(Url::new("/api/v1/volumes")).await?, list),
        Action::Show { name } => print(global, client.get(url(&name)).await?, show),
        Action::Set { name, write_back } => {
            confirm(global, "changed", put(&client, url(&name), &ConfigureVolume { write_back }).await?)
        }
        Action::Resize { name, size, shrink } => {
            let request = ResizeVolume { size_bytes: size, shrink };
            confirm(global, "resized", client.post(url(&name).segment("resize"), &request).await?);
        }
        Action::Delete { name, snapshots } => {
            client.call(Method::DELETE, url(&name).with("snapshots", &snapshots.to_string())).await?;
            print(global, json!({ "deleted": name }), |_| {
                output::line(format_args!("deleted volume {name}"))
            });
        }
        Action::Detach { name, force } => {
            confirm(
                global,
                "detached",
                client.post(url(&name).segment("detach"), &DetachVolume { force }).await?,
            );
        }
        Action::Token { name, key } => {
            let volume = split(&name).0;
            let request = VolumeTokenRequest { access_key: key };
            let VolumeToken { export } = client.post(url(volume).segment("token"), &request).await?;
            print(global, VolumeToken { export: export.replacen(volume, &name, 1) }, |token| {
                output::line(token.export)
            });
        }
        Action::Import { name, file } => {
            confirm(global, "imported", image::import(global, &client, url(&name), &file).await?)
        }
        Action::Export { name, file } => {
            let (volume, snapshot) = split(&name);
            let bytes = image::export(
                global,
                &client,
                url(volume).segment("data").maybe("snapshot", snapshot),
                &file,
            )
            .await?;
            print(global, json!({ "size_bytes": bytes }), |_| {
                output::line(format_args!("exported {name} to {} ({})", file.display(), size(bytes)));
            });
        }
        Action::Snapshot(action) => snapshot(global, &client, action).await?,
    }
    Ok(failure::OK)
}

async fn snapshot(global: &Global, client: &Client, action: SnapshotAction) -> Result<(), Failure> {
    let (action, volume) = match action {
        SnapshotAction::Create { snapshot } => (
            format!("created snapshot {} of", snapshot.1),
            client.post(snapshot_url(&snapshot), &json!({})).await?,
        ),
        SnapshotAction::Delete { snapshot } => {
            (format!("deleted snapshot {} of", snapshot.1), client.delete(snapshot_url(&snapshot)).await?)
        }
        SnapshotAction::Clone { snapshot, name } => (
            "created".into(),
            client.post(snapshot_url(&snapshot).segment("clone"), &CloneVolume { name }).await?,
        ),
        SnapshotAction::Restore { snapshot } => {
            print(
                global,
                client.post(snapshot_url(&snapshot).segment("restore"), &json!({})).await?,
                show_restored,
            );
            return Ok(());
        }
        SnapshotAction::Schedule { name, every, keep, cron, retention, off: false } => {
            let volume: VolumeInfo = client.get(url(&name)).await?;
            let current = volume.schedule.or(volume.stopped_schedule);
            let schedule = Schedule {
                every_secs: every
                    .map(|every| every.0)
                    .or(current.as_ref().map(|old| old.every_secs))
                    .unwrap_or(0),
                keep: keep.or(current.as_ref().map(|old| old.keep)).unwrap_or(24),
                calendar: retention.over(cron.over(current.and_then(|old| old.calendar), every.is_some())),
            };
            ("scheduled snapshots of".into(), put(client, url(&name).segment("schedule"), &schedule).await?)
        }
        SnapshotAction::Schedule { name, .. } => {
            ("stopped scheduled snapshots of".into(), client.delete(url(&name).segment("schedule")).await?)
        }
        SnapshotAction::List { name } => {
            print(global, client.get(url(&name).segment("snapshots")).await?, list_snapshots);
            return Ok(());
        }
        SnapshotAction::Diff { snapshot, to } => return diff(global, client, &snapshot, to.as_deref()).await,
    };
    confirm(global, &action, volume);
    Ok(())
}

fn show_restored(VolumeRestored { volume, previous }: VolumeRestored) {
    output::line(format_args!("restored volume {} ({})", volume.name, size(volume.size_bytes)));
    if let Some(previous) = previous {
        output::line(format_args!(
            "to undo it, run `stead volume snapshot restore {}@{previous}`",
            volume.name
        ));
    }
}

async fn diff(
    global: &Global,
    client: &Client,
    from: &SnapshotName,
    to: Option<&str>,
) -> Result<(), Failure> {
    let to = to.map(|to| to.strip_prefix(&format!("{}@", from.0)).unwrap_or(to));
    let mut ranges = Vec::new();
    let mut next = Some(0);
    while let Some(offset) = next {
        let url = snapshot_url(from).segment("diff").maybe("to", to).with("offset", &offset.to_string());
        let page: VolumeDiff = client.get(url).await?;
        ranges.extend(page.ranges);
        next = page.next;
    }
    print(global, ranges, |ranges| {
        let mut table =
            Table::new(&[("Offset", Align::Right), ("Length", Align::Right)]).or("no differences");
        ranges.iter().for_each(|range| table.row([range.offset.to_string(), range.length.to_string()]));
        table.print();
    });
    Ok(())
}

fn allocated(volume: &VolumeInfo) -> String {
    volume.allocated_bytes.map_or_else(|| "in Ceph".into(), size)
}

fn list(volumes: Vec<VolumeInfo>) {
    let columns = [
        ("Name", Align::Left),
        ("Size", Align::Right),
        ("Allocated", Align::Right),
        ("Snapshots", Align::Right),
        ("Attached to", Align::Left),
    ];
    let mut table =
        Table::new(&columns).or("no volumes; create one with `stead volume create NAME --size 10G`");
    for volume in volumes {
        let total = size(volume.size_bytes);
        let allocated = allocated(&volume);
        let node = volume.node;
        table.row([
            volume.name,
            total,
            allocated,
            volume.snapshots.to_string(),
            node.unwrap_or_else(|| "-".into()),
        ]);
    }
    table.print();
}

fn show(volume: VolumeInfo) {
    let schedule = |schedule: Schedule| {
        let calendar = schedule.calendar();
        format!(
            ", {}, keeping {}",
            stead_module::jobs::describe(schedule.every_secs, &calendar),
            calendar.describe_retention(schedule.keep as usize)
        )
    };
    let attached = |node| format!("{node}; journal on {}", volume.journal_replicas.join(", "));
    let rbd = volume.store.as_ref().zip(volume.rbd_image.as_ref());
    for (label, value) in [
        ("Name", volume.name.clone()),
        ("Size", size(volume.size_bytes)),
        ("Allocated", allocated(&volume)),
        (
            "Storage",
            rbd.map_or_else(
                || "the nodes' disks".into(),
                |(store, image)| format!("RBD image {image} in store {store}"),
            ),
        ),
        ("Created", moment(volume.created)),
        ("Cache", if volume.write_back { "write-back" } else { "write-through" }.into()),
        ("Attached", volume.node.as_ref().map_or_else(|| "no".into(), attached)),
        (
            "Snapshots",
            count(volume.snapshots.into(), "snapshot") + &volume.schedule.map(schedule).unwrap_or_default(),
        ),
    ] {
        output::line(format_args!("{label:<11}{value}"));
    }
}

fn list_snapshots(snapshots: Vec<VolumeSnapshot>) {
    let columns = [
        ("Name", Align::Left),
        ("Created", Align::Left),
        ("Size", Align::Right),
        ("Allocated", Align::Right),
    ];
    let mut table = Table::new(&columns).or("no snapshots");
    for snapshot in snapshots {
        table.row([
            snapshot.name,
            moment(snapshot.created),
            size(snapshot.size_bytes),
            size(snapshot.allocated_bytes),
        ]);
    }
    table.print();
}
