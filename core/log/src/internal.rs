//! Items that other Stead crates share. They are not part of the stable API.

pub mod archive;
pub mod purge;
pub mod reserve;
