//! Checks a copy from an untrusted sibling against the manifest that the cluster has recorded.

use crate::attempt::Attempt;
use crate::download::Downloader;
use crate::error::{Error, INCONSISTENT, Result, bail};
use crate::manifest::pages::{Entry, Root, Scope, hash_of, parse_page};
use crate::manifest::{Listing, Lookup, is_same, resolve};
use crate::repository::is_wanted;
use crate::store::{Store, remove};
use crate::trees::Trees;
use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use stead_mirror_fleet::Sibling;

/// A node serves the documents of its manifests below this path.
pub const DOCUMENTS_PATH: &str = "/_stead/tree/";
/// In place of a hash, it precedes the hexadecimal path of a file that a sibling found damaged.
pub const CHECK_PREFIX: &str = "check-";
pub const MAX_DOCUMENT_BYTES: u64 = 8 << 20;

/// The URL path of the root or a page of a node's current manifest.
pub fn document_path(project: &str, hash: &str) -> String {
    format!("{DOCUMENTS_PATH}{project}/{hash}")
}

/// Runs `transfer`, and then deletes everything from the source tree that the manifest does not list.
///
/// Fails if a file that this node needs is wrong or missing. The correct files stay for the next source.
pub fn fill(
    attempt: &Attempt,
    sibling: &Sibling,
    store: &mut Store,
    trees: &mut Trees,
    transfer: impl FnOnce(&Store, &mut Trees) -> Result,
) -> Result {
    let hash = &attempt.manifest_of(sibling)?.hash;
    let scratch = store.scratch.clone();
    let downloader = Downloader::new(attempt, &scratch);
    let base = sibling.http.rsplit_once('/').map_or("", |(base, _)| base);
    let get = |name: &str| {
        let path = document_path(&attempt.name, name);
        match attempt.wait(downloader.get(base, &path[1..], MAX_DOCUMENT_BYTES))? {
            Some(file) => Result::Ok(fs::read(file)?),
            None => bail!(INCONSISTENT, "{} lacks the recorded manifest", sibling.name),
        }
    };
    let invalid = |error: std::io::Error| Error::new(&INCONSISTENT, error.to_string());
    let root = Root::parse(&get(hash)?, hash).map_err(invalid)?;
    let own = trees.manifest(store).cloned().unwrap_or_default();
    // The pages come first, because the sibling may publish another tree during a long transfer.
    for (start, hash) in &root.0 {
        if own.root.0.get(start) != Some(hash) {
            let page = get(hash)?;
            parse_page(&page, hash).map_err(invalid)?;
            fs::write(scratch.join(hash), page)?;
        }
    }

    let before = match store.state.has_unverified_files {
        true => trees.live.clone(),
        false => trees.source.clone(),
    };
    store.state.has_unverified_files = true;
    store.save()?;
    let transferred = transfer(store, trees);
    if transferred.is_err() {
        trees.scan_source(store)?;
    }
    let scope = Scope { has_times: attempt.job.project.apt.is_none(), omitted: BTreeSet::new() };
    // No manifest lists private files. Those from the upstream stay, because they may be under embargo.
    let mut public = trees.source.clone();
    for (path, record) in &trees.source.changes {
        if record.as_ref().is_some_and(|record| !record.is_public()) {
            public.set(path, None)?;
        }
    }
    let mut rejected = &trees.source.differences(&public)? & &trees.source.differences(&before)?;
    let is_needed = needed_paths(attempt, &public)?;
    let mut fault = None;
    let mut own_fault = None;
    for (start, hash) in &root.0 {
        let found = root.encode_page(start, &public, &scope)?;
        let found_hash = hash_of(&found);
        if found_hash == *hash {
            continue;
        }
        let expected = match own.root.0.get(start) == Some(hash) {
            true => own.root.encode_page(start, &trees.live, &own.scope)?,
            false => fs::read(scratch.join(hash))?,
        };
        let mut found = parse_page(&found, &found_hash)?;
        for (path, entry) in parse_page(&expected, hash).map_err(invalid)? {
            if found.get(&path) == Some(&entry) {
                found.remove(&path);
                continue;
            }
            // rsync never replaces this node's own wrong file if it has the right size and time.
            if let Entry::File { size, modified, .. } = entry
                && let Some(own) = trees.live.get(&path)?
                && is_same(Some(&own), public.get(&path)?.as_deref())
                && (own.size, own.modified.0) == (size, modified)
            {
                tracing::warn!(?path, "a published file differs from the recorded manifest");
                remove(&store.live.join(&path))?;
                own_fault = Some(path);
            } else if fault.is_none() && (found.contains_key(&path) || is_needed(&path)) {
                fault = Some(path);
            }
        }
        // These include the sibling's superseded files and trace files, which are no fault.
        rejected.extend(found.into_keys());
    }
    trees.remove_from_source(store, &rejected)?;
    store.state.has_unverified_files = false;
    transferred?;
    let path = match (fault, own_fault) {
        (Some(path), _) => path,
        (None, Some(path)) => bail!(INCONSISTENT, "the local copy of {} was damaged", path.display()),
        (None, None) => return Ok(()),
    };
    let encoded = hex::encode(path.as_os_str().as_encoded_bytes());
    if let Err(error) = get(&format!("{CHECK_PREFIX}{encoded}")) {
        tracing::warn!(sibling = sibling.name, %error, "cannot report damage to the sibling");
    }
    bail!(INCONSISTENT, "{} is damaged on {}", path.display(), sibling.name)
}

/// Matches the selected paths, and the targets of the links in a copy of subtrees.
fn needed_paths(attempt: &Attempt, copy: &Listing) -> Result<impl Fn(&Path) -> bool> {
    let selection = &attempt.job.selection;
    let project = &attempt.job.project;
    let subtrees = &selection.subtrees;
    let mut targets = BTreeSet::new();
    for row in copy.iter().take_while(|_| !subtrees.is_empty()) {
        let (path, record) = row?;
        if record.target().is_some() {
            targets.insert(resolve(copy, &path)?.path);
        }
    }
    targets.retain(|target| !subtrees.iter().any(|root| Path::new(root).starts_with(target)));
    Ok(move |path: &Path| {
        let is_target = path.ancestors().any(|above| targets.contains(above));
        selection.covers(project, &path.to_string_lossy()) || (is_target && is_wanted(project, path))
    })
}
