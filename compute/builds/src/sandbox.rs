//! The container that runs the node's buildah.
//!
//! It has an app's capabilities and network. Buildah creates a user namespace in it, to mount the stages and to run
//! commands in a chroot. The boundary is the container, not the chroot.

use crate::plan::Plan;
use rustix::process::{Resource, getrlimit};
use std::path::Path;
use stead_workload::{File, Mount, MountKind, Task};

/// The paths of the node that buildah needs, read-only.
const SHARED: &str = "/bin /lib /lib64 /usr/bin /usr/lib /usr/lib64 /usr/libexec /usr/sbin /usr/share/containers /etc/ld.so.cache /etc/ssl/certs/ca-certificates.crt";
/// The names of the inputs and the result in the work directory.
pub const CONTEXT: &str = "context.tar";
pub const BASES: &str = "bases";
pub const RESULT: &str = "result";
const OPEN_FILES: u64 = 65_536;
const PROCESSES: u64 = 4096;

/// The arguments are the names of the base images, `--`, and the options of the build.
const SCRIPT: &str = r#"set -e
mkdir -p context /var/tmp
tar --extract --touch --preserve-permissions --file context.tar --directory context
rm context.tar
export STORAGE_DRIVER=overlay
buildah images >/dev/null 2>&1 || { export STORAGE_DRIVER=vfs; rm -rf /var/lib/containers; }
index=0
while [ "$1" != -- ]; do
    image=$(buildah pull --quiet "dir:/work/bases/$index")
    buildah tag "$image" "$1"
    rm -r "bases/$index"
    index=$((index + 1))
    shift
done
shift
buildah build --isolation chroot --pull-never --format docker --file /input/Dockerfile --ignorefile /input/ignore \
    --iidfile /work/id "$@" context
exec buildah push --quiet --disable-compression "$(cat id)" dir:/work/result
"#;

fn arguments(Plan { request, bases, .. }: &Plan) -> Vec<String> {
    let mut arguments = Vec::from(["/bin/sh", "-c", SCRIPT, "build"].map(str::to_owned));
    arguments.extend(bases.keys().cloned().chain(["--".into()]));
    // Buildah's defaults can exceed the limits that a container may set.
    for (name, resource, wanted) in
        [("nofile", Resource::Nofile, OPEN_FILES), ("nproc", Resource::Nproc, 1 << 20)]
    {
        let limit = getrlimit(resource).maximum.unwrap_or(wanted).min(wanted);
        arguments.push(format!("--ulimit={name}={limit}:{limit}"));
    }
    for (option, pairs) in [("build-arg", &request.args), ("label", &request.labels)] {
        arguments.extend(pairs.iter().map(|(name, value)| format!("--{option}={name}={value}")));
    }
    let secrets = request.secrets.keys();
    arguments.extend(secrets.map(|id| format!("--secret=id={id},src=/input/secret-{id}")));
    arguments
}

fn files(Plan { request, .. }: &Plan) -> Vec<File> {
    let fixed = [
        ("/input/Dockerfile", request.dockerfile.as_str()),
        // The client has already applied `.dockerignore`.
        ("/input/ignore", ""),
        // Newer versions look for this network helper, although chroot isolation never runs it.
        ("/input/netavark", ""),
        ("/etc/containers/containers.conf", "[engine]\nhelper_binaries_dir = ['/input']\n"),
        ("/etc/passwd", "root:x:0:0::/work:/bin/sh\n"),
        ("/etc/containers/policy.json", r#"{"default": [{"type": "insecureAcceptAnything"}]}"#),
    ];
    let secrets = request.secrets.iter().map(|(id, text)| (format!("/input/secret-{id}"), text.as_str()));
    let all = fixed.map(|(target, text)| (target.to_owned(), text)).into_iter().chain(secrets);
    all.map(|(target, text)| File { target, content: text.into(), mode: 0o500, ..File::default() }).collect()
}

/// The container's settings. By default, it may use half of the memory, and all cores but one.
pub fn task(plan: &Plan, work: &Path) -> Task {
    let mount = |kind, source: &Path, target: &str, read_only| Mount {
        kind,
        source: source.display().to_string(),
        target: target.into(),
        read_only,
        ..Mount::default()
    };
    let shared = SHARED.split(' ').filter(|path| Path::new(path).exists());
    let mut mounts = Vec::from_iter(shared.map(|path| mount(MountKind::Bind, path.as_ref(), path, true)));
    mounts.push(mount(MountKind::Bind, work, "/work", false));
    mounts.push(mount(MountKind::Bind, &work.join("var"), "/var", false));
    mounts.extend(["/run", "/tmp"].map(|path| mount(MountKind::Tmpfs, "".as_ref(), path, false)));
    let (system, limits) = (rustix::system::sysinfo(), &plan.request.limits);
    let cores = std::thread::available_parallelism().map_or(1, usize::from) as u64;
    Task {
        command: Some(arguments(plan)),
        working_dir: Some("/work".into()),
        // In its user namespace, buildah cannot detach the old root after `pivot_root`.
        environment: [("HOME".into(), "/work".into()), ("BUILDAH_NOPIVOT".into(), "1".into())].into(),
        hostname: Some("build".into()),
        mounts,
        files: files(plan),
        cpu_millis: limits.cpu_millis.or(Some((cores - 1).max(1) * 1000)),
        memory_bytes: limits.memory_bytes.or(Some(system.totalram * u64::from(system.mem_unit) / 2)),
        pids: Some(PROCESSES),
        read_only: true,
        ..Task::default()
    }
}
