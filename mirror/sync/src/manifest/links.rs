//! Resolves symbolic links without leaving the tree.

use super::Record;
use std::io::Result;
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;

/// The kernel's limit.
const MAX_LINKS: usize = 40;

/// Finds records by relative path.
pub trait Lookup {
    fn get(&self, path: &Path) -> Result<Option<Arc<Record>>>;

    /// Whether [`Self::get`] finds nothing through a link.
    fn is_exact(&self) -> bool {
        false
    }
}

/// A directory on disk.
impl Lookup for PathBuf {
    fn get(&self, path: &Path) -> Result<Option<Arc<Record>>> {
        Ok(Record::read(&self.join(path))?.map(Arc::new))
    }
}

#[derive(Default)]
pub struct Resolution {
    /// The links that were followed.
    pub links: Vec<PathBuf>,
    /// The place that they lead to, even if nothing is there.
    pub path: PathBuf,
    /// `None` for the root, and if the path is missing.
    pub record: Option<Arc<Record>>,
}

impl Resolution {
    pub fn file(&self) -> Option<&Record> {
        self.record.as_deref().filter(|record| record.is_file())
    }

    /// The links and the final path.
    pub fn steps(&self) -> impl Iterator<Item = &Path> {
        let steps = self.links.iter().chain([&self.path]).map(PathBuf::as_path);
        steps.filter(|path| *path != Path::new(""))
    }
}

/// Whether a link climbs no higher than the root and then only descends. If all links do, no chain of them escapes.
pub fn is_safe_link(path: &Path, target: &Path) -> bool {
    let parts = || target.components().filter(|part| *part != Component::CurDir);
    let up = parts().take_while(|part| *part == Component::ParentDir).count();
    up < path.components().count() && parts().skip(up).all(|part| matches!(part, Component::Normal(_)))
}

/// Follows the links in a path that has only plain names. An unsafe link or a loop leads nowhere.
pub fn resolve(tree: &impl Lookup, path: &Path) -> Result<Resolution> {
    let mut result = Resolution { path: path.into(), ..Resolution::default() };
    if tree.is_exact() {
        result.record = tree.get(path)?.filter(|record| record.target().is_none());
    }
    while result.record.is_none() && result.links.len() < MAX_LINKS {
        let (mut reached, mut rest) = (PathBuf::new(), result.path.components());
        let record = loop {
            let Some(name) = rest.next() else {
                return Ok(result);
            };
            reached.push(name);
            match tree.get(&reached)? {
                Some(record) if !record.is_dir() || reached == result.path => break record,
                Some(_) => {}
                None => return Ok(result),
            }
        };
        let Some(target) = record.target().filter(|target| is_safe_link(&reached, target)) else {
            result.record = (reached == result.path && record.target().is_none()).then_some(record);
            break;
        };
        let mut next = super::parent(&reached).to_owned();
        for part in target.components().chain(rest) {
            match part {
                Component::ParentDir => drop(next.pop()),
                Component::Normal(name) => next.push(name),
                _ => {}
            }
        }
        result.links.push(reached);
        result.path = next;
    }
    Ok(result)
}
