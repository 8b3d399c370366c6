//! The cluster map, replica placement, and the quorum and replication rules.
//!
//! The cluster, the planner and the simulator share these functions. They use no I/O, clock, randomness or system math
//! library, so the same input gives the same result on every machine.

mod facts;
pub mod map;
pub mod place;
pub mod policy;
pub mod rules;
pub mod survive;
pub mod votes;

pub use facts::{Facts, Start};
pub use map::{ClusterMap, Disk, DomainKind, Domains, MapError, Node, NodeId, NodeState};
pub use place::{Copy, Placed, Placer, Shared, place};
pub use policy::{Policy, PolicyError, Redundancy, Writes};
