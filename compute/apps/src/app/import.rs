//! Replaces a project's bind mounts with storage that follows the app to any node. It never writes to the project.
//!
//! | The source | Becomes |
//! |---|---|
//! | Small, and only read | A seed in the revision |
//! | Large, and only read | A volume for each state of the source |
//! | Writable | One volume, which a seed or an upload fills once |

use super::pack::{self, Listing};
use clap::Args;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::{Path, PathBuf};
use stead_cli::output::size;
use stead_compose::Application;
use stead_module::{Failure, codes};
use stead_scheduler::app_api::{Assessment, THIN_VOLUME_BYTES};
use stead_scheduler::cli::Remote;
use stead_scheduler::is_new_directory;
use stead_workload::{Mount, MountKind, Seed, VolumeOrigin};

/// The encoded seeds of all services, which must fit into one request with the rest of the app.
const MAX_SEED_BYTES: usize = 400 << 10;

/// The location of each mount's data on a Docker host, by its source: a host path or a volume's name.
pub type DockerData = BTreeMap<PathBuf, PathBuf>;

#[derive(Args, Default)]
pub struct Selection {
    /// Also import this mounted host path; can be repeated
    #[arg(long, value_name = "PATH")]
    pub import: Vec<PathBuf>,
    /// Leave this path of the project on the host; can be repeated
    #[arg(long, value_name = "PATH")]
    pub keep: Vec<PathBuf>,
    #[arg(skip)]
    pub docker: DockerData,
    /// The [labels](label) of paths that were copied from Docker. A seed could replace their volumes' data.
    #[arg(skip)]
    pub protected: BTreeSet<String>,
}

impl Selection {
    pub fn is_empty(&self) -> bool {
        self.import.is_empty() && self.keep.is_empty()
    }
}

#[derive(Clone, Copy, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
enum Action {
    /// Stored in the revision.
    Embed,
    /// Its volume exists.
    Keep,
    /// The source is missing, so the app gets an empty directory.
    Create,
    /// The revision has the volume's initial content.
    Seed,
    Upload,
}

/// A source with all mounts at or below it.
#[derive(Serialize)]
pub struct Import {
    path: PathBuf,
    pub volume: Option<String>,
    action: Action,
    bytes: u64,
    #[serde(skip)]
    seed: Option<Seed>,
}

impl fmt::Display for Import {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (path, volume, bytes) =
            (self.path.display(), self.volume.as_deref().unwrap_or_default(), size(self.bytes));
        match self.action {
            Action::Embed => write!(formatter, "{path}: is stored with the app ({bytes})"),
            Action::Keep if self.seed.is_some() => write!(
                formatter,
                "{path}: already in volume {volume}; edits apply unless the app has changed the same files"
            ),
            Action::Keep => write!(formatter, "{path}: already in volume {volume}, and not copied again"),
            Action::Create if self.volume.is_none() => {
                write!(formatter, "{path}: does not exist, so the app gets an empty directory")
            }
            Action::Create => write!(formatter, "{path}: does not exist, so volume {volume} starts empty"),
            Action::Seed | Action::Upload => write!(formatter, "{path}: goes into volume {volume} ({bytes})"),
        }
    }
}

impl Import {
    pub fn needs_upload(&self) -> bool {
        self.action == Action::Upload
    }

    fn volume_bytes(&self) -> u64 {
        THIN_VOLUME_BYTES.max(self.bytes.saturating_mul(4)).min(1 << 44).next_multiple_of(1 << 20)
    }

    /// Returns the volume that the submission must create, if any.
    pub async fn upload(&self, remote: &Remote<'_>, app: &str) -> Result<Option<String>, Failure> {
        let Some(volume) = self.volume.clone().filter(|_| self.needs_upload()) else {
            return Ok(None);
        };
        let url = remote.url(app).segment("imports").segment(&volume);
        let url = url.with("bytes", &self.bytes.to_string()).with("size", &self.volume_bytes().to_string());
        pack::upload(remote, url, &self.path).await.map(|()| Some(volume))
    }
}

