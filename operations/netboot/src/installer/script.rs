//! Runs `install.sh`, which erases a disk and installs the running system on it.

use crate::protocol::Encryption;
use std::io::{BufRead, BufReader, Error, Result};
use std::process::Stdio;

const INSTALL_SCRIPT: &str = include_str!("install.sh");
/// The end of a failed installation's output that is reported.
const ERROR_LINES: usize = 6;

pub struct Installation<'a> {
    pub device: &'a str,
    pub name: &'a str,
    pub encryption: Encryption,
    /// The files that the script finds in its working directory.
    pub secrets: Vec<(&'static str, Option<String>)>,
    /// For `stead service install`.
    pub options: Vec<String>,
}

impl Installation<'_> {
    /// Blocks.
    pub fn run(&self, on_step: impl Fn(String)) -> Result<()> {
        let work = tempfile::tempdir()?;
        for (name, secret) in &self.secrets {
            if let Some(secret) = secret {
                stead_module::files::write_private(
                    &stead_module::Mirror::NONE,
                    &work.path().join(name),
                    secret.as_bytes(),
                )?;
            }
        }
        let log = work.path().join("log");
        let mut script = stead_debian::script(INSTALL_SCRIPT)
            .args([self.device, self.name, self.encryption.name(), "--listen=0.0.0.0"])
            .args(&self.options)
            .current_dir(work.path())
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(std::fs::File::create(&log)?)
            .spawn()?;
        if let Some(steps) = script.stdout.take() {
            BufReader::new(steps).lines().map_while(Result::ok).for_each(on_step);
        }
        if script.wait()?.success() {
            return Ok(());
        }
        let log = String::from_utf8_lossy(&std::fs::read(log)?).into_owned();
        let lines = Vec::from_iter(log.lines().map(|line| format!("{line:.200}")));
        Err(Error::other(lines[lines.len().saturating_sub(ERROR_LINES)..].join("; ")))
    }
}
