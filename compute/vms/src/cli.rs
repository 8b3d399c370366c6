//! `stead vm`. Disks and snapshots are ordinary volumes, so those commands call the volume API.

use crate::api::NewMachine;
use crate::{SERVICE, disk_of};
use clap::{Args, Subcommand};
use http::Method;
use serde_json::{Value, json};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use stead_cli::client::Url;
use stead_cli::output::{self, report};
use stead_cli::{Global, read_text};
use stead_engine::programs;
use stead_module::failure::{self, Failure};
use stead_scheduler::cli::{LogOptions, Remote};
use stead_workload::units::parse_bytes;
use stead_workload::{Kind, Port, Route, check_name};

#[derive(Subcommand)]
pub enum Command {
    /// Run virtual machines on the cluster
    #[command(
        subcommand,
        after_help = "Example:\n  stead vm create web --image debian.qcow2 --ssh-key key.pub -p 2222:22\n\nMachines run on the nodes that were started with `--enable vms`."
    )]
    Vm(Action),
}

#[derive(Args)]
pub struct CreateOptions {
    /// The machine's name
    name: String,
    /// Import its disk from a raw or qcow2 image [default: use the existing volume vm-NAME]
    #[arg(long, conflicts_with = "from")]
    image: Option<PathBuf>,
    /// Clone its disk from a snapshot of a machine or a volume
    #[arg(long, value_name = "NAME@SNAPSHOT")]
    from: Option<String>,
    /// Create this many clones, NAME-1 to NAME-N; each publishes its ports one higher than the last
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=100), conflicts_with = "host")]
    count: Option<u16>,
    /// Grow the disk to this size, such as 20G
    #[arg(long, value_parser = parse_bytes)]
    disk: Option<u64>,
    /// The number of virtual CPUs
    #[arg(long, default_value_t = 1)]
    cpus: u32,
    /// The guest's memory
    #[arg(long, default_value = "1G", value_parser = parse_bytes)]
    memory: u64,
    /// The architecture of the disk's software
    #[arg(long, default_value = stead_engine::architecture(), value_parser = ["amd64", "arm64"])]
    architecture: String,
    /// A cloud-init user-data file
    #[arg(long, value_name = "FILE")]
    cloud_init: Option<PathBuf>,
    /// A file of SSH public keys for the image's default user
    #[arg(long, value_name = "FILE")]
    ssh_key: Option<PathBuf>,
    /// Forward a port of every node to the guest
    #[arg(short, long, value_name = "PUBLISHED:GUEST[/udp]")]
    publish: Vec<String>,
    /// Route a host name of the ingress to the guest's port 80
    #[arg(long)]
    host: Vec<String>,
}

#[derive(Args)]
pub struct Name {
    /// The machine
    name: String,
}

#[derive(Args)]
pub struct Snapshot {
    /// The machine
    name: String,
    /// The snapshot
    snapshot: String,
}

#[derive(Subcommand)]
pub enum Action {
    /// Create and start a machine, or several clones
    #[command(
        after_help = "Examples:\n  stead vm create web --image debian.qcow2 --disk 20G --cloud-init user-data\n  stead vm create worker --from web@base --count 3"
    )]
    Create(Box<CreateOptions>),
    /// List the machines
    #[command(visible_alias = "list", after_help = "Example:\n  stead vm ls")]
    Ls,
    /// Show a machine's node and state
    #[command(after_help = "Example:\n  stead vm show web")]
    Show(Name),
    /// Start a stopped machine
    #[command(after_help = "Example:\n  stead vm start web")]
    Start(Name),
    /// Shut a machine down; after a minute, it is switched off
    #[command(after_help = "Example:\n  stead vm stop web")]
    Stop(Name),
    /// Connect to the serial console; Ctrl-] leaves it
    #[command(after_help = "Example:\n  stead vm console web")]
    Console(Name),
    /// Print the output of the serial console
    #[command(after_help = "Example:\n  stead vm logs web --follow")]
    Logs {
        /// The machine
        name: String,
        #[command(flatten)]
        options: LogOptions,
    },
    /// Take a snapshot of a machine's disk, also while it runs
    #[command(
        after_help = "Example:\n  stead vm snapshot web base\n\nList and delete them with `stead volume snapshot`, on the volume vm-NAME."
    )]
    Snapshot(Snapshot),
    /// Roll a stopped machine's disk back to a snapshot
    #[command(after_help = "Example:\n  stead vm restore web base")]
    Restore(Snapshot),
    /// Shut down and remove a machine; its disk stays
    #[command(after_help = "Example:\n  stead vm rm web")]
    Rm {
        /// The machine
        name: String,
        /// Also delete its disk and snapshots
        #[arg(long)]
        disk: bool,
    },
}

