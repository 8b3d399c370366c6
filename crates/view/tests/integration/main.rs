//! The crate's integration tests, in one executable so that they are linked once.

mod engine;
mod locks;
mod model;
mod modules;
mod support;
mod times;