/// The path in a volume's name. It does not change when the project moves.
pub fn label(path: &Path, directory: &Path) -> String {
    // Deeper paths outside the project are usually written as absolute ones.
    let bases = directory
        .ancestors()
        .take(2)
        .enumerate()
        .filter(|(levels, base)| *levels == 0 || base.parent().is_some());
    let relative = bases.into_iter().find_map(|(levels, base)| {
        Some(Path::new(&"../".repeat(levels)).join(path.strip_prefix(base).ok()?))
    });
    relative.as_deref().unwrap_or(path).display().to_string().trim_end_matches('/').to_owned()
}

/// The imported path that contains `path`, with its volume.
fn imported_ancestor<'a>(
    app: &str,
    path: &'a Path,
    directory: &Path,
    cluster: &Assessment,
) -> Option<(&'a Path, String)> {
    let names = path
        .ancestors()
        .filter(|one| one.parent().is_some())
        .map(|one| (one, VolumeOrigin::Directory.name(app, &label(one, directory))));
    names.filter(|(_, volume)| cluster.volumes.contains(volume)).last()
}

fn binds(application: &Application) -> impl Iterator<Item = &Mount> {
    application.deployment.services.values().flat_map(|one| one.task.mounts_of(MountKind::Bind))
}

/// A mounted host path whose data has moved to a volume.
pub fn already_imported(
    application: &Application,
    directory: &Path,
    cluster: &Assessment,
) -> Option<(String, String)> {
    binds(application).find_map(|mount| {
        Some((
            mount.source.clone(),
            imported_ancestor(&application.name, mount.source.as_ref(), directory, cluster)?.1,
        ))
    })
}

fn conflict(message: String, next: impl Into<String>) -> Failure {
    Failure::new(codes::CONFLICT, message).next(next)
}

struct Planner<'a> {
    app: &'a str,
    cluster: &'a Assessment,
    seed_budget: usize,
    protected: &'a BTreeSet<String>,
}

