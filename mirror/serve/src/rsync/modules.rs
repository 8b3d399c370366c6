//! The rsync modules of a node: their configuration, and the locks on their trees.

use crate::trees::Trees;
use rustix::fs::{FlockOperation, flock};
use std::collections::{BTreeMap, HashMap};
use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use stead_mirror_fleet::Assignment;
use stead_mirror_fleet::options::Aliases;

const REFUSE_LINKS: &str = "refuse options = copy-links copy-unsafe-links copy-dirlinks";

#[derive(Clone)]
pub(super) enum Module {
    /// `PROJECT` or `PROJECT/DIRECTORY`.
    Directory(String),
    /// The directory of all trees, restricted to these projects.
    Root(Vec<String>),
}

/// Modules by name.
pub(super) type Modules = BTreeMap<String, Module>;

/// Shared locks on trees, by inode. A sync does not reuse a replaced tree while it is locked.
#[derive(Default)]
pub(super) struct Locks(HashMap<(u64, u64), File>);

impl Module {
    /// The project that the module's traffic counts for.
    pub fn project(&self) -> Option<(&str, &str)> {
        match self {
            Self::Directory(target) => Some(Aliases::split(target)),
            Self::Root(_) => None,
        }
    }

    /// Locks the published trees. Fails if the module's directory is missing or outside its project.
    pub fn lock(&self, trees: &Trees, locks: &mut Locks) -> io::Result<()> {
        match self {
            Self::Directory(target) => {
                let (project, directory) = Aliases::split(target);
                locks.add(trees, project)?;
                // rsync would follow any symlink on the way to this directory.
                let directory = Path::new(".").join(directory);
                trees.open_blocking(project, &directory).map(drop)
            }
            Self::Root(projects) => projects.iter().try_for_each(|project| match locks.add(trees, project) {
                Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
                result => result,
            }),
        }
    }
}

impl Locks {
    fn add(&mut self, trees: &Trees, project: &str) -> io::Result<()> {
        let tree = trees.open_blocking(project, Path::new("."))?;
        flock(&tree, FlockOperation::LockShared)?;
        let metadata = tree.metadata()?;
        self.0.entry((metadata.dev(), metadata.ino())).or_insert(tree);
        Ok(())
    }
}

/// The assigned projects and their aliases, without those that `rsyncd.conf` cannot express.
pub(super) fn modules(assignment: &Assignment, aliases: &Aliases) -> Modules {
    let is_name = |name: &&String| {
        *name != "global" && name.chars().all(|c| c.is_ascii_alphanumeric() || "-_+.".contains(c))
    };
    let projects: Vec<_> = assignment.projects.keys().filter(is_name).cloned().collect();
    let aliases = aliases.rsync.iter().filter(|(name, _)| is_name(name));
    let modules = aliases.chain(projects.iter().map(|name| (name, name)));
    modules
        .filter_map(|(name, target)| {
            let module = if target == Aliases::ROOT {
                Module::Root(projects.clone())
            } else if assignment.projects.contains_key(Aliases::split(target).0)
                && !target.contains(is_special)
            {
                Module::Directory(target.clone())
            } else {
                return None;
            };
            Some((name.clone(), module))
        })
        .collect()
}

fn is_special(c: char) -> bool {
    c.is_control() || "%\\".contains(c)
}

/// The text of `rsyncd.conf`. The directory comes from the environment, because the format has no quoting.
pub(super) fn config(assignment: &Assignment, modules: &Modules, is_root: bool) -> String {
    let confinement = match is_root {
        // rsync also switches to the user `nobody`.
        true => "use chroot = yes".to_owned(),
        false => format!("use chroot = no\n{REFUSE_LINKS}"),
    };
    let mut text = format!(
        "{confinement}\nread only = yes\nmunge symlinks = no\nnumeric ids = yes\nreverse lookup = no\n\
         log file = /dev/null\ntimeout = {}\n",
        super::IDLE_TIMEOUT.as_secs()
    );
    for (name, module) in modules {
        text += &match module {
            Module::Directory(target) => {
                let project = &assignment.projects[Aliases::split(target).0].project;
                let comment = project.description.as_deref().unwrap_or_default();
                let comment = comment.replace(is_special, " ");
                format!("[{name}]\npath = %TREES%/{target}\ncomment = {comment}\n")
            }
            Module::Root(projects) => {
                let visible: String = projects.iter().flat_map(|name| ["+ /", name, "/*** "]).collect();
                format!(
                    "[{name}]\npath = %TREES%\ncomment = All projects\nfilter = {visible}- /* - /*/**\n\
                     {REFUSE_LINKS}\n"
                )
            }
        };
    }
    text
}
