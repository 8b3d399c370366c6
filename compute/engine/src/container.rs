//! Container lifecycle: directory, root file system and process.

use crate::programs::{self, command, output};
use crate::{NO_MEMORY_LIMITS, has_memory_cgroup};
use crate::{archive, capabilities, context, disk, if_present, ignore_missing, layers, oci, shim, try_list};
use rustix::io::Errno;
use rustix::process::{Pid, Signal, kill_process};
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;
use stead_runtime::blocking;
use stead_workload::{Image, MountKind, Options, Task};
use tokio::process::Command;

const LAYER_CHECK_INTERVAL: Duration = Duration::from_secs(30);
/// The free space that makes a restart worthwhile.
const REPAIR_BYTES: u64 = 64 << 20;

/// A directory with unpacked layers and containers.
#[derive(Clone)]
pub struct Engine {
    pub(crate) root: PathBuf,
}

/// A container, which need not exist.
#[derive(Clone)]
pub struct Container {
    /// The directory that holds its state.
    pub directory: PathBuf,
    id: String,
    pub(crate) root: PathBuf,
    options: Arc<Options>,
    pub(crate) allows_user_namespaces: bool,
}

/// Whether `path` exists and is on another device than its parent directory.
pub fn is_mount_point(path: &Path) -> bool {
    let device = |path: &Path| path.metadata().map(|metadata| metadata.dev()).ok();
    device(path).is_some_and(|own| Some(own) != path.parent().and_then(device))
}

/// Start parameters of a container.
pub struct Setup<'a> {
    /// Its settings.
    pub task: &'a Task,
    /// Its image, whose layers are unpacked.
    pub image: &'a Image,
    /// A network namespace to join. Without one, it shares the caller's.
    pub network: Option<PathBuf>,
    /// The content of `/etc/resolv.conf`.
    pub resolver: String,
    /// The directory of each of its volumes, by name. An entry for a mount's target takes precedence.
    pub volumes: BTreeMap<String, PathBuf>,
}

impl Engine {
    /// Uses an absolute directory, which only root may read.
    pub fn new(root: PathBuf) -> Self {
        Self { root }
    }

    /// The container with this id, which must be a plain file name.
    pub fn container(&self, id: &str) -> Container {
        // The runtime's name also names the cgroup, which all engines on the machine share.
        let engine =
            hex::encode(<sha2::Sha256 as sha2::Digest>::digest(self.root.as_os_str().as_encoded_bytes()));
        Container {
            directory: self.root.join("containers").join(id),
            id: format!("stead-{engine:.8}-{id}"),
            root: self.root.clone(),
            options: Arc::default(),
            allows_user_namespaces: false,
        }
    }

    /// The ids of all containers.
    pub fn containers(&self) -> io::Result<Vec<String>> {
        try_list(&self.root.join("containers"))
    }
}

impl Container {
    /// The same container, with the options that [`Self::mount`] and [`Self::prepare`] apply.
    #[must_use]
    pub fn with_options(&self, options: Options) -> Self {
        Self { options: Arc::new(options), ..self.clone() }
    }

    /// The same container, whose processes may create user namespaces, as an image builder does.
    #[must_use]
    pub fn with_user_namespaces(&self) -> Self {
        Self { allows_user_namespaces: true, ..self.clone() }
    }

    /// Its options.
    pub fn options(&self) -> &Options {
        &self.options
    }

    /// Its root file system, once it is mounted.
    pub fn rootfs(&self) -> PathBuf {
        self.directory.join("rootfs")
    }

    /// A name that is unique on this machine.
    pub fn name(&self) -> &str {
        &self.id
    }

    /// Empty until the runtime has started the container's process.
    pub(crate) fn pid_file(&self) -> PathBuf {
        self.directory.join("main-pid")
    }

