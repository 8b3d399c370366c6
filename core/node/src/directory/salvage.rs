//! Starts a new node from the log, blocks and journals alone, when the rest of a data directory is lost.

use super::{FOREIGN_ALLOWED, ROOT_FILE, SECRET_KEY, write_private};
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::{fs, io};
use stead_runtime::Mirror;

/// Whether `data` holds a log and blocks, but no node identity or consensus state.
pub(super) fn applies(data: &Path) -> bool {
    // A link may lead into a live node.
    let is_dir = |name| fs::symlink_metadata(data.join(name)).is_ok_and(|meta| meta.is_dir());
    let allowed = |name: &str| {
        ["log", "blocks", "journal", "tenants", SECRET_KEY, crate::config::COPY, stead_auth::keyring::FILE]
            .contains(&name)
            || FOREIGN_ALLOWED.contains(&name)
            || name.starts_with('.')
            || name == ROOT_FILE && data.join(SECRET_KEY).exists()
    };
    ["log", "log/system", "blocks"].into_iter().all(is_dir)
        && fs::read_dir(data).is_ok_and(|mut entries| {
            entries.all(|entry| entry.is_ok_and(|entry| allowed(&entry.file_name().to_string_lossy())))
        })
}

/// Drops the old cluster's membership and consensus position. The caller holds the lock.
pub(super) fn prepare(data: &Path) -> io::Result<()> {
    tracing::warn!("starting a new cluster from log/ and blocks/; run `stead scrub` to list missing objects");
    if !data.join(SECRET_KEY).exists() {
        tracing::warn!("secret.key is missing: existing access keys and encrypted objects are unusable");
    }
    write_private(&Mirror::NONE, &data.join(stead_module::stores::REWOUND_FILE), b"")?;
    stead_journal::adopt_replicas(data)?;
    for tenant in fs::read_dir(data.join("log"))? {
        let tenant = tenant?;
        if tenant.file_type()?.is_dir() {
            set_aside_torn_line(&tenant.path())?;
        }
    }
    match fs::remove_file(data.join("log/applied")) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => fs::File::open(data.join("log"))?.sync_all(),
    }
}

/// Moves an incomplete last line of a tenant's log to `<segment>.<offset>.torn`. Other damage still fails the start.
fn set_aside_torn_line(dir: &Path) -> io::Result<()> {
    let mut last = String::new();
    for entry in fs::read_dir(dir)? {
        let name = entry?.file_name().to_string_lossy().into_owned();
        let stem = name.trim_end_matches(".zst").strip_suffix(".jsonl");
        if stem.is_some_and(|stem| stem.parse::<u64>().is_ok()) {
            last = last.max(name);
        }
    }
    if !last.ends_with(".jsonl") {
        return Ok(());
    }
    let segment = fs::File::options().read(true).write(true).open(dir.join(&last))?;
    let (mut reader, mut line, mut offset) = (BufReader::new(&segment), Vec::new(), 0);
    while reader.read_until(b'\n', &mut line)? > 0 && line.ends_with(b"\n") {
        offset += line.len() as u64;
        line.clear();
    }
    if line.is_empty() {
        return Ok(());
    }
    let saved = dir.join(format!("{last}.{offset}.torn"));
    write_private(&Mirror::NONE, &saved, &line)?;
    tracing::warn!(
        saved = %saved.display(),
        bytes = line.len(),
        "removing an incomplete last line from the log; its event and any later ones are lost"
    );
    segment.set_len(offset)?;
    segment.sync_all()
}
