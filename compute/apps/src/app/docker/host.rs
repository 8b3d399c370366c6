//! Reads the state of a Docker host from its files. It never contacts the daemon, and never writes.

use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use stead_engine::archive;
use stead_engine::if_present;
use stead_module::Failure;
use stead_scheduler::invalid;

const DEFAULT_DATA_ROOT: &str = "/var/lib/docker";
const MOUNT_IT: &str = "mount it, and pass Compose files that use a bind mount with -f";
const CONTAINERD_BLOBS: &str = "/var/lib/containerd/io.containerd.content.v1.content/blobs";

/// The contents of `containers/ID/config.v2.json`.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Container {
    #[serde(skip)]
    pub id: String,
    pub name: String,
    pub created: String,
    pub config: Value,
    /// The mounts, by their paths in the container.
    pub mount_points: BTreeMap<PathBuf, MountPoint>,
    #[serde(default)]
    pub network_settings: Value,
    #[serde(default)]
    pub has_been_started_before: bool,
    state: Value,
    driver: String,
    image: String,
    image_manifest: Option<Value>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct MountPoint {
    /// The volume's name, which is empty for other mounts.
    pub name: String,
    pub source: String,
    #[serde(rename = "RW")]
    pub is_writable: bool,
    pub spec: Value,
    driver: String,
}

impl Container {
    /// Returns a label that Compose sets, or an empty string.
    pub fn label(&self, key: &str) -> &str {
        let value = &self.config["Labels"][format!("com.docker.compose.{key}")];
        value.as_str().unwrap_or_default()
    }

    pub fn is_running(&self) -> bool {
        self.state["Running"] != false
    }
}

pub struct Host {
    /// The mount point of the host's root file system on this machine.
    pub root: PathBuf,
    pub data_root: PathBuf,
}

fn read_json<T: DeserializeOwned>(path: &Path) -> Result<Option<T>, Failure> {
    let parsed = fs::read(path).and_then(|bytes| Ok(serde_json::from_slice(&bytes)?));
    if_present(parsed).map_err(|error| Failure::io(path.display(), &error))
}

impl Host {
    pub fn open(root: Option<&Path>, data_root: Option<&Path>) -> Result<Self, Failure> {
        let resolve = |path: &Path| path.canonicalize().map_err(|error| Failure::io(path.display(), &error));
        let data_root = data_root.map(resolve).transpose()?;
        // The bind mounts of /mnt/old/var/lib/docker are below /mnt/old, not on this machine.
        let standard = data_root.as_ref().filter(|path| path.ends_with("var/lib/docker"));
        let root = root.or(standard.and_then(|path| path.ancestors().nth(3)));
        let mut host = Self {
            root: resolve(root.unwrap_or(Path::new("/")))?,
            data_root: data_root.clone().unwrap_or_default(),
        };
        if data_root.is_none() {
            let settings: Value = read_json(&host.locate("/etc/docker/daemon.json")?)?.unwrap_or_default();
            host.data_root = host.locate(settings["data-root"].as_str().unwrap_or(DEFAULT_DATA_ROOT))?;
        }
        Ok(host)
    }

    /// Translates a path of the host. Absolute symbolic links resolve below the host's root.
    pub fn locate(&self, path: impl AsRef<Path>) -> Result<PathBuf, Failure> {
        let path = path.as_ref();
        let joined = self.root.join(path.strip_prefix("/").unwrap_or(path));
        let found = archive::locate(&self.root, path).and_then(|file| archive::proc_path(&file).read_link());
        match found {
            // If only the joined path exists, a link leads to an unrelated file of this machine.
            Err(error) if error.kind() == std::io::ErrorKind::NotFound && !joined.exists() => Ok(joined),
            found => found.map_err(|error| Failure::io(joined.display(), &error)),
        }
    }

