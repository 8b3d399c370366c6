//! Translates a task to the OCI runtime configuration.

use crate::{Container, Setup, archive, context};
use rustix::fs::{major, minor};
use rustix::process::{Resource, getrlimit};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{FileTypeExt, MetadataExt, PermissionsExt};
use std::path::Path;
use stead_workload::{File, MountKind, Task};

/// Docker's defaults without `MKNOD` and `NET_RAW`, so that a container cannot forge its address.
const CAPABILITIES: &str = "AUDIT_WRITE CHOWN DAC_OVERRIDE FOWNER FSETID KILL NET_BIND_SERVICE SETFCAP SETGID SETPCAP SETUID SYS_CHROOT";
const OTHER_CAPABILITIES: &str = "AUDIT_CONTROL AUDIT_READ BLOCK_SUSPEND BPF CHECKPOINT_RESTORE DAC_READ_SEARCH IPC_LOCK IPC_OWNER LEASE \
    LINUX_IMMUTABLE MAC_ADMIN MAC_OVERRIDE MKNOD NET_ADMIN NET_BROADCAST NET_RAW PERFMON SYS_ADMIN SYS_BOOT SYS_MODULE SYS_NICE SYS_PACCT \
    SYS_PTRACE SYS_RAWIO SYS_RESOURCE SYS_TIME SYS_TTY_CONFIG SYSLOG WAKE_ALARM";
/// System calls that need no capability, but are not namespaced or expose much of the kernel. Callers of `clone3`, whose
/// flags a filter cannot see, fall back to `clone`.
const BLOCKED_CALLS: &str = "add_key bpf clone3 io_uring_enter io_uring_register io_uring_setup keyctl perf_event_open request_key syslog userfaultfd";
const MASKED_PATHS: &str = "/proc/acpi /proc/asound /proc/kcore /proc/keys /proc/latency_stats /proc/sched_debug /proc/scsi /proc/timer_list \
    /sys/devices/virtual/powercap /sys/firmware";
const READ_ONLY_PATHS: &str = "/proc/bus /proc/fs /proc/irq /proc/sys /proc/sysrq-trigger";
const CLONE_NEWUSER: u64 = 0x1000_0000;
const ENOSYS: u32 = 38;
const DEFAULT_PIDS: u64 = 4096;

fn words(text: &str) -> Vec<&str> {
    text.split_whitespace().collect()
}

fn mount(kind: &str, source: impl AsRef<Path>, target: &str, options: &str) -> Value {
    json!({ "type": kind, "source": source.as_ref().to_string_lossy(), "destination": target, "options": words(options) })
}

/// The user's ids and home directory, from the image's own files.
fn user(rootfs: &Path, text: &str) -> io::Result<(Value, String)> {
    let [passwd, groups] = ["etc/passwd", "etc/group"]
        .map(|file| archive::read_text(rootfs, file.as_ref(), 1 << 20).unwrap_or_default());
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
            && account
                .as_ref()
                .is_some_and(|account| row[3].split(',').any(|member| member == account[0]))
    };
    let others: Vec<u32> = groups
        .iter()
        .filter(is_member)
        .filter_map(|row| row[2].parse().ok())
        .chain([gid])
        .collect();
    let ids = json!({ "uid": id(account.as_ref(), 2, name)?, "gid": gid, "additionalGids": others, "umask": 0o022 });
    Ok((
        ids,
        account.and_then(|row| row.get(5).cloned()).unwrap_or("/".into()),
    ))
}

