//! Re-exports `core/node` for programs that depend on its released path.

pub use moved::*;
