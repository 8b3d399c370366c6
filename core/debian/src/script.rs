//! Runs the shell scripts that build and install images.

use std::io::{Error, Result};
use std::process::Command;

const FUNCTIONS: &str = include_str!("functions.sh");
const ERROR_LINES: usize = 12;

/// A script that can call the functions in `functions.sh`. For users other than root, it runs under fakeroot.
pub fn script(text: &str) -> Command {
    let fakeroot = !rustix::process::geteuid().is_root();
    shell(&format!("{FUNCTIONS}{text}"), fakeroot)
}

fn search_path() -> String {
    format!("{}:/usr/sbin:/sbin", std::env::var("PATH").unwrap_or("/usr/bin".into()))
}

/// Fails unless these programs are installed. Each comes with the name of its Debian package.
pub fn check_tools(tools: &[(&str, &str)]) -> Result<()> {
    let is_installed = |program| std::env::split_paths(&search_path()).any(|dir| dir.join(program).is_file());
    let missing = tools.iter().filter(|(program, _)| !is_installed(program));
    match missing.map(|(_, package)| *package).collect::<Vec<_>>().join(" ").as_str() {
        "" => Ok(()),
        packages => Err(Error::other(format!("tools are missing; run `apt-get install {packages}`"))),
    }
}

pub(crate) fn shell(script: &str, fakeroot: bool) -> Command {
    let mut command = Command::new(if fakeroot { "fakeroot" } else { "env" });
    command.args(["sh", "-euc", script, "sh"]).env("PATH", search_path());
    command
}

/// Runs a command. Its error has the last lines of standard error.
pub fn run(command: &mut Command) -> Result<()> {
    let output = command.output()?;
    if output.status.success() {
        return Ok(());
    }
    let log = String::from_utf8_lossy(&output.stderr);
    let lines: Vec<_> = log.lines().collect();
    let tail = lines[lines.len().saturating_sub(ERROR_LINES)..].join("\n");
    Err(Error::other(format!("a step failed ({}):\n{tail}", output.status)))
}
