//! Runs a fleet of software mirrors from one file.
