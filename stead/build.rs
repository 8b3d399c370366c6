//! Records the Git commit for `stead version`. A build outside a checkout can set `STEAD_COMMIT`.

use std::path::Path;
use std::process::Command;

fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git")
        .args(arguments)
        .output()
        .ok()
        .filter(|output| output.status.success())?;
    Some(String::from_utf8(output.stdout).ok()?.trim().to_owned())
}

fn main() {
    println!("cargo::rerun-if-env-changed=STEAD_COMMIT");
    // An unpacked archive may lie inside an unrelated repository.
    if std::env::var_os("STEAD_COMMIT").is_some() || !Path::new("../.git").exists() {
        return;
    }
    for name in ["HEAD", "logs/HEAD"] {
        if let Some(path) = git(&["rev-parse", "--git-path", name]).filter(|path| Path::new(path).exists()) {
            println!("cargo::rerun-if-changed={path}");
        }
    }
    if let Some(commit) = git(&["rev-parse", "HEAD"]) {
        println!("cargo::rustc-env=STEAD_COMMIT={commit}");
    }
}
