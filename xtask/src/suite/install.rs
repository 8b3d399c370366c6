//! Checks that `cargo install --locked --git` gives a program that serves S3 outside the checkout.

use super::Session;
use super::steps::logged;
use crate::server::{Server, Settings};
use crate::{Outcome, paths, process};
use std::path::Path;
use std::time::Duration;

/// Installs the committed `HEAD`. The build starts empty: Cargo takes a Git checkout's crates as up to date if the
/// target directory has them from any other commit.
pub fn from_git(session: &Session) -> Outcome {
    let root = std::env::temp_dir().join(format!("stead-install-{}", std::process::id()));
    std::fs::create_dir(&root)?;
    let outcome = install_and_serve(session, &root);
    std::fs::remove_dir_all(root)?;
    outcome
}

fn install_and_serve(session: &Session, root: &Path) -> Outcome {
    let url = format!("file://{}", paths::root().display());
    let mut cargo = process::cargo();
    // The workspace has several binaries, so the package must be named.
    cargo.args(["install", "--locked", "--git", &url, "stead"]);
    logged(session, cargo.arg("--root").arg(root).arg("--target-dir").arg(root.join("build")))?;

    let mut settings = Settings::new(&root.join("bin/stead"), &root.join("data"), &session.log);
    settings.before = vec!["env".into(), "--chdir=/".into()];
    let server = Server::start(&settings, None)?;
    let mut client = server.client();
    client.create_bucket("files")?;
    client.put("files", "note", b"hello")?;
    if client.get("files", "note")?.is_none_or(|response| response.body != b"hello") {
        return Err("the installed program did not return the stored object".into());
    }
    server.stop(Duration::from_secs(60)).map(drop)
}
