//! `version`: describes this binary without contacting a node.

use crate::args::Global;
use crate::directory::FORMAT;
use crate::{failure, output};
use std::env::consts::{ARCH, OS};

pub(super) fn run(global: &Global) -> u8 {
    let version = env!("CARGO_PKG_VERSION");
    if global.json {
        output::json(
            &serde_json::json!({ "version": version, "os": OS, "arch": ARCH, "max_data_format": FORMAT }),
        );
    } else {
        output::line(format!(
            "stead {version} ({OS} {ARCH}, data formats 1 to {FORMAT})"
        ));
    }
    failure::OK
}
