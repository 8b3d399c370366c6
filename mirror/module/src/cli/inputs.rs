//! Inputs of the commands that also work without a running node.

use super::{load_fleet, url};
use crate::wire;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use stead_cli::client::{Needs, find};
use stead_cli::{Global, output};
use stead_mirror_fleet::{Fleet, Placement, Projects};
use stead_module::{Failure, codes, encoding};

/// The limit for inventories, templates and mirror lists.
const MAX_TEXT_BYTES: usize = 16 << 20;

pub fn unreadable(path: &Path, error: &io::Error) -> Failure {
    Failure::io(format_args!("cannot read {}", path.display()), error)
        .next("check the path, its permissions and its encoding")
}

/// Opens a file, or standard input for `-`.
pub fn open(path: &Path) -> Result<Box<dyn Read>, Failure> {
    if path == Path::new("-") {
        return Ok(Box::new(io::stdin()));
    }
    Ok(Box::new(std::fs::File::open(path).map_err(|error| unreadable(path, &error))?))
}

pub fn read_text(path: &Path) -> Result<String, Failure> {
    let text = read_limited(path, MAX_TEXT_BYTES)?;
    Ok(stead_text::strip_bom(&text).into())
}

pub fn read_limited(path: &Path, limit: usize) -> Result<String, Failure> {
    let mut bytes = Vec::new();
    open(path)?.take(limit as u64 + 1).read_to_end(&mut bytes).map_err(|error| unreadable(path, &error))?;
    if bytes.len() > limit {
        let message = format!("{} exceeds the limit of {} KiB", path.display(), limit >> 10);
        return Err(Failure::new(codes::TOO_LARGE, message).next("check that this is the intended file"));
    }
    encoding::utf8(bytes).map_err(|error| unreadable(path, &error))
}

/// The sorted entries of a directory, without hidden ones.
pub fn directory_entries(dir: &Path) -> Result<Vec<PathBuf>, Failure> {
    let entries: Vec<_> =
        std::fs::read_dir(dir).and_then(Iterator::collect).map_err(|error| unreadable(dir, &error))?;
    let visible = entries.iter().filter(|entry| !entry.file_name().as_encoded_bytes().starts_with(b"."));
    let mut paths: Vec<_> = visible.map(std::fs::DirEntry::path).collect();
    paths.sort();
    Ok(paths)
}

/// The fleet and each node's content: as a file assigns it, or else as the nodes report it.
pub async fn hosted(global: &Global, file: Option<&Path>) -> Result<(Fleet, Placement), Failure> {
    let (_, fleet) = load_fleet(global, file).await?;
    let mut hosted = Placement::new();
    if file.is_some() {
        hosted = fleet.resolve(&hosted);
        hosted.retain(|name, _| fleet.nodes[name].projects != Projects::Auto);
    } else {
        let status: wire::Status = find(global, Needs::Node).await?.get(url("status")).await?;
        for (name, node) in status.nodes {
            let Some(report) = node.report else { continue };
            let published = report
                .projects
                .into_iter()
                .filter(|(project, copy)| copy.revision.is_some() && node.projects.contains_key(project));
            hosted.insert(name, published.map(|(project, copy)| (project, copy.selection)).collect());
        }
    }
    let unknown: Vec<_> =
        fleet.nodes.keys().map(String::as_str).filter(|name| !hosted.contains_key(*name)).collect();
    if !unknown.is_empty() {
        let which = if file.is_some() { "with --file, `auto` nodes" } else { "nodes without a report" };
        output::notice(format_args!("warning: {which} count as empty: {}", unknown.join(", ")));
    }
    Ok((fleet, hosted))
}
