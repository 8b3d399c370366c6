//! Protects the log segments that were archived to a target, which has their only copy.

use crate::connector::Connector;
use crate::kit::Kit;
use crate::service::{Backups, invalid};
use stead_backup::Repository;
use stead_event::Cid;
use stead_log::archive::Destination;
use stead_module::text::count;
use stead_module::{Failure, Host};
use stead_objects::ObjectError;
use stead_view::log_parts;
use tokio::task::block_in_place;

/// The roots of a target's archived segments.
fn archived_segments(host: &Host, name: &str) -> Result<Vec<Cid>, Failure> {
    let views = &host.context().views;
    let own = Some(Destination::Backup(name.to_owned()));
    let mut roots = Vec::new();
    for tenant in views.tenants() {
        let sealed = log_parts(views, &tenant).map_err(ObjectError::from)?.sealed.into_iter();
        roots.extend(sealed.filter(|(_, place)| *place == own).map(|(segment, _)| segment.cid));
    }
    Ok(roots)
}

/// Describes the archived segments that a target's backup has lost, if any. No backup can replace them. Blocking.
pub fn lost_segments(host: &Host, name: &str, repository: &Repository) -> Result<Option<String>, Failure> {
    let roots = archived_segments(host, name)?.into_iter();
    let lost = roots.filter(|root| !repository.blocks().contains(root)).count() as u64;
    Ok((lost > 0).then(|| {
        format!(
            "the target has lost the only copy of {}; `stead log verify --archive` names the first, and `stead log archive --drop` gives them up",
            count(lost, "archived log segment")
        )
    }))
}

impl Backups {
    /// Fails if a target has archived segments. With `kept`, only those count that this backup lacks.
    pub fn require_no_archive(&self, name: &str, kept: Option<&Repository>) -> Result<(), Failure> {
        let mut roots = archived_segments(&self.host, name)?;
        roots.retain(|root| kept.is_none_or(|kept| !kept.blocks().contains(root)));
        if roots.is_empty() {
            return Ok(());
        }
        let segments = count(roots.len() as u64, "archived log segment");
        Err(invalid(
            format!("this would lose the only copy of {segments}, in target {name}"),
            "see `stead log archive`; to give them up, run `stead log archive --drop --older-than AGE` first",
        ))
    }

    /// Copies the archived segments that only the backups of a target's old kits have.
    pub async fn carry_over_archive(
        &self,
        connector: &Connector,
        name: &str,
        kit: &Kit,
        current: &Repository,
    ) -> Result<(), Failure> {
        let mut roots = archived_segments(&self.host, name)?;
        for (old, _) in self.kits_with_snapshots(name)? {
            roots.retain(|root| !current.blocks().contains(root));
            if roots.is_empty() || old == *kit {
                continue;
            }
            let source = connector.read(&old).await?;
            for root in &roots {
                let mut blocks = Vec::new();
                let keep = |block| {
                    blocks.push(block);
                    Ok(())
                };
                if block_in_place(|| source.read_tree(*root, keep))? {
                    // The root is last, so that its presence implies the rest.
                    let mut writer = current.blocks().local_writer();
                    let written = block_in_place(|| {
                        blocks.iter().rev().try_for_each(|block| writer.write_blocking(block))
                    });
                    written.map_err(ObjectError::from)?;
                }
            }
        }
        Ok(())
    }
}
