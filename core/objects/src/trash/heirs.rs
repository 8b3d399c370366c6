//! Follows states forward, to the files that have them as versions.
//!
//! A restore that takes back a rename leaves two files with the same early versions. These stay until both are erased.
//! The search here may find too many files, because only [`lineage`](super::lineage) decides what a version is.

use super::files::File;
use super::{FileState, Trash};
use crate::ObjectError;
use std::collections::{BTreeSet, HashSet};
use stead_event::Position;
use stead_view::names::restored_at;

/// The states that an erasure must keep.
#[derive(Default)]
pub struct SharedStates {
    /// The positions of the states that belong to existing files and to other entries of the trash.
    pub positions: BTreeSet<Position>,
    /// Those that would be left as the last version of an erased file, and keep it in the trash.
    pub last_versions: BTreeSet<Position>,
}

impl Trash<'_> {
    /// Finds the `states` that other files need. `erased` has the ids of the deletions that the states belong to.
    pub fn shared_states(
        &self,
        states: &[&FileState],
        erased: &BTreeSet<Position>,
    ) -> Result<SharedStates, ObjectError> {
        let mut remaining = Vec::new();
        let mut deleted = Vec::new();
        self.visit_heirs(states, |location, file| {
            let deletion = self.deletion(&self.locations.key(location)?, location, file)?;
            let stays_listed = deletion
                .as_ref()
                .is_some_and(|deletion| deletion.is_listed() && !erased.contains(&deletion.id));

            if file.end.is_none() || stays_listed {
                remaining.extend(file.last().map(|last| (location.to_owned(), last.seq)));
            } else if deletion.is_some() {
                deleted.push(Vec::from_iter(file.states.iter().map(|state| state.seq)));
            }
            Ok(())
        })?;

        let positions =
            BTreeSet::from_iter(self.follow(remaining, true)?.iter().map(|state| state.record.seq));
        let last_kept = |file: Vec<Position>| file.into_iter().rfind(|position| positions.contains(position));
        let last_versions = deleted.into_iter().filter_map(last_kept).collect();
        Ok(SharedStates { positions, last_versions })
    }

    /// The locations of the files that have any of these states as a version, or had it before they were erased.
    pub fn heir_locations(&self, states: &[&FileState]) -> Result<BTreeSet<String>, ObjectError> {
        let mut locations = BTreeSet::new();
        self.visit_heirs(states, |location, _| {
            locations.insert(location.to_owned());
            Ok(())
        })?;
        Ok(locations)
    }

    /// Visits the files of some states, and all that were renamed or restored from them, once each.
    fn visit_heirs(
        &self,
        states: &[&FileState],
        mut visit: impl FnMut(&str, &File) -> Result<(), ObjectError>,
    ) -> Result<(), ObjectError> {
        let mut pending =
            Vec::from_iter(states.iter().map(|state| (state.location.clone(), state.record.seq)));
        let mut visited = HashSet::new();
        let mut searched = HashSet::new();

        while let Some((location, position)) = pending.pop() {
            let files = self.files_at(&location)?;
            let Some(index) = file_at(&files, position) else {
                continue;
            };
            if !visited.insert((location.clone(), index)) {
                continue;
            }

            let file = &files[index];
            visit(&location, file)?;

            if let Some(end) = &file.end
                && let Some(key) = end.renamed_to()
            {
                let copied = end.position - 1;
                pending.push((self.locations.at(copied).locate(key)?, copied));
            }

            for state in &file.states {
                if let Some(restored) = restored_at(self.names, state.seq)?
                    && let Some(put) = self.removal(restored)?
                {
                    pending.push((self.locations.at(restored).locate(&put.key)?, restored));
                }
            }

            if searched.insert(location.clone()) {
                for namesake in self.namesakes(&location)? {
                    let others = self.files_at(&namesake)?;
                    let restores = others.iter().filter_map(|other| other.restores.keys().next());
                    pending.extend(restores.map(|restored| (namesake.clone(), *restored)));
                }
            }
        }
        Ok(())
    }
}

/// The index of the file that a put wrote to. Only the end of an erased file is left.
fn file_at(files: &[File], written: Position) -> Option<usize> {
    let ends_later = |file: &File| file.end.as_ref().is_some_and(|end| end.position > written);
    files.iter().position(|file| file.contains(written)).or_else(|| files.iter().position(ends_later))
}
