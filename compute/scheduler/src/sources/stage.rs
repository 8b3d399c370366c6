//! Adds a revision's source to the append that commits the revision.

use super::{SEAL, Source, SourceChange, SourceRecorded, SourceSealed};
use crate::service::require_administrator;
use crate::state::{SUBJECT, key};
use crate::{Scheduler, Snapshot};
use serde_json::json;
use std::collections::BTreeMap;
use stead_module::Failure;
use stead_module::auth::Caller;
use stead_module::state::{Blob, Transaction};
use stead_workload::Kind;

impl Scheduler {
    async fn write_record(&self, transaction: &mut Transaction, text: String) -> Result<Blob, Failure> {
        let context = self.host.context();
        let sealed = context.secrets.seal(SEAL, &text, &context.rng);
        Ok(transaction.put_blob(sealed.as_bytes()).await?)
    }

    /// Adds the source of revision `number` to the transaction that makes it current.
    pub(crate) async fn stage_source(
        &self,
        transaction: &mut Transaction,
        caller: &Caller,
        state: &Snapshot,
        name: &str,
        number: u32,
        change: &SourceChange,
    ) -> Result<(), Failure> {
        let key = key(Kind::App, name);
        let app = state.find(Kind::App, name).ok();
        let current = app.map(|app| app.status.current);
        let old = self.source_of(name, current)?;
        let is_known = old != Source::default();
        let is_supported = is_known || self.has_complete_revisions();
        let blobs = [old.project, old.installation].into_iter().flatten();
        transaction.reuse(SUBJECT, state.revision, blobs.map(|blob| blob.cid));

        let mut sources = BTreeMap::new();
        let source = match change {
            SourceChange::Services | SourceChange::Unchanged if !is_known || current == Some(number) => {
                return Ok(());
            }
            SourceChange::Unchanged => old,
            SourceChange::Services => Source { is_replaced: true, ..old },
            SourceChange::Project(project) => {
                let is_user = require_administrator(caller, "").is_err();
                let author = is_user.then(|| caller.identity.principal.0.clone());
                let record = SourceRecorded { key: key.clone(), source: project.clone(), author };
                if !is_supported {
                    return Ok(transaction.append(SUBJECT, &record)?);
                }

                let project = Some(self.write_record(transaction, json!(record).to_string()).await?);
                Source { project, is_replaced: true, ..old }
            }
            SourceChange::Installation { new, previous } => {
                if let Some((app, previous)) = app.zip(previous.as_ref()) {
                    let installation =
                        Some(self.write_record(transaction, json!(previous).to_string()).await?);
                    for revision in &app.revisions {
                        let own = self.source_of(name, Some(revision.number))?;
                        if own.installation.is_none() {
                            transaction.reuse(SUBJECT, state.revision, own.project.map(|blob| blob.cid));
                            sources.insert(revision.number, Source { installation, ..own });
                        }
                    }
                }

                let installation = Some(self.write_record(transaction, json!(new).to_string()).await?);
                Source { installation, ..Source::default() }
            }
            SourceChange::Restored { .. } if !is_supported => return Ok(()),
            SourceChange::Restored { project, installation, is_replaced } => {
                let mut source = Source { is_replaced: *is_replaced, ..Source::default() };
                if let Some(text) = project {
                    source.project = Some(self.write_record(transaction, text.clone()).await?);
                }
                if let Some(text) = installation {
                    source.installation = Some(self.write_record(transaction, text.clone()).await?);
                }
                source
            }
        };

        sources.insert(number, source);
        sources.retain(|_, source| *source != Source::default());
        for (revision, source) in sources {
            transaction.append(SUBJECT, &SourceSealed { key: key.clone(), revision, source })?;
        }
        Ok(())
    }
}
