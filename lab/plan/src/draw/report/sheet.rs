//! What is on the first sheet, and how large: worked out here, because a page without a script cannot.
//!
//! Owns: which pictures are where, and their scale. Promises: heights are upper bounds. Texts are measured as in pictures,
//! by the widest of the fonts that the page asks for, so that a browser needs no more room for them.
//! Never: cuts a picture, but for a long power tree, between two of its lines.

use super::super::svg::{Area, Picture};
use super::super::text::measure;
use super::super::{Side, Theme, network, power, rack, racks};
use super::bill::Item;
use super::labels::ACROSS;
use super::runbook::Runbook;
use super::summary::Row;
use crate::budget::Budget;
use crate::lab::Resolved;

/// What fits on a sheet that is both A4 and Letter, less 7 mm on each side and a little to spare, in CSS pixels of 1/96
/// inch.
const WIDTH: f64 = 733.0;
const HEIGHT: f64 = 990.0;
/// Between pictures.
const GAP: f64 = 8.0;
/// Between parts of the page.
const BETWEEN: f64 = 6.0;
/// The name of the lab, with the line below it.
const TITLE: f64 = 29.0;
/// The heading of a part.
const HEAD: f64 = 15.0;
/// Letters, and a line of them.
const SIZE: f64 = 8.5;
const LINE: f64 = 11.1;
/// One of three columns.
const COLUMN: f64 = 236.0;
/// Figures beside a picture are not narrower.
const BESIDE: f64 = 180.0;
/// So much of a picture's margin is left out.
const CROP: f64 = 12.0;

/// How large pictures may be, in percent, and how small: names in letters of 13 units are then of 6 points, or of 4.5.
const LARGEST: u32 = 90;
const SMALL: u32 = 60;
const SMALLEST: u32 = 45;

/// A power tree is in so many columns on a sheet at most, and none is lower than this.
const MOST_COLUMNS: usize = 4;
const LEAST_COLUMN: f64 = 500.0;
/// What all of them take at most.
const MOST_BYTES: f64 = 16e6;

/// How a page is made up.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Form {
    /// Four pictures on the first sheet, at this scale.
    Whole(f64),
    /// Three of them; the racks from behind are on the next sheet.
    Front(f64),
    /// Texts first, then pictures, each as large as a sheet lets it be.
    Apart,
}

impl Form {
    /// Everything on one sheet, if that can be read; else all that is needed when something fails.
    pub(super) fn of(pictures: &Pictures, texts: &Texts<'_>) -> Self {
        let all = [&pictures.front, &pictures.rear, &pictures.power, &pictures.network];
        let some = [&pictures.front, &pictures.power, &pictures.network];
        let columns = TITLE + BETWEEN + texts.columns();
        let largest = |shown: &[&Picture], least: u32, more: f64| {
            let mut scales = (least..=LARGEST).rev().map(|percent| f64::from(percent) / 100.0);
            let room = HEIGHT - columns - more;
            scales.find(|scale| in_rows(shown, texts, *scale).is_some_and(|height| height <= room))
        };
        let whole = largest(&all, SMALLEST, texts.bill() + texts.labels());
        if let Some(scale) = whole.or_else(|| largest(&all, SMALL, 0.0)) {
            return Self::Whole(scale);
        }
        largest(&some, SMALLEST, 0.0).map_or(Self::Apart, Self::Front)
    }
}

/// How high pictures are in rows, with the figures beside the last one or below it; none if one is wider than a sheet.
fn in_rows(pictures: &[&Picture], texts: &Texts<'_>, scale: f64) -> Option<f64> {
    let (mut x, mut y, mut row) = (0.0_f64, 0.0_f64, 0.0_f64);
    for (at, picture) in pictures.iter().enumerate() {
        let area = inner(picture);
        let (width, mut height) = (area.width * scale + 2.0, area.height * scale + 2.0);
        if width > WIDTH {
            return None;
        }
        if x > 0.0 && x + width > WIDTH {
            (x, y, row) = (0.0, y + row + GAP, 0.0);
        }
        if at + 1 == pictures.len() {
            let beside = WIDTH - x - width - GAP;
            height = match beside >= BESIDE {
                true => height.max(texts.figures(beside)),
                false => height + GAP + texts.figures(WIDTH - x),
            };
        }
        (x, row) = (x + width + GAP, row.max(height));
    }
    Some(y + row)
}

/// What is on the page besides pictures.
pub(super) struct Texts<'t> {
    pub(super) rows: &'t [Row],
    pub(super) runbook: &'t Runbook,
    pub(super) items: &'t [Item],
    /// How many.
    pub(super) labels: usize,
}

