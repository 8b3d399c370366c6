//! `cluster recover`: what is lost with the other nodes, then the decision to go on without them.

use super::cluster::label;
use super::ls::printable;
use super::progress;
use crate::args::Global;
use crate::codes;
use crate::failure::{self, Failure};
use crate::output::{self, Align, Table, count, moment, size};
use stead_event::NodeId;
use stead_node::recovery::{self, Losses, LostName, NAMES, OtherMember};

/// Lost versions that people are shown by name.
const SHOWN: usize = 5;
/// The command that confirms the recovery.
const SURE: &str = "stead cluster recover --i-have-lost-quorum";

pub(super) async fn run(global: &Global, sure: bool, dry_run: bool) -> Result<u8, Failure> {
    let data = global.data.clone().unwrap_or_else(crate::service::default_directory);
    crate::service::run_as_owner(&data)?;
    let held = recovery::hold(&data)?;
    let bar = progress::count("checking", 0, global.json);
    let told = bar.clone();
    let registry = crate::modules::registry()?;
    let looked = recovery::losses(&held, &registry, move |done, total| {
        told.set_length(total);
        told.set_position(done);
    });
    let looked = looked.await;
    bar.finish_and_clear();
    let mut losses = match looked {
        Ok(losses) => losses,
        // After confirmation, a failure to list the losses must not block the recovery.
        Err(why) if sure => Losses { unknown: Some(why.message), ..Losses::default() },
        Err(why) => return Err(why.next(format!("to recover without a data loss report: {SURE}"))),
    };
    if !global.json {
        show(&losses);
        if let Some(quarantine) = stead_cluster::Quarantine::read(&data.join("raft")) {
            output::line(format_args!(
                "warning: other members may hold acknowledged writes that this node lacks: {quarantine}"
            ));
        }
    }
    if sure {
        recovery::decide(&held)?;
        losses.recovers = true;
    }
    if global.json {
        output::json(&losses);
    } else if sure {
        output::line("recovery is prepared; start the single-node cluster with: stead up");
    }
    if sure || dry_run {
        return Ok(failure::OK);
    }
    let message = "nothing was changed: recovery makes this node the only member, and other nodes can rejoin only with \
     empty data directories";
    Err(Failure::new(codes::CLUSTER, message).next(format!("if they are permanently lost, run: {SURE}")))
}

fn show(losses: &Losses) {
    if let Some(why) = &losses.unknown {
        output::line(format_args!("cannot determine the data loss: {why}"));
        return;
    }
    for line in told(losses) {
        output::line(line);
    }
    let lost = losses.lost.objects + losses.lost.older_versions;
    if lost == 0 {
        return;
    }
    buckets(losses).print();
    let mut names = Table::new(&[("SIZE", Align::Right), ("AFFECTED OBJECT", Align::Left)]);
    for name in losses.names.iter().take(SHOWN) {
        names.row([size(name.bytes), called(name)]);
    }
    names.print();
    if lost > SHOWN as u64 {
        let more = lost - SHOWN as u64;
        output::line(format_args!("and {more} more; --json lists up to {NAMES}"));
    }
}

/// Describes the known losses in sentences.
fn told(losses: &Losses) -> Vec<String> {
    let main = losses.logs.iter().find(|log| log.tenant == "main");
    let mut lines = vec![match main {
        Some(log) => format!("the local log ends at event {} ({})", log.position, moment(log.at)),
        None => "the local log of main is empty".to_owned(),
    }];
    let others = losses.logs.iter().filter(|log| !matches!(log.tenant.as_str(), "main" | "system"));
    lines.extend(others.map(|log| {
        format!("the log of tenant {} ends at event {} ({})", log.tenant, log.position, moment(log.at))
    }));
    lines.push(gone(losses));
    if let Some(newer) = &losses.newer_at {
        let other = losses.others.iter().find(|other| other.id == *newer);
        let name = other.map_or_else(|| NodeId::short_of(newer), name_of);
        lines.push(format!("{name} has a newer log: it was leader in a later term"));
    }
    let waiting = count(losses.waiting_events, "event");
    match (losses.waiting_events, losses.undecided_events) {
        (0, _) => {}
        (_, 0) => lines.push(format!(
            "the write-ahead log has up to {waiting} more, which will be applied at the next start"
        )),
        (_, undecided) => lines.push(format!(
            "the write-ahead log has up to {waiting} more ({undecided} not known to be committed); all will \
             be applied at the next start"
        )),
    }
    lines.extend(losses.unchecked.iter().map(|reason| format!("not checked: {reason}")));
    for disk in &losses.disks_away {
        lines.push(format!("the disk of {disk} is offline; its blocks are counted as missing"));
    }
    lines.push(match losses.lost.objects + losses.lost.older_versions {
        0 => "all objects are readable from this node".to_owned(),
        _ => "incomplete on this node, and lost unless another node's disk is recovered:".to_owned(),
    });
    lines
}

