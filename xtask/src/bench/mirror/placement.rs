//! Times `stead mirror plan` on a generated fleet with synthetic demand.

use crate::bench::page::{Row, Section};
use crate::bench::table::Figure;
use crate::{Outcome, content, process};
use std::path::Path;
use std::process::Command;
use std::time::Instant;

/// 100 projects of 20 items, from 2 GB to 1 TB each, on 44 nodes of 2 to 8 TB and 0.5 to 10 Gbit/s.
/// The items exceed the disks and the demand equals the egress, so both budgets matter.
fn fleet() -> String {
    let mut text = String::new();
    for (project, draws) in content::bytes(1, 2000).chunks(20).enumerate() {
        let sizes = draws.iter().map(|draw| (2.0 * 500f64.powf(f64::from(*draw) / 255.0)) as u64);
        let total: u64 = sizes.clone().sum();
        text += &format!(
            "[project.p{project}]\nupstream = 'rsync://hub.invalid/p{project}'\nsize = '{total} GB'\n"
        );
        text.extend(
            sizes.skip(1).enumerate().map(|(subtree, size)| format!("subtrees.s{subtree} = '{size} GB'\n")),
        );
    }
    for node in 0..44 {
        let (disk, egress) = ([2, 2, 2, 4, 8][node % 5], [0.5, 1.0, 1.0, 10.0][node % 4]);
        let continent = ["NA", "NA", "NA", "NA", "EU", "EU", "OC"][node % 7];
        text += &format!(
            "[node.n{node}]\nhostname = 'n{node}.invalid'\nprojects = 'auto'\ndisk = '{disk} TB'\n\
             egress = '{egress} Gbit/s'\nlocation.continent = '{continent}'\n"
        );
    }
    text
}

/// Measures the whole command, including startup and parsing.
pub fn run(stead: &Path, dir: &Path, section: &mut Section) -> Outcome {
    let file = dir.join("fleet.toml");
    std::fs::write(&file, fleet())?;
    for (scope, regions) in [("fleet", "one region"), ("continent", "three regions")] {
        let mut command = Command::new(stead);
        command.args(["mirror", "plan", "--synthetic", "--json", "--scope", scope, "--file"]).arg(&file);
        let (mut seconds, mut output) = (Figure::default(), String::new());
        for _ in 0..3 {
            let start = Instant::now();
            output = process::output(&mut command)?;
            seconds.push(start.elapsed().as_secs_f64());
        }
        let plan: serde_json::Value = serde_json::from_str(&output)?;
        let percent = 100.0 - plan["gap_percent"].as_f64().ok_or("the plan has no gap_percent")?;
        section.row(&Row {
            what: format!("placement of {} items on 44 nodes, {regions}, synthetic demand", plan["items"]),
            bar: "≤ 1 s, ≥ 95% of the bound".into(),
            figure: format!("**{:.2} s, {percent:.1}%**", seconds.median()),
            met: Some(seconds.median() <= 1.0 && percent >= 95.0),
        });
    }
    Ok(())
}
