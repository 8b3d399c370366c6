//! Decides which node runs a target's jobs, and which one has its directory.
//!
//! A directory target belongs to the node that last had its backup. That owner is only preferred: any node that has the
//! last snapshot at the same path can hold the target, so a shared or moved disk needs no setting.

use crate::TARGET_FAILED;
use crate::connector::Connector;
use crate::relay::{seal_path, unseal_path};
use crate::service::{Backups, PEER_TIMEOUT};
use crate::state::Target;
use futures::future::{BoxFuture, FutureExt, Shared};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use stead_event::NodeId;
use stead_module::roles::{Candidate, Fit, Need, Role, choose};
use stead_module::{Failure, MemberError, Responses};
use stead_runtime::blocking;

const INTERVAL: Duration = Duration::from_secs(5);
/// Leaves time to respond before the survey ends.
const LISTING_TIMEOUT: Duration = Duration::from_secs(3);

/// The unfinished listings of snapshots. A hung mount must block one thread, and not one for each survey.
static LISTINGS: Mutex<BTreeMap<PathBuf, Shared<BoxFuture<'static, u64>>>> = Mutex::new(BTreeMap::new());

stead_module::requests! {
    /// Returns the receiver's fit for a target in this directory.
    BackupDirectoryFit { sealed_path: String, owner: Option<NodeId>, last_snapshot: u64 } -> Fit;
}

/// The reason why no member holds a directory.
#[derive(Debug, PartialEq)]
enum Absence {
    /// Its owner is offline.
    Owner(NodeId),
    /// It has no known owner, and these members are offline.
    Offline(Vec<NodeId>),
    /// This member may have it, but does not know the request.
    Unsupported(NodeId),
    /// All members lack it.
    Everywhere,
}

fn with_directory(role: Role, directory: PathBuf, owner: Option<NodeId>) -> Role {
    role.needs(Need::Directory(directory)).prefer(owner)
}

/// The fit of a node whose directory is an outdated copy. A target of an earlier release has no owner yet, and the
/// directory may then be one of several disks that are used in turn.
fn outdated_fit(owner: Option<&NodeId>) -> Fit {
    if owner.is_some() { Fit::Unable } else { Fit::LastResort }
}

/// The highest snapshot number in a backup directory, or 0 if it has none or cannot be read in time.
async fn newest_snapshot(directory: &Path) -> u64 {
    let start_listing = || {
        let directory = directory.to_owned();
        let list = move || {
            let entries = std::fs::read_dir(directory.join("snapshots")).into_iter().flatten().flatten();
            let newest = entries.filter_map(|entry| entry.file_name().to_str()?.parse::<u64>().ok()).max();

            LISTINGS.lock().remove(&directory);
            newest.unwrap_or(0)
        };
        blocking(list).boxed().shared()
    };

    let listing = LISTINGS.lock().entry(directory.to_owned()).or_insert_with(start_listing).clone();
    tokio::time::timeout(LISTING_TIMEOUT, listing).await.unwrap_or(0)
}

/// Applies the placement rule. Among equals, `own` wins, because it needs no relay.
fn decide(own: &NodeId, owner: Option<&NodeId>, fits: &Responses<Fit>) -> Result<NodeId, Absence> {
    let mut candidates = Vec::new();
    let mut offline = Vec::new();
    let mut unsupported = None;
    for (node, response) in fits {
        match response {
            Ok(fit) => candidates.push(Candidate { node, fit: *fit, holds: node == own }),
            Err(MemberError::Unsupported) => unsupported = Some(node),
            Err(_) => offline.push(node.clone()),
        }
    }

    if let Some(holder) = choose(candidates) {
        return Ok(holder.clone());
    }
    Err(match (owner, unsupported) {
        (Some(owner), _) if offline.contains(owner) => Absence::Owner(owner.clone()),
        (_, Some(node)) => Absence::Unsupported(node.clone()),
        _ if offline.is_empty() => Absence::Everywhere,
        _ => Absence::Offline(offline),
    })
}

pub fn start(backups: &Arc<Backups>) {
    let host = &backups.host;
    crate::relay::serve(host);

    host.handle(backups, |this, BackupDirectoryFit { sealed_path, owner, last_snapshot }| async move {
        let directory = unseal_path(&this.host, &sealed_path)?;
        Ok(this.fit(&directory, owner.as_ref(), last_snapshot).await)
    });

    let backups = backups.clone();
    host.spawn("backup-placement", async move {
        loop {
            if let Err(failure) = backups.check_placement().await {
                tracing::warn!(error = failure.message, "cannot check the placement of the backup targets");
            }
            tokio::time::sleep(INTERVAL).await;
        }
    });
}

