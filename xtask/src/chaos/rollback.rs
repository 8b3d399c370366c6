//! The `rollback` fault: an older copy of a data directory starts in place of its member.

use super::hand::{Hand, PROBES};
use super::node::PATIENCE;
use crate::{Outcome, process};
use std::process::Command;

/// Error message of a rolled-back member.
const REFUSED: &str = "this node was rolled back";

/// Requires that the copy is refused twice, then restarts the member from its current directory.
///
/// With `live`, the copy is taken from a frozen process, like a VM snapshot. With `restart_peers`, all other members
/// are killed before the copy starts, so only their disks can expose it.
pub fn inject(hand: &mut Hand<'_>, at: usize, live: bool, restart_peers: bool) -> Outcome {
    let node = &mut hand.nodes.all[at];
    let mut copy = node.settings().clone();
    copy.data.set_extension("copy");
    if live {
        node.pause(true);
    } else {
        node.stop()?;
    }
    process::output(Command::new("cp").arg("-a").arg(&node.settings().data).arg(&copy.data))?;
    node.pause(false);
    node.start(&[])?;
    hand.recovered()?;

    // The read makes the member apply the new writes, and a clean stop reports its final state to all peers.
    hand.nodes.all[at].ask_until_ok(&["ls", PROBES])?;
    hand.nodes.all[at].stop()?;
    for peer in (0..hand.nodes.all.len()).filter(|peer| restart_peers && *peer != at) {
        hand.kill(peer)?;
        hand.nodes.all[peer].start(&[])?;
    }
    for attempt in 1..=2 {
        let exit = process::finished_within(&mut copy.up(), PATIENCE)
            .map_err(|error| format!("start {attempt} of a rolled-back member was not refused: {error}"))?;
        let log = String::from_utf8_lossy(&exit.stderr);
        if exit.status.code() != Some(1) || !log.contains(REFUSED) {
            return Err(format!(
                "start {attempt} of a rolled-back member: expected {REFUSED:?}, got {}:\n{log}",
                exit.status
            )
            .into());
        }
    }
    std::fs::remove_dir_all(&copy.data)?;
    hand.nodes.all[at].start(&[])
}