/// How high a text is in so much width. Words do not fill their lines.
fn lines(text: &str, width: f64) -> f64 {
    let whole = measure(text, SIZE, false).0 * 1.06;
    (whole / width).ceil().max(1.0) * LINE
}

impl Texts<'_> {
    /// The table of figures, so wide.
    fn figures(&self, width: f64) -> f64 {
        let row = |(what, says): &Row| lines(what, width * 0.4).max(lines(says, width * 0.55)) + 2.0;
        HEAD + self.rows.iter().map(row).sum::<f64>()
    }

    /// Steps and failures in three columns that end at much the same height.
    fn columns(&self) -> f64 {
        let step = |step: &String| lines(step, COLUMN - 20.0) + 1.0;
        let failure =
            |(what, says): &(String, String)| lines(what, COLUMN - 5.0) + lines(says, COLUMN - 5.0) + 1.0;
        let parts: [Vec<f64>; 3] = [
            self.runbook.stop.iter().map(step).collect(),
            self.runbook.start.iter().map(step).collect(),
            self.runbook.failures.iter().map(failure).collect(),
        ];
        let mut high = parts.iter().flatten().sum::<f64>() / 3.0 + HEAD;
        while columns(&parts, high) > 3 {
            high += LINE;
        }
        high
    }

    /// The bill, half of it beside the other half.
    fn bill(&self) -> f64 {
        let items: f64 = self.items.iter().map(|item| lines(&item.part, 120.0) + 2.0).sum();
        BETWEEN + 2.0 * HEAD + items / 2.0 + 3.0 * LINE
    }

    fn labels(&self) -> f64 {
        BETWEEN + HEAD + self.labels.div_ceil(ACROSS) as f64 * 36.0
    }
}

/// How many columns of this height parts take; each part has a heading, and again where it goes on in another column.
fn columns(parts: &[Vec<f64>], high: f64) -> usize {
    let (mut count, mut used) = (1, 0.0_f64);
    for part in parts {
        let mut head = HEAD;
        for row in part {
            if used > 0.0 && used + head + row > high {
                (count, used, head) = (count + 1, 0.0, HEAD);
            }
            used += head + row;
            head = 0.0;
        }
    }
    count
}

/// The pictures of a lab.
pub(super) struct Pictures {
    pub(super) front: Picture,
    pub(super) rear: Picture,
    pub(super) power: Picture,
    pub(super) network: Picture,
}

impl Pictures {
    pub(super) fn of(lab: &Resolved, budget: &Budget) -> Self {
        let theme = Theme::Light;
        Self {
            front: racks(lab, Side::Front, theme),
            rear: racks(lab, Side::Rear, theme),
            power: power(lab, budget, theme),
            network: network(lab, theme),
        }
    }

    /// The racks from behind, on one sheet with the bill and the labels if they can be read there.
    pub(super) fn behind(&self, texts: &Texts<'_>) -> String {
        let (area, head) = (inner(&self.rear), HEAD + BETWEEN);
        let beside = largest(area, head + texts.bill() + texts.labels());
        let scale = match beside >= f64::from(SMALLEST) / 100.0 {
            true => beside,
            false => largest(area, head),
        };
        self.rear.part(area, scale)
    }

    /// Each as large as a sheet lets it be.
    pub(super) fn apart(&self) -> Vec<String> {
        let one = |picture: &Picture| shown(picture, largest(inner(picture), 0.0));
        let mut all = vec![one(&self.front), one(&self.rear)];
        all.extend(tree(&self.power));
        all.push(one(&self.network));
        all
    }
}

/// A picture without most of its margin.
fn inner(picture: &Picture) -> Area {
    Area::new(0.0, 0.0, picture.width, picture.height).inset(CROP)
}

/// A picture at this scale.
pub(super) fn shown(picture: &Picture, scale: f64) -> String {
    picture.part(inner(picture), scale)
}

/// How wide that is.
pub(super) fn width(picture: &Picture, scale: f64) -> f64 {
    inner(picture).width * scale
}

/// The largest scale at which an area fits a sheet of which so much is taken.
fn largest(area: Area, taken: f64) -> f64 {
    let wide = WIDTH / (area.width + 4.0);
    let high = (HEIGHT - taken) / (area.height + 4.0);
    wide.min(high).min(f64::from(LARGEST) / 100.0)
}

/// So many areas side by side.
fn beside(area: Area, count: usize, height: f64) -> Area {
    let between = 4.0 * GAP * (count as f64 - 1.0);
    Area { width: area.width * count as f64 + between, height, ..area }
}

