//! The process that keeps one volume attached while the node restarts. It prints one line: the path to mount, or an error.

use super::client::{Export, close};
use super::kernel::Driver;
use super::{fuse, log};
use crate::{context, programs};
use std::ffi::OsString;
use std::io::{self, Write};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;
use tokio::signal::unix::{SignalKind, signal};

/// The first argument that makes the program a helper.
pub const ARGUMENT: &str = "volume-helper";
const POLL: Duration = Duration::from_millis(500);

pub fn main(arguments: &[OsString]) -> ExitCode {
    let result = match arguments {
        [action, directory] if action == "disconnect" => {
            Driver::open(directory.as_ref()).and_then(|driver| driver.disconnect())
        }
        [front_end, directory, socket, name] => {
            let name = name.to_string_lossy().into_owned();
            let export = Export { socket: socket.into(), name };
            serve(&front_end.to_string_lossy(), directory.as_ref(), export)
        }
        _ => Err(io::ErrorKind::InvalidInput.into()),
    };
    let Err(error) = result else {
        return ExitCode::SUCCESS;
    };
    log(format_args!("{error}"));
    // The node reads only the first line, so the pipe may be closed.
    let _ = report(Err(error.to_string()));
    ExitCode::FAILURE
}

fn report(result: Result<&Path, String>) -> io::Result<()> {
    writeln!(io::stdout(), "{}", serde_json::to_string(&result)?)
}

fn serve(front_end: &str, directory: &Path, export: Export) -> io::Result<()> {
    rustix::process::setsid()?;
    std::fs::write(directory.join("pid"), std::process::id().to_string())?;
    if front_end != "fuse" {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let result = runtime.block_on(serve_kernel(directory, &export));
        // A thread may still be reconnecting.
        runtime.shutdown_background();
        match result?.map_err(context("cannot use the kernel's nbd module")) {
            Err(error) if front_end == "auto" => log(format_args!("{error}; using FUSE")),
            result => return result,
        }
    }
    let file = directory.join("disk");
    let session = fuse::mount(export, &file)?;
    report(Ok(&file))?;
    session.run()
}

/// Serves until SIGTERM. The inner error means that this machine cannot use the driver.
async fn serve_kernel(directory: &Path, export: &Export) -> io::Result<io::Result<()>> {
    if !Path::new("/sys/module/nbd").exists()
        && let Err(error) = programs::run("modprobe", &[&"nbd"]).await
    {
        return Ok(Err(error));
    }
    let driver = match Driver::open(directory) {
        Ok(driver) => driver,
        Err(error) => return Ok(Err(error)),
    };
    let (mut stream, size) = export.connect()?;
    let (index, _device) = match driver.connect(&stream, size) {
        Ok(connected) => connected,
        Err(error) => return Ok(Err(error)),
    };
    let mut terminate = signal(SignalKind::terminate())?;
    report(Ok(Path::new(&format!("/dev/nbd{index}"))))?;
    tokio::select! {
        biased;
        _ = terminate.recv() => {}
        Err(error) = keep_connected(&driver, index, export, &mut stream) => log(format_args!("nbd{index}: {error}")),
    }
    // Disconnecting would wait for a write that is blocked on a full socket.
    close(&stream);
    driver.disconnect().map(Ok)
}

async fn keep_connected(
    driver: &Driver<'_>,
    index: u32,
    export: &Export,
    stream: &mut UnixStream,
) -> io::Result<()> {
    loop {
        tokio::time::sleep(POLL).await;
        // An empty write detects a closed connection without disturbing the kernel's messages.
        if let Err(error) = rustix::net::send(&*stream, &[], rustix::net::SendFlags::NOSIGNAL) {
            log(format_args!("the connection has ended: {error}"));
            let export = export.clone();
            *stream = stead_runtime::blocking(move || export.reconnect()).await;
        }
        // The offer is repeated, because the kernel may have been reading the old connection's last replies.
        driver.offer(index, stream)?;
    }
}