impl Planner<'_> {
    /// Refuses a first import that would not have the app's current data.
    fn check_source(&self, path: &Path, label: &str) -> Result<(), Failure> {
        let (app, shown) = (self.app, path.display());
        if let Some(part) =
            self.cluster.volumes.iter().find(|volume| VolumeOrigin::Directory.is_below(app, label, volume))
        {
            return Err(conflict(
                format!("a part of {shown} is already in volume {part}"),
                "mount only the paths that were imported, or copy that data out and delete its volume",
            ));
        }
        let overlaps = |other: &str| path.starts_with(other) || Path::new(other).starts_with(path);
        // The first entry of a path is the latest.
        match self.cluster.host_data.iter().find(|data| overlaps(&data.path)) {
            Some(data) if data.in_use => Err(conflict(
                format!("app {app} is using {shown}"),
                format!("run `stead app stop {app}` first, or leave the path on the host with --keep"),
            )),
            Some(data) => data.other_node.as_ref().map_or(Ok(()), |node| {
                Err(conflict(
                    format!("the data of {shown} is on node {node}"),
                    "run the command on that node",
                ))
            }),
            None => Ok(()),
        }
    }

    /// Packs a source if it is small, and fits the budget once for each of its mounts.
    async fn seed(
        &mut self,
        path: &Path,
        listing: Option<&Listing>,
        mounts: usize,
    ) -> Result<Option<Seed>, Failure> {
        if !listing.is_some_and(Listing::suits_a_seed) {
            return Ok(None);
        }
        let seed =
            Some(pack::seed(path).await?).filter(|seed| seed.archive.len() * mounts <= self.seed_budget);
        self.seed_budget -= seed.as_ref().map_or(0, |seed| seed.archive.len() * mounts);
        Ok(seed)
    }

    async fn import(&mut self, label: String, path: PathBuf, mounts: &[&Mount]) -> Result<Import, Failure> {
        let own = VolumeOrigin::Directory.name(self.app, &label);
        let is_protected = self.protected.contains(&label);
        if self.cluster.volumes.contains(&own) {
            let mut host_data = self.cluster.host_data.iter();
            if host_data.any(|data| data.is_mounted && Path::new(&data.path).starts_with(&path)) {
                return Err(conflict(
                    format!(
                        "the app uses {} again, and volume {own} has an earlier import of it",
                        path.display()
                    ),
                    "copy out what you need from that volume, and delete it",
                ));
            }
            // The source is no longer needed, so it may be large or unreadable.
            let listing = Listing::read(&path, true).await.ok().flatten();
            let listing = listing.filter(|_| !is_protected);
            let seed = self.seed(&path, listing.as_ref(), mounts.len()).await.unwrap_or_default();
            return Ok(Import { path, volume: Some(own), action: Action::Keep, bytes: 0, seed });
        }
        let is_writable = mounts.iter().any(|mount| !mount.read_only);
        if is_writable {
            self.check_source(&path, &label)?;
        }
        let listing = Listing::read(&path, false).await?;
        let seedable = listing.as_ref().filter(|_| !(is_protected && is_writable));
        let mut seed = self.seed(&path, seedable, mounts.len()).await?;
        let copies =
            format!("{}{}-", VolumeOrigin::Copy.prefix(self.app), pack::short_hash(label.as_bytes()));
        let (volume, action) = match (&listing, &seed) {
            (None, _) => match self.cluster.mounted.iter().find(|volume| volume.starts_with(&copies)) {
                Some(copy) => (Some(copy.clone()), Action::Keep),
                None if is_writable => (Some(own), Action::Create),
                None if is_protected => {
                    let problem = format!("{} was imported from Docker, but is missing here", path.display());
                    return Err(conflict(problem, "copy it from the Docker host"));
                }
                None => {
                    seed = Some(pack::empty_seed()?);
                    (None, Action::Create)
                }
            },
            (_, Some(_)) if is_writable => (Some(own), Action::Seed),
            (_, Some(_)) => (None, Action::Embed),
            _ if is_writable => (Some(own), Action::Upload),
            (Some(listing), _) => {
                let copy = copies + &listing.fingerprint;
                (
                    Some(copy.clone()),
                    if self.cluster.volumes.contains(&copy) { Action::Keep } else { Action::Upload },
                )
            }
        };
        Ok(Import { path, volume, action, bytes: listing.map_or(0, |listing| listing.bytes), seed })
    }
}

/// Resolves a path of the command line, if a service mounts it or something below it.
pub fn mounted_path(application: &Application, directory: &Path, path: &Path) -> Option<PathBuf> {
    let candidates = [std::path::absolute(path), path.canonicalize(), Ok(directory.join(path))];
    let mut paths = candidates.into_iter().flatten();
    paths.find(|path| binds(application).any(|mount| Path::new(&mount.source).starts_with(path)))
}

