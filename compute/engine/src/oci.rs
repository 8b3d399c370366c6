//! Translates a task to the OCI runtime configuration.

use crate::devices::Edits;
use crate::{Container, Setup, archive, capabilities, context, programs};
use rustix::fs::{major, minor};
use rustix::process::{Resource, getrlimit};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{FileTypeExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use stead_workload::{File, MountKind, Task};

/// System calls that need no capability, but are not namespaced or expose much of the kernel. Callers of `clone3`, whose
/// flags a filter cannot see, fall back to `clone`.
const BLOCKED_CALLS: &str = "add_key bpf clone3 io_uring_enter io_uring_register io_uring_setup keyctl perf_event_open request_key syslog userfaultfd";
const MASKED_PATHS: &str = "/proc/acpi /proc/asound /proc/kcore /proc/keys /proc/latency_stats /proc/sched_debug /proc/scsi /proc/timer_list \
    /sys/devices/virtual/powercap /sys/firmware";
const READ_ONLY_PATHS: &str = "/proc/bus /proc/fs /proc/irq /proc/sys /proc/sysrq-trigger";
const CLONE_NEWUSER: u64 = 0x1000_0000;
const CLONE_NEWCGROUP: u64 = 0x0200_0000;
const CLONE_NEWNET: u64 = 0x4000_0000;
/// The path of the init program in a container.
const INIT: &str = "/dev/init";
const ENOSYS: u32 = 38;
const DEFAULT_PIDS: u64 = 4096;

fn words(text: &str) -> Vec<&str> {
    text.split_whitespace().collect()
}

fn mount(kind: &str, source: impl AsRef<Path>, target: &str, options: &str) -> Value {
    json!({ "type": kind, "source": source.as_ref().to_string_lossy(), "destination": target, "options": words(options) })
}

/// The user's ids and home directory, from the image's own files.
fn user(rootfs: &Path, text: &str, added_groups: &[String]) -> io::Result<(Value, String)> {
    // A missing or malformed file is empty. A failed read is not, because a numeric user would get group 0.
    let read = |file: &str| match archive::read_text(rootfs, file.as_ref(), 1 << 20) {
        Err(error) if error.raw_os_error().is_some() && !crate::is_absent(&error) => Err(error),
        text => Ok(text.unwrap_or_default()),
    };
    let passwd = read("etc/passwd")?;
    let groups = read("etc/group")?;
    let rows = |file: &str| {
        file.lines()
            .map(|line| line.split(':').map(str::to_owned).collect::<Vec<_>>())
            .filter(|row| row.len() >= 4)
            .collect::<Vec<_>>()
    };
    let (passwd, groups) = (rows(&passwd), rows(&groups));
    let (name, group) = text.split_once(':').unwrap_or((text, ""));
    let name = if name.is_empty() { "0" } else { name };
    let find =
        |rows: &[Vec<String>], name: &str| rows.iter().find(|row| row[0] == name || row[2] == name).cloned();
    let id = |row: Option<&Vec<String>>, column: usize, name: &str| {
        row.map_or(name, |row| &row[column])
            .parse::<u32>()
            .map_err(|_| io::Error::other(format!("the image has no user or group {name:?}")))
    };
    let account = find(&passwd, name);
    let gid = if group.is_empty() {
        id(account.as_ref(), 3, "0")?
    } else {
        id(find(&groups, group).as_ref(), 2, group)?
    };
    let is_member = |row: &&Vec<String>| {
        group.is_empty()
            && account.as_ref().is_some_and(|account| row[3].split(',').any(|member| member == account[0]))
    };
    let mut others: Vec<u32> =
        groups.iter().filter(is_member).filter_map(|row| row[2].parse().ok()).chain([gid]).collect();
    for group in added_groups {
        others.push(id(find(&groups, group).as_ref(), 2, group)?);
    }
    let ids = json!({ "uid": id(account.as_ref(), 2, name)?, "gid": gid, "additionalGids": others, "umask": 0o022 });
    Ok((ids, account.and_then(|row| row.get(5).cloned()).unwrap_or("/".into())))
}

/// A statically linked init program of this machine, if the container needs one.
pub fn init_program(container: &Container) -> Option<PathBuf> {
    let names = ["tini-static", "catatonit", "docker-init"].into_iter();
    names.filter(|_| container.options().init).find_map(programs::find)
}

fn process(
    container: &Container,
    Setup { task, image, .. }: &Setup<'_>,
    hostname: &str,
    edits: &Edits,
) -> io::Result<Value> {
    let default_command = if task.entrypoint.is_some() { &Vec::new() } else { &image.command };
    let mut arguments = [
        task.entrypoint.as_ref().unwrap_or(&image.entrypoint).as_slice(),
        task.command.as_ref().unwrap_or(default_command),
    ]
    .concat();
    if arguments.is_empty() {
        return Err(io::Error::other("the image has no command; set one"));
    }
    if init_program(container).is_some() {
        arguments = [vec![INIT.into(), "--".into()], arguments].concat();
    }
    let mut groups = container.options().group_add.clone();
    groups.extend(edits.additional_gids.iter().filter(|gid| **gid != 0).map(u32::to_string));
    let (user, home) = user(&container.rootfs(), task.user.as_ref().unwrap_or(&image.user), &groups)?;
    let mut variables = BTreeMap::from([
        ("PATH", "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"),
        ("HOME", &home),
        ("HOSTNAME", hostname),
    ]);
    variables.extend(
        image
            .environment
            .iter()
            .chain(&task.environment)
            .map(|(name, value)| (name.as_str(), value.as_str())),
    );
    variables.extend(edits.env.iter().filter_map(|pair| pair.split_once('=')));
    let capabilities = capabilities::Set::of(task).names();
    let (mut limits, open_files) =
        (task.ulimits.clone(), getrlimit(Resource::Nofile).maximum.unwrap_or(1 << 20));
    let files = limits.entry("nofile".into()).or_insert([65_536, open_files]);
    *files = files.map(|limit| limit.min(open_files));
    let limit = |(name, [soft, hard]): (String, [u64; 2])| json!({ "type": format!("RLIMIT_{}", name.to_uppercase()), "soft": soft, "hard": hard });
    Ok(json!({
        "args": arguments,
        "env": variables.iter().map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>(),
        "cwd": Path::new("/").join(task.working_dir.as_ref().unwrap_or(&image.working_dir)),
        "user": user,
        "capabilities": { "bounding": capabilities, "effective": capabilities, "permitted": capabilities },
        // A container without an image sees the node's setuid programs.
        "noNewPrivileges": container.options().no_new_privileges || container.options().host_program.is_some() || task.machine.is_some(),
        "rlimits": limits.into_iter().map(limit).collect::<Vec<_>>(),
        // Under memory pressure, the kernel must kill a container before the node.
        "oomScoreAdj": 500,
    }))
}

/// Whether the kernel can make the mounts below a host path read-only.
fn has_recursive_read_only() -> bool {
    let system = rustix::system::uname();
    let release = system.release().to_string_lossy();
    let version: Vec<u32> = release.split('.').map_while(|part| part.parse().ok()).collect();
    version >= vec![5, 12]
}

/// Stores a file that the container may change.
fn writable_copy(container: &Container, file: &File) -> io::Result<PathBuf> {
    let path =
        container.directory.join(crate::names::DIRECTORY).join(file.target.trim_start_matches("/etc/"));
    let mut copy = fs::File::create_new(&path)?;
    copy.write_all(file.content.as_bytes())?;
    copy.set_permissions(Permissions::from_mode(file.mode))?;
    Ok(path)
}

fn mounts(container: &Container, setup: &Setup<'_>, hostname: &str, edits: &Edits) -> io::Result<Vec<Value>> {
    let (task, access) = (setup.task, if setup.task.privileged { "rw" } else { "ro" });
    let mut mounts = vec![
        mount("proc", "proc", "/proc", "nosuid noexec nodev"),
        mount("tmpfs", "tmpfs", "/dev", "nosuid mode=755 size=65536k"),
        mount("devpts", "devpts", "/dev/pts", "nosuid noexec newinstance ptmxmode=0666 mode=0620"),
        mount(
            "tmpfs",
            "shm",
            "/dev/shm",
            &format!("nosuid nodev mode=1777 size={}", task.shm_bytes.unwrap_or(64 << 20)),
        ),
        mount("mqueue", "mqueue", "/dev/mqueue", "nosuid noexec nodev"),
        mount("sysfs", "sysfs", "/sys", &format!("nosuid noexec nodev {access}")),
        mount("cgroup", "cgroup", "/sys/fs/cgroup", &format!("nosuid noexec nodev {access}")),
    ];
    let mut own = Vec::from_iter(edits.mounts.iter().map(|mount| mount.to_oci()));
    own.extend(init_program(container).map(|path| mount("bind", path, INIT, "bind ro")));
    for entry in &task.mounts {
        let access = if entry.read_only { "ro" } else { "rw" };
        own.extend(match entry.kind {
            MountKind::Bind if entry.read_only && has_recursive_read_only() => {
                Some(mount("bind", &entry.source, &entry.target, "rbind rprivate ro rro"))
            }
            MountKind::Bind => {
                Some(mount("bind", &entry.source, &entry.target, &format!("rbind rprivate {access}")))
            }
            MountKind::Volume => setup
                .volumes
                .get(&entry.target)
                .or(setup.volumes.get(&entry.source))
                .map(|path| mount("bind", path, &entry.target, &format!("bind nosuid nodev {access}"))),
            MountKind::Tmpfs => Some(mount(
                "tmpfs",
                "tmpfs",
                &entry.target,
                &format!("nosuid nodev mode=1777 size={}", entry.size_bytes.unwrap_or(256 << 20)),
            )),
        });
    }
    let hosts: String =
        task.extra_hosts.iter().map(|(name, address)| format!("{address} {name}\n")).collect();
    let standard = [
        ("/etc/hosts", format!("127.0.0.1 localhost\n::1 localhost\n{hosts}")),
        ("/etc/hostname", format!("{hostname}\n")),
        ("/etc/resolv.conf", setup.resolver.clone()),
    ];
    let standard = standard.map(|(target, content)| File {
        target: target.into(),
        content,
        mode: 0o644,
        ..File::default()
    });
    let is_mounted = |file: &&File| !task.mounts.iter().any(|mount| mount.target == file.target);
    let generated = standard.iter().filter(is_mounted).count();
    for (index, file) in standard.iter().filter(is_mounted).chain(&task.files).enumerate() {
        if !task.read_only && index < generated {
            own.push(mount("bind", writable_copy(container, file)?, &file.target, "bind rw"));
            continue;
        }
        let path = container.directory.join(format!("file-{index}"));
        fs::write(&path, &file.content)?;
        std::os::unix::fs::chown(&path, Some(file.uid), Some(file.gid))?;
        fs::set_permissions(&path, Permissions::from_mode(file.mode & 0o777))?;
        own.push(mount("bind", path, &file.target, "bind ro"));
    }
    // Parents come before what is mounted inside them.
    own.sort_by_key(|mount| mount["destination"].as_str().map(str::len));
    mounts.extend(own);
    Ok(mounts)
}

/// Adds a device, or the devices in a directory.
pub fn add_devices(source: &Path, target: &Path, found: &mut Vec<Value>) -> io::Result<()> {
    let metadata = source.metadata().map_err(context(source.display()))?;
    let (kind, number) = (metadata.file_type(), metadata.rdev());
    if kind.is_char_device() || kind.is_block_device() {
        let (kind, mode) = (if kind.is_char_device() { "c" } else { "b" }, metadata.mode() & 0o777);
        found.push(json!({ "path": target, "type": kind, "major": major(number), "minor": minor(number), "fileMode": mode, "uid": metadata.uid(), "gid": metadata.gid() }));
    }
    for name in crate::try_list(source)?
        .iter()
        .filter(|name| !["console", "mqueue", "ptmx", "pts", "shm"].contains(&name.as_str()))
    {
        if !source.join(name).is_symlink() {
            add_devices(&source.join(name), &target.join(name), found)?;
        }
    }
    Ok(())
}

fn resources(task: &Task, cpuset: Option<&str>, devices: &[(Value, &str)]) -> Value {
    let allow = |(device, access): &(Value, &str)| json!({ "allow": true, "type": device["type"], "major": device["major"], "minor": device["minor"], "access": access });
    let rules: Vec<_> = [json!({ "allow": task.privileged, "access": "rwm" })]
        .into_iter()
        .chain(devices.iter().filter(|_| !task.privileged).map(allow))
        .collect();
    let mut cpu = task.cpu_millis.map(|millis| json!({ "quota": millis * 100, "period": 100_000 }));
    if let Some(cores) = cpuset {
        cpu.get_or_insert_default()["cpus"] = cores.into();
    }
    // The runtime refuses a limit that it cannot set. Docker also starts the container, with a warning.
    let memory_bytes = task.memory_bytes.filter(|_| crate::has_memory_cgroup());
    json!({
        "devices": rules,
        "pids": { "limit": task.pids.unwrap_or(DEFAULT_PIDS) },
        "memory": memory_bytes.map(|limit| json!({ "limit": limit })),
        "cpu": cpu,
    })
}

fn seccomp(allows_user_namespaces: bool) -> Value {
    // With its own network or cgroup namespace, a user namespace could reach netfilter or change its limits.
    let namespaces: &[u64] = match allows_user_namespaces {
        true => &[CLONE_NEWNET, CLONE_NEWCGROUP],
        false => &[CLONE_NEWUSER],
    };
    let deny = |flag| json!({ "names": ["clone", "unshare"], "action": "SCMP_ACT_ERRNO", "args": [{ "index": 0, "value": flag, "valueTwo": flag, "op": "SCMP_CMP_MASKED_EQ" }] });
    let mut rules =
        vec![json!({ "names": words(BLOCKED_CALLS), "action": "SCMP_ACT_ERRNO", "errnoRet": ENOSYS })];
    rules.extend(namespaces.iter().map(deny));
    let architectures = if cfg!(target_arch = "x86_64") {
        "SCMP_ARCH_X86_64 SCMP_ARCH_X86 SCMP_ARCH_X32"
    } else {
        "SCMP_ARCH_AARCH64 SCMP_ARCH_ARM"
    };
    json!({
        "defaultAction": "SCMP_ACT_ALLOW",
        "architectures": words(architectures),
        "syscalls": rules,
    })
}

/// Each device with its cgroup permissions.
fn devices<'a>(task: &Task, edits: &'a Edits, user: &Value) -> io::Result<Vec<(Value, &'a str)>> {
    let (mut found, all) = (Vec::new(), task.privileged.then_some(("/dev", "/dev")));
    for (target, source) in
        task.devices.iter().map(|(target, source)| (target.as_str(), source.as_str())).chain(all)
    {
        add_devices(source.as_ref(), target.as_ref(), &mut found)?;
    }
    let mut devices = Vec::from_iter(found.into_iter().map(|device| (device, "rwm")));
    for node in &edits.device_nodes {
        let (device, access) = node.to_oci(user)?;
        devices.retain(|(other, _)| other["path"] != device["path"]);
        devices.push((device, access));
    }
    Ok(devices)
}

