//! Writable layers that outlive their containers.
//!
//! A layer is in its container's directory while that exists, and otherwise in `writable/NAME.FORM`. It moves by one
//! rename, so a crash leaves it in exactly one place, and every step can be repeated.

use crate::{Container, Engine, if_present, ignore_missing, try_list};
use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use stead_runtime::durable::sync_parent;

const STORE: &str = "writable";
/// A layer is a file system with a size limit, or else a plain directory.
const FORMS: [&str; 2] = ["layer.img", "upper"];
/// In a container's directory, a symbolic link whose target is the layer's name. A link is never half written.
const CLAIM: &str = "layer-name";

/// A claim continues after its caller is cancelled, and must not move a layer into a directory that is being deleted.
static MOVES: Mutex<()> = Mutex::new(());

fn stored(root: &Path, name: &str, form: &str) -> PathBuf {
    root.join(STORE).join(format!("{name}.{form}"))
}

fn move_if_present(from: &Path, to: &Path) -> io::Result<()> {
    if from.try_exists()? {
        fs::rename(from, to)?;
        sync_parent(to)?;
        sync_parent(from)?;
    }
    Ok(())
}

impl Container {
    fn claimed_layer(&self) -> io::Result<Option<String>> {
        let target = if_present(fs::read_link(self.directory.join(CLAIM)))?;
        Ok(target.map(|name| name.to_string_lossy().into_owned()))
    }

    /// Deletes its directory, in which nothing may be mounted. A claimed layer moves to the store. Blocks.
    pub(crate) fn remove_directory(&self) -> io::Result<()> {
        let _guard = MOVES.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(name) = self.claimed_layer()? {
            fs::create_dir_all(self.root.join(STORE))?;
            for form in FORMS {
                move_if_present(&self.directory.join(form), &stored(&self.root, &name, form))?;
            }
        }
        ignore_missing(fs::remove_dir_all(&self.directory))
    }
}

impl Engine {
    /// Gives the container `id` the writable layer `name`, which then survives [`Container::remove`]. The name must be
    /// a file name without dots. Returns false while another container has that layer. Blocks.
    pub fn claim_writable_layer(&self, id: &str, name: &str) -> io::Result<bool> {
        let _guard = MOVES.lock().unwrap_or_else(PoisonError::into_inner);
        let container = self.container(id);
        let name = match container.claimed_layer()? {
            Some(claimed) => claimed,
            None => {
                for other in self.containers()? {
                    if self.container(&other).claimed_layer()?.as_deref() == Some(name) {
                        return Ok(false);
                    }
                }

                // The store is created now, because the disk may be full when the container stops.
                fs::create_dir_all(self.root.join(STORE))?;
                fs::create_dir_all(&container.directory)?;
                let claim = container.directory.join(CLAIM);
                std::os::unix::fs::symlink(name, &claim)?;
                for path in claim.ancestors().take_while(|path| path.starts_with(&self.root)) {
                    sync_parent(path)?;
                }
                name.to_owned()
            }
        };

        // A container that already has a layer may be running on it.
        if FORMS.iter().all(|form| !container.directory.join(form).exists()) {
            for form in FORMS {
                move_if_present(&stored(&self.root, &name, form), &container.directory.join(form))?;
            }
        }
        Ok(true)
    }

    /// Deletes the stored layers that are not `wanted`, and returns their names. Blocks.
    pub fn prune_writable_layers(&self, wanted: &BTreeSet<String>) -> io::Result<Vec<String>> {
        let mut deleted = Vec::new();
        for file in try_list(&self.root.join(STORE))? {
            let name = file.split('.').next().unwrap_or_default();
            if !wanted.contains(name) {
                let path = self.root.join(STORE).join(&file);
                ignore_missing(if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) })?;
                deleted.push(name.to_owned());
            }
        }
        Ok(deleted)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_layer_passes_to_one_container_at_a_time() {
        let root = tempfile::tempdir().unwrap();
        let engine = Engine::new(root.path().to_owned());
        let first = engine.container("7-1");
        let second = engine.container("7-2");

        // A container may have its layer before it claims it.
        fs::create_dir_all(&first.directory).unwrap();
        fs::write(first.directory.join("layer.img"), "files").unwrap();
        assert!(engine.claim_writable_layer("7-1", "7-1").unwrap());
        assert!(!engine.claim_writable_layer("7-2", "7-1").unwrap());

        first.remove_directory().unwrap();
        for _ in 0..2 {
            assert!(engine.claim_writable_layer("7-2", "7-1").unwrap());
            assert_eq!(fs::read_to_string(second.directory.join("layer.img")).unwrap(), "files");
        }
    }

    #[test]
    fn only_wanted_layers_stay() {
        let root = tempfile::tempdir().unwrap();
        let engine = Engine::new(root.path().to_owned());
        for id in ["7-1", "7-10"] {
            let container = engine.container(id);
            assert!(engine.claim_writable_layer(id, id).unwrap());
            fs::create_dir_all(container.directory.join("upper/etc")).unwrap();
            container.remove_directory().unwrap();
        }

        assert_eq!(engine.prune_writable_layers(&["7-1".to_owned()].into()).unwrap(), ["7-10"]);
        assert_eq!(try_list(&root.path().join(STORE)).unwrap(), ["7-1.upper"]);
    }
}
