//! Volumes, secrets and configs of a service.

use crate::document::{Item, Result};
use crate::project::Context;
use std::collections::BTreeSet;
use std::path::Path;
use stead_workload::units::parse_bytes;
use stead_workload::{File, Mount, MountKind, Options, VolumeOrigin};

pub fn mounts(
    context: &Context<'_>,
    name: &str,
    service: &Item<'_>,
    options: &mut Options,
) -> Result<Vec<Mount>> {
    let mut mounts = Vec::new();
    for item in service.get("volumes").items() {
        let mut mount = if item.value.is_object() { long_form(&item)? } else { short_form(&item)? };
        // Docker resolves a relative target from the root.
        if !mount.target.starts_with('/') {
            mount.target.insert(0, '/');
        }
        match mount.kind {
            MountKind::Volume if mount.source.is_empty() => {
                mount.source = VolumeOrigin::Anonymous
                    .name(&context.name, &format!("{name}{}", mount.target.trim_end_matches('/')));
            }
            MountKind::Volume => {
                let volume = declaration(context, &item, "volumes", &mount.source)?;
                let subpath = item.section("volume")?.get("subpath").text()?;
                if let Some(bucket) = volume.section("x-stead")?.get("bucket").text()? {
                    let entry = options.buckets.entry(mount.target).or_default();
                    (entry.bucket, entry.read_only) = (bucket, mount.read_only);
                    subpath.map_or(Ok(()), |_| item.error("a bucket is mounted whole, without a subpath"))?;
                    continue;
                }
                options.subpaths.extend(subpath.map(|path| {
                    (mount.target.clone(), path.trim_start_matches("./").trim_matches('/').to_owned())
                }));
                name_volume(context, &volume, &mut mount)?;
            }
            MountKind::Bind => {
                bind(context, &item, &mut mount);
                let creates = item.section("bind")?.get("create_host_path");
                if creates.exists() && !creates.flag()? {
                    context.required_paths.borrow_mut().insert(mount.source.clone());
                }
            }
            MountKind::Tmpfs => {}
        }
        mounts.push(mount);
    }
    for item in service.get("tmpfs").items() {
        let text = item.required()?;
        let (target, options) = text.split_once(':').unwrap_or((&text, ""));
        let mut mount = Mount { kind: MountKind::Tmpfs, target: target.into(), ..Mount::default() };
        for option in options.split_terminator(',') {
            match option.strip_prefix("size=") {
                Some(size) => {
                    mount.size_bytes = Some(parse_bytes(size).or_else(|problem| item.error(problem))?)
                }
                None => item.warn(&format!("the option {option} is not supported")),
            }
        }
        mounts.push(mount);
    }
    let mut targets = BTreeSet::new();
    let mut all = mounts.iter().map(|mount| &mount.target).chain(options.buckets.keys());
    match all.find(|target| !targets.insert(Path::new(*target))) {
        Some(target) => service.error(format!("two mounts have the target {target}")),
        None => Ok(mounts),
    }
}

fn bind(context: &Context<'_>, item: &Item<'_>, mount: &mut Mount) {
    let is_relative = !mount.source.starts_with(['/', '~']);
    mount.source = context.scope.resolve(&mount.source).to_string_lossy().into_owned();
    context.relative_paths.borrow_mut().extend(is_relative.then(|| mount.source.clone()));
    if is_engine_socket(&mount.source) {
        item.warn(NO_ENGINE_SOCKET);
    }
}

/// The alternatives to a container engine's socket.
pub const NO_ENGINE_SOCKET: &str = "Stead has no Docker socket. Remove this mount; use `x-stead.ingress` instead of Traefik's labels, \
    `stead app update` instead of Watchtower, the web console instead of Portainer, and `stead ci` instead of a runner";

/// Whether a host path is the socket of Docker or Podman.
pub fn is_engine_socket(path: &str) -> bool {
    ["docker.sock", "podman.sock"].iter().any(|name| Path::new(path).ends_with(name))
}

fn short_form(item: &Item<'_>) -> Result<Mount> {
    let text = item.required()?;
    let (source, target, options) = match text.split(':').collect::<Vec<_>>()[..] {
        [target] => ("", target, ""),
        [source, target] => (source, target, ""),
        [source, target, options] => (source, target, options),
        _ => return item.error("expected [SOURCE:]TARGET[:OPTIONS]"),
    };
    for option in options
        .split_terminator(',')
        .filter(|option| !["ro", "rw", "cached", "consistent", "delegated"].contains(option))
    {
        item.warn(&format!("the option {option} is not supported"));
    }
    let kind = if source.starts_with(['/', '.', '~']) { MountKind::Bind } else { MountKind::Volume };
    Ok(Mount {
        kind,
        source: source.into(),
        target: target.into(),
        read_only: options.split(',').any(|option| option == "ro"),
        ..Mount::default()
    })
}

