//! Copies selected directories together with everything that their clients need from elsewhere in the project.
//!
//! That includes the targets of links, the packages in a shared pool, and the links through which clients reach the
//! directories, such as `9` for `9.6`.

use super::stamps::HEARTBEATS;
use super::{Rsync, literal};
use crate::error::{Result, bail};
use crate::manifest::{Key, Listing, Lookup, parent, parents, resolve, walk};
use crate::repository::{Repository, Verifier, View, is_wanted};
use crate::store::{Reach, Store, remove};
use crate::trace;
use crate::trees::Trees;
use std::collections::BTreeSet;
use std::path::Path;

/// Each round follows at least one more link or directory.
const MAX_ROUNDS: usize = 32;
/// RPM repositories keep their signing keys in the root.
const KEY_PREFIX: &str = "RPM-GPG-KEY";

/// The parts of the project that a selection needs.
#[derive(Default)]
struct Needs {
    /// Copied with their contents.
    roots: BTreeSet<Key>,
    /// Single paths outside the roots.
    files: BTreeSet<Key>,
}

impl Needs {
    fn is_in_root(&self, path: &Path) -> bool {
        path.ancestors().any(|above| self.roots.contains(above))
    }

    fn is_above_root(&self, path: &Path) -> bool {
        self.roots.iter().any(|root| root.starts_with(path))
    }

    /// Follows the selected paths, and the links below them, as far as the listing allows.
    fn follow_links(selected: &[Key], listing: &Listing) -> Result<Self> {
        let mut needs = Self::default();
        for path in selected {
            needs.roots.extend(resolve(listing, path)?.steps().map(Key::from));
        }
        let mut pending: Vec<_> = needs.roots.iter().cloned().collect();
        while let Some(root) = pending.pop() {
            for row in listing.below(&root) {
                let (path, record) = row?;
                if record.target().is_none() {
                    continue;
                }
                let found = resolve(listing, &path)?;
                needs.files.extend(found.links.iter().map(|link| Key::from(&**link)));
                if needs.is_in_root(&found.path) || needs.is_above_root(&found.path) {
                    continue;
                }
                if listing.is_dir(&found.path)? {
                    needs.roots.insert(found.path.as_path().into());
                    pending.push(found.path.into());
                    continue;
                }
                // The first missing name may be another link.
                let mut next = found.path.as_path();
                while !listing.is_dir(parent(next))? {
                    next = parent(next);
                }
                needs.files.insert(next.into());
            }
        }
        needs.files = needs.files.iter().filter(|path| !needs.is_in_root(path)).cloned().collect();
        Ok(needs)
    }

    /// The first match decides, and rsync enters only included directories.
    fn rules(&self) -> Vec<String> {
        let steps = self.roots.iter().flat_map(|root| parents(root).chain([&**root]));
        let steps: BTreeSet<_> = steps.filter(|step| !self.is_in_root(parent(step))).collect();
        let siblings: BTreeSet<_> = steps.iter().map(|step| contents_of(parent(step))).collect();
        let includes = steps.iter().map(|step| format!("+ {}", literal(step)));
        includes
            .chain([format!("+ /{KEY_PREFIX}*")])
            .chain(siblings.iter().map(|rule| format!("- {rule}")))
            .collect()
    }
}

/// A pattern for the entries of a directory.
fn contents_of(directory: &Path) -> String {
    let pattern = literal(&directory.join("*"));
    format!("{}*", pattern.trim_end_matches("\\*"))
}

