//! The mounts of a template, which become replicated volumes wherever they can.
//!
//! | Source | Becomes |
//! |---|---|
//! | A name, declared or not | The volume `APP.NAME` |
//! | A file with `content` that is only read | A file of the revision |
//! | A file with `content` that is writable | A file in one seeded volume |
//! | A system path, or a path that the user has set | That host path, which is a privilege |
//! | Any other path | The volume `APP.dir.PATH` |

use super::{DIRECTORY, Inputs};
use crate::document::Result;
use crate::files::{Scope, definitions};
use crate::is_engine_socket;
use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::{Map, Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use stead_workload::{Deployment, File, Mount, MountKind, Seed, VolumeOrigin};

/// Volumes are thin, and a template has no way to ask for more.
const VOLUME_BYTES: u64 = 1 << 40;
const MAX_VOLUME_NAME_BYTES: usize = 63;
const MAX_FILES: usize = 100;
/// The files of all mounts, which must fit into one request with the rest of the app.
const MAX_CONTENT_BYTES: usize = 512 << 10;
/// Coolify makes every file executable.
const FILE_MODE: u32 = 0o755;
/// The label of the volume with the writable files.
const FILES: &str = "template-files";
/// Host paths whose content comes from the node.
const SYSTEM: &str =
    "/bin /boot /dev /etc /lib /lib64 /proc /run /sbin /sys /usr /var/lib/docker /var/log /var/run";
/// Mounts that an app can do without, and that are therefore not worth a privilege or a volume.
const NEEDLESS: [&str; 4] = ["/dev/random", "/dev/urandom", "/etc/localtime", "/etc/timezone"];

/// The files that a template defines, by their absolute paths.
pub type Contents = BTreeMap<PathBuf, String>;

fn mounts(file: &mut Value) -> impl Iterator<Item = &mut Value> {
    definitions(file, "services").filter_map(|service| service.get_mut("volumes")?.as_array_mut()).flatten()
}

/// Removes Coolify's keys from the mounts. It runs before variables are expanded, because contents are literal.
pub fn take_contents(file: &mut Value) -> Result<Contents> {
    let scope = Scope { directory: DIRECTORY.into(), variables: BTreeMap::new() };
    let mut contents = Contents::new();

    for mount in mounts(file).filter_map(Value::as_object_mut) {
        let is_directory = mount.remove("is_directory").or(mount.remove("isDirectory"));
        let content = mount.remove("content").filter(|content| !content.is_null());
        mount.remove("mode");
        if !is_directory.map_or(content.is_some(), |flag| flag == false) {
            continue;
        }

        let source = mount.get("source").and_then(Value::as_str).unwrap_or_default();
        let path = scope.resolve(source);
        if source.contains('$') || path.parent().is_none_or(|parent| !parent.starts_with(DIRECTORY)) {
            return Err(format!("the file {source:?} must have a relative path without variables"));
        }

        let text = match content {
            Some(Value::String(text)) => text,
            None => String::new(),
            Some(_) => return Err(format!("the content of {source:?} must be text")),
        };
        // A second mount of a file may leave its content out.
        let known = contents.entry(path).or_default();
        if known.is_empty() {
            *known = text;
        }
        mount.insert("type".into(), json!("bind"));
    }

    match contents.len() <= MAX_FILES {
        true => Ok(contents),
        false => Err(format!("it has more than {MAX_FILES} files")),
    }
}

/// Declares every named volume, as one of the app's own.
pub fn declare_volumes(file: &mut Value, app: &str) -> Result<()> {
    for (name, volume) in file["volumes"].as_object().into_iter().flatten() {
        let is_external = !volume["external"].is_null() && volume["external"] != false;
        let has_driver = !volume["driver"].is_null() && volume["driver"] != "local";
        if is_external || has_driver || !volume["driver_opts"].is_null() {
            return Err(format!(
                "the volume {name} is external or has a driver, which a template cannot use"
            ));
        }
    }

    let mut declared = Map::new();
    for mount in mounts(file) {
        let short = mount.as_str().and_then(|text| text.split_once(':')).map(|(source, _)| source);
        let Some(source) = short.or(mount["source"].as_str()) else { continue };
        declared.insert(source.to_owned(), json!({ "name": volume_name(app, source) }));
    }
    file["volumes"] = declared.into();
    Ok(())
}

fn volume_name(app: &str, source: &str) -> String {
    let key = source.trim_end_matches('/');
    let name = format!("{app}.{key}");
    let is_plain = key.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c));
    match is_plain && name.len() <= MAX_VOLUME_NAME_BYTES {
        true => name,
        false => VolumeOrigin::Anonymous.name(app, key),
    }
}

/// Whether a path must stay on the node.
fn is_host_path(path: &Path, inputs: &Inputs<'_>) -> bool {
    let is_system =
        SYSTEM.split(' ').any(|system| path.starts_with(system) || Path::new(system).starts_with(path));
    let is_chosen = inputs
        .settings
        .values()
        .any(|value| value.len() > 1 && value.starts_with('/') && path.starts_with(value));
    is_system || is_chosen
}

