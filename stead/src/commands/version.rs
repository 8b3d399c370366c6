//! `version`: describes this binary without contacting a node.

use crate::args::Global;
use crate::directory::FORMAT;
use crate::{failure, output};
use std::env::consts::{ARCH, OS};

pub(super) fn run(global: &Global) -> u8 {
    let (version, commit) = (env!("CARGO_PKG_VERSION"), option_env!("STEAD_COMMIT"));
    if global.json {
        output::json(
            &serde_json::json!({ "version": version, "commit": commit, "os": OS, "arch": ARCH, "max_data_format": FORMAT }),
        );
    } else {
        output::line(format!(
            "stead {version} (commit {:.8}, {OS} {ARCH}, data formats 1 to {FORMAT})",
            commit.unwrap_or("unknown")
        ));
    }
    failure::OK
}