fn long_form(item: &Item<'_>) -> Result<Mount> {
    let kinds = [("volume", MountKind::Volume), ("bind", MountKind::Bind), ("tmpfs", MountKind::Tmpfs)];
    Ok(Mount {
        kind: item.get("type").choice(&kinds)?.unwrap_or_default(),
        source: item.get("source").text()?.unwrap_or_default(),
        target: item.get("target").required()?,
        read_only: item.get("read_only").flag()?,
        size_bytes: item.section("tmpfs")?.get("size").parse(parse_bytes)?,
        external: false,
    })
}

/// The top-level declaration that `user` refers to.
fn declaration<'a>(context: &Context<'a>, user: &Item<'_>, section: &str, name: &str) -> Result<Item<'a>> {
    match context.root.get(section).entries()?.into_iter().find(|(key, _)| key == name) {
        Some((_, item)) => item.entries().map(|_| item),
        None => user.error(format!("{name:?} is not declared in the top-level `{section}`")),
    }
}

fn name_volume(context: &Context<'_>, volume: &Item<'_>, mount: &mut Mount) -> Result<()> {
    let driver = &volume.value["driver_opts"];
    // This is how Compose names a host directory.
    if driver["o"].as_str().is_some_and(|options| options.split(',').any(|option| option == "bind")) {
        let driver = volume.get("driver_opts");
        (mount.kind, mount.source) = (MountKind::Bind, driver.get("device").required()?);
        [volume.get("driver"), volume.get("name"), driver.get("o"), driver.get("type")]
            .iter()
            .try_for_each(|item| item.text().map(drop))?;
        bind(context, volume, mount);
        return Ok(());
    }
    // These would put the data somewhere else, such as on an NFS server.
    if volume.get("driver").text()?.is_some_and(|driver| driver != "local")
        || !volume.get("driver_opts").entries()?.is_empty()
    {
        return volume.error("volume drivers and their options are not supported");
    }
    mount.external = volume.get("external").flag()?;
    mount.size_bytes = volume.section("x-stead")?.get("size").parse(parse_bytes)?;
    mount.source = match volume.get("name").text()? {
        Some(name) => name,
        None if mount.external => mount.source.clone(),
        None => format!("{}.{}", context.name, mount.source),
    };
    Ok(())
}

pub fn files(context: &Context<'_>, service: &Item<'_>) -> Result<Vec<File>> {
    let mut files = Vec::new();
    for (section, directory) in [("secrets", "/run/secrets"), ("configs", "")] {
        for item in service.get(section).items() {
            let name = if item.value.is_object() { item.get("source").required()? } else { item.required()? };
            let (source, target) = (
                declaration(context, &item, section, &name)?,
                item.get("target").text()?.unwrap_or(name.clone()),
            );
            let mode = item.get("mode");
            let octal = |text: &str| {
                u32::from_str_radix(text.trim_start_matches("0o"), 8)
                    .map_err(|_| "expected an octal mode".to_owned())
            };
            let mut file = File {
                target: if target.starts_with('/') { target } else { format!("{directory}/{target}") },
                mode: if mode.value.is_number() { mode.number()? } else { mode.parse(octal)? }
                    .unwrap_or(0o444),
                uid: item.get("uid").number()?.unwrap_or(0),
                gid: item.get("gid").number()?.unwrap_or(0),
                ..File::default()
            };
            let (own_name, variable) = (source.get("name").text()?, source.get("environment").text()?);
            match (source.get("external").flag()?, variable, source.get("content").text()?) {
                (true, ..) => file.secret = Some(own_name.unwrap_or(name)),
                (_, Some(variable), _) => {
                    file.content = context
                        .scope
                        .variables
                        .get(&variable)
                        .cloned()
                        .map_or_else(|| source.error(format!("the variable {variable} is not set")), Ok)?
                }
                (_, _, Some(content)) => file.content = content,
                _ => file.content = context.read(&source.get("file"), true)?,
            }
            files.push(file);
        }
    }
    Ok(files)
}
