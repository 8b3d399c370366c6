//! Fills a new copy while the node runs, with verified content from any replica.

use super::replica::{Content, Replica};
use super::versions::{intact_for_certain, is_editable, unverified};
use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use stead_runtime::Mirror;
use stead_runtime::mirror::{Growth, Listed, Manifest, Paused, Sum, is_sealed_segment};

/// Copies all essential files into the empty replica `new`. `replicas` begins with the data directory.
///
/// Returns with the writers paused, and with the manifest of `new`. Sealed segments are copied before the pause.
pub fn fill<'a>(
    mirror: &'a Mirror,
    replicas: &[Replica],
    new: &Replica,
) -> io::Result<(Paused<'a>, Manifest)> {
    let data = &replicas[0];
    let known = mirror.manifest().unwrap_or_default();
    let mut sealed = BTreeMap::new();
    for name in data.names()?.into_iter().filter(|name| is_sealed_segment(name)) {
        let sum = known.files.get(&name).and_then(Listed::sum).or_else(|| data.file(&name)?.sum().ok());
        match sum.filter(|sum| place(replicas, new, &name, *sum).is_ok()) {
            Some(sum) => drop(sealed.insert(name, Listed::File(sum))),
            // It may have been archived meanwhile. Otherwise the second attempt reports the error.
            None => new.remove(&name)?,
        }
    }

    let paused = mirror.pause()?;
    let mut manifest = mirror.manifest().unwrap_or_default();
    for (name, listed) in sealed.iter().filter(|(name, _)| data.size(name).is_some()) {
        manifest.files.entry(name.clone()).or_insert(*listed);
    }
    list_new_files(data, &mut manifest)?;

    for (name, listed) in &sealed {
        if manifest.files.get(name) != Some(listed) {
            new.remove(name)?;
        }
    }
    for (name, listed) in manifest.files.iter().filter(|(name, listed)| sealed.get(*name) != Some(listed)) {
        match listed.sum() {
            Some(sum) => place(replicas, new, name, sum)?,
            None => new.create_directory(name)?,
        }
    }
    Ok((paused, manifest))
}

/// Adds the files that the node has not reported, and follows the operator's edits.
fn list_new_files(data: &Replica, manifest: &mut Manifest) -> io::Result<()> {
    let mut names = data.names()?;
    names.extend(manifest.files.keys().cloned());

    for name in names {
        let listed = manifest.files.get(&name).copied();
        let is_editable = is_editable(&name, listed);
        if listed.is_some() && !is_editable {
            continue;
        }

        if data.is_directory(&name) {
            manifest.files.insert(name, Listed::Directory);
        } else if let Some((version, _)) = unverified(std::slice::from_ref(data), &name, is_editable) {
            data.sync(&name)?;
            manifest.files.insert(name, version.listed);
        } else if !is_editable {
            return Err(io::Error::other(format!("cannot read {}", data.root.join(name).display())));
        } else if !super::versions::is_required(&name) {
            manifest.files.remove(&name);
        }
    }
    Ok(())
}

fn place(replicas: &[Replica], new: &Replica, name: &Path, sum: Sum) -> io::Result<()> {
    let data = &replicas[0];
    let earlier = || replicas[1..].iter().filter(|replica| replica.root.parent() == new.root.parent());
    // A file system without hard links gets a second file.
    let link = |earlier: &Replica| new.link(name, earlier).is_ok();

    // Linking a sealed segment unread loses nothing, and keeps a start short.
    let is_listed = |earlier: &&Replica| {
        earlier.listed(name) == Some(Listed::File(sum)) && earlier.size(name) == Some(sum.length)
    };
    if is_sealed_segment(name) && earlier().filter(is_listed).any(link) {
        return Ok(());
    }

    let Some(mut content) = intact_for_certain(replicas, name, sum)? else {
        tracing::error!(file = %data.root.join(name).display(), "no replica has an intact copy of a file");
        return data.file(name).map_or(Ok(()), |content| new.write(name, &content, true));
    };
    if Growth::of(name) != Growth::None {
        content = content.followed_by(data, name, data.size(name).unwrap_or(0));
    }

    if !earlier().filter(|earlier| is_equal(earlier.file(name), &content)).any(link) {
        new.write(name, &content, true)?;
    }
    match new.begins_with(name, sum) {
        true => Ok(()),
        false => Err(io::Error::other(format!("{} was stored wrongly", new.root.join(name).display()))),
    }
}

fn is_equal(file: Option<Content>, content: &Content) -> bool {
    file.is_some_and(|file| {
        file.length() == content.length() && content.sum().is_ok_and(|sum| file.matches(sum))
    })
}
