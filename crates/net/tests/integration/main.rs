//! The crate's integration tests, in one executable so that they are linked once.

mod listen;
mod tcp;