impl Rsync<'_> {
    /// Makes the source tree a copy of the selected subtrees, and updates its listing.
    pub fn copy_subtrees(&mut self, store: &Store, trees: &mut Trees, protected: &[String]) -> Result<Reach> {
        let job = &self.attempt.job;
        let stamps =
            HEARTBEATS.into_iter().chain([trace::DIRECTORY]).chain(job.project.freshness.file.as_deref());
        let stamps: Vec<_> = stamps.filter(|path| is_wanted(&job.project, path.as_ref())).collect();
        let selected = job.selection.subtrees.iter().map(String::as_str).chain(stamps.iter().copied());
        let selected: Vec<Key> = selected.map(|path| Path::new(path).into()).collect();
        let mut needs = self.copy_linked(store, trees, &selected, protected)?;
        let mut exists = false;
        for subtree in &job.selection.subtrees {
            exists |= resolve(&trees.source, subtree.as_ref())?.record.is_some();
        }
        if !exists {
            bail!(EMPTY, "the upstream has none of the node's subtrees");
        }
        let (linked, named) = (needs.files.len(), self.copy_named(store, trees, &mut needs)?);
        let aliases = self.copy_aliases(store, trees, &needs)?;

        let mut reach = Reach { is_self_contained: linked == 0 && !named, ..Reach::default() };
        for path in needs.roots.iter().chain(&aliases) {
            if trees.source.contains(path)? {
                reach.paths.insert(path.to_string_lossy().into());
            }
        }
        reach.roots = needs.roots.iter().map(|root| root.to_string_lossy().into()).collect();
        needs.files.extend(aliases);
        let needed = needs.files.iter().chain(&needs.roots);
        let above: BTreeSet<_> = needed.flat_map(|path| parents(path)).collect();
        let mut unneeded = Vec::new();
        for row in trees.source.iter() {
            let (path, record) = row?;
            let is_shared = needs.files.contains(&path) || path.to_string_lossy().starts_with(KEY_PREFIX);
            if is_shared && !record.is_dir() && !reach.paths.contains(&*path.to_string_lossy()) {
                reach.paths.extend(path.iter().next().map(|name| name.to_string_lossy().into()));
            }
            let is_lock = path.to_string_lossy().starts_with(crate::plan::UPDATE_LOCK);
            if !is_shared && !is_lock && !needs.is_in_root(&path) && !above.contains(&*path) {
                unneeded.push(path);
            }
        }
        unneeded.iter().try_for_each(|path| remove(&store.source.join(path)))?;
        trees.refresh_source(store, &unneeded)?;
        Ok(reach)
    }

    /// Copies until all links have their targets, or the source lacks them.
    fn copy_linked(
        &mut self,
        store: &Store,
        trees: &mut Trees,
        selected: &[Key],
        protected: &[String],
    ) -> Result<Needs> {
        let mut copied = Needs::default();
        trees.scan_source(store)?;
        for _ in 0..MAX_ROUNDS {
            let mut needs = Needs::follow_links(selected, &trees.source)?;
            needs.files.retain(|path| is_wanted(&self.attempt.job.project, path));
            let files: BTreeSet<_> = needs.files.difference(&copied.files).cloned().collect();
            if !needs.roots.is_subset(&copied.roots) {
                self.copy_tree(store, &[protected, &needs.rules()].concat())?;
                trees.scan_source(store)?;
                copied.roots.extend(needs.roots);
            } else if !files.is_empty() {
                self.copy_files(store, &files)?;
                trees.refresh_source(store, &files)?;
                copied.files.extend(files);
            } else {
                return Ok(needs);
            }
        }
        bail!(INCONSISTENT, "the links in the selected subtrees are more than {MAX_ROUNDS} levels deep")
    }

    /// Copies the outside files that indexes name. Returns whether there are any.
    fn copy_named(&mut self, store: &Store, trees: &mut Trees, needs: &mut Needs) -> Result<bool> {
        let (mut repositories, mut named, mut missing) = (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
        for root in &needs.roots {
            for row in trees.source.below(root) {
                repositories.extend(Repository::detect(&row?.0).filter(Repository::may_share_files));
            }
        }
        for repository in &repositories {
            let mut verifier = Verifier {
                view: View { listing: &trees.source, origins: &[&store.source] },
                published: &trees.live,
                project: &self.attempt.job.project,
                checksums: &Default::default(),
                visit: &mut |path| named.extend((!needs.is_in_root(path)).then(|| Key::from(path))),
                faults: Vec::new(),
            };
            // The plan reports a broken repository.
            let _ = verifier.run(repository);
            for fault in verifier.faults {
                missing.insert(Key::from(resolve(&trees.source, &fault.path)?.path));
            }
        }
        missing.retain(|path| named.contains(path));
        self.copy_files(store, &missing)?;
        trees.refresh_source(store, &missing)?;
        let has_files = !named.is_empty();
        needs.files.extend(named);
        Ok(has_files)
    }

    /// Copies the links in the directories above the roots that lead into the selection.
    fn copy_aliases(&mut self, store: &Store, trees: &mut Trees, needs: &Needs) -> Result<BTreeSet<Key>> {
        let above: BTreeSet<_> = needs.roots.iter().flat_map(|root| parents(root)).collect();
        let target = store.scratch.join("aliases");
        remove(&target)?;
        let mut command = self.bare_command()?;
        command.args(["--recursive", "--max-size=0"]);
        command.args(above.iter().map(|directory| format!("--filter=+ {}/", literal(directory))));
        command.args(["--filter=- */", "--"]).arg(self.url()).arg(&target);
        self.run(command, &mut |_| Ok(()))?;

        let (mut listing, mut links) = (trees.source.clone(), Vec::new());
        walk(&target, Path::new(""), &mut |path, record| {
            if record.target().is_some() && listing.is_dir(parent(path))? {
                listing.set(path, Some(record.into()))?;
                links.push(Key::from(path));
            }
            Ok(())
        })?;
        let mut aliases = BTreeSet::new();
        for link in links.iter().filter(|link| is_wanted(&self.attempt.job.project, link)) {
            let found = resolve(&listing, link)?;
            let leads_in = needs.is_in_root(&found.path) || needs.is_above_root(&found.path);
            if leads_in && (found.record.is_some() || found.path == Path::new("")) {
                aliases.extend(found.links.into_iter().map(Key::from));
            }
        }
        let mut changed = Vec::new();
        for path in &aliases {
            let (old, new) = (trees.source.get(path)?, listing.get(path)?);
            changed.extend(
                (old.as_ref().map(|old| old.target()) != new.as_ref().map(|new| new.target()))
                    .then_some(path),
            );
        }
        self.copy_files(store, changed)?;
        trees.refresh_source(store, &aliases)?;
        Ok(aliases)
    }
}
