//! Chooses the lines that a checkpoint holds.
//!
//! It holds every line that is not *routine*, which makes it the index for the histories of resources. Of the archived
//! routine lines, it holds those that a state or a reader still needs.

use super::routine::{Class, classify};
use super::{ArchiveReader, BATCH};
use crate::error::ViewError;
use crate::tables::Snapshot;
use crate::{Views, names};
use std::collections::BTreeSet;
use std::io;
use stead_event::{Position, Tenant, TextMap};
use stead_log::Line;
use stead_log::archive::{self, Span, StateWriter};

type Matches = dyn Fn(&str, &str) -> bool + Send + Sync;

/// A durable reader of a log, such as a subscription.
pub struct PendingReader {
    /// It has handled all lines up to here.
    pub position: Position,
    /// Whether it wants the lines of a kind and a stream.
    pub matches: Box<Matches>,
}

/// The needs of the modules.
#[derive(Default)]
pub struct LineRules {
    /// The routine event kinds, each after its module.
    pub routine: BTreeSet<(&'static str, &'static str)>,
    /// The kinds that are routine only if no client has requested the change.
    pub unattended: BTreeSet<(&'static str, &'static str)>,
    /// The readers of each log.
    pub readers: Vec<(Tenant, PendingReader)>,
    /// Each returns the position of another line that an object with this metadata needs.
    pub origins: Vec<fn(&TextMap) -> Option<Position>>,
}

/// Where the lines before the previous checkpoint's head come from.
#[derive(Clone, Copy)]
pub(super) enum Source<'a> {
    Checkpoint,
    /// The log is whole.
    Segments,
    /// The checkpoint is lost, and with it any lines that were dropped.
    Archive(ArchiveReader<'a>),
}

/// Adds one log's lines to a checkpoint that has its span already.
pub(super) fn copy_lines(
    views: &Views,
    state: &Snapshot,
    rules: &LineRules,
    tenant: &Tenant,
    source: Source<'_>,
    writer: &mut StateWriter,
) -> Result<(), ViewError> {
    let (tail, modules) = (&views.shared.tail, &views.shared.modules);
    let Span { archived, head } = writer.manifest.logs[tenant];
    let needed = names::needed_positions(state, archived.seq, &rules.origins)?;
    let readers = Vec::from_iter(rules.readers.iter().filter(|(log, _)| log == tenant));
    let mut partial = BTreeSet::new();
    let mut add = |line: &Line| {
        let (kind, stream) = archive::kind_and_stream(&line.bytes).unwrap_or_default();
        let is_unread = |reader: &PendingReader| line.seq > reader.position && (reader.matches)(kind, stream);
        let is_needed = line.seq <= archived.seq
            && (needed.binary_search(&line.seq).is_ok()
                || readers.iter().any(|(_, reader)| is_unread(reader)));
        let class = classify(rules, kind, line).map_err(io::Error::other)?;
        if let Class::OfModule(module) = class {
            partial.insert(module);
        }
        match is_needed || matches!(class, Class::Permanent) {
            true => writer.line(tenant, line),
            false => Ok(()),
        }
    };
    let failed = |source| ViewError::Io { what: "copy lines into the checkpoint".into(), source };

    let mut next = 1;
    let mut has_lost_lines = false;
    if let Source::Archive(archive) = source {
        let mut count = 0;
        let read = archive(tenant, &mut |line| {
            count += 1;
            add(&line)
        });
        read.map_err(failed)?;
        has_lost_lines = count < archived.seq;
        next = archived.seq + 1;
    }
    while next <= head.seq {
        // The segments that are archived now may have lines that the previous checkpoint lacks.
        let lines = match source {
            Source::Checkpoint if next > archived.seq => archive::read_indexed(tail, tenant, next, BATCH),
            _ => archive::read_kept(tail, tenant, next, BATCH),
        };
        let lines = lines.map_err(ViewError::log(tenant))?;
        let Some(last) = lines.last() else {
            return Err(ViewError::Diverged(format!("the log of {tenant} has no position {next}")));
        };
        next = last.seq + 1;
        lines.iter().take_while(|line| line.seq <= head.seq).try_for_each(&mut add).map_err(failed)?;
    }

    for status in modules.status(state)? {
        let is_partial =
            status.tenant == *tenant && (has_lost_lines || partial.contains(status.module.as_str()));
        if let Some(version) = modules.version(&status.module).filter(|_| is_partial) {
            writer.manifest.partial.insert(status.module, version);
        }
    }
    Ok(())
}
