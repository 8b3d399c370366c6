//! Nodes of one cluster on this machine, started one after the other.

use super::{PATIENCE, patiently};
use crate::server::{Server, Settings};
use crate::{Outcome, process};
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// They end when dropped, and what they stored is removed; their logs stay.
pub struct Nodes {
    dir: PathBuf,
    binary: PathBuf,
    all: Vec<(Settings, Option<Server>)>,
}

impl Drop for Nodes {
    fn drop(&mut self) {
        for (settings, server) in &mut self.all {
            drop(server.take());
            // What is left is removed by the next run.
            let _ = std::fs::remove_dir_all(&settings.data);
        }
    }
}

impl Nodes {
    /// None yet.
    pub fn new(binary: &Path, dir: &Path) -> Self {
        Self { dir: dir.to_owned(), binary: binary.to_owned(), all: Vec::new() }
    }

    /// Three that may lose one.
    pub fn three(binary: &Path, dir: &Path, toml: &str) -> Outcome<Self> {
        let mut nodes = Self::new(binary, dir);
        for _ in 0..3 {
            nodes.add(toml)?;
        }
        nodes.wait("three vote", PATIENCE * 2, |status| status["can_lose"] == 1)?;
        Ok(nodes)
    }

    /// Starts one more, which the first one lets in.
    pub fn add(&mut self, toml: &str) -> Outcome {
        let own = self.dir.join(format!("node-{}", self.all.len() + 1));
        std::fs::create_dir_all(&own)?;
        std::fs::write(own.join("stead.toml"), toml)?;
        let settings = Settings::new(&self.binary, &own, &own.with_extension("log"));
        let server = match self.all.first() {
            None => Server::start(&settings, None)?,
            Some((first, _)) => Server::join(&settings, first)?,
        };
        self.all.push((settings, Some(server)));
        Ok(())
    }

    /// Kills one, and what it stored is gone.
    pub fn lose(&mut self, at: usize) -> Outcome {
        if let Some(server) = self.all[at].1.take() {
            server.kill()?;
        }
        std::fs::remove_dir_all(self.data(at))?;
        Ok(())
    }

    /// How many were started.
    pub fn count(&self) -> usize {
        self.all.len()
    }

    /// Its directory.
    pub fn data(&self, at: usize) -> &Path {
        &self.all[at].0.data
    }

    /// Its process.
    pub fn server(&self, at: usize) -> Outcome<&Server> {
        let server = self.all.get(at).and_then(|(_, server)| server.as_ref());
        server.ok_or_else(|| "that node does not run".into())
    }

    /// What it says of itself and the others.
    pub fn status(&self, at: usize) -> Outcome<Value> {
        let said = process::output(&mut self.all[at].0.stead(&["status", "--json"]))?;
        Ok(serde_json::from_str(&said)?)
    }

    /// Has a node do what a command says.
    pub fn stead(&self, at: usize, words: &[&str]) -> Outcome<String> {
        patiently(|| process::output(&mut self.all[at].0.stead(words)))
    }

    /// Bytes of blocks on a node.
    pub fn held(&self, at: usize) -> Outcome<u64> {
        let status = self.status(at)?;
        let bytes = status["blocks"]["bytes"].as_u64();
        bytes.ok_or_else(|| "the status has no blocks.bytes".into())
    }

    /// The same on all nodes that run.
    pub fn stored(&self) -> Outcome<u64> {
        let running = (0..self.all.len()).filter(|at| self.all[*at].1.is_some());
        running.map(|at| self.held(at)).sum()
    }

    /// Waits until the first node says so.
    pub fn wait(&self, what: &str, patience: Duration, is: impl Fn(&Value) -> bool) -> Outcome {
        let until = Instant::now() + patience;
        // One that does not answer now is waited for as well.
        while !self.status(0).is_ok_and(|status| is(&status)) {
            if Instant::now() > until {
                return Err(format!("it takes more than {patience:?} until {what}").into());
            }
            std::thread::sleep(Duration::from_millis(500));
        }
        Ok(())
    }

    /// Waits until copies are where they belong and nothing more is written, so that nobody pays for what was before.
    pub fn rest(&self) -> Outcome {
        self.wait("every copy is where it belongs", PATIENCE * 10, |status| {
            let mut nodes = status["nodes"].as_array().into_iter().flatten();
            nodes.all(|node| node["state"] != "up" || node["copies"]["level"] == true)
        })?;
        let (until, mut before) = (Instant::now() + PATIENCE * 10, 0);
        while Instant::now() < until {
            let stored = self.stored()?;
            if stored == before {
                break;
            }
            before = stored;
            std::thread::sleep(Duration::from_secs(3));
        }
        rustix::fs::sync();
        Ok(())
    }
}
