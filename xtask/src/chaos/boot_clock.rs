//! The `boot-1970` and `boot-future` faults: one member starts with a wrong clock.
//!
//! Canary objects cover lifecycle expiry, object lock and history pruning. The faulty node is driven through its local
//! socket, because it rejects signatures made at the correct time.

use super::hand::Hand;
use super::node::{Node, PATIENCE};
use crate::Outcome;
use crate::client::Client;
use serde_json::Value;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

const DAY_S: i64 = 86_400;
/// Clock offset of `boot-future`.
pub const TEN_YEARS_S: i64 = 3_653 * DAY_S;
const LIFECYCLE: &str = "<LifecycleConfiguration><Rule><ID>expire</ID><Status>Enabled</Status><Filter></Filter>\
    <Expiration><Days>365</Days></Expiration></Rule></LifecycleConfiguration>";
const RETENTION: &str = "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention>\
    <Mode>COMPLIANCE</Mode><Years>5</Years></DefaultRetention></Rule></ObjectLockConfiguration>";
/// Delay between starts after an outage.
const START_DELAY: Duration = Duration::from_secs(3);
const CONTENT: &str = "canary";

/// Clock offset of `boot-1970`.
pub fn offset_to_1970_s() -> Outcome<i64> {
    Ok(DAY_S - i64::try_from(SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs())?)
}

/// Runs a member with a wrong clock for `duration`, corrects the clock, and requires that no canary was lost.
///
/// With `outage`, all nodes are killed and this one starts first. It then usually wins the election and runs a
/// lifecycle pass.
pub fn inject(hand: &mut Hand<'_>, at: usize, offset_s: i64, outage: bool, duration: Duration) -> Outcome {
    let node = &hand.nodes.all[at];
    let mut canaries = Canaries::create(&mut hand.nodes.client(node), hand.recoveries.len())?;
    canaries.write(node, "before")?;

    let peers: Vec<_> = (0..hand.nodes.all.len()).filter(|peer| outage && *peer != at).collect();
    peers.iter().chain([&at]).try_for_each(|node| hand.kill(*node))?;
    hand.nodes.all[at].set_clock(offset_s)?;
    hand.nodes.all[at].start(&[])?;
    for peer in peers {
        std::thread::sleep(START_DELAY);
        hand.nodes.all[peer].start(&[])?;
    }
    for node in &mut hand.nodes.all {
        node.line(0)?;
    }
    hand.nodes.settle(PATIENCE)?;
    if hand.nodes.leader() == Some(at) {
        println!("{:>9}  the node with the wrong clock is the leader", "");
    }
    let node = &hand.nodes.all[at];
    canaries.write(node, "during")?;
    std::thread::sleep(duration);
    canaries.verify(node)?;

    node.set_clock(0)?;
    hand.recovered()?;
    hand.nodes.with_data().try_for_each(|node| canaries.verify(node))
}

struct Canaries {
    expiring_bucket: String,
    locked_bucket: String,
    /// Each key, and a log position at which a version that was later overwritten is readable.
    written: Vec<(&'static str, String)>,
}

impl Canaries {
    fn create(client: &mut Client, round: usize) -> Outcome<Self> {
        let (expiring_bucket, locked_bucket) = (format!("expiring-{round}"), format!("locked-{round}"));
        let enable_lock = [("x-amz-bucket-object-lock-enabled", "true")];
        for (bucket, query, headers, body) in [
            (&expiring_bucket, "", &[][..], ""),
            (&expiring_bucket, "lifecycle=", &[], LIFECYCLE),
            (&locked_bucket, "", &enable_lock, ""),
            (&locked_bucket, "object-lock=", &[], RETENTION),
        ] {
            let reply = client.send("PUT", &format!("/{bucket}"), query, headers, body.as_bytes())?;
            if reply.head.status != 200 {
                return Err(format!("PUT /{bucket}?{query}: {}", String::from_utf8_lossy(&reply.body)).into());
            }
        }
        Ok(Self { expiring_bucket, locked_bucket, written: Vec::new() })
    }

    fn write(&mut self, node: &Node, key: &'static str) -> Outcome {
        let file = node.settings().data.with_extension("canary");
        let put = |bucket: &str, content: &str| {
            std::fs::write(&file, content)?;
            node.ask_until_ok(&["cp", &file.to_string_lossy(), &format!("{bucket}/{key}")])
        };
        put(&self.expiring_bucket, key)?;
        let status: Value = serde_json::from_str(&node.ask_until_ok(&["status", "--json"])?)?;
        let mut logs = status["logs"].as_array().into_iter().flatten();
        let main = logs.find(|log| log["tenant"] == "main").ok_or("the status has no main log")?;
        put(&self.expiring_bucket, CONTENT)?;
        put(&self.locked_bucket, CONTENT)?;
        self.written.push((key, main["position"].to_string()));
        Ok(())
    }

    /// Runs GC and tries to delete the locked versions, then reads every canary.
    fn verify(&self, node: &Node) -> Outcome {
        node.ask_until_ok(&["gc"])?;
        if node.ask_patiently(&["rm", "-r", "--versions", &format!("{}/", self.locked_bucket)]).is_ok() {
            return Err(format!("node {} deleted COMPLIANCE-locked versions", node.number).into());
        }
        for (key, position) in &self.written {
            let [expiring, locked] =
                [&self.expiring_bucket, &self.locked_bucket].map(|bucket| format!("{bucket}/{key}"));
            for (command, expected) in [
                (&["cat", &expiring][..], CONTENT),
                (&["cat", &locked], CONTENT),
                (&["cat", "--at", position, &expiring], key),
            ] {
                let read = node.ask_until_ok(command).map_err(|error| error.to_string());
                if read.as_deref() != Ok(expected) {
                    return Err(format!(
                        "node {} lost a canary after a wrong clock: {command:?} returned {read:?}",
                        node.number
                    )
                    .into());
                }
            }
        }
        Ok(())
    }
}