fn process(
    container: &Container,
    Setup { task, image, .. }: &Setup<'_>,
    hostname: &str,
) -> io::Result<Value> {
    let default_command = if task.entrypoint.is_some() {
        &Vec::new()
    } else {
        &image.command
    };
    let arguments = [
        task.entrypoint.as_ref().unwrap_or(&image.entrypoint).as_slice(),
        task.command.as_ref().unwrap_or(default_command),
    ]
    .concat();
    if arguments.is_empty() {
        return Err(io::Error::other("the image has no command; set one"));
    }
    let (user, home) = user(&container.rootfs(), task.user.as_ref().unwrap_or(&image.user))?;
    let mut variables = BTreeMap::from([
        (
            "PATH",
            "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin",
        ),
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
    let has = |list: &[String], name: &str| list.iter().any(|entry| entry == name || entry == "ALL");
    let is_granted = |name: &&str| {
        task.privileged
            || has(&task.cap_add, name)
            || (words(CAPABILITIES).contains(name) && !has(&task.cap_drop, name))
    };
    // A process cannot grant what the machine denies to Stead itself.
    let available = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let available = available
        .lines()
        .find_map(|line| u64::from_str_radix(line.strip_prefix("CapBnd:")?.trim(), 16).ok())
        .unwrap_or(u64::MAX);
    let is_available = |name: &&str| *name != "SYS_RESOURCE" || available & (1 << 24) != 0;
    let all = [words(CAPABILITIES), words(OTHER_CAPABILITIES)].concat();
    let capabilities: Vec<_> = all
        .into_iter()
        .filter(is_granted)
        .filter(is_available)
        .map(|name| format!("CAP_{name}"))
        .collect();
    let (mut limits, open_files) = (
        task.ulimits.clone(),
        getrlimit(Resource::Nofile).maximum.unwrap_or(1 << 20),
    );
    let files = limits.entry("nofile".into()).or_insert([65_536, open_files]);
    *files = files.map(|limit| limit.min(open_files));
    let limit = |(name, [soft, hard]): (String, [u64; 2])| json!({ "type": format!("RLIMIT_{}", name.to_uppercase()), "soft": soft, "hard": hard });
    Ok(json!({
        "args": arguments,
        "env": variables.iter().map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>(),
        "cwd": Path::new("/").join(task.working_dir.as_ref().unwrap_or(&image.working_dir)),
        "user": user,
        "capabilities": { "bounding": capabilities, "effective": capabilities, "permitted": capabilities },
        "noNewPrivileges": !task.privileged,
        "rlimits": limits.into_iter().map(limit).collect::<Vec<_>>(),
        // Under memory pressure, the kernel must kill a container before the node.
        "oomScoreAdj": 500,
    }))
}

fn mounts(container: &Container, setup: &Setup<'_>, hostname: &str) -> io::Result<Vec<Value>> {
    let (task, access) = (setup.task, if setup.task.privileged { "rw" } else { "ro" });
    let mut mounts = vec![
        mount("proc", "proc", "/proc", "nosuid noexec nodev"),
        mount("tmpfs", "tmpfs", "/dev", "nosuid mode=755 size=65536k"),
        mount(
            "devpts",
            "devpts",
            "/dev/pts",
            "nosuid noexec newinstance ptmxmode=0666 mode=0620",
        ),
        mount(
            "tmpfs",
            "shm",
            "/dev/shm",
            &format!(
                "nosuid nodev mode=1777 size={}",
                task.shm_bytes.unwrap_or(64 << 20)
            ),
        ),
        mount("mqueue", "mqueue", "/dev/mqueue", "nosuid noexec nodev"),
        mount("sysfs", "sysfs", "/sys", &format!("nosuid noexec nodev {access}")),
        mount(
            "cgroup",
            "cgroup",
            "/sys/fs/cgroup",
            &format!("nosuid noexec nodev {access}"),
        ),
    ];
    let mut own = Vec::new();
    for entry in &task.mounts {
        let access = if entry.read_only { "ro" } else { "rw" };
        own.extend(match entry.kind {
            MountKind::Bind => Some(mount(
                "bind",
                &entry.source,
                &entry.target,
                &format!("rbind rprivate {access}"),
            )),
            MountKind::Volume => setup.volumes.get(&entry.source).map(|path| {
                mount(
                    "bind",
                    path,
                    &entry.target,
                    &format!("bind nosuid nodev {access}"),
                )
            }),
            MountKind::Tmpfs => Some(mount(
                "tmpfs",
                "tmpfs",
                &entry.target,
                &format!(
                    "nosuid nodev mode=1777 size={}",
                    entry.size_bytes.unwrap_or(256 << 20)
                ),
            )),
        });
    }
    let hosts: String = task
        .extra_hosts
        .iter()
        .map(|(name, address)| format!("{address} {name}\n"))
        .collect();
    let standard = [
        (
            "/etc/hosts",
            format!("127.0.0.1 localhost\n::1 localhost\n{hosts}"),
        ),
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
    for (index, file) in standard.iter().filter(is_mounted).chain(&task.files).enumerate() {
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
fn add_devices(source: &Path, target: &Path, found: &mut Vec<Value>) -> io::Result<()> {
    let metadata = source.metadata().map_err(context(source.display()))?;
    let (kind, number) = (metadata.file_type(), metadata.rdev());
    if kind.is_char_device() || kind.is_block_device() {
        let (kind, mode) = (
            if kind.is_char_device() { "c" } else { "b" },
            metadata.mode() & 0o777,
        );
        found.push(json!({ "path": target, "type": kind, "major": major(number), "minor": minor(number), "fileMode": mode, "uid": metadata.uid(), "gid": metadata.gid() }));
    }
    for name in crate::list(source)
        .iter()
        .filter(|name| !["console", "mqueue", "ptmx", "pts", "shm"].contains(&name.as_str()))
    {
        if !source.join(name).is_symlink() {
            add_devices(&source.join(name), &target.join(name), found)?;
        }
    }
    Ok(())
}

fn resources(task: &Task, devices: &[Value]) -> Value {
    let allow = |device: &Value| json!({ "allow": true, "type": device["type"], "major": device["major"], "minor": device["minor"], "access": "rwm" });
    let rules: Vec<_> = [json!({ "allow": task.privileged, "access": "rwm" })]
        .into_iter()
        .chain(devices.iter().filter(|_| !task.privileged).map(allow))
        .collect();
    json!({
        "devices": rules,
        "pids": { "limit": task.pids.unwrap_or(DEFAULT_PIDS) },
        "memory": task.memory_bytes.map(|limit| json!({ "limit": limit })),
        "cpu": task.cpu_millis.map(|millis| json!({ "quota": millis * 100, "period": 100_000 })),
    })
}

fn seccomp() -> Value {
    let new_user = json!([{ "index": 0, "value": CLONE_NEWUSER, "valueTwo": CLONE_NEWUSER, "op": "SCMP_CMP_MASKED_EQ" }]);
    let architectures = if cfg!(target_arch = "x86_64") {
        "SCMP_ARCH_X86_64 SCMP_ARCH_X86 SCMP_ARCH_X32"
    } else {
        "SCMP_ARCH_AARCH64 SCMP_ARCH_ARM"
    };
    json!({
        "defaultAction": "SCMP_ACT_ALLOW",
        "architectures": words(architectures),
        "syscalls": [
            { "names": words(BLOCKED_CALLS), "action": "SCMP_ACT_ERRNO", "errnoRet": ENOSYS },
            { "names": ["clone", "unshare"], "action": "SCMP_ACT_ERRNO", "args": new_user },
        ],
    })
}

pub fn configuration(container: &Container, setup: &Setup<'_>) -> io::Result<Value> {
    let (task, mut devices, mut sysctls) = (setup.task, Vec::new(), BTreeMap::new());
    let hostname = format!("{:.64}", task.hostname.as_deref().unwrap_or("container"));
    let all = task.privileged.then_some(("/dev", "/dev"));
    for (target, source) in task
        .devices
        .iter()
        .map(|(target, source)| (target.as_str(), source.as_str()))
        .chain(all)
    {
        add_devices(source.as_ref(), target.as_ref(), &mut devices)?;
    }
    let mut namespaces =
        Vec::from(["pid", "ipc", "uts", "mount", "cgroup"].map(|kind| json!({ "type": kind })));
    if let Some(path) = &setup.network {
        namespaces.push(json!({ "type": "network", "path": path }));
        sysctls.extend([
            ("net.ipv4.ip_unprivileged_port_start", "0"),
            ("net.ipv4.ping_group_range", "0 2147483647"),
        ]);
    }
    sysctls.extend(
        task.sysctls
            .iter()
            .map(|(name, value)| (name.as_str(), value.as_str())),
    );
    let mut linux = json!({ "namespaces": namespaces, "cgroupsPath": format!("/stead/{}", container.name()), "sysctl": sysctls, "resources": resources(task, &devices), "devices": devices });
    if !task.privileged {
        (linux["maskedPaths"], linux["readonlyPaths"], linux["seccomp"]) = (
            json!(words(MASKED_PATHS)),
            json!(words(READ_ONLY_PATHS)),
            seccomp(),
        );
    }
    Ok(json!({
        "ociVersion": "1.0.2",
        "root": { "path": "rootfs", "readonly": task.read_only },
        "hostname": hostname,
        "process": process(container, setup, &hostname)?,
        "mounts": mounts(container, setup, &hostname)?,
        "linux": linux,
    }))
}