    pub(crate) fn runtime(&self, arguments: &[&str]) -> Command {
        // The runtime passes its umask on to mount points and to `exec`, and the service's is 077.
        let script = r#"printf %s "$WARNINGS" >&2; umask 022 && exec "$0" --root "$@""#;
        let mut runtime = command("sh", ["-c", script]);
        runtime.arg(programs::find(programs::runtime()).unwrap_or_else(|| programs::runtime().into()));
        runtime.arg(self.root.join("runtime")).args(arguments);
        runtime
    }

    pub(crate) fn has_limited_layer(&self) -> bool {
        self.directory.join("layer.img").exists()
    }

    /// A limited layer becomes read-only if the node's disk is full, until it is mounted again.
    fn has_failed_layer(&self) -> bool {
        let touch = |path: PathBuf| fs::set_permissions(&path, path.metadata()?.permissions());
        self.has_limited_layer()
            && touch(self.rootfs()).is_err_and(|error| error.kind() != io::ErrorKind::StorageFull)
    }

    /// Returns once its writable layer has failed and the node has space again. [`Self::mount`] repairs the layer after
    /// the container has ended.
    pub async fn layer_failure(&self) {
        loop {
            tokio::time::sleep(LAYER_CHECK_INTERVAL).await;
            let this = self.clone();
            let has_space = stead_runtime::free_bytes(&self.root).is_ok_and(|bytes| bytes >= REPAIR_BYTES);
            if has_space && blocking(move || this.has_failed_layer()).await {
                return;
            }
        }
    }

    /// Mounts a file system with a size limit in its directory. If the machine cannot, only an explicit limit is an error.
    async fn mount_limited(&self, name: &str, bytes: Option<u64>) -> io::Result<bool> {
        match disk::mount(&self.directory.join(name), bytes).await? {
            Err(error) if bytes.is_some() => Err(context("cannot limit the disk space")(error)),
            mounted => Ok(mounted.is_ok()),
        }
    }

    /// Returns a directory for temporary files, which is limited like a writable layer and lasts until [`Self::remove`].
    /// Call [`Self::mount`] first.
    pub async fn mount_scratch(&self, bytes: Option<u64>) -> io::Result<PathBuf> {
        self.mount_limited("scratch", bytes).await?;
        Ok(self.directory.join("scratch"))
    }

    /// Mounts the image with a writable layer, which lasts until [`Self::remove`] unless it is
    /// [claimed](Engine::claim_writable_layer).
    pub async fn mount(&self, image: &Image) -> io::Result<()> {
        fs::create_dir_all(&self.directory)?;
        fs::set_permissions(&self.root, Permissions::from_mode(0o700))?;
        let (rootfs, limited) = (self.rootfs(), self.directory.join("layer"));
        if is_mount_point(&rootfs) {
            if !self.has_failed_layer() {
                return Ok(());
            }
            disk::unmount(&rootfs).await?;
        }
        archive::create_public(&rootfs)?;
        let mut lower = Vec::new();
        for layer in layers::cached(&self.root, &image.layers).iter().rev() {
            // overlayfs refuses a directory twice.
            lower.extend(Some(layers::relative_path(layer)?).filter(|path| !lower.contains(path)));
        }
        if lower.is_empty() {
            return Ok(());
        }
        let lower = lower.join(":");
        fs::write(self.directory.join("layers"), &lower)?;
        // A layer that was created without a limit keeps its content.
        let is_limited = !self.directory.join("upper").try_exists()?
            && self.mount_limited("layer", self.options.layer_bytes).await?;
        let parent = if is_limited { &limited } else { &self.directory };
        for name in ["upper", "work"] {
            archive::create_public(&parent.join(name))?;
        }
        let own = parent.strip_prefix(&self.root).unwrap_or(parent).display();
        // With an index, the kernel would refuse a kept layer once its image has been unpacked again.
        let options = format!("index=off,lowerdir={lower},upperdir={own}/upper,workdir={own}/work");
        let mut mount = command("mount", ["-t", "overlay", "-o", &options, "overlay"]);
        // Since util-linux 2.39, the default system call limits each option to 255 bytes, or eight layers.
        mount.env("LIBMOUNT_FORCE_MOUNT2", "always");
        let mounted = output(mount.arg(rootfs).current_dir(&self.root), "").await;
        // The overlay keeps the file system alive, so removing the container needs only one unmount.
        mounted.and(disk::unmount(&limited).await)
    }