/// How high the columns are that a power tree is cut into, and their scale: what makes it largest on one sheet. Where that
/// cannot be read, there are two on each of several sheets.
fn cut(whole: Area) -> (f64, f64) {
    let high = |count: usize| ((whole.height / count as f64 / power::STEP).ceil() + 1.0) * power::STEP;
    let scale = |count: usize| largest(beside(whole, count, high(count)), 0.0);
    let possible = |count: &usize| *count == 1 || whole.height / *count as f64 >= LEAST_COLUMN;
    let counts = (1..=MOST_COLUMNS).filter(possible).rev();
    let best = counts.max_by(|one, other| scale(*one).total_cmp(&scale(*other))).unwrap_or(1);
    if scale(best) >= f64::from(SMALLEST) / 100.0 {
        return (high(best), scale(best));
    }
    let scale = largest(beside(whole, 2, 0.0), 0.0);
    let lines = (HEIGHT / scale / power::STEP).floor() - 1.0;
    (lines * power::STEP, scale)
}

/// A power tree in columns.
fn tree(picture: &Picture) -> Vec<String> {
    let whole = inner(picture);
    let (mut high, mut scale) = cut(whole);
    // Each column has the whole document in it, and shows a part.
    if picture.svg.len() as f64 * (whole.height / high) > MOST_BYTES {
        (high, scale) = (whole.height, largest(whole, 0.0));
    }
    // Cut between lines, which are counted from the last one: above the first are headings.
    let end = picture.height - rack::MARGIN + (power::STEP - power::TALL) / 2.0;
    let below = ((end - whole.y - high) / power::STEP).ceil().max(0.0);
    let (mut top, mut bottom) = (whole.y, end - below * power::STEP);
    let mut parts = Vec::new();
    loop {
        let area = Area { y: top, height: bottom - top, ..whole };
        parts.push(picture.part(area, scale));
        if bottom >= end {
            return parts;
        }
        (top, bottom) = (bottom, (bottom + high).min(end));
    }
}

#[cfg(test)]
mod tests {
    use super::super::{bill, labels, summary};
    use super::*;
    use crate::lab::Lab;

    fn lab(text: &str) -> Resolved {
        Lab::read(text).expect("a file").resolve().expect("a lab")
    }

    fn form(text: &str) -> Form {
        let lab = lab(text);
        let budget = Budget::of(&lab);
        let texts = Texts {
            rows: &summary::rows(&budget),
            runbook: &Runbook::of(&lab, &budget),
            items: &bill::bill(&lab),
            labels: labels::all(&lab).len(),
        };
        Form::of(&Pictures::of(&lab, &budget), &texts)
    }

    #[test]
    fn one_room_is_on_one_sheet_and_so_is_what_two_rooms_need_when_something_fails() {
        for (text, four) in [
            (include_str!("../../../tests/labs/attic.toml"), true),
            (include_str!("../../../tests/labs/three-cm4.toml"), true),
            (include_str!("../../../tests/labs/two-rooms.toml"), false),
            (include_str!("../../../tests/labs/two-racks.toml"), false),
        ] {
            let form = form(text);
            let fits = match form {
                Form::Whole(_) => four,
                Form::Front(scale) => !four && scale >= 0.48,
                Form::Apart => false,
            };
            assert!(fits, "{form:?}: {text}");
        }
        let crowded = form(include_str!("../../../tests/labs/crowded.toml"));
        assert_eq!(crowded, Form::Apart);
    }

    #[test]
    fn a_long_power_tree_is_in_columns_that_have_all_of_it() {
        let lab = lab(include_str!("../../../tests/labs/crowded.toml"));
        let picture = power(&lab, &Budget::of(&lab), Theme::Light);
        let parts = tree(&picture);
        assert!(parts.len() > 1);
        let seen = |svg: &String| -> [f64; 4] {
            let area = svg.split('"').nth(3).expect("a viewBox");
            let numbers: Vec<f64> = area.split(' ').map(|it| it.parse().expect("a number")).collect();
            numbers.try_into().expect("four numbers")
        };
        let mut end = inner(&picture).y;
        for [_, y, _, height] in parts.iter().map(seen) {
            assert!((y - end).abs() < 0.3, "{y} follows {end}");
            end = y + height;
        }
        assert!(end > picture.height - rack::MARGIN);
        for label in &picture.labels {
            let cut = parts
                .iter()
                .map(seen)
                .skip(1)
                .any(|[_, y, ..]| label.area.y < y - 0.2 && label.area.bottom() > y + 0.2);
            assert!(!cut, "{label:?}");
        }
    }
}
