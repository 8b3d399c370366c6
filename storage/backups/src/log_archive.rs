//! Protects the log segments that were archived to a target, which has their only copy.

use crate::kit::Kit;
use crate::repository::Purpose;
use crate::service::{Backups, invalid};
use stead_backup::Repository;
use stead_event::Cid;
use stead_log::internal::archive::Destination;
use stead_module::Failure;
use stead_module::text::count;
use stead_objects::ObjectError;
use stead_view::internal::log_parts;
use tokio::task::block_in_place;

impl Backups {
    /// The roots of a target's archived segments.
    fn archived_segments(&self, name: &str) -> Result<Vec<Cid>, Failure> {
        let views = &self.host.context().views;
        let own = Some(Destination::Backup(name.to_owned()));
        let mut roots = Vec::new();
        for tenant in views.tenants() {
            let sealed = log_parts(views, &tenant)
                .map_err(ObjectError::from)?
                .sealed
                .into_iter();
            roots.extend(
                sealed
                    .filter(|(_, place)| *place == own)
                    .map(|(segment, _)| segment.cid),
            );
        }
        Ok(roots)
    }

    /// Fails if a target has archived segments. With `kept`, only those count that this backup lacks.
    pub fn require_no_archive(&self, name: &str, kept: Option<&Repository>) -> Result<(), Failure> {
        let mut roots = self.archived_segments(name)?;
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
        name: &str,
        kit: &Kit,
        current: &Repository,
    ) -> Result<(), Failure> {
        let mut roots = self.archived_segments(name)?;
        for (old, _) in self.kits_with_snapshots(name)? {
            roots.retain(|root| !current.blocks().contains(root));
            if roots.is_empty() || old == *kit {
                continue;
            }
            let source = old.read(Purpose::Use, self.host.tasks()).await?;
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
                        blocks
                            .iter()
                            .rev()
                            .try_for_each(|block| writer.write_blocking(block))
                    });
                    written.map_err(ObjectError::from)?;
                }
            }
        }
        Ok(())
    }
}
