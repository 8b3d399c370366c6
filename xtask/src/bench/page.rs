//! The benchmark page. Each benchmark rewrites the section under its heading, and leaves the rest.

use super::summary::{self, Entry};
use super::{chart, load_average};
use crate::{Outcome, paths};
use std::fmt::Write;

const PAGE: &str = "docs/internals/benchmarks.md";

/// One line of a section's table.
pub struct Row {
    /// What was measured.
    pub what: String,
    /// What it is to reach.
    pub bar: String,
    /// What it reached.
    pub figure: String,
    /// Whether it does; `None` where nothing is asked of it.
    pub met: Option<bool>,
}

impl Row {
    /// A ratio to the result of `peer`, where higher is better. Without a target, the row has no verdict.
    pub(super) fn ratio(what: &str, ratio: f64, peer: &str, target: Option<f64>) -> Self {
        Self {
            what: what.to_owned(),
            bar: target.map_or_else(|| peer.to_owned(), |target| format!("≥ {target}× {peer}")),
            figure: format!("**{ratio:.2}×**"),
            met: target.map(|target| ratio >= target),
        }
    }
}

/// A section under construction.
pub struct Section {
    heading: &'static str,
    text: String,
    missed: usize,
    headlines: Vec<Entry>,
}

/// The kind of build that is measured.
fn build() -> &'static str {
    let given = std::env::var_os("STEAD_BIN").map(std::path::PathBuf::from);
    match given.as_deref().map(|path| path.parent()?.file_name()?.to_str()) {
        Some(Some("dist")) => "`dist` build",
        None | Some(Some("release")) => "release build",
        Some(Some("debug")) => "debug build",
        _ => "unknown build",
    }
}

impl Section {
    /// `heading` is what finds it again; `about` says how it was measured.
    pub fn new(heading: &'static str, about: &str) -> Self {
        let text = format!(
            "## {heading}\n\n{about} Measured with the {}, at a load average of {}.\n\n| Measurement | Target | Result | |\n|---|---|---|---|\n",
            build(),
            load_average()
        );
        Self { heading, text, missed: 0, headlines: Vec::new() }
    }

    /// Adds a line, and prints it.
    pub fn row(&mut self, row: &Row) {
        let verdict = row.met.map_or("", |met| if met { "met" } else { "**missed**" });
        self.missed += usize::from(row.met == Some(false));
        let Row { what, bar, figure, .. } = row;
        println!("  {what:<64} {bar:<16} {figure} {verdict}");
        // A string takes whatever is written.
        let _ = writeln!(self.text, "| {what} | {bar} | {figure} | {verdict} |");
    }

    /// Adds a row to the summary instead of this section, and prints it.
    pub fn headline(&mut self, entry: Entry) {
        println!("  {}", entry.line);
        self.missed += usize::from(!entry.met);
        self.headlines.push(entry);
    }

    /// Puts it in its place; an error where a bar is missed.
    pub fn write(self) -> Outcome {
        let path = paths::root().join(PAGE);
        let mut page = std::fs::read_to_string(&path)?;
        if !self.headlines.is_empty() {
            let section = summary::updated(&page, &self.headlines);
            std::fs::write(path.with_extension("svg"), chart::draw(&summary::ratios(&section)))?;
            page = placed(&page, "Summary", &section);
        }
        std::fs::write(&path, placed(&page, self.heading, &self.text))?;
        println!("written: {} ({})", path.display(), self.heading);
        self.verdict()
    }

    /// Fails if a target was missed.
    pub fn verdict(&self) -> Outcome {
        match self.missed {
            0 => Ok(()),
            missed => Err(format!("{missed} targets missed").into()),
        }
    }
}

/// Replaces a section of the page, or appends it. The notes below its first table are kept, including their own tables.
pub fn placed(page: &str, heading: &str, section: &str) -> String {
    let begin = format!("## {heading}\n");
    let Some(at) = page.find(&begin) else {
        return format!("{}\n\n{section}", page.trim_end());
    };
    let rest = &page[at + begin.len()..];
    let end = rest.find("\n## ").map_or(rest.len(), |end| end + 1);
    let (old, after) = rest.split_at(end);
    let notes = old.split_once("|\n\n").map_or("", |(_, notes)| notes.trim());
    let notes = match notes {
        "" => String::new(),
        notes => format!("\n{notes}\n"),
    };
    let gap = if after.is_empty() { "" } else { "\n" };
    format!("{}{section}{notes}{gap}{after}", &page[..at])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ratio_is_judged_against_its_target() {
        let row = Row::ratio("GET", 0.8, "S3", Some(0.8));
        assert_eq!(row.bar, "≥ 0.8× S3");
        assert_eq!(row.figure, "**0.80×**");
        assert_eq!(row.met, Some(true));
        assert_eq!(Row::ratio("GET", 0.79, "S3", Some(0.8)).met, Some(false));
        assert_eq!(Row::ratio("GET", 0.79, "S3", None).met, None);
    }

    #[test]
    fn notes_keep_their_tables() {
        let notes = "\nCosts:\n\n| row |\n| x |\n";
        let page = format!("## One\n\n| old |\n{notes}");
        let section = "## One\n\n| new |\n";
        assert_eq!(placed(&page, "One", section), format!("{section}{notes}"));
    }

    #[test]
    fn a_section_is_replaced_and_nothing_else() {
        let page = "# Page\n\n## One\n\n| a |\n| 1 |\n\nBecause of x.\n\n## Two\n\n| b |\n";
        let one = placed(page, "One", "## One\n\n| a |\n| 2 |\n");
        assert_eq!(one, "# Page\n\n## One\n\n| a |\n| 2 |\n\nBecause of x.\n\n## Two\n\n| b |\n");
        let two = placed(&one, "Two", "## Two\n\n| c |\n");
        assert_eq!(two, one.replace("| b |", "| c |"));
        assert_eq!(placed("# Page\n", "New", "## New\n"), "# Page\n\n## New\n");
    }
}