/// Describes the known state of the other nodes.
fn gone(losses: &Losses) -> String {
    let names: Vec<&str> = losses.others.iter().map(name_of).collect();
    let names = names.join(", ");
    let lost = "later writes that they acknowledged without this node are lost";
    match losses.heard_at {
        _ if names.is_empty() => "the cluster has no other members".to_owned(),
        _ if !losses.others.iter().any(|other| other.voter) => {
            format!("this node is the only voter and already has a quorum without the others ({names})")
        }
        Some(at) => format!("last contact with the other nodes ({names}) at {} or later; {lost}", moment(at)),
        None => format!("the time of the last contact with the other nodes ({names}) is unknown; {lost}"),
    }
}

fn name_of(other: &OtherMember) -> &str {
    label(&other.name, &other.id)
}

fn buckets(losses: &Losses) -> Table {
    let mut table = Table::new(&[
        ("BUCKET", Align::Left),
        ("OBJECTS", Align::Right),
        ("SIZE", Align::Right),
        ("OLDER VERSIONS", Align::Right),
        ("SIZE", Align::Right),
    ]);
    for bucket in &losses.buckets {
        let lost = bucket.lost;
        table.row([
            bucket.name.clone(),
            lost.objects.to_string(),
            size(lost.bytes),
            lost.older_versions.to_string(),
            size(lost.older_version_bytes),
        ]);
    }
    table
}

fn called(name: &LostName) -> String {
    let path = printable(&format!("{}/{}", name.bucket, name.key));
    match &name.version {
        None => path,
        Some(version) => format!("{path}, version {version}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use stead_node::recovery::report::{LogEnd, Lost};

    fn other(name: &str, voter: bool) -> OtherMember {
        OtherMember { id: "2166110bd10a77".into(), name: name.into(), voter }
    }

    #[test]
    fn what_is_known_is_said_and_nothing_else() {
        let at = "2026-11-20T13:00:07Z".parse().expect("a moment");
        let mut losses = Losses {
            others: vec![other("attic", true), other("", false)],
            logs: vec![LogEnd { tenant: "main".into(), position: 1842, at }],
            heard_at: Some(at),
            ..Losses::default()
        };
        let lines = told(&losses);
        assert_eq!(lines[0], "the local log ends at event 1842 (2026-11-20 13:00:07 UTC)");
        assert!(lines[1].contains("(attic, 2166110bd10a) at 2026-11-20 13:00:07 UTC or later"), "{lines:?}");
        assert_eq!(lines[2], "all objects are readable from this node");
        assert_eq!(lines.len(), 3);

        (losses.waiting_events, losses.undecided_events) = (4, 3);
        losses.newer_at = Some(losses.others[0].id.clone());
        losses.lost = Lost { objects: 1, ..Lost::default() };
        let lines = told(&losses);
        assert_eq!(lines[2], "attic has a newer log: it was leader in a later term");
        assert!(
            lines[3].starts_with("the write-ahead log has up to 4 events more")
                && lines[3].contains("3 not known to be committed")
        );
        assert!(lines[4].starts_with("incomplete on this node"), "{lines:?}");

        losses.others.remove(0);
        losses.heard_at = None;
        assert!(gone(&losses).starts_with("this node is the only voter"));
        losses.others.clear();
        assert_eq!(gone(&losses), "the cluster has no other members");
    }
}
