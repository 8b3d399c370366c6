//! Freezes a mounted volume, so that a snapshot or backup has all of its files and needs no recovery.

use std::io;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;
use stead_engine::programs::command;
use tokio::io::AsyncReadExt;
use tokio::process::Child;

/// Time limit for writing the page cache back.
const TIMEOUT: Duration = Duration::from_secs(30);

/// A separate process thaws the file system when its input closes, so it does even if the node crashes. It compares
/// devices first, because `fsfreeze` on a plain directory would freeze the host's file system.
const SCRIPT: &str = r#"
trap '' HUP INT PIPE TERM
cd "$0/mount" && own=$(stat -c %d .) && host=$(stat -c %d "$0") && [ "$own" != "$host" ] || exit
fsfreeze --freeze . || exit
echo
timeout --signal=KILL 30 cat
fsfreeze --unfreeze .
"#;

/// Freezes the mount in a lease's directory until the result is dropped, or for at most 30 seconds.
pub(super) async fn freeze(directory: &Path) -> io::Result<Child> {
    let mut shell = command("flock", [directory]);
    shell.args(["sh", "-c", SCRIPT]).arg(directory).kill_on_drop(false).process_group(0);
    let mut child = shell.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
    let mut output = child.stdout.take().ok_or(io::ErrorKind::BrokenPipe)?;
    let frozen = tokio::time::timeout(TIMEOUT, output.read_u8()).await?;
    frozen.map(|_| child).map_err(|_| io::Error::other("fsfreeze failed"))
}
