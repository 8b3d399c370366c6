//! Compares all replicas of a stopped node, and writes the result to a data directory.

use super::replica::{Content, Replica, Role};
use super::versions::{self, Version, holders, intact_for_certain, is_editable, unverified, with_records};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use stead_runtime::mirror::{Growth, Listed, Manifest, Sum, is_sealed_segment};

/// The newest state that the replicas can provide.
pub struct Comparison<'a> {
    replicas: &'a [Replica],
    /// The newest manifest of a current replica.
    manifest: Option<&'a Manifest>,
    /// Whether sealed segments are read, which takes as long as the log is large.
    is_thorough: bool,
    files: BTreeMap<PathBuf, Version<'a>>,
    /// The files that no replica has intact.
    pub damaged: Vec<PathBuf>,
    /// The first error of a copy that may have one of those intact.
    pub read_error: Option<io::Error>,
}

impl<'a> Comparison<'a> {
    /// The data directory must be the first replica, if it is one.
    pub fn new(replicas: &'a [Replica], is_thorough: bool) -> io::Result<Self> {
        let current = || replicas.iter().filter(|replica| replica.role != Role::Outdated);
        let manifest = current()
            .filter_map(|replica| replica.manifest.as_ref())
            .max_by_key(|manifest| manifest.position);
        let mut comparison = Self {
            replicas,
            manifest,
            is_thorough,
            files: BTreeMap::new(),
            damaged: Vec::new(),
            read_error: None,
        };

        let mut names: BTreeSet<_> =
            manifest.iter().flat_map(|manifest| manifest.files.keys().cloned()).collect();
        for replica in current() {
            match replica.names() {
                Ok(own) => {
                    names.extend(own.into_iter().filter(|name| !comparison.is_obsolete(replica, name)))
                }
                Err(error) if replica.role == Role::Original || manifest.is_none() => return Err(error),
                Err(error) => tracing::warn!(path = %replica.root.display(), %error, "cannot list a replica"),
            }
        }

        for name in names {
            if let Some(version) = comparison.choose(&name) {
                comparison.files.insert(name, version);
            }
        }
        Ok(comparison)
    }

    fn listed(&self, name: &Path) -> Option<Listed> {
        self.manifest?.files.get(name).copied()
    }

    /// Whether the node had removed a file that a replica has. Other files that are not listed are new.
    fn is_obsolete(&self, replica: &Replica, name: &Path) -> bool {
        // A plain segment would take precedence over its sealed form.
        let is_sealed = self.listed(&name.with_added_extension("zst")).is_some();
        let newest = self.manifest.map(|manifest| manifest.position);
        let is_behind = replica.position().is_some() && replica.position() < newest;
        let is_operators = is_editable(name, replica.listed(name)) || replica.is_directory(name);
        is_sealed || is_behind && !is_operators
    }

    fn choose(&mut self, name: &Path) -> Option<Version<'a>> {
        let listed = self.listed(name);
        let is_directory = |replica: &Replica| replica.role != Role::Outdated && replica.is_directory(name);
        if listed.map_or_else(|| self.replicas.iter().any(is_directory), |listed| listed == Listed::Directory)
        {
            return Some(Version { listed: Listed::Directory, content: Content::default() });
        }

        let is_editable = is_editable(name, listed);
        let sum = listed.and_then(|listed| listed.sum());
        if let Some(original) = self.original().filter(|_| is_editable) {
            let own = unverified(std::slice::from_ref(original), name, true).map(|(version, _)| version);
            let is_unchanged =
                own.as_ref().map(|own| own.listed.sum()) == original.listed(name).map(|own| own.sum());
            let is_lost = versions::is_required(name) && original.size(name).unwrap_or(0) == 0;
            // An unchanged file is outdated if the data directory was rolled back.
            if !is_unchanged && !is_lost {
                return own;
            }
        }

        if let Some(version) = listed.zip(sum).and_then(|(listed, sum)| self.verified(name, listed, sum)) {
            return Some(version);
        }

        let found = unverified(self.replicas, name, is_editable);
        let is_disputed = versions::is_key(name) && found.as_ref().is_some_and(|(_, is_agreed)| !is_agreed);
        if is_disputed || listed.is_some() {
            self.damaged.push(name.to_owned());
        }

