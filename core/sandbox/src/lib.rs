//! Limits and confines the programs that read untrusted files. It has no public API.

#[doc(hidden)]
pub mod internal;