impl Backups {
    /// The role whose holder runs a target's scheduled jobs.
    pub fn target_role(&self, name: &str) -> Role {
        let mut role = Role::new(format!("backup {name}")).follow_leader();

        // The job reports a target that is unreadable.
        let Ok((target, kit)) = self.target_with_newest_kit(name) else {
            return role;
        };
        if let Some(directory) = kit.backup_directory() {
            if target.node.as_ref() != Some(&self.host.context().node) && self.outdated.lock().contains(name)
            {
                let reason = format!("it lacks the last snapshot in {}", directory.display());
                role = role.limit(outdated_fit(target.node.as_ref()), reason);
            }
            return with_directory(role, directory, target.node);
        }

        // These are local configuration files, which cannot hang as a mounted disk can.
        for file in kit.files().into_iter().filter(|file| !file.exists()) {
            // If all nodes lack the file, one must still run the job, to report that.
            role = role.limit(Fit::LastResort, format!("it does not have {}", file.display()));
        }
        role
    }

    /// The reason why a target's scheduled jobs cannot run, if no online node has its directory.
    pub fn waiting(&self, name: &str) -> Option<Failure> {
        self.waiting.lock().get(name).cloned()
    }

    /// Finds the way to a target's storage. Fails if its directory is on a node that is offline.
    pub async fn connector(&self, name: &str) -> Result<Connector, Failure> {
        let (target, kit) = self.target_with_newest_kit(name)?;
        let Some((root, directory)) = kit.directory().zip(kit.backup_directory()) else {
            return Ok(self.connector_through(None));
        };

        match self.locate(&directory, &target).await {
            Ok(holder) => Ok(self.connector_through(Some(holder))),
            // Opening it gives the precise error, or succeeds if the disk was only slow to wake.
            Err(Absence::Everywhere) => Ok(self.connector_through(None)),
            Err(absence) => Err(self.describe(name, root, &absence)),
        }
    }

    pub fn connector_through(&self, holder: Option<NodeId>) -> Connector {
        Connector { host: self.host.clone(), holder }
    }

    /// The owner of a directory that a request names: this node, unless it lacks the directory and exactly one other
    /// has it. With several, a guess could put the backup on an empty mount point.
    pub async fn choose_owner(&self, directory: &Path) -> NodeId {
        let own = self.host.context().node.clone();
        let path = directory.to_owned();
        if blocking(move || path.is_dir()).await {
            return own;
        }

        let mut fits = self.survey(directory, None, 0).await;
        fits.retain(|(_, fit)| matches!(fit, Ok(fit) if *fit > Fit::Unable));
        match fits.as_slice() {
            [(only, _)] => only.clone(),
            _ => own,
        }
    }

    async fn fit(&self, directory: &Path, owner: Option<&NodeId>, last_snapshot: u64) -> Fit {
        let role = with_directory(Role::new("backup"), directory.to_owned(), owner.cloned());
        let fit = self.host.offer(&role).await.fit;

        if fit > Fit::Unable && self.is_outdated(directory, owner, last_snapshot).await {
            return outdated_fit(owner);
        }
        fit
    }

    /// Whether this node's directory is too old to take the target over. The owner is exempt, so it can rotate disks.
    async fn is_outdated(&self, directory: &Path, owner: Option<&NodeId>, last_snapshot: u64) -> bool {
        owner != Some(&self.host.context().node)
            && last_snapshot > 0
            && newest_snapshot(directory).await < last_snapshot
    }

    /// The fit of every member that stores data. Members offer only the roles of scheduled jobs, so this sends the
    /// directory itself.
    async fn survey(&self, directory: &Path, owner: Option<&NodeId>, last_snapshot: u64) -> Responses<Fit> {
        let sealed_path = seal_path(&self.host, directory);
        let request = BackupDirectoryFit { sealed_path, owner: owner.cloned(), last_snapshot };
        let mut fits = self.host.request_members(&request, PEER_TIMEOUT).await;

        // Sleeping members were not asked.
        for (node, is_witness) in self.host.cluster().peer_ids() {
            if !is_witness && fits.iter().all(|(asked, _)| *asked != node) {
                fits.push((node, Err(MemberError::Offline)));
            }
        }
        fits
    }

    async fn locate(&self, directory: &Path, target: &Target) -> Result<NodeId, Absence> {
        let own = &self.host.context().node;
        let owner = target.node.as_ref();

        if owner == Some(own) && self.fit(directory, owner, target.last_snapshot).await == Fit::Preferred {
            return Ok(own.clone());
        }
        decide(own, owner, &self.survey(directory, owner, target.last_snapshot).await)
    }