/// Groups the mounts to import by the outermost path that shares their data.
fn sources<'a>(
    application: &'a Application,
    directory: &Path,
    selection: &Selection,
    cluster: &Assessment,
) -> Result<BTreeMap<PathBuf, Vec<&'a Mount>>, Failure> {
    let resolve = |path: &PathBuf| {
        let found = mounted_path(application, directory, path);
        found.ok_or_else(|| Failure::usage(format!("no service mounts {}", path.display())))
    };
    let [added, kept] = [&selection.import, &selection.keep]
        .map(|paths| paths.iter().map(resolve).collect::<Result<Vec<_>, _>>());
    let (added, kept) = (added?, kept?);
    let existing = |path: &Path| {
        imported_ancestor(&application.name, path, directory, cluster).map(|(path, _)| path.to_owned())
    };
    if let Some(path) = kept.iter().find(|path| existing(path).is_some()) {
        return Err(conflict(
            format!("{} is already imported", path.display()),
            "copy its data out with `stead app cp`, and delete its volume",
        ));
    }
    let is_selected = |mount: &&Mount| {
        let path = Path::new(&mount.source);
        let is_own = application.relative_paths.contains(&mount.source)
            || (path.starts_with(directory) && directory.parent().is_some());
        // The command may run on a machine that is not a node, and must not upload its files unasked.
        let is_new =
            is_new_directory(cluster, &mount.source) && selection.docker.is_empty() && !path.exists();
        existing(path).is_some()
            || selection.docker.contains_key(path)
            || ((is_own || is_new || added.iter().any(|one| path.starts_with(one)))
                && !kept.iter().any(|one| path.starts_with(one)))
    };
    let (selected, mut groups) =
        (Vec::from_iter(binds(application).filter(is_selected)), BTreeMap::<_, Vec<_>>::new());
    let writable = || selected.iter().filter(|mount| !mount.read_only).map(|mount| Path::new(&mount.source));
    for mount in &selected {
        let path = Path::new(&mount.source);
        // A directory is shared with the mounts inside it if any of them writes.
        let is_shared =
            |outer: &&Path| path.starts_with(outer) && writable().any(|written| written.starts_with(outer));
        let outermost =
            selected.iter().map(|other| Path::new(&other.source)).filter(is_shared).min().unwrap_or(path);
        groups.entry(existing(outermost).unwrap_or(outermost.to_owned())).or_default().push(*mount);
    }
    Ok(groups)
}

/// Decides each import, and changes the app's mounts to match. Volumes without a size become thin and large.
pub async fn plan(
    application: &mut Application,
    project: Option<(&Path, &Selection)>,
    cluster: &Assessment,
) -> Result<Vec<Import>, Failure> {
    let mut imports = Vec::new();
    if let Some((directory, selection)) = project {
        let mut planner = Planner {
            app: &application.name,
            cluster,
            seed_budget: MAX_SEED_BYTES,
            protected: &selection.protected,
        };
        for (path, mounts) in sources(application, directory, selection, cluster)? {
            let members = Vec::from_iter(mounts.iter().map(|mount| mount.source.clone()));
            let data = selection.docker.get(&path).unwrap_or(&path).clone();
            let import = planner.import(label(&path, directory), data, &mounts).await?;
            let is_missing =
                |path: &&String| application.required_paths.contains(*path) && !Path::new(path).exists();
            if let Some(path) = members.iter().find(is_missing).filter(|_| import.action != Action::Keep) {
                return Err(stead_scheduler::invalid(format!(
                    "{path} does not exist, and create_host_path is false"
                )));
            }
            imports.push((import, path, members));
        }
        for (name, data) in selection.docker.iter().filter(|(source, _)| source.is_relative()) {
            if let Some(listing) = Listing::read(data, false).await? {
                let import = Import {
                    path: data.clone(),
                    volume: Some(name.display().to_string()),
                    action: Action::Upload,
                    bytes: listing.bytes,
                    seed: None,
                };
                imports.push((import, name.clone(), Vec::new()));
            }
        }
    }
    let deployment = &mut application.deployment;
    for one in deployment.services.values_mut() {
        let options = &mut one.task.options;
        one.task.mounts.retain_mut(|mount| {
            if mount.kind == MountKind::Volume && !mount.external {
                mount.size_bytes.get_or_insert(THIN_VOLUME_BYTES);
            }
            let Some((import, path, _)) = imports
                .iter()
                .find(|(.., members)| mount.kind == MountKind::Bind && members.contains(&mount.source))
            else {
                return true;
            };
            let inside =
                Path::new(&mount.source).strip_prefix(path).ok().filter(|rest| *rest != Path::new(""));
            options.subpaths.extend(inside.map(|rest| (mount.target.clone(), rest.display().to_string())));
            options.seeds.extend(import.seed.clone().map(|seed| (mount.target.clone(), seed)));
            (mount.kind, mount.size_bytes) = (MountKind::Volume, Some(THIN_VOLUME_BYTES));
            mount.source = import.volume.clone().unwrap_or_default();
            import.volume.is_some()
        });
    }
    deployment.normalize().map_err(stead_scheduler::invalid)?;
    Ok(imports.into_iter().map(|(import, ..)| import).collect())
}