    /// Lines for its log, about the settings that this machine cannot apply.
    fn warnings(&self, task: &Task) -> String {
        let lacks_init = self.options.init && oci::init_program(self).is_none();
        let lacks_limit = task.memory_bytes.is_some() && !has_memory_cgroup();
        let problems = [
            (lacks_limit, NO_MEMORY_LIMITS),
            (lacks_init, "`init` has no effect on this node; run `apt install tini`"),
            (
                self.directory.join("upper").exists(),
                "the writable layer has no size limit; a new layer gets one if the node has e2fsprogs and loop devices",
            ),
        ];
        let problems = problems.into_iter().filter(|(applies, _)| *applies);
        problems.map(|(_, text)| format!("stead: warning: {text}\n")).collect()
    }

    /// Writes the runtime's configuration, and returns the command that runs the container in the foreground.
    pub async fn prepare(&self, setup: &Setup<'_>) -> io::Result<Command> {
        self.delete().await;
        crate::names::mount(self).await?;
        fs::write(self.directory.join("config.json"), oci::configuration(self, setup)?.to_string())?;
        // Older runtimes give a tmpfs the mode of its mount point, and create a missing one with 755. A restarted
        // container could then not write to it. The runtime reports a path that cannot be created.
        for mount in setup.task.mounts_of(MountKind::Tmpfs) {
            let _ = archive::create_sticky(&self.rootfs(), mount.target.trim_start_matches('/').as_ref());
        }
        let (granted, rootfs, mut lower) = (capabilities::Set::of(setup.task), self.rootfs(), Vec::new());
        for layer in &layers::cached(&self.root, &setup.image.layers) {
            lower.push(self.root.join(layers::relative_path(layer)?));
        }
        blocking(move || lower.iter().for_each(|layer| granted.restrict_files(layer, &rootfs))).await;
        fs::write(self.pid_file(), "")?;
        let mut run = self.runtime(&["run", "--bundle"]);
        run.arg(&self.directory)
            .arg("--pid-file")
            .arg(self.pid_file())
            .arg(&self.id)
            .env("WARNINGS", self.warnings(setup.task));
        Ok(run)
    }

    /// The id of its first process, as the host sees it. Fails unless it runs.
    pub async fn pid(&self) -> io::Result<u32> {
        let state = output(&mut self.runtime(&["state", &self.id]), "").await?;
        let state: serde_json::Value = serde_json::from_str(&state)?;
        let pid = state["pid"].as_u64().filter(|pid| *pid > 0 && state["status"] != "stopped");
        pid.and_then(|pid| pid.try_into().ok())
            .ok_or_else(|| io::Error::new(io::ErrorKind::NotFound, "the container is not running"))
    }

    /// Runs a command under a [`shim`], which logs to the directory `log`.
    pub fn start(&self, command: &Command, log: &Path) -> io::Result<()> {
        let (command, lock) = (command.as_std(), File::create(self.directory.join("lock"))?);
        lock.try_lock()?;
        fs::write(self.directory.join("exit"), "    ")?;
        ignore_missing(fs::remove_file(self.directory.join("pid")))?;
        let arguments = [
            OsString::from(shim::ARGUMENT),
            self.directory.clone().into(),
            log.into(),
            command.get_program().into(),
        ];
        // This path still works after an upgrade has replaced the program.
        let mut shim = Command::new("/proc/self/exe");
        shim.arg0("stead").args(arguments).args(command.get_args()).current_dir("/");
        shim.env_clear().envs(command.get_envs().filter_map(|(name, value)| Some((name, value?))));
        shim.stdin(lock)
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .map(drop)
            .map_err(context("cannot start the shim"))
    }