pub fn configuration(container: &Container, setup: &Setup<'_>) -> io::Result<Value> {
    let (task, options, mut sysctls) = (setup.task, container.options(), BTreeMap::new());
    let hostname = format!("{:.64}", task.hostname.as_deref().unwrap_or("container"));
    let edits = Edits::of(&options.cdi_devices)?;
    let process = process(container, setup, &hostname, &edits)?;
    let devices = devices(task, &edits, &process["user"])?;
    let resources = resources(task, options.cpuset.as_deref(), &devices);
    let devices = Vec::from_iter(devices.into_iter().map(|(device, _)| device));
    let mut namespaces =
        Vec::from(["pid", "ipc", "uts", "mount", "cgroup"].map(|kind| json!({ "type": kind })));
    if let Some(path) = &setup.network {
        namespaces.push(json!({ "type": "network", "path": path }));
        sysctls.extend([
            ("net.ipv4.ip_unprivileged_port_start", "0"),
            ("net.ipv4.ping_group_range", "0 2147483647"),
        ]);
    }
    sysctls.extend(task.sysctls.iter().map(|(name, value)| (name.as_str(), value.as_str())));
    let mut linux = json!({ "namespaces": namespaces, "cgroupsPath": format!("/stead/{}", container.name()), "sysctl": sysctls, "resources": resources, "devices": devices });
    if !task.privileged {
        (linux["maskedPaths"], linux["readonlyPaths"], linux["seccomp"]) = (
            json!(words(MASKED_PATHS)),
            json!(words(READ_ONLY_PATHS)),
            seccomp(container.allows_user_namespaces),
        );
    }
    Ok(json!({
        "ociVersion": "1.0.2",
        "root": { "path": "rootfs", "readonly": task.read_only },
        "hostname": hostname,
        "process": process,
        "hooks": edits.oci_hooks(),
        "mounts": mounts(container, setup, &hostname, &edits)?,
        "linux": linux,
    }))
}
