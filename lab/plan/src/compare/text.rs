//! Two labs side by side, as text of 100 columns.

use super::{Change, Comparison, Happened, Shift, Trend, Turn};
use crate::interval::Interval;
use std::fmt::{self, Display, Formatter};

/// Columns of what it is about, of the old lab, and of the new one; the last word stands behind them.
const WIDTHS: [usize; 3] = [36, 27, 27];
/// Of what is not there.
const NOTHING: &str = "–";

/// The display name for a row's `what`, which scripts select by in JSON and so cannot change.
fn label(what: &str) -> String {
    if let Some(data) = what.strip_prefix("room for ") {
        format!("capacity for {data}")
    } else if let Some(data) = what.strip_prefix("what there is of ") {
        format!("size of {data}")
    } else if let Some(circuit) = what.strip_suffix(", of what it bears") {
        format!("load on {circuit}")
    } else if let Some(ups) = what.strip_suffix(" lasts, at work") {
        format!("runtime of {ups} at full load")
    } else {
        let label = match what {
            "at rest" => "idle",
            "at work" => "full load",
            "cold start, at once" => "simultaneous start",
            "a month of power" => "monthly energy cost",
            "price, as far as known" => "known price",
            other => other,
        };
        label.to_owned()
    }
}

/// Words in lines of this width; a word that is wider is cut.
fn wrapped(text: &str, width: usize) -> Vec<String> {
    let mut lines = vec![String::new()];
    let mut column = 0;
    for word in text.split(' ') {
        let letters: Vec<char> = word.chars().collect();
        for (at, piece) in letters.chunks(width).enumerate() {
            let space = usize::from(column > 0 && at == 0);
            if column + space + piece.len() > width {
                lines.push(String::new());
                column = 0;
            } else if space > 0 {
                lines.last_mut().into_iter().for_each(|line| line.push(' '));
                column += 1;
            }
            lines.last_mut().into_iter().for_each(|line| line.extend(piece));
            column += piece.len();
        }
    }
    lines
}

/// One line, or as many as its longest cell takes.
fn row(f: &mut Formatter<'_>, indent: usize, cells: [&str; 3], last: &str) -> fmt::Result {
    let widths = [WIDTHS[0] - indent, WIDTHS[1], WIDTHS[2]];
    let cells: Vec<Vec<String>> =
        cells.iter().zip(widths).map(|(text, width)| wrapped(text, width)).collect();
    let lines = cells.iter().map(Vec::len).max().unwrap_or(0);
    for line in 0..lines {
        let mut text = " ".repeat(indent);
        for (cell, width) in cells.iter().zip(widths) {
            let own = cell.get(line).map_or("", String::as_str);
            text.push_str(&format!("{own:width$} "));
        }
        if line == 0 {
            text.push_str(last);
        }
        writeln!(f, "{}", text.trim_end())?;
    }
    Ok(())
}

fn thing(f: &mut Formatter<'_>, change: &Change) -> fmt::Result {
    let name = format!("{} {}", change.kind, change.name);
    let (sign, old, new) = match change.happened {
        Happened::Came => ('+', NOTHING, "new"),
        Happened::Went => ('-', "present", "removed"),
        Happened::Changed => ('~', "", ""),
    };
    row(f, 0, [&format!("{sign} {}", name.trim_end()), old, new], "")?;
    // Of what came or went the file has all there is to know.
    let facts = change.facts.iter().filter(|_| change.happened == Happened::Changed);
    for fact in facts {
        let says = |text: &Option<String>| text.clone().unwrap_or_else(|| NOTHING.to_owned());
        row(f, 4, [&fact.field, &says(&fact.old), &says(&fact.new)], "")?;
    }
    Ok(())
}

fn shift(f: &mut Formatter<'_>, shift: &Shift) -> fmt::Result {
    let places = match shift.unit.as_str() {
        "" | "min" => 0,
        "W" | "%" => 1,
        _ => 2,
    };
    let says = |value: Option<Interval>| match value {
        Some(value) => format!("{value:.places$} {}", shift.unit).trim_end().to_owned(),
        None => NOTHING.to_owned(),
    };
    let (old, new) = (says(shift.old), says(shift.new));
    row(f, 2, [&label(&shift.what), &old, &new], shift.trend.words())
}

fn turn(f: &mut Formatter<'_>, turn: &Turn) -> fmt::Result {
    let says = |text: &Option<String>| text.clone().unwrap_or_else(|| NOTHING.to_owned());
    let (old, new) = (says(&turn.old), says(&turn.new));
    row(f, 2, [&label(&turn.what), &old, &new], turn.trend.words())
}

/// A part with its head, where there is something in it.
fn part<T>(
    f: &mut Formatter<'_>,
    head: &str,
    all: &[T],
    one: fn(&mut Formatter<'_>, &T) -> fmt::Result,
) -> fmt::Result {
    if all.is_empty() {
        return Ok(());
    }
    writeln!(f, "\n{head}")?;
    all.iter().try_for_each(|it| one(f, it))
}

impl Comparison {
    /// Verdicts in a few words.
    fn summary(&self) -> String {
        let count = |trend: Trend| {
            let turns = self.limits.iter().chain(&self.failures);
            turns.filter(|turn| turn.trend == trend).count()
        };
        format!("Verdicts: {} better, {} worse.", count(Trend::Better), count(Trend::Worse))
    }
}

impl Display for Comparison {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        if self.is_same() {
            return writeln!(f, "No differences between {} and {}.", self.old, self.new);
        }
        row(f, 0, ["", &self.old, &self.new], "")?;
        part(f, "INVENTORY", &self.things, thing)?;
        part(f, "POWER, COST AND CAPACITY", &self.figures, shift)?;
        part(f, "LIMITS", &self.limits, turn)?;
        part(f, "SINGLE FAILURES", &self.failures, turn)?;
        writeln!(f, "\n{}", self.summary())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_are_wrapped_and_those_too_wide_are_cut() {
        assert_eq!(wrapped("ab cd efghijk", 5), ["ab cd", "efghi", "jk"]);
        assert_eq!(wrapped("", 5), [""]);
    }
}
