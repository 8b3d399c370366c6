//! Pins the field and variant names that other releases read from the wire and from disk.

use crate::members::{DriverState, Members};
use crate::mesh::*;
use crate::reports::*;
use crate::types::Member;
use serde::de::value::Error;
use serde::de::{DeserializeOwned, Deserializer, Error as _, Visitor};
use stead_placement::{Facts, Start};

/// Fails with the names that a type expects.
struct Names;

impl<'de> Deserializer<'de> for Names {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Error> {
        Err(Error::custom("not a struct or an enum"))
    }

    fn deserialize_struct<V: Visitor<'de>>(self, _: &str, names: &[&str], _: V) -> Result<V::Value, Error> {
        Err(Error::custom(names.join(" ")))
    }

    fn deserialize_enum<V: Visitor<'de>>(self, _: &str, names: &[&str], _: V) -> Result<V::Value, Error> {
        Err(Error::custom(names.join(" ")))
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf option unit unit_struct
        newtype_struct seq tuple tuple_struct map identifier ignored_any
    }
}

#[track_caller]
fn check<T: DeserializeOwned>(released: &str) {
    let names = T::deserialize(Names).err().unwrap().to_string();
    for name in released.split(' ') {
        assert!(names.split(' ').any(|found| found == name), "{name} is not in: {names}");
    }
}

#[test]
fn serialized_names_are_stable() {
    check::<Request>(
        "Hail Verify Hello Append Vote Snapshot Transfer Propose ProposeAll ReadIndex Renew Lines List \
         ListAt Get Put Promise Ages Has Copies Uploading Describe Drain Sleep Meet Knock Join Approve \
         Admit Remove RemoveAt Waiting Members Sees Stop Health Drill HasRoom Errand Features",
    );
    check::<Reply>(
        "Done Hail Superseded Verify Refused Append Vote Snapshot Proposed ProposedAll ReadIndex Renewed \
         Lines List Promised Ages Has Copies Uploading Blocks Grant Approved Met Unmet Changed Waiting \
         Members Health Sees Errand NotLeader",
    );
    check::<WireEntry>("id kind body");
    check::<AppendEntries>("vote prev entries commit");
    check::<AppendReply>("Success Partial Conflict HigherVote");
    check::<WireVoteRequest>("vote last transfer pre");
    check::<VoteReply>("vote granted last");
    check::<SnapshotOffer>("vote marker heads");
    check::<Proposed>("Done Rejected NotLeader Busy Full Unavailable");
    check::<Description>("label addresses facts");
    check::<JoinRequest>("drawn label addresses release witness facts features");
    check::<Grant>("number members secrets");
    check::<NodeHealth>("number silent_ms matched");
    check::<Incarnation>("start lot speaks");
    check::<RepairProgress>("level_at missing fetched fetched_bytes busy_ms given_up owes taking");
    check::<VerifyRequest>("observed log stopping");
    check::<VerifyReply>("state rolled_back observed log conflict quarantine");
    check::<Observation>("member start run index acknowledged");
    check::<LogSummary>("applied heads");
    check::<QuarantineKind>("RolledBack Diverged Superseded");
    check::<Member>("name label addresses witness facts draining out asleep features");
    check::<Facts>("domains capacity start");
    check::<Start>("cards start_watts run_watts breaker_watts");
    check::<Members>("configs nodes");
    check::<DriverState>("version applied members_at members");
}
