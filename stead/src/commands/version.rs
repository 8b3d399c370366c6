//! `version`: describes this binary without contacting a node.

use crate::args::Global;
use crate::directory::FORMAT;
use crate::staged::{self, Staged};
use crate::{failure, output};
use std::env::consts::{ARCH, OS};

pub(super) fn run(global: &Global) -> u8 {
    let build = staged::build();
    let missing = Vec::from_iter(crate::features::missing().map(|feature| feature.name));
    if global.json {
        let mut json = serde_json::json!(build);
        if let Some(staged) = Staged::find() {
            json["node_release"] = serde_json::json!(staged.build());
        }
        if !missing.is_empty() {
            json["missing_features"] = serde_json::json!(missing);
        }
        output::json(&json);
    } else {
        output::line(format!(
            "stead {} (commit {:.8}, {OS} {ARCH}, data formats 1 to {FORMAT})",
            build.version,
            build.commit.as_deref().unwrap_or("unknown")
        ));
        if !missing.is_empty() {
            output::line(format!("built without: {}", missing.join(", ")));
        }
    }
    failure::OK
}