    fn describe(&self, name: &str, root: &Path, absence: &Absence) -> Failure {
        let label = |node: &NodeId| self.host.cluster().display_name(node);
        let root = root.display();
        let start = "start that node, or mount the disk at the same path on another one".to_owned();

        let (message, next) = match absence {
            Absence::Owner(node) => (
                format!(
                    "backup target {name} waits for node {}, which has {root} and is offline",
                    label(node)
                ),
                start,
            ),
            Absence::Offline(nodes) => {
                let nodes = Vec::from_iter(nodes.iter().map(label)).join(" or ");
                (
                    format!("backup target {name} waits for node {nodes}, because no online node has {root}"),
                    start,
                )
            }
            Absence::Unsupported(node) => (
                format!(
                    "backup target {name} may be on node {}, which is starting or runs an older release",
                    label(node)
                ),
                "repeat the command, or run it on the node that has the disk".to_owned(),
            ),
            Absence::Everywhere => (
                format!("no node has the backup of target {name} in {root}"),
                format!("mount its disk there on any node, or run `stead backup target set {name} --at DIR`"),
            ),
        };
        Failure::new(TARGET_FAILED.code, message).next(next)
    }

    /// Updates the findings for [`Self::waiting`] and [`Self::target_role`], whose callers must not block.
    async fn check_placement(&self) -> Result<(), Failure> {
        let mut waiting = BTreeMap::new();
        let mut outdated = BTreeSet::new();
        for (name, _) in self.targets()? {
            // A witness cannot read kits. Elsewhere, the job reports a target that is unreadable.
            let Ok((target, kit)) = self.target_with_newest_kit(&name) else {
                continue;
            };

            let Some((root, directory)) = kit.directory().zip(kit.backup_directory()) else {
                continue;
            };

            // A node without the directory is not recorded, so that it qualifies as soon as it gets the disk.
            if target.schedule.every_secs.is_some()
                && self.is_outdated(&directory, target.node.as_ref(), target.last_snapshot).await
                && self.fit(&directory, None, 0).await > Fit::Unable
            {
                outdated.insert(name.clone());
            }

            if let Some(absence) = self.blocker(&target, &directory).await {
                let failure = self.describe(&name, root, &absence);
                waiting.insert(name, failure);
            }
        }

        *self.outdated.lock() = outdated;

        let mut previous = self.waiting.lock();
        for (name, failure) in waiting.iter().filter(|(name, _)| !previous.contains_key(*name)) {
            tracing::warn!(name, reason = failure.message, "no online node can run a backup target");
        }
        *previous = waiting;
        Ok(())
    }

    /// The reason why a directory target's schedule cannot run, unless it can.
    async fn blocker(&self, target: &Target, directory: &Path) -> Option<Absence> {
        if target.schedule.every_secs.is_none() || self.is_paused(target) {
            return None;
        }

        let may_wait = match &target.node {
            Some(owner) if *owner == self.host.context().node => false,
            Some(owner) => {
                let members = self.host.cluster().nodes().await;
                !members.iter().any(|member| member.node == *owner && member.up == Some(true))
            }
            // A target of an earlier release has no owner before its next job. A new warning would halt the upgrade.
            None => target.due(self.host.context().now()).is_some(),
        };
        if !may_wait {
            return None;
        }

        let absence = self.locate(directory, target).await.err();
        absence.filter(|absence| !matches!(absence, Absence::Unsupported(_)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_is_found_or_the_missing_node_is_named() {
        let nodes = ["a", "b", "c"].map(|id| NodeId(id.repeat(64)));
        let [a, b, c] = nodes.clone();
        let decide_on_c = |owner: Option<&NodeId>, fits: [Result<Fit, MemberError>; 3]| {
            decide(&nodes[2], owner, &nodes.iter().cloned().zip(fits).collect())
        };
        let lacks = || Ok(Fit::Unable);
        let offline = || Err(MemberError::Offline);

        // A shared directory, with and without its owner.
        assert_eq!(decide_on_c(Some(&a), [Ok(Fit::Preferred), Ok(Fit::Able), Ok(Fit::Able)]), Ok(a.clone()));
        assert_eq!(decide_on_c(Some(&a), [offline(), Ok(Fit::Able), Ok(Fit::Able)]), Ok(c));

        // A disk that was moved, and one that was unplugged.
        assert_eq!(decide_on_c(Some(&a), [Ok(Fit::LastResort), Ok(Fit::Able), lacks()]), Ok(b.clone()));
        assert_eq!(decide_on_c(Some(&a), [Ok(Fit::LastResort), lacks(), lacks()]), Ok(a.clone()));

        assert_eq!(decide_on_c(Some(&a), [offline(), offline(), lacks()]), Err(Absence::Owner(a.clone())));
        assert_eq!(decide_on_c(None, [lacks(), offline(), lacks()]), Err(Absence::Offline(vec![b])));
        assert_eq!(decide_on_c(None, [lacks(), lacks(), lacks()]), Err(Absence::Everywhere));

        let during_upgrade = [Err(MemberError::Unsupported), offline(), lacks()];
        assert_eq!(decide_on_c(None, during_upgrade), Err(Absence::Unsupported(a)));
    }
}
