//! The summary of the benchmark page. Its rows come from several benchmarks, and appear in no other section.

use super::table::{Figure, number};

/// A row of the summary.
#[derive(Clone, Copy)]
pub struct Headline {
    what: &'static str,
    /// The least ratio to the peer, or the highest value if there is no peer.
    target: f64,
}

macro_rules! headlines {
    ($($name:ident = $what:literal, $target:literal;)*) => {
        $(#[doc = $what] pub const $name: Headline = Headline { what: $what, target: $target };)*
        const ALL: &[Headline] = &[$($name),*];
    };
}

headlines! {
    SMALL_PUT = "S3 PUT of 4 KiB, per second", 4.0;
    SMALL_GET = "S3 GET of 4 KiB, per second", 4.0;
    LARGE_PUT = "S3 PUT of 32 MiB, MiB/s", 1.0;
    SELECTS = "SQL point selects, per second", 1.3;
    INSERTS = "SQL inserts, per second", 1.2;
    SET = "Redis SET, per second", 0.9;
    GET = "Redis GET, per second", 0.9;
    APPENDS = "Durable appends, per second", 0.9;
    REPAIR = "Repair of a replaced node, MiB/s", 0.4;
    IDLE_MEMORY = "Idle memory, MiB", 48.0;
    OBJECT_DISK = "Disk per 100-byte object, bytes", 600.0;
    DAILY_WRITES = "Disk writes per quiet day, MB", 200.0;
}

const HEADER: &str = "| Measurement | Stead | Peer | Ratio | Target | | CPU per request, µs |\n|---|---|---|---|---|---|---|\n";

/// A measured row.
pub struct Entry {
    /// The line of the table.
    pub line: String,
    pub met: bool,
}

impl Headline {
    /// The median ratio of paired rounds. `cpu_us` is Stead's CPU time per request in each round, if it was measured.
    pub fn against(self, peer: &str, ours: &[f64], theirs: &[f64], cpu_us: &[f64]) -> Entry {
        let ratio = Figure::ratios(ours, theirs).median();
        let [ours, theirs, cpu_us] = [ours, theirs, cpu_us].map(|rounds| Figure::from_iter(rounds.to_vec()));
        let cells = [
            ours.spread(),
            format!("{peer}: {}", theirs.spread()),
            format!("**{ratio:.2}×**"),
            format!("≥ {}×", self.target),
        ];
        self.entry(cells, ratio >= self.target, cpu_us.median())
    }

    /// A value without a peer. Lower is better.
    pub fn value(self, value: f64) -> Entry {
        let (figure, target) = (format!("**{}**", number(value)), format!("≤ {}", self.target));
        self.entry([figure, String::new(), String::new(), target], value <= self.target, f64::NAN)
    }

    fn entry(self, cells: [String; 4], met: bool, cpu_us: f64) -> Entry {
        let verdict = if met { "met" } else { "**missed**" };
        let cpu_us = if cpu_us.is_finite() { number(cpu_us) } else { String::new() };
        let line = format!("| {} | {} | {verdict} | {cpu_us} |", self.what, cells.join(" | "));
        Entry { line, met }
    }
}

/// The summary's section, with `entries` in place of the same rows of `page`.
pub fn updated(page: &str, entries: &[Entry]) -> String {
    let rows = ALL.iter().filter_map(|headline| {
        let start = format!("| {} |", headline.what);
        let mut lines = entries.iter().map(|entry| entry.line.as_str()).chain(page.lines());
        lines.find(|line| line.starts_with(&start)).map(|line| format!("{line}\n"))
    });
    format!(
        "## Summary\n\n![The ratios of the table below](benchmarks.svg)\n\n{HEADER}{}",
        String::from_iter(rows)
    )
}

/// A row that has a peer.
#[derive(Debug, PartialEq)]
pub struct Ratio<'a> {
    pub what: &'a str,
    pub peer: &'a str,
    pub ratio: f64,
    pub target: f64,
}

/// Reads the ratios back from the summary's section.
pub fn ratios(section: &str) -> Vec<Ratio<'_>> {
    let parse = |cell: &str| cell.trim_matches(['*', '×', '≥', ' ']).parse().ok();
    let rows = section.lines().filter_map(|line| {
        let [_, what, _, peer, ratio, target, ..] = Vec::from_iter(line.split('|').map(str::trim))[..] else {
            return None;
        };
        Some(Ratio {
            what: what.split(',').next()?,
            peer: peer.split(':').next()?,
            ratio: parse(ratio)?,
            target: parse(target)?,
        })
    });
    rows.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_replaces_only_its_rows() {
        let first = [IDLE_MEMORY.value(50.0), GET.against("Valkey", &[1.0], &[2.0], &[])];
        assert!(first.iter().all(|entry| !entry.met));
        let page = updated("", &first);
        let again = GET.against("Valkey", &[9.0, 30.0, 8.0], &[10.0, 10.0, 10.0], &[12.0]);
        assert!(again.met);
        let page = updated(&page, &[again]);
        let expected = "| Redis GET, per second | 9.00 (8.00–30.0) | Valkey: 10.0 | **0.90×** | ≥ 0.9× | met | 12.0 |\n\
            | Idle memory, MiB | **50.0** |  |  | ≤ 48 | **missed** |  |\n";
        assert!(page.ends_with(&format!("{HEADER}{expected}")), "{page}");
        let (what, peer, ratio, target) = ("Redis GET", "Valkey", 0.9, 0.9);
        assert_eq!(ratios(&page), [Ratio { what, peer, ratio, target }]);
    }
}
