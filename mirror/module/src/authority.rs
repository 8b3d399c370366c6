//! Decides which manifests are confirmed, and which copies differ from them. No I/O.
//!
//! Any one edge may lie. Its claims therefore affect other edges only as part of a [quorum](View::quorum).

#[cfg(test)]
pub mod tests;

use crate::rotation::View;
use crate::state::Record;
use std::cmp::Reverse;
use stead_mirror_fleet::{Claim, Manifest, Repair, Sibling, SyncState};

/// The number of earlier records that a project keeps even if no edge claims them.
const RECENT_RECORDS: usize = 2;
/// Allows for the rounding and the delay of reported ages.
const AGE_MARGIN_SECS: u64 = 2;
/// Two witnesses confirm a file, and a third makes up for a faulty one.
const MAX_WITNESSES: usize = 3;

impl View {
    pub fn claim(&self, node: &str, project: &str) -> Option<&Claim> {
        let (_, claim) = self.observations.get(node)?.claims.get(project)?;
        Some(claim)
    }

    pub fn manifest(&self, node: &str, project: &str) -> Option<&Manifest> {
        self.claim(node, project)?.manifest.as_ref()
    }

    /// The record that covers a node's copy, if it is confirmed.
    pub fn record(&self, node: &str, project: &str) -> Option<&Record> {
        let claim = self.claim(node, project)?;
        // A selection that happens to include every file has the hash of the whole.
        let source = claim.part_of.as_ref().unwrap_or(&claim.manifest.as_ref()?.hash);
        let assigned = self.snapshot.hosted.get(node)?.get(project)?;
        self.snapshot.records(project).iter().find(|record| {
            let whole = &record.manifest;
            let is_smaller = whole.selection != *assigned && whole.selection.contains(assigned);
            let is_part = is_smaller && *source == whole.hash;
            is_part || self.has_content(node, project, whole)
        })
    }

    /// The manifest that siblings must reproduce, if they may fill from this node.
    pub fn supplied(&self, node: &str, project: &str) -> Option<&Manifest> {
        let manifest = &self.record(node, project)?.manifest;
        self.holds(node, project, manifest).then_some(manifest)
    }

    /// The siblings from which a node can fetch single files before it syncs from the upstream.
    pub fn witnesses(&self, node: &str, project: &str, siblings: &[Sibling]) -> Vec<(Sibling, Manifest)> {
        let claimed = |node: &str| {
            let (since, claim) = self.observations.get(node)?.claims.get(project)?;
            Some((*since, claim.manifest.as_ref()?))
        };
        let own_since = claimed(node).map(|(since, _)| since);

        let mut updated = Vec::new();
        for sibling in siblings {
            if let Some((since, manifest)) = claimed(&sibling.name)
                && Some(since) > own_since
                && self.snapshot.options.may_supply(&sibling.name, project)
                && self.in_rotation(&sibling.name, project)
            {
                updated.push((since, sibling, manifest));
            }
        }
        updated.sort_by_key(|(since, ..)| Reverse(*since));

        let mut witnesses: Vec<(Sibling, Manifest)> = Vec::new();
        for (_, sibling, manifest) in updated {
            let is_independent = |other: &Sibling| self.quorum(&[&sibling.name, &other.name]).is_some();
            if witnesses.len() < MAX_WITNESSES && witnesses.iter().all(|(other, _)| is_independent(other)) {
                witnesses.push((sibling.clone(), manifest.clone()));
            }
        }

        // A recorded manifest allows a fill. If the node uses the upstream anyway, that failed or was not wanted.
        let is_recorded = witnesses.iter().all(|(sibling, _)| self.record(&sibling.name, project).is_some());
        if witnesses.len() < 2 || is_recorded {
            witnesses.clear();
        }
        witnesses
    }

    /// Ignores the date, which depends on the time of the sync if a file is dated in the future.
    fn has_content(&self, node: &str, project: &str, manifest: &Manifest) -> bool {
        self.manifest(node, project)
            .is_some_and(|own| own.hash == manifest.hash && own.selection == manifest.selection)
    }

    fn holds(&self, node: &str, project: &str, manifest: &Manifest) -> bool {
        let assigned = self.snapshot.hosted.get(node).and_then(|all| all.get(project));
        self.has_content(node, project, manifest) && assigned == Some(&manifest.selection)
    }

    /// The nodes that are assigned a manifest's selection and claim the manifest.
    pub fn holders(&self, project: &str, manifest: &Manifest) -> Vec<&str> {
        let nodes = self.observations.keys().map(String::as_str);
        nodes.filter(|node| self.holds(node, project, manifest)).collect()
    }

