//! Finds and runs the programs that do the work.

use std::ffi::OsStr;
use std::io;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::process::Command;

const TIMEOUT: Duration = Duration::from_secs(60);

/// Looks in `PATH`, and in the directories of administrators' programs.
pub fn find(name: &str) -> Option<PathBuf> {
    stead_sandbox::find(name)
}

/// The installed OCI runtime.
pub fn runtime() -> &'static str {
    if find("runc").is_none() && find("crun").is_some() { "crun" } else { "runc" }
}

/// Says what this machine lacks, given pairs of a program and its Debian package. All of them need root.
pub fn missing(needed: &[(&str, &str)]) -> Option<String> {
    let packages: Vec<_> =
        needed.iter().filter(|(program, _)| find(program).is_none()).map(|(_, package)| *package).collect();
    match packages.is_empty() {
        false => Some(format!("lacks programs; run `apt install {}`", packages.join(" "))),
        true => (!rustix::process::geteuid().is_root()).then(|| "does not run Stead as root".to_owned()),
    }
}

/// A command that inherits none of the node's secrets or service manager variables.
pub fn command(name: &str, arguments: impl IntoIterator<Item = impl AsRef<OsStr>>) -> Command {
    let mut command = Command::new(find(name).unwrap_or_else(|| name.into()));
    command
        .args(arguments)
        .env_clear()
        .env("PATH", "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin");
    command.stdin(Stdio::null()).kill_on_drop(true);
    command
}

/// Runs a command for up to a minute, and returns its output. The error of a failed one has its message.
pub async fn output(command: &mut Command, input: &str) -> io::Result<String> {
    let name =
        PathBuf::from(command.as_std().get_program()).file_name().unwrap_or_default().display().to_string();
    let run = async {
        let mut child =
            command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
        if let Some(mut stdin) = child.stdin.take() {
            // The exit status says why a program has stopped reading.
            let _ = stdin.write_all(input.as_bytes()).await;
        }
        let output = child.wait_with_output().await?;
        let [text, errors] =
            [output.stdout, output.stderr].map(|bytes| String::from_utf8_lossy(&bytes).trim().to_owned());
        match (output.status.success(), errors.is_empty()) {
            (true, _) => Ok(text),
            (false, true) => Err(io::Error::other(output.status.to_string())),
            (false, false) => {
                Err(io::Error::other(errors[..errors.floor_char_boundary(800)].replace('\n', " ")))
            }
        }
    };
    let result = tokio::time::timeout(TIMEOUT, run).await;
    result.unwrap_or_else(|elapsed| Err(elapsed.into())).map_err(crate::context(name))
}

/// Runs a program without input.
pub async fn run(name: &str, arguments: &[&(dyn AsRef<OsStr> + Sync)]) -> io::Result<String> {
    let mut command = command(name, arguments.iter().map(|argument| argument.as_ref()));
    output(&mut command, "").await
}

/// Runs lines of `ip` commands.
pub async fn ip(script: &str) -> io::Result<()> {
    output(&mut command("ip", ["-batch", "-"]), script).await.map(drop)
}