    /// Lists the subdirectories of a directory in the data root.
    pub fn list(&self, directory: &str) -> Result<Vec<String>, Failure> {
        let path = self.data_root.join(directory);
        let entries = path.read_dir().and_then(|all| all.collect::<Result<Vec<_>, _>>());
        let advice = "run the command as root, and name Docker's files with --root or --data-root";
        let entries = entries.map_err(|error| Failure::io(path.display(), &error).next(advice))?;
        let directories = entries.iter().filter(|entry| entry.path().is_dir());
        let names = directories.map(|entry| entry.file_name().display().to_string());
        Ok(names.collect())
    }

    /// Returns all containers, with the first replica of each service before the others.
    pub fn containers(&self) -> Result<Vec<Container>, Failure> {
        let mut containers: Vec<Container> = Vec::new();
        for id in self.list("containers")? {
            let path = self.data_root.join(format!("containers/{id}/config.v2.json"));
            containers.extend(read_json::<Container>(&path)?.map(|one| Container { id, ..one }));
        }
        for container in &mut containers {
            container.name = container.name.trim_start_matches('/').to_owned();
            // A tmpfs has no data.
            let mounts = &mut container.mount_points;
            mounts.retain(|_, mount| !mount.name.is_empty() || !mount.source.is_empty());
        }
        containers.sort_by_key(|one| (one.label("container-number") != "1", one.name.clone()));
        Ok(containers)
    }

    /// Returns a container's `hostconfig.json`. Like Docker, it treats a missing file as an empty one.
    pub fn host_config(&self, container: &Container) -> Result<Value, Failure> {
        let path = self.data_root.join("containers").join(&container.id).join("hostconfig.json");
        Ok(read_json(&path)?.unwrap_or_default())
    }

    /// Returns the settings of a container's image, which Docker has merged into the container's own.
    pub fn image_config(&self, container: &Container) -> Result<Option<Value>, Failure> {
        let read_blob = |digest: &Value| match digest.as_str() {
            Some(digest) => {
                read_json::<Value>(&self.locate(Path::new(CONTAINERD_BLOBS).join(digest.replace(':', "/")))?)
            }
            None => Ok(None),
        };

        let image = match &container.image_manifest {
            Some(link) => read_blob(&read_blob(&link["digest"])?.unwrap_or_default()["config"]["digest"])?,
            None => {
                let store = self.data_root.join("image").join(&container.driver).join("imagedb/content");
                read_json::<Value>(&store.join(container.image.replace(':', "/")))?
            }
        };
        Ok(image.map(|image| image["config"].clone()))
    }

    /// Returns the directory with a volume's data, which may not exist.
    pub fn volume(&self, name: &str) -> Result<PathBuf, Failure> {
        let directory = self.data_root.join("volumes").join(name);
        let options: Value = read_json(&directory.join("opts.json"))?.unwrap_or_default();
        let mut flags = options["MountOpts"].as_str().unwrap_or_default().split(',');
        match options["MountDevice"].as_str().unwrap_or_default() {
            "" => match directory.strip_prefix(&self.root) {
                Ok(path) => self.locate(path.join("_data")),
                Err(_) => Ok(directory.join("_data")),
            },
            device if flags.any(|flag| matches!(flag, "bind" | "rbind")) => self.locate(device),
            device => Err(invalid(format!("the data of volume {name} is on {device}")).next(MOUNT_IT)),
        }
    }

    /// Returns the file or directory that a container has mounted.
    pub fn data(&self, mount: &MountPoint) -> Result<PathBuf, Failure> {
        match (mount.name.as_str(), mount.driver.as_str()) {
            ("", _) => self.locate(&mount.source),
            (name, "" | "local") => self.volume(name),
            (name, driver) => {
                Err(invalid(format!("the data of volume {name} belongs to the plugin {driver}"))
                    .next(MOUNT_IT))
            }
        }
    }