    /// Whether its shim runs. A read error counts as running, so that the container is not started twice.
    pub fn is_running(&self) -> bool {
        self.try_is_running().unwrap_or(true)
    }

    /// Like [`Self::is_running`], but an unreadable lock file is an error.
    pub fn try_is_running(&self) -> io::Result<bool> {
        Ok(if_present(self.is_locked())?.unwrap_or(false))
    }

    fn is_locked(&self) -> io::Result<bool> {
        let lock = File::open(self.directory.join("lock"))?;
        Ok(lock.try_lock_shared().is_err())
    }

    fn number(&self, file: &str) -> Option<i32> {
        fs::read_to_string(self.directory.join(file)).ok()?.trim().parse().ok()
    }

    /// The exit code of its last run. `None` while it runs, and after a reboot.
    pub fn exit_code(&self) -> Option<i32> {
        self.number("exit")
    }

    /// Makes its current run end without an exit code, as in a reboot.
    pub fn discard_exit_code(&self) -> io::Result<()> {
        ignore_missing(fs::remove_file(self.directory.join("exit")))
    }

    /// Returns when its shim has ended.
    pub async fn wait(&self) {
        let mut pause = Duration::from_millis(5);
        // A shortage of descriptors or memory in this process does not mean that the shim has ended.
        let is_shortage = |error: io::Error| {
            matches!(Errno::from_io_error(&error), Some(Errno::MFILE | Errno::NFILE | Errno::NOMEM))
        };
        while self.is_locked().unwrap_or_else(is_shortage) {
            tokio::time::sleep(pause).await;
            pause = (pause + pause / 8).min(Duration::from_millis(500));
        }
    }

    /// Sends a signal such as `TERM` to its main process. A command that is not a container gets `TERM` or `KILL`.
    pub async fn signal(&self, signal: &str) {
        if self.directory.join("config.json").exists() {
            // This fails if the container has already ended.
            let _ = output(&mut self.runtime(&["kill", "--", &self.id, signal]), "").await;
        } else if let Some(pid) = self
            .number("pid")
            .and_then(Pid::from_raw)
            // Unless the shim is known to run, the id may belong to another process.
            .filter(|_| self.is_locked().unwrap_or(false))
        {
            let _ = kill_process(pid, if signal == "KILL" { Signal::KILL } else { Signal::TERM });
        }
    }

    /// The command that runs a process inside it.
    pub fn exec(&self, arguments: &[String], terminal: bool) -> Command {
        let mut exec =
            self.runtime(if terminal { &["exec", "--tty", "--env", "TERM=xterm"] } else { &["exec"] });
        exec.arg(&self.id).args(arguments);
        exec
    }

    async fn delete(&self) {
        // The runtime does not sync its state, and cannot delete a container if a power cut has damaged it.
        let state = self.root.join("runtime").join(&self.id);
        let is_damaged = |bytes: Vec<u8>| serde_json::from_slice::<serde_json::Value>(&bytes).is_err();
        if fs::read(state.join("state.json")).is_ok_and(is_damaged) && fs::remove_dir_all(&state).is_ok() {
            return;
        }
        if state.exists() {
            // If this fails, the next step reports that the container exists or is busy.
            let _ = output(&mut self.runtime(&["delete", "--force", &self.id]), "").await;
        }
    }

    /// Kills it, and deletes everything in its directory except a claimed layer.
    pub async fn remove(&self) -> io::Result<()> {
        self.delete().await;
        for name in ["rootfs", "layer", "scratch", crate::names::DIRECTORY] {
            disk::unmount(&self.directory.join(name)).await?;
        }

        let this = self.clone();
        blocking(move || this.remove_directory()).await
    }
}
