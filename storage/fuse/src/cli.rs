//! The command: mounts, waits for an unmount or a signal, and flushes.

use crate::dispatch::Dispatcher;
use crate::locks::signal_mask;
use crate::mount::{Mount, Options};
use clap::Subcommand;
use fuser::{Config, MountOption, Session, SessionACL};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use stead_cli::client::{Needs, find};
use stead_cli::signals::{StopSignals, listen};
use stead_cli::{Global, output, when};
use stead_module::{Failure, codes, failure};
use stead_runtime::blocking;
use tokio::signal::unix::SignalKind;

const FUSE_MAGIC: rustix::fs::FsWord = 0x6573_5546;

#[derive(Subcommand)]
pub enum Command {
    /// Mount a bucket as a directory, until it is unmounted or the command is interrupted
    #[command(after_help = "Examples:
  stead mount photos ~/Photos
  stead mount photos ~/Photos --write-back
  stead mount photos /mnt/yesterday --at 1d
  stead --context home mount photos ~/Photos")]
    Mount {
        /// The bucket
        bucket: String,
        /// An existing directory
        dir: PathBuf,
        /// Mount a past state, read-only: a UTC time, an age such as 3h, or a log position
        #[arg(long, value_name = "TIME")]
        at: Option<String>,
        /// Refuse all changes
        #[arg(long)]
        read_only: bool,
        /// Let other users of this machine use the mount, within the files' permissions
        #[arg(long)]
        allow_other: bool,
        /// Let every user change the objects that have no mode, such as S3 uploads
        #[arg(long, requires = "allow_other")]
        shared: bool,
        /// Commit new files in batches, about a second after they are written; only fsync makes them durable at once
        #[arg(long)]
        write_back: bool,
        /// Cache no file contents, so that every read sees the latest writes of other mounts
        #[arg(long, conflicts_with = "write_back")]
        direct_io: bool,
        /// Serve an SMB share, and act as the user of each request
        #[arg(long, hide = true, requires = "direct_io", conflicts_with = "at")]
        samba: bool,
    },
}

pub async fn run(global: &Global, command: Command) -> Result<u8, Failure> {
    // A request passes through several tasks. On one thread, that needs no context switches.
    tokio::task::block_in_place(|| {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .map_err(|error| Failure::io("cannot start", &error))?;
        let result = runtime.block_on(serve(global, command));
        runtime.shutdown_background();
        result
    })
}

async fn serve(
    global: &Global,
    Command::Mount { bucket, dir, at, read_only, allow_other, shared, write_back, direct_io, samba }: Command,
) -> Result<u8, Failure> {
    let at = when::at(at.as_deref())?;
    check_directory(&dir)?;
    stead_runtime::keep_large_buffers();
    let read_only = read_only || at.is_some();
    let options = Options { allow_other, shared, write_back, direct_io, samba };
    let mount = Mount::connect(find(global, Needs::Node).await?, &bucket, at, &dir, options).await?;
    let config = config(&bucket, allow_other, read_only);
    let mut signals = StopSignals::listen()?;
    // Under nohup the mount outlives its terminal.
    let mut hangup = listen(if signal_mask(std::process::id(), "SigIgn:") & 1 == 0 {
        SignalKind::hangup()
    } else {
        SignalKind::terminate()
    })?;
    let mut session = Session::new(Dispatcher(mount.clone()), &dir, &config).map_err(|error| {
        Failure::io(format_args!("cannot mount {}", dir.display()), &error)
            .next("install the fuse3 package and check access to /dev/fuse; --allow-other needs user_allow_other in /etc/fuse.conf")
    })?;
    let _ = mount.notifier.set(session.notifier());
    let mut unmounter = session.unmount_callable();
    mount.spawn(mount.clone().renew_locks());
    mount.spawn(mount.clone().expire_caches());
    mount.spawn(mount.clone().write_back());
    match global.json {
        true => output::json(&serde_json::json!({"bucket": bucket, "dir": dir, "read_only": read_only})),
        false => {
            output::line(format_args!("Mounted {bucket} at {}. Press Ctrl-C to unmount.", dir.display()))
        }
    }
    let ended = tokio::select! {
        ended = blocking(move || session.run()) => ended,
        _ = signals.next() => Ok(()),
        _ = hangup.recv() => Ok(()),
    };
    // A busy mount is detached instead. The error of a mount that is already gone does not matter.
    if unmounter.unmount().is_err() {
        let _ = rustix::mount::unmount(&dir, rustix::mount::UnmountFlags::DETACH);
    }
    let saved = mount.clone().exclusive(save(&mount)).await;
    ended.map_err(|error| Failure::io("the FUSE session failed", &error))?;
    saved.map(|()| failure::OK)
}

/// Commits everything that the mount still holds.
async fn save(mount: &Mount) -> Result<(), Failure> {
    match (mount.finish_write_back().await, mount.flush_all().await) {
        (0, true) => Ok(()),
        (0, false) => {
            Err(Failure::new(codes::UNAVAILABLE, "writes to files that were still open could not be saved")
                .next("check those files"))
        }
        (count, _) => Err(Failure::new(
            codes::UNAVAILABLE,
            format!("{count} of the mount's changes could not be saved as they were made"),
        )
        .next("see the errors above, and copy those files again")),
    }
}

fn config(bucket: &str, allow_other: bool, read_only: bool) -> Config {
    let mut config = Config::default();
    config.acl = if allow_other { SessionACL::All } else { SessionACL::Owner };
    config.mount_options = vec![
        MountOption::FSName(bucket.to_owned()),
        MountOption::Subtype("stead".into()),
        MountOption::DefaultPermissions,
        MountOption::NoAtime,
        if read_only { MountOption::RO } else { MountOption::RW },
    ];
    config
}

fn check_directory(dir: &Path) -> Result<(), Failure> {
    match std::fs::metadata(dir) {
        Ok(metadata)
            if metadata.ino() == 1 && rustix::fs::statfs(dir).is_ok_and(|fs| fs.f_type == FUSE_MAGIC) =>
        {
            Err(Failure::usage(format!("{} is already a FUSE mount", dir.display()))
                .next("unmount it, or choose another directory"))
        }
        Ok(metadata) if metadata.is_dir() => Ok(()),
        Err(error) if error.raw_os_error() == Some(libc::ENOTCONN) => Err(Failure::io(dir.display(), &error)
            .next(format!("remove the earlier mount with `fusermount3 -u {}`", dir.display()))),
        _ => Err(Failure::usage(format!("{} is not a directory", dir.display()))
            .next("create the mount point first")),
    }
}