        // A key that may be wrong must give way if the operator puts the right one back.
        let (mut version, _) = found?;
        if versions::is_key(name) && (is_disputed || listed.is_some()) {
            version.listed = Listed::Editable(version.listed.sum()?);
        }
        Some(version)
    }

    fn original(&self) -> Option<&'a Replica> {
        self.replicas.first().filter(|replica| replica.role == Role::Original)
    }

    fn verified(&mut self, name: &Path, listed: Listed, sum: Sum) -> Option<Version<'a>> {
        if let Some(original) = self.original() {
            let size = original.size(name);
            if is_sealed_segment(name) && !self.is_thorough && size == Some(sum.length) {
                return Some(Version { listed, content: original.file(name)? });
            }
            if versions::may_be_appended_to(name)
                && size > Some(sum.length)
                && original.begins_with(name, sum)
            {
                return unverified(std::slice::from_ref(original), name, false).map(|(version, _)| version);
            }
        }

        let content = intact_for_certain(self.replicas, name, sum).unwrap_or_else(|error| {
            self.read_error.get_or_insert(error);
            None
        })?;
        let holders = holders(self.replicas, name);
        match Growth::of(name) {
            Growth::None => Some(Version { listed, content }),
            Growth::Lines => match holders.first() {
                Some((replica, size)) => {
                    Some(Version { listed, content: content.followed_by(replica, name, *size) })
                }
                None => Some(Version { listed, content }),
            },
            // Only a current replica can have the records since the manifest was written. A segment that is still being
            // created has none.
            Growth::Records if holders.is_empty() => {
                let is_new = !self::holders(self.replicas, &name.with_added_extension("tmp")).is_empty();
                (is_new || sum.length > 0).then_some(Version { listed, content })
            }
            Growth::Records => with_records(self.replicas, name, content),
        }
    }

    /// Whether a file may lack its last records, because no current replica has it undamaged.
    pub fn may_lack_records(&self) -> Option<&Path> {
        let is_doubtful = |name: &&Path| {
            let sum = self.listed(name).and_then(|listed| listed.sum()).filter(|sum| sum.length > 0);
            let is_intact =
                |sum| holders(self.replicas, name).iter().any(|(replica, _)| replica.begins_with(name, sum));
            Growth::of(name) == Growth::Records && sum.is_some_and(|sum| !is_intact(sum))
        };
        self.files.keys().map(PathBuf::as_path).find(is_doubtful)
    }

    /// Makes a data directory match the result. Returns its new manifest, and the files that failed their checksums.
    pub fn write_to(&self, data: &Replica) -> io::Result<(Manifest, Vec<PathBuf>)> {
        let mut manifest = Manifest::default();
        let mut repaired = Vec::new();
        for (name, Version { listed, content }) in &self.files {
            manifest.files.insert(name.clone(), *listed);
            let is_new = data.role == Role::New;
            if *listed == Listed::Directory {
                data.create_directory(name)?;
            } else if is_new && name == Path::new(crate::settings::FILE) && data.size(name).is_some() {
                tracing::info!("keeping the settings that were prepared in the new data directory");
            } else if !content.is_file_of(data, name) {
                if !is_new {
                    tracing::warn!(file = %data.root.join(name).display(), "restoring a file from another replica");
                    repaired.extend(self.has_failed(data, name).then(|| name.clone()));
                }
                super::overwrite(data, name, content, true)?;
            } else if Growth::of(name) != Growth::None {
                // The node may have been killed before it synced what the manifest is about to cover.
                data.sync(name)?;
            }
        }

        for name in data.names()? {
            let is_kept = self.files.contains_key(&name) || self.damaged.contains(&name);
            if !is_kept && !is_editable(&name, data.listed(&name)) && data.size(&name).is_some() {
                data.remove(&name)?;
            }
        }
        self.mark_lost_journals(&data.root)?;

        manifest.position = self.replicas.iter().filter_map(Replica::position).max().unwrap_or(0);
        Ok((manifest, repaired))
    }

    /// Puts the checksums of the damaged files back into a new manifest, so that a disk which returns or a log segment's
    /// blocks can still repair them. That is impossible for a file that the node continues from another length.
    pub fn keep_checksums(&self, manifest: &mut Manifest) {
        for name in &self.damaged {
            let Some(listed) = self.listed(name) else { continue };
            let length = |listed: &Listed| listed.sum().map(|sum| sum.length);
            let is_repairable = match Growth::of(name) {
                Growth::None => true,
                Growth::Lines => manifest.files.get(name).and_then(length) >= length(&listed),
                Growth::Records => false,
            };
            if is_repairable {
                manifest.files.insert(name.clone(), listed);
            }
        }
    }

    /// A crash also leaves replicas different, but only in their last records or before a rename.
    fn has_failed(&self, replica: &Replica, name: &Path) -> bool {
        let sum = self.listed(name).and_then(|listed| listed.sum());
        let has_content = |sum| {
            replica.begins_with(name, sum) || replica.begins_with(&name.with_added_extension("tmp"), sum)
        };
        sum.is_some_and(|sum| !has_content(sum))
    }

    fn mark_lost_journals(&self, data: &Path) -> io::Result<()> {
        for name in
            self.damaged.iter().filter(|name| name.extension().is_some_and(|extension| extension == "v1"))
        {
            let length = self.listed(name).and_then(|listed| listed.sum()).map_or(0, |sum| sum.length);
            if let Some((journal, first)) = name.parent().zip(versions::number_in_name(name)) {
                stead_journal::record_lost_segment(&data.join(journal), first, length)?;
            }
        }
        Ok(())
    }
}
