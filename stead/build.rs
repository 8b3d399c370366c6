//! Records the Git commit for `stead version`, and selects linker options.

use std::path::Path;
use std::process::Command;

fn git(arguments: &[&str]) -> Option<String> {
    let output =
        Command::new("git").args(arguments).output().ok().filter(|output| output.status.success())?;
    Some(String::from_utf8(output.stdout).ok()?.trim().to_owned())
}

/// Links an empty program with `option`, using the compiler, linker and flags of this build.
fn linker_accepts(option: &str) -> Option<bool> {
    let source = Path::new(&std::env::var_os("OUT_DIR")?).join("probe.rs");
    std::fs::write(&source, "fn main() {}").ok()?;
    let flags = std::env::var("CARGO_ENCODED_RUSTFLAGS").unwrap_or_default();
    let output = Command::new(std::env::var_os("RUSTC")?)
        .args(flags.split_terminator('\x1f'))
        .args(std::env::var("RUSTC_LINKER").map(|linker| format!("-Clinker={linker}")))
        .args(["--target", &std::env::var("TARGET").ok()?])
        .arg(format!("-Clink-arg={option}"))
        .arg("-o")
        .arg(source.with_extension(""))
        .arg(source)
        .output();
    Some(output.ok()?.status.success())
}

fn main() {
    record_commit();
    let profile = std::env::var("PROFILE").expect("Cargo sets PROFILE");
    println!("cargo::rustc-env=STEAD_PROFILE={profile}");
    let option = match profile.as_str() {
        // Each crate compiles its own copy of generic code. LLD and mold can merge the copies; GNU ld cannot.
        "release" => "-Wl,--icf=all",
        // Unoptimised code needs a million relocations, which would be most of the cost of each command.
        _ if std::env::var("CARGO_CFG_TARGET_ENV").as_deref() == Ok("gnu") => "-no-pie",
        _ => return,
    };
    if linker_accepts(option) == Some(true) {
        println!("cargo::rustc-link-arg-bins={option}");
    }
}

/// A build outside a checkout can set `STEAD_COMMIT`.
fn record_commit() {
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
    if let Some(time) = git(&["log", "-1", "--format=%ct"]) {
        println!("cargo::rustc-env=STEAD_COMMIT_TIME={time}");
    }
}
