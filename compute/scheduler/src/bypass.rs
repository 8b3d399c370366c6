//! Refuses the settings that bypass a sign-in, and reports those that a stored revision has.

use crate::state::{Networks, PAYLOADS, key, payload_key};
use crate::{FAILED, Scheduler, Snapshot, invalid};
use std::collections::{BTreeMap, BTreeSet};
use stead_module::Failure;
use stead_module::codes::Code;
use stead_module::health::{self, Check};
use stead_workload::{Bypass, Deployment, Opening, Revision, Workload, sign_in_bypasses};

const CHECK: &str = "app-sign-in";

fn refusal(bypass: &Bypass) -> Failure {
    invalid(bypass.to_string()).next(bypass.remedy())
}

/// Refuses a new deployment that serves a page without its sign-in.
pub fn check(deployment: &Deployment) -> Result<(), Failure> {
    let all = || deployment.services.iter();
    let services = BTreeMap::from_iter(all().map(|(name, one)| (name.clone(), one.service.clone())));
    let on_host = all().filter(|(_, one)| one.task.host_network).map(|(name, _)| name.clone());

    sign_in_bypasses(&services, &on_host.collect()).first().map_or(Ok(()), |bypass| Err(refusal(bypass)))
}

/// The services with `network_mode: host`. Tasks are sealed, but these are exposed without a shared network.
pub(crate) fn on_host(exposed: &BTreeSet<String>, networks: &Networks) -> BTreeSet<String> {
    let is_shared = |network: &String| !network.starts_with('/');
    let has_shared = |service: &str| networks.get(service).is_some_and(|names| names.iter().any(is_shared));
    exposed.iter().filter(|service| !has_shared(service.as_str())).cloned().collect()
}

fn current_bypasses(snapshot: &Snapshot, workload: &Workload) -> Vec<Bypass> {
    let payload = snapshot.exposed.get(&workload.id).zip(snapshot.networks.get(&workload.id));
    let on_host = payload.map(|(exposed, networks)| on_host(exposed, networks)).unwrap_or_default();
    workload.current().map(|revision| sign_in_bypasses(&revision.services, &on_host)).unwrap_or_default()
}

/// A failed check for each bypass in a current revision.
pub fn health_checks(snapshot: &Snapshot) -> Vec<(Code, Check)> {
    let mut checks = Vec::new();
    for workload in snapshot.active() {
        for bypass in current_bypasses(snapshot, workload) {
            let problem = format!("{} {}: {bypass}", workload.kind, workload.name);
            let check = match bypass.opening {
                Opening::Port(_) => {
                    health::warn(CHECK, format!("{problem}, so it is closed"), bypass.remedy())
                }
                _ => health::fail(CHECK, problem, bypass.remedy()),
            };
            checks.push((FAILED, check));
        }
    }
    checks
}

impl Scheduler {
    /// Refuses a return to a retained revision that would open a bypass. The firewall keeps its ports closed.
    pub(crate) fn check_reopened_bypass(
        &self,
        snapshot: &Snapshot,
        workload: &Workload,
        revision: &Revision,
    ) -> Result<(), Failure> {
        let row = payload_key(&key(workload.kind, &workload.name), revision.number);
        let payload = self.host.state().read_local(&self.system)?.get(&PAYLOADS, row)?;
        let on_host = payload.map(|payload| on_host(&payload.exposed, &payload.networks)).unwrap_or_default();

        let known = current_bypasses(snapshot, workload);
        let is_new = |bypass: &Bypass| !matches!(bypass.opening, Opening::Port(_)) && !known.contains(bypass);
        match sign_in_bypasses(&revision.services, &on_host).into_iter().find(is_new) {
            Some(bypass) => Err(refusal(&bypass)),
            None => Ok(()),
        }
    }
}