/// Replaces the bind mounts. Returns warnings.
pub fn replace_paths(
    deployment: &mut Deployment,
    contents: &Contents,
    inputs: &Inputs<'_>,
) -> Result<Vec<String>> {
    let mut warnings = Vec::new();
    for (name, one) in &mut deployment.services {
        if one.task.mounts_of(MountKind::Bind).any(|mount| is_engine_socket(&mount.source)) {
            return Err(format!("service {name} needs the Docker socket, which Stead does not have"));
        }
        one.task.mounts.retain(|mount| {
            let path = if mount.kind == MountKind::Bind { &mount.source } else { &mount.target };
            let is_needless = NEEDLESS.contains(&path.as_str());
            warnings.extend(is_needless.then(|| format!("service {name}: {path} is not mounted")));
            !is_needless
        });
        let inner = files_in_directories(&one.task.mounts, contents);
        one.task.mounts.extend(inner);
    }

    let binds =
        Vec::from_iter(deployment.services.values().flat_map(|one| one.task.mounts_of(MountKind::Bind)));
    let source = |mount: &&Mount| PathBuf::from(&mount.source);
    let written = BTreeSet::from_iter(binds.iter().filter(|mount| !mount.read_only).map(source));
    let paths = BTreeSet::from_iter(binds.iter().map(source).filter(|path| !is_host_path(path, inputs)));
    let seed =
        seed(contents, &written).map_err(|error| format!("cannot pack the template's files: {error}"))?;

    let mut total = 0;
    let mut count = |bytes: usize| {
        total += bytes;
        match total <= MAX_CONTENT_BYTES {
            true => Ok(()),
            false => Err(format!("its mounted files exceed {} KiB", MAX_CONTENT_BYTES >> 10)),
        }
    };

    for one in deployment.services.values_mut() {
        let task = &mut one.task;
        for mut mount in std::mem::take(&mut task.mounts) {
            let path = PathBuf::from(&mount.source);
            let content = contents.get(&path);
            if mount.kind != MountKind::Bind || (content.is_none() && !paths.contains(&path)) {
                task.mounts.push(mount);
                continue;
            }

            let (root, label) = match content {
                Some(content) if !written.contains(&path) => {
                    count(content.len())?;
                    task.files.push(File {
                        target: mount.target,
                        content: content.clone(),
                        mode: FILE_MODE,
                        ..File::default()
                    });
                    continue;
                }
                Some(_) => {
                    count(seed.archive.len())?;
                    task.options.seeds.insert(mount.target.clone(), seed.clone());
                    (Path::new(DIRECTORY), FILES.to_owned())
                }
                // Nested directories share the volume of the outermost one, which sorts first.
                None => {
                    let root = paths.iter().find(|other| path.starts_with(other)).unwrap_or(&path);
                    (root.as_path(), label(root))
                }
            };

            let inside = path.strip_prefix(root).unwrap_or(&path).display().to_string();
            if !inside.is_empty() {
                task.options.subpaths.insert(mount.target.clone(), inside);
            }
            mount.kind = MountKind::Volume;
            mount.source = VolumeOrigin::Directory.name(inputs.app, &label);
            task.mounts.push(mount);
        }

        for mount in task.mounts.iter_mut().filter(|mount| mount.kind == MountKind::Volume) {
            mount.size_bytes = Some(VOLUME_BYTES);
        }
    }
    Ok(warnings)
}

fn label(path: &Path) -> String {
    match path.strip_prefix(DIRECTORY) {
        Ok(relative) => relative.display().to_string(),
        Err(_) => format!("host{}", path.display()),
    }
}

/// Further mounts for the template's files that lie in a mounted directory.
fn files_in_directories(mounts: &[Mount], contents: &Contents) -> Vec<Mount> {
    let is_directory =
        |mount: &&Mount| mount.kind == MountKind::Bind && Path::new(&mount.source).starts_with(DIRECTORY);
    let mut inner = Vec::new();

    for directory in mounts.iter().filter(is_directory) {
        for path in contents.keys().filter(|path| **path != Path::new(&directory.source)) {
            let Ok(relative) = path.strip_prefix(&directory.source) else { continue };
            let target = Path::new(&directory.target).join(relative);
            if !mounts.iter().any(|mount| Path::new(&mount.target) == target) {
                let source = path.display().to_string();
                inner.push(Mount { source, target: target.display().to_string(), ..directory.clone() });
            }
        }
    }
    inner
}

/// Packs the files that are `written` into one directory.
fn seed(contents: &Contents, written: &BTreeSet<PathBuf>) -> io::Result<Seed> {
    let files = contents.keys().filter(|path| written.contains(*path));
    let entries = BTreeSet::from_iter(
        files.flat_map(|path| path.ancestors()).filter(|path| path.starts_with(DIRECTORY)),
    );
    let mut archive = tar::Builder::new(flate2::write::GzEncoder::new(Vec::new(), Default::default()));

    for path in entries {
        let content = contents.get(path);
        let bytes = content.map(String::as_bytes).unwrap_or_default();
        let mut header = tar::Header::new_gnu();
        header.set_entry_type(if content.is_some() {
            tar::EntryType::Regular
        } else {
            tar::EntryType::Directory
        });
        header.set_mode(FILE_MODE);
        header.set_size(bytes.len() as u64);
        header.set_uid(0);
        header.set_gid(0);
        header.set_mtime(0);
        archive.append_data(&mut header, path.strip_prefix("/").unwrap_or(path), bytes)?;
    }

    Ok(Seed { archive: BASE64_STANDARD.encode(archive.into_inner()?.finish()?) })
}