fn volume(name: &str) -> Url {
    Url::new("/api/v1/volumes").segment(name)
}

fn snapshot_url(disk: &str, snapshot: &str) -> Url {
    volume(disk).segment("snapshots").segment(snapshot)
}

async fn import(remote: &Remote<'_>, disk: &str, image: &Path) -> Result<(), Failure> {
    let (failed, mut signature) = (
        |error| Failure::io(format_args!("cannot read {}", image.display()), &error),
        [0; 16],
    );
    std::fs::File::open(image)
        .and_then(|file| file.read_at(&mut signature, 0))
        .map_err(failed)?;
    if [
        &b"\x1f\x8b\x08"[..],
        b"\xfd7zXZ",
        b"\x28\xb5\x2f\xfd",
        b"BZh",
        b"PK\x03\x04",
    ]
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
    if signature[8..] != [0; 8] {
        return Err(Failure::usage(format!("{} has a backing file", image.display()))
            .next("flatten it with `qemu-img convert`"));
    }
    let raw = tempfile::NamedTempFile::new_in("/var/tmp").map_err(failed)?;
    let status = programs::command("qemu-img", ["convert", "-f", "qcow2", "-O", "raw", "--"])
        .args([image, raw.path()])
        .status()
        .await;
    match status.is_ok_and(|status| status.success()) {
        true => stead_volumes::upload(remote.global, &remote.client, disk, raw.path()).await,
        false => Err(
            Failure::usage(format!("qemu-img cannot convert {}", image.display()))
                .next("install qemu-utils, and check the image"),
        ),
    }
}

fn settings(options: &CreateOptions) -> Result<NewMachine, Failure> {
    let read = |file: &Option<PathBuf>| {
        Ok::<_, Failure>(
            file.as_ref()
                .map(|file| read_text(file, 256 << 10))
                .transpose()?
                .unwrap_or_default()
                .replace("\r\n", "\n"),
        )
    };
    let parse = |text: &String| {
        stead_compose::parse_ports(text)
            .ok()
            .filter(|ports| !ports.is_empty())
            .ok_or_else(|| Failure::usage(format!("invalid port {text:?}: expected PUBLISHED:GUEST[/udp]")))
    };
    let keys = read(&options.ssh_key)?;
    if keys.contains("PRIVATE KEY") {
        return Err(Failure::usage("--ssh-key names a private key").next("use the file that ends in .pub"));
    }
    Ok(NewMachine {
        cpus: options.cpus,
        memory_bytes: options.memory,
        architecture: options.architecture.clone(),
        user_data: read(&options.cloud_init)?,
        ssh_keys: keys
            .lines()
            .filter(|line| !line.is_empty())
            .map(str::to_owned)
            .collect(),
        ports: options
            .publish
            .iter()
            .map(parse)
            .collect::<Result<Vec<Vec<Port>>, _>>()?
            .concat(),
        routes: options
            .host
            .iter()
            .map(|host| Route {
                host: host.to_ascii_lowercase(),
                port: 80,
                sign_in: None,
            })
            .collect(),
    })
}

/// Gives every machine its disk before any starts. Several are clones of one import.
async fn create_disks(
    remote: &Remote<'_>,
    options: &CreateOptions,
    disks: &[String],
    created: &mut Vec<String>,
) -> Result<(), Failure> {
    let (client, mut source) = (&remote.client, None);
    if let Some(image) = &options.image {
        import(remote, &disks[0], image).await?;
        created.push(disks[0].clone());
        if disks.len() > 1 {
            client
                .call(Method::POST, snapshot_url(&disks[0], "image"))
                .await?;
            source = Some((disks[0].clone(), "image"));
        }
    } else if let Some(from) = &options.from {
        let (name, snapshot) = from
            .split_once('@')
            .ok_or_else(|| Failure::usage("--from must be NAME@SNAPSHOT"))?;
        source = Some((
            if client.get::<Value>(volume(&disk_of(name))).await.is_ok() {
                disk_of(name)
            } else {
                name.to_owned()
            },
            snapshot,
        ));
    }
    for disk in disks {
        if let Some((source, snapshot)) = source.as_ref().filter(|_| !created.contains(disk)) {
            client
                .post::<Value>(
                    snapshot_url(source, snapshot).segment("clone"),
                    &json!({ "name": disk }),
                )
                .await?;
            created.push(disk.clone());
        }
        if let Some(size) = options.disk {
            client
                .post::<Value>(volume(disk).segment("resize"), &json!({ "size_bytes": size }))
                .await?;
        }
    }
    Ok(())
}

