//! Keeps a rollback from opening an app, and from deploying a sign-in that cannot work.

use crate::state::{PAYLOADS, SUBJECT, SignInCarried, key, payload_key};
use crate::{Scheduler, Snapshot, client_id};
use serde_json::Value;
use sha2::{Digest, Sha256};
use std::collections::{BTreeMap, BTreeSet};
use stead_module::resources::Scope;
use stead_module::state::Transaction;
use stead_module::{Failure, codes};
use stead_workload::{Deployment, Revision, Workload};

/// Stores the routes and ports that a retained revision has inherited.
pub(super) fn stage(
    transaction: &mut Transaction,
    app: &Workload,
    protected: &Revision,
) -> Result<(), Failure> {
    let stored = app.revision(protected.number);
    for (name, service) in &protected.services {
        if stored.and_then(|one| one.services.get(name)) != Some(service) {
            let event = SignInCarried {
                key: key(app.kind, &app.name),
                revision: protected.number,
                service: name.clone(),
                routes: service.routes.clone(),
                ports: service.ports.clone(),
            };
            transaction.append(SUBJECT, &event)?;
        }
    }
    Ok(())
}

/// The value that a revision has for one of the cluster's secrets.
fn secret_value<'a>(deployment: &'a Deployment, secret: &str) -> Option<&'a String> {
    deployment.services.values().find_map(|one| {
        let file = one.task.files.iter().find(|file| file.secret.as_deref() == Some(secret));
        let variable = one.task.secret_environment.iter().find(|(_, name)| *name == secret);
        file.map(|file| &file.content).or_else(|| one.task.environment.get(variable?.0))
    })
}

impl Scheduler {
    /// The OIDC client that follows the host name of this revision.
    fn managed_client(&self, app: &Workload, revision: u32) -> Result<Option<String>, Failure> {
        let source = self.source_of(&app.name, Some(revision))?;
        Ok(source.installation.map(|_| client_id(&app.name)))
    }

    /// The services of a revision that clients reach without the ingress or a published port.
    fn exposed_services(&self, app: &Workload, revision: u32) -> Result<BTreeSet<String>, Failure> {
        let tables = self.host.state().read_local(&self.system)?;
        let payload = tables.get(&PAYLOADS, payload_key(&key(app.kind, &app.name), revision))?;
        Ok(payload.map(|payload| payload.exposed).unwrap_or_default())
    }

    /// Returns `target` with the sign-in of the current revision, or else unchanged and with the reason.
    pub(super) fn inherit_sign_in(
        &self,
        state: &Snapshot,
        app: &Workload,
        target: &Revision,
    ) -> Result<(Revision, Option<String>), Failure> {
        let Some(current) = app.current().filter(|one| !one.sign_in_clients().is_empty()) else {
            return Ok((target.clone(), None));
        };

        let exposed =
            &self.exposed_services(app, target.number)? - &self.exposed_services(app, current.number)?;
        let carried = match exposed.first() {
            Some(service) => Err(format!("service {service} is on the node's network or a shared one")),
            None => self.carry(state, app, current, target)?,
        };
        Ok(match carried {
            Ok(protected) => (protected, None),
            Err(reason) => {
                let problem = format!("revision {} would open app {}: {reason}", target.number, app.name);
                (target.clone(), Some(problem))
            }
        })
    }

    /// Returns `target` with the sign-in of `later`. The inner error is the reason why it would still be open.
    fn carry(
        &self,
        state: &Snapshot,
        app: &Workload,
        later: &Revision,
        target: &Revision,
    ) -> Result<Result<Revision, String>, Failure> {
        let movable = self.managed_client(app, target.number)?;
        let carried = later.carry_sign_in(target, movable.as_deref());
        Ok(carried.and_then(|protected| {
            self.check_reopened_bypass(state, app, &protected).map_err(|failure| failure.message)?;
            Ok(protected)
        }))
    }

    /// Gives the stable revision the sign-in of an update, so that an automatic rollback keeps it.
    pub(crate) fn protect_stable_revision(
        &self,
        transaction: &mut Transaction,
        state: &Snapshot,
        app: &Workload,
        update: &Revision,
    ) -> Result<(), Failure> {
        let stable = app.status.stable.and_then(|number| app.revision(number));
        let Some(stable) = stable.filter(|_| self.has_complete_revisions()) else { return Ok(()) };

        match self.carry(state, app, update, stable)? {
            Ok(protected) => stage(transaction, app, &protected),
            // If the update fails, the app is as it was. After a complete one, a rollback is refused.
            Err(_) => Ok(()),
        }
    }

    /// The definitions of the OIDC clients, by id.
    async fn client_definitions(&self) -> Result<BTreeMap<String, Value>, Failure> {
        let scope = Scope::new(&self.host, &self.system);
        let Ok(kind) = scope.kind("oidc") else { return Ok(BTreeMap::new()) };
        let items = scope.view().list(&kind).await;
        let items = items.map_err(|error| Failure::new(codes::UNAVAILABLE, error.body.detail.clone()))?;
        Ok(items.into_iter().map(|item| (item.name, item.definition.unwrap_or_default())).collect())
    }

    /// Describes an OIDC client that `target` needs, but that no longer works for it.
    pub(super) async fn missing_client(
        &self,
        app: &Workload,
        target: &Revision,
        tasks: Option<&Deployment>,
    ) -> Result<Option<String>, Failure> {
        let own = client_id(&app.name);
        let secret = tasks.and_then(|tasks| secret_value(tasks, &format!("{own}.oidc-secret")));
        // The rollback does not break a sign-in that the current revision also requires.
        let mut needed =
            &target.sign_in_clients() - &app.current().map(Revision::sign_in_clients).unwrap_or_default();
        needed.extend(secret.map(|_| own.as_str()));
        if needed.is_empty() {
            return Ok(None);
        }

        let clients = self.client_definitions().await?;
        let managed = self.managed_client(app, target.number)?;
        let digest = secret.map(|secret| hex::encode(Sha256::digest(secret)));
        for id in needed {
            let reason = match clients.get(id) {
                None => "was removed",
                Some(client) if client["disabled"] == true && managed.as_deref() != Some(id) => "is disabled",
                Some(client)
                    if id == own && digest.as_ref().is_some_and(|old| client["secret_sha256"] != *old) =>
                {
                    "has a new secret"
                }
                Some(_) => continue,
            };
            return Ok(Some(format!(
                "revision {} signs in with the OIDC application {id}, which {reason}",
                target.number
            )));
        }
        Ok(None)
    }
}
