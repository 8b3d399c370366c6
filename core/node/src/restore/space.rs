//! Checks that a snapshot fits, before a restore copies it.

use crate::Ambient;
use std::path::Path;
use stead_backup::RestoreSize;
use stead_block::BlockStore;
use stead_module::text::size;
use stead_module::{Failure, codes};

pub(super) const ADD_DISKS: &str = "restore into a pool with `--disk DIR` for each mounted data disk, add a \
                                    larger disk, or free space; then repeat the command";

/// The bytes that a new node accepts.
#[derive(Clone, Copy)]
pub(super) struct Room {
    /// On the disk of the data directory, above its reserve.
    system: u64,
    pool: Option<PoolRoom>,
}

#[derive(Clone, Copy)]
struct PoolRoom {
    parity: u8,
    /// For full leaves, after parity.
    usable: u64,
    /// On all disks together.
    raw: u64,
}

impl Room {
    /// `parity` is that of the node's pool, if it has one. Blocking.
    pub fn measure(ambient: &Ambient, store: &BlockStore, parity: Option<u8>) -> Self {
        // If the free space is unknown, the copy reports a full disk.
        let system =
            ambient.space.free().map_or(u64::MAX, |free| free.saturating_sub(ambient.space.reserve()));
        let pool = parity.map(|parity| PoolRoom {
            parity,
            usable: store.space().0,
            raw: store.directories().iter().map(|directory| directory.free).sum(),
        });
        Self { system, pool }
    }

    /// Fails if the restore cannot fit. The uncompressed log stands for the compressed log and its views.
    pub fn require(self, needed: RestoreSize, data: &Path) -> Result<(), Failure> {
        let shortage = |needed: u64, place: &str, room: u64| {
            let message =
                format!("the restore needs {} {place}, which has room for {}", size(needed), size(room));
            Failure::new(codes::DISK_FULL, message)
        };
        let on_system = format!("on the disk of {}", data.display());

        let Some(pool) = self.pool else {
            let total = needed.blocks + needed.log;
            return match total > self.system {
                true => Err(shortage(total, &on_system, self.system).next(ADD_DISKS)),
                false => Ok(()),
            };
        };

        if needed.log > self.system {
            return Err(shortage(needed.log, &format!("for the log {on_system}"), self.system)
                .next("free space there, or choose another --data; --disk adds room only for blocks"));
        }

        let next = "add another `--disk DIR`, free space on the disks, or choose a lower --parity";
        if needed.blocks > pool.usable {
            let place = format!("in a pool with parity {}", pool.parity);
            return Err(shortage(needed.blocks, &place, pool.usable).next(next));
        }

        // The usable space assumes shards, but each parity costs a small block a whole copy.
        let with_copies = needed.blocks + needed.small_blocks * u64::from(pool.parity);
        if with_copies > pool.raw {
            return Err(shortage(with_copies, "for blocks and their copies in the pool", pool.raw).next(next));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fits(room: Room, blocks: u64, small_blocks: u64, log: u64) -> bool {
        let result = room.require(RestoreSize { blocks, small_blocks, log }, Path::new("/data"));
        result.inspect_err(|failure| assert!(failure.next.contains("--disk"), "{failure}")).is_ok()
    }

    #[test]
    fn without_a_pool_the_blocks_and_the_log_share_one_disk() {
        let room = Room { system: 100, pool: None };
        assert!(fits(room, 90, 90, 10));
        assert!(!fits(room, 90, 0, 11));
    }

    #[test]
    fn a_pool_takes_the_blocks_with_their_parity_but_not_the_log() {
        let room = Room { system: 100, pool: Some(PoolRoom { parity: 1, usable: 800, raw: 1100 }) };
        assert!(fits(room, 800, 300, 100));
        assert!(!fits(room, 801, 0, 0));
        assert!(!fits(room, 800, 301, 0));
        assert!(!fits(room, 0, 0, 101));
    }
}
