//! A file's *verifier* changes whenever its uncommitted writes may have been lost. Clients compare the verifiers of their
//! writes with that of the commit.
//!
//! The verifier is a base that several files share, plus the number of the file's own losses. A crash replaces all bases.

use parking_lot::Mutex;
use std::collections::HashMap;
use std::io;
use std::path::Path;
use stead_runtime::durable;

/// Holds the verifiers from a clean stop until the next start, so that clients do not take their writes for lost.
pub const VERIFIER_FILE: &str = "file-verifiers";
/// Inodes with the same remainder share a base.
const BASES: usize = 1021;
/// The files whose losses are counted separately. A loss in any further file changes its base.
const MAX_COUNTED_FILES: usize = 1 << 16;

pub struct Verifiers(Mutex<State>);

struct State {
    bases: [u64; BASES],
    /// By inode. A deleted file keeps its count, because it can be restored.
    losses: HashMap<u64, u64>,
}

fn base_index(inode: u64) -> usize {
    (inode % BASES as u64) as usize
}

impl Verifiers {
    /// Reads the result of [`Self::encode`]. Missing bases start from `seed`.
    pub fn decode(saved: &[u8], seed: u64) -> Self {
        let (words, _) = saved.as_chunks();
        let mut words = words.iter().copied().map(u64::from_le_bytes);
        let bases = std::array::from_fn(|_| words.next().unwrap_or(seed));
        let losses = std::iter::from_fn(|| words.next().zip(words.next())).collect();
        Self(Mutex::new(State { bases, losses }))
    }

    /// The bases, and then each inode with its losses, as little-endian words.
    pub fn encode(&self) -> Vec<u8> {
        let state = self.0.lock();
        let losses = state.losses.iter().flat_map(|(inode, count)| [inode, count]);
        let words = state.bases.iter().chain(losses);
        words.flat_map(|word| word.to_le_bytes()).collect()
    }

    pub fn get(&self, inode: u64) -> u64 {
        let state = self.0.lock();
        let losses = state.losses.get(&inode).copied().unwrap_or(0);
        state.bases[base_index(inode)].wrapping_add(losses)
    }

    pub fn has_losses(&self, inode: u64) -> bool {
        self.0.lock().losses.contains_key(&inode)
    }

    pub fn record_loss(&self, inode: u64) {
        let mut state = self.0.lock();
        if state.losses.len() < MAX_COUNTED_FILES || state.losses.contains_key(&inode) {
            *state.losses.entry(inode).or_default() += 1;
        } else {
            let base = &mut state.bases[base_index(inode)];
            *base = base.wrapping_add(1);
        }
    }
}

/// Reads and removes the saved verifiers. If they survived a crash, they would hide the writes that it lost.
pub fn take_saved(path: &Path) -> io::Result<Vec<u8>> {
    let remove = || std::fs::remove_file(path).and_then(|()| durable::sync_parent(path));
    match std::fs::read(path) {
        Ok(saved) => remove().map(|()| saved),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        Err(error) => {
            tracing::warn!(%error, "cannot read the write verifiers; clients may report lost writes");
            if let Err(error) = remove() {
                tracing::warn!(%error, "cannot remove the write verifiers");
            }
            Ok(Vec::new())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILE: u64 = 5;
    const SAME_BASE: u64 = FILE + BASES as u64;

    #[test]
    fn a_loss_changes_only_its_own_file_and_survives_a_clean_stop() {
        let verifiers = Verifiers::decode(&[], u64::MAX);
        verifiers.record_loss(FILE);
        verifiers.record_loss(FILE);
        let restarted = Verifiers::decode(&verifiers.encode(), 77);
        for verifiers in [verifiers, restarted] {
            assert_eq!(verifiers.get(FILE), 1);
            assert_eq!(verifiers.get(SAME_BASE), u64::MAX);
            assert!(verifiers.has_losses(FILE));
            assert!(!verifiers.has_losses(SAME_BASE));
        }
    }

    #[test]
    fn a_loss_beyond_the_limit_still_changes_the_verifier() {
        let verifiers = Verifiers::decode(&[], 0);
        let limit = MAX_COUNTED_FILES as u64;
        for inode in (0..limit + 2000).chain([FILE, limit]) {
            let before = verifiers.get(inode);
            verifiers.record_loss(inode);
            assert_eq!(verifiers.get(inode), before + 1);
        }
        assert_eq!(verifiers.0.lock().losses.len(), MAX_COUNTED_FILES);
    }

    #[test]
    fn a_file_with_only_the_bases_keeps_its_verifiers() {
        let saved: Vec<u8> = (100..1121_u64).flat_map(u64::to_le_bytes).collect();
        let verifiers = Verifiers::decode(&saved, 77);
        assert_eq!(verifiers.get(SAME_BASE), 105);
        assert_eq!(verifiers.get(1020), 1120);
        assert_eq!(verifiers.encode(), saved);
    }

    #[test]
    fn unreadable_verifiers_are_not_used_by_a_later_start() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("verifiers");
        let target = directory.path().join("target");
        std::fs::create_dir(&target).unwrap();
        std::os::unix::fs::symlink(&target, &path).unwrap();
        assert!(take_saved(&path).unwrap().is_empty());

        // The fault ends.
        std::fs::remove_dir(&target).unwrap();
        std::fs::write(&target, "outdated").unwrap();
        assert!(take_saved(&path).unwrap().is_empty());
    }
}