    /// Returns the registry digest of a container's image. A locally built image has none.
    pub fn digest(&self, container: &Container, is_built: bool) -> Result<Option<String>, Failure> {
        // The containerd image store uses the digest as the id, even for an image that was never pushed.
        if container.image_manifest.is_some() {
            return Ok((!is_built).then(|| container.image.clone()));
        }
        let store = self.data_root.join("image").join(&container.driver);
        let index: Value = read_json(&store.join("repositories.json"))?.unwrap_or_default();
        let image = container.config["Image"].as_str().unwrap_or_default();
        if let Some((_, digest)) = image.split_once('@') {
            return Ok(Some(digest.to_owned()));
        }
        let tagged = image.rsplit_once(':').filter(|(_, tag)| !tag.contains('/'));
        let name = tagged.map_or(image, |(name, _)| name).trim_start_matches("docker.io/");
        let repository = &index["Repositories"][name.trim_start_matches("library/")];
        let references = repository.as_object().into_iter().flatten();
        let mut matching = references.filter(|(_, id)| **id == container.image);
        Ok(matching.find_map(|(reference, _)| Some(reference.split_once('@')?.1.to_owned())))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn host(files: &[(&str, Value)]) -> (tempfile::TempDir, Host) {
        let root = tempfile::tempdir().unwrap();
        for (path, content) in files {
            let file = root.path().join(path);
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(file, content.to_string()).unwrap();
        }
        let host = Host::open(Some(root.path()), None).unwrap();
        (root, host)
    }

    #[test]
    fn the_data_root_and_its_links_resolve_below_the_old_root() {
        let (_root, host) = host(&[
            ("etc/docker/daemon.json", json!({"data-root": "/srv/docker"})),
            ("srv/docker/volumes/moved/opts.json", json!({})),
            ("disk/data/file", json!(1)),
        ]);
        assert_eq!(host.data_root, host.root.join("srv/docker"));
        std::os::unix::fs::symlink("/disk/data", host.data_root.join("volumes/moved/_data")).unwrap();
        assert_eq!(host.volume("moved").unwrap(), host.root.join("disk/data"));
    }

    #[test]
    fn a_volume_on_a_device_is_usable_only_as_a_bind_mount() {
        let bind = json!({"MountDevice": "/data", "MountOpts": "rw,bind"});
        let nfs = json!({"MountDevice": ":/export", "MountOpts": "addr=192.0.2.1"});
        let (_root, host) = host(&[
            ("var/lib/docker/volumes/bind/opts.json", bind),
            ("var/lib/docker/volumes/nfs/opts.json", nfs),
        ]);
        assert_eq!(host.volume("bind").unwrap(), host.root.join("data"));
        assert!(host.volume("nfs").unwrap_err().message.contains(":/export"));
    }

    #[test]
    fn an_image_of_the_containerd_store_is_found_through_its_manifest() {
        let container = json!({
            "Name": "/web", "Created": "", "MountPoints": {}, "State": {}, "Driver": "overlayfs",
            "Image": "sha256:0", "Config": {}, "ImageManifest": {"digest": "sha256:1"},
        });
        let blob = |name: &str| format!("{}/sha256/{name}", &CONTAINERD_BLOBS[1..]);
        let (_root, host) = host(&[
            ("var/lib/docker/containers/1/config.v2.json", container),
            (blob("1").as_str(), json!({"config": {"digest": "sha256:2"}})),
            (blob("2").as_str(), json!({"config": {"User": "app"}})),
        ]);
        let found = &host.containers().unwrap()[0];
        assert_eq!(host.image_config(found).unwrap(), Some(json!({"User": "app"})));
    }

    #[test]
    fn the_digest_is_that_of_the_running_image_even_if_its_tag_has_moved() {
        let container = json!({
            "Name": "/web", "Created": "", "MountPoints": {}, "State": {}, "Driver": "overlay2",
            "Image": "old", "Config": {"Image": "docker.io/library/nginx:1"},
        });
        let references = json!({"nginx:1": "new", "nginx@sha256:1": "new", "nginx@sha256:2": "old"});
        let index = json!({"Repositories": {"nginx": references}});
        let (_root, host) = host(&[
            ("var/lib/docker/containers/1/config.v2.json", container),
            ("var/lib/docker/image/overlay2/repositories.json", index),
        ]);
        let found = &host.containers().unwrap()[0];
        assert_eq!(host.digest(found, false).unwrap().unwrap(), "sha256:2");
        // Without a recorded state, the container may still be writing.
        assert!(found.is_running());
    }
}