async fn create(remote: &Remote<'_>, options: &CreateOptions) -> Result<(), Failure> {
    let (mut machine, mut unused) = (settings(options)?, Vec::new());
    let names = options.count.map_or(vec![options.name.clone()], |count| {
        (1..=count)
            .map(|number| format!("{}-{number}", options.name))
            .collect()
    });
    names
        .iter()
        .try_for_each(|name| check_name(name))
        .map_err(Failure::usage)?;
    let submit = async {
        create_disks(
            remote,
            options,
            &names.iter().map(|name| disk_of(name)).collect::<Vec<_>>(),
            &mut unused,
        )
        .await?;
        for name in &names {
            remote.put(name, &machine).await?;
            unused.retain(|disk| *disk != disk_of(name));
            machine
                .ports
                .iter_mut()
                .for_each(|port| port.published = port.published.wrapping_add(1));
        }
        Ok(())
    };
    if let Err(failure) = submit.await {
        for disk in unused {
            // The first error matters more, and a disk that stays is harmless.
            let _ = remote
                .client
                .call(Method::DELETE, volume(&disk).with("snapshots", "true"))
                .await;
        }
        return Err(failure);
    }
    let mut started = Vec::new();
    for name in &names {
        started.push(remote.wait(name).await?);
    }
    report(remote.global, started, |started| {
        started.iter().for_each(|info| {
            output::line(format_args!(
                "vm {}: {} {}",
                info.name,
                info.phase,
                info.endpoints.join(", ")
            ))
        })
    });
    Ok(())
}

pub async fn run(global: &Global, Command::Vm(action): Command) -> Result<u8, Failure> {
    let remote = Remote::connect(global, Kind::Vm).await?;
    let switch = async |name: &str, replicas| {
        remote
            .finish(
                remote
                    .scale(name, &[(SERVICE.to_owned(), replicas)].into())
                    .await?,
                false,
            )
            .await
    };
    let confirm = |verb: &str, name, snapshot| {
        report(global, json!({ "name": name, "snapshot": snapshot }), |_| {
            output::line(format_args!("{verb} snapshot {name}@{snapshot}"))
        })
    };
    match action {
        Action::Create(options) => create(&remote, &options).await?,
        Action::Ls => remote.list().await?,
        Action::Show(Name { name }) => remote.show(&name).await?,
        Action::Start(Name { name }) => switch(&name, 1).await?,
        Action::Stop(Name { name }) => switch(&name, 0).await?,
        Action::Console(Name { name }) => {
            output::aside("press Ctrl-] to leave the console");
            return remote.attach(&name, String::new(), Vec::new(), true).await;
        }
        Action::Logs { name, options } => remote.logs(&name, None, &options).await?,
        Action::Snapshot(Snapshot { name, snapshot }) => {
            remote
                .client
                .call(Method::POST, snapshot_url(&disk_of(&name), &snapshot))
                .await?;
            confirm("created", name, snapshot);
        }
        Action::Restore(Snapshot { name, snapshot }) => {
            remote
                .client
                .call(
                    Method::POST,
                    snapshot_url(&disk_of(&name), &snapshot).segment("restore"),
                )
                .await?;
            confirm("restored", name, snapshot);
        }
        Action::Rm { name, disk } => {
            let deleted = Vec::from_iter(disk.then(|| disk_of(&name)));
            match remote.remove(&name).await {
                // An interrupted command may have removed the machine, but not its disk.
                Err(failure) if disk && failure.is(stead_scheduler::NOT_FOUND) => {}
                result => result?,
            }
            for disk in &deleted {
                remote
                    .client
                    .call(Method::DELETE, volume(disk).with("snapshots", "true"))
                    .await?;
            }
            remote.removed(&name, &deleted);
        }
    }
    Ok(failure::OK)
}
