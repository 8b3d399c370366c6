//! Refuses a source whose data is not really there, because the app would start without it.

use super::Project;
use std::path::{Path, PathBuf};
use stead_engine::{if_present, is_mount_point};
use stead_module::Failure;
use stead_scheduler::{invalid, mount_points};

pub struct Presence {
    /// The mount points in the host's `/etc/fstab` at which nothing is mounted.
    unmounted: Vec<PathBuf>,
    /// Docker's and the project's own directories, in which an empty source is normal.
    own: Vec<PathBuf>,
    /// The paths of `--assume-mounted`.
    assumed: Vec<PathBuf>,
}

fn read_mount_points(table: &Path) -> Result<Vec<PathBuf>, Failure> {
    let bytes = if_present(std::fs::read(table)).map_err(|error| Failure::io(table.display(), &error))?;
    Ok(mount_points(&String::from_utf8_lossy(&bytes.unwrap_or_default())).map(PathBuf::from).collect())
}

/// Directories do not count, because Docker creates them when a container starts without its disk.
fn has_files(path: &Path) -> bool {
    // The copy reports an entry that cannot be read.
    let mut entries = walkdir::WalkDir::new(path).into_iter();
    entries.any(|entry| !entry.is_ok_and(|entry| entry.file_type().is_dir()))
}

fn is_below(path: &Path, directories: &[PathBuf]) -> bool {
    directories.iter().any(|directory| path.starts_with(directory))
}

impl Presence {
    /// `directory` is the project's, and `assumed` has paths of the Docker host or of this machine.
    pub fn new(project: &Project<'_>, directory: &Path, assumed: &[PathBuf]) -> Result<Self, Failure> {
        let host = project.host;

        // Only the kernel's table shows a bind mount within one file system.
        let mounted = read_mount_points(Path::new("/proc/self/mounts"))?;
        let mut unmounted = Vec::new();
        for point in read_mount_points(&host.locate("/etc/fstab")?)? {
            let point = host.locate(point)?;
            if point != host.root && !mounted.contains(&point) && !is_mount_point(&point) {
                unmounted.push(point);
            }
        }

        let mut own = vec![host.data_root.clone(), directory.to_owned()];
        for container in project.own() {
            own.push(host.locate(container.label("project.working_dir"))?);
        }
        own.retain(|directory| *directory != host.root);

        let mut all_assumed = assumed.to_vec();
        for path in assumed.iter().filter(|path| !path.starts_with(&host.root)) {
            all_assumed.push(host.locate(path)?);
        }
        Ok(Self { unmounted, own, assumed: all_assumed })
    }

    /// Checks the data of one of a service's mounts.
    pub fn check(&self, service: &str, data: &Path) -> Result<(), Failure> {
        let shown = data.display();
        let refuse = |problem: &str| invalid(format!("service {service} uses {shown}, {problem}"));
        let advice = format!("mount the disk; if this is all of the data, add --assume-mounted {data:?}");
        let is_assumed = is_below(data, &self.assumed);

        // Files below an unused mount point are stale, or were written while the disk was unmounted.
        let is_needed = |point: &&PathBuf| {
            (data.starts_with(point) || point.starts_with(data)) && !is_below(point, &self.assumed)
        };
        let unmounted = self.unmounted.iter().find(is_needed);

        if !data.exists() {
            let place = unmounted.map(|point| format!(" at {}", point.display())).unwrap_or_default();
            let advice = format!("mount its disk{place}, or create the directory to start without its data");
            return Err(refuse("which is missing").next(advice));
        }
        if is_assumed {
            return Ok(());
        }
        if let Some(point) = unmounted {
            let problem =
                format!("but the disk that /etc/fstab lists for {} is not mounted", point.display());
            return Err(refuse(&problem).next(advice));
        }

        // The disks of ZFS, of desktops and of mount units are not in fstab.
        if !is_below(data, &self.own) && !has_files(data) {
            return Err(refuse("which has no files, so its disk may not be mounted").next(advice));
        }
        Ok(())
    }
}
