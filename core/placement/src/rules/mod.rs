//! The cluster's replication rules, as pure functions. The cluster and the simulator (`sim/`) share them.
//!
//! They cover ownership ([`copy_holders`], [`piece_holders`], [`cluster_map`], [`is_out`]), write quorums
//! ([`WriteQuorum`], [`missing_pieces`]), eviction ([`is_surplus`], [`may_confirm`], [`may_evict`]), repair
//! ([`may_list`], [`is_in_sync`]) and sleep ([`may_sleep`]).

mod copies;
mod members;
mod rest;
mod writes;

pub use copies::{
    all_owners_have, copy_holders, is_in_sync, is_in_sync_at, is_surplus, may_confirm, may_evict, may_list,
    piece_holders,
};
pub use members::{MemberInfo, cluster_map, is_out};
pub use rest::may_sleep;
pub use writes::{AckPolicy, WriteQuorum, missing_pieces};
