//! The crate's integration tests, in one executable so that they are linked once.
#![allow(clippy::unwrap_used)]

mod any_text;
mod budget;
mod catalogue;
mod compare;
mod design;
mod draw;
mod failures;
mod feasibility;
mod fixes;
mod golden;
mod lab_read;
mod lab_resolve;
mod netbox;
mod pages;
mod words;
