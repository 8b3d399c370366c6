//! The agent that syncs and serves the projects assigned to one mirror node.