    fn voters(&self, project: &str, manifest: &Manifest) -> Vec<&str> {
        let mut nodes = self.holders(project, manifest);
        nodes.retain(|node| self.claim(node, project).is_some_and(|claim| claim.from_upstream));
        nodes.retain(|node| self.manifest(node, project) == Some(manifest));
        nodes
    }

    /// Whether `witness` is trusted, or independent of `node`. Only the fleet file decides this.
    fn can_confirm(&self, witness: &str, node: &str) -> bool {
        let nodes = &self.snapshot.fleet.nodes;
        let is_independent = nodes.get(witness).zip(nodes.get(node)).is_some_and(|(a, b)| {
            let shares_sponsor = a.sponsor.is_some() && a.sponsor == b.sponsor;
            let shares_network = a.asn.iter().any(|asn| b.asn.contains(asn));
            witness != node && !shares_sponsor && !shares_network
        });
        is_independent || self.snapshot.options.is_trusted(witness)
    }

    /// Finds a trusted node or two independent ones.
    pub fn quorum(&self, nodes: &[&str]) -> Option<Vec<String>> {
        nodes.iter().find_map(|node| {
            let witness = nodes.iter().find(|witness| self.can_confirm(witness, node))?;
            let mut names = vec![node.to_string(), witness.to_string()];
            names.dedup();
            Some(names)
        })
    }

    /// The project's new list of records, if the node's manifest has a quorum and is not recorded yet.
    pub fn new_records(&self, node: &str, project: &str) -> Option<Vec<Record>> {
        if self.record(node, project).is_some() {
            return None;
        }
        let manifest = self.manifest(node, project)?.clone();
        let voters = self.quorum(&self.voters(project, &manifest))?;
        let mut records = vec![Record { manifest, voters }];
        for (index, record) in self.snapshot.records(project).iter().enumerate() {
            // Dropping a claimed record would let the next report record it again.
            let is_claimant = |node: &String| self.record(node, project) == Some(record);
            if index < RECENT_RECORDS || self.observations.keys().any(is_claimant) {
                records.push(record.clone());
            }
        }
        Some(records)
    }

    /// The serial and age of the last upstream check for which a supplier has a witness.
    /// Without the witness, an edge could keep its siblings on an old manifest by claiming new checks.
    pub fn confirmed_check(&self, node: &str, project: &str) -> Option<(u64, u64)> {
        let check = |node: &str| {
            let serial = self.details(node, project)?.checked_serial;
            // A restored cluster counts from a lower serial.
            let serial = serial.filter(|serial| *serial <= self.snapshot.serial);
            serial.zip(self.copy_age_secs(node, project))
        };
        let (own_serial, own_age) = check(node)?;
        let mut witnesses = self.holders(project, self.supplied(node, project)?);
        witnesses.retain(|witness| self.can_confirm(witness, node));
        let checks = witnesses.into_iter().filter_map(check);
        let (serial, age) = checks.max_by_key(|(serial, age)| (*serial, Reverse(*age)))?;
        Some((serial.min(own_serial), age.max(own_age)))
    }

    /// The repair that the cluster requires of a copy.
    pub fn repair(&self, node: &str, project: &str) -> Option<Repair> {
        let observation = self.observations.get(node)?;
        if observation.corrupt.contains_key(project) {
            return Some(Repair::Files);
        }
        let (since, claim) = observation.claims.get(project)?;
        // A copy that holds back a broken repository is expected to differ, and does not vote.
        if !claim.from_upstream || self.record(node, project).is_some() {
            return None;
        }
        // The copy may be the first with a new revision. Only syncs that began later can contradict it.
        let claim_age = self.now.saturating_duration_since(*since).as_secs();
        let limit = claim_age.saturating_sub(AGE_MARGIN_SECS);
        let selection = &claim.manifest.as_ref()?.selection;
        let is_outvoted = self.snapshot.records(project).iter().any(|record| {
            let mut voters = self.voters(project, &record.manifest);
            voters.retain(|voter| self.sync_start_age(voter, project).is_some_and(|age| age < limit));
            record.manifest.selection == *selection && self.quorum(&voters).is_some()
        });
        is_outvoted.then_some(Repair::Sync)
    }

    /// Seconds since an online node began its last sync, if that succeeded.
    fn sync_start_age(&self, node: &str, project: &str) -> Option<u64> {
        let copy = self.project(node, project)?;
        let is_synced = copy.state == SyncState::Synced && self.observations[node].http.is_up();
        // A fill inherits the age of the sibling's check, which precedes its own start.
        let age = copy.started_age_secs?.max(copy.success_age_secs?);
        is_synced.then_some(age.saturating_add(self.report_age_secs(node)?))
    }

    /// Whether the cluster or the edge itself has found a difference.
    pub fn differs(&self, node: &str, project: &str) -> bool {
        self.repair(node, project).is_some() || self.claim(node, project).is_some_and(|own| own.is_damaged)
    }
}
