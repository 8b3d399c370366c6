//! The privileges and system packages that a module requires.

/// Pass it to [`Manifest::declare`](crate::Manifest::declare), and `stead service install` provides it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Requirement {
    /// The node must run as root, without a sandbox.
    Root,
    /// The module compiles machine code at run time.
    ExecutableMemory,
    /// Programs, each with its Debian package.
    Programs(Vec<(&'static str, &'static str)>),
}
