//! The crate's integration tests, in one executable so that they are linked once.

mod common;
mod encryption;
mod keys;
mod listen;
mod locks;
mod named_locks;
mod objects;
mod pins;
mod uploads;
