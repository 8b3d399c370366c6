//! `plan parts`: the catalogue, so that an inventory can name what is in it.

use super::wrong;
use crate::args::{Global, PlanParts};
use crate::failure::{self, Failure};
use crate::output::{self, Align, Table};
use stead_plan::Interval;
use stead_plan::lab::Catalogue;
use stead_plan::lab::model::Part;

pub(super) fn run(global: &Global, args: &PlanParts) -> Result<u8, Failure> {
    let wanted: Vec<String> = args.words.iter().map(|word| word.to_lowercase()).collect();
    let has_all = |part: &&Part| {
        let text = format!("{} {}", part.kind.word(), part.name).to_lowercase();
        wanted.iter().all(|word| text.contains(word.as_str()))
    };
    let mut found: Vec<&Part> = Catalogue::built_in().parts().filter(has_all).collect();
    found.sort_by_key(|part| part.kind);
    if found.is_empty() {
        let why = format!("no catalogue part matches {:?}", args.words.join(" "));
        return Err(Failure {
            exit: failure::FAILED,
            ..wrong(why)
        }
        .next("`stead plan parts` lists all parts. For other hardware, set `idle_w` and `stress_w` in the inventory."));
    }
    if global.json {
        output::json(&found);
        return Ok(failure::OK);
    }
    let mut table = Table::new(&[
        ("KIND", Align::Left),
        ("PART", Align::Left),
        ("IDLE", Align::Right),
        ("FULL LOAD", Align::Right),
        ("PRICE", Align::Right),
        ("METHOD", Align::Left),
    ]);
    let watts = |watts: Interval| format!("{watts:.1} W");
    let no = || "-".to_owned();
    for part in found {
        table.row([
            part.kind.word().to_owned(),
            part.name.clone(),
            part.idle_w.map_or_else(no, watts),
            // Of some only that is known which they mostly take.
            match (part.hardest_w(), part.typical_w) {
                (None, Some(typical)) => format!("typically {}", watts(typical)),
                (hardest, _) => hardest.map_or_else(no, watts),
            },
            part.price_usd.map_or_else(no, |price| format!("{price:.0} USD")),
            part.method.clone(),
        ]);
    }
    table.print();
    Ok(failure::OK)
}
