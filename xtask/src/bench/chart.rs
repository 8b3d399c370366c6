//! Draws the summary's ratios as bars on a logarithmic scale, which start at the peer's speed.

use super::summary::Ratio;

const WIDTH: f64 = 760.0;
const ROW_HEIGHT: f64 = 28.0;
const TOP: f64 = 30.0;
/// The position of the ratio 1, and the distance of a doubling.
const ORIGIN: f64 = 455.0;
const DOUBLING: f64 = 80.0;
const TICKS: [f64; 6] = [0.25, 0.5, 1.0, 2.0, 4.0, 8.0];

fn position(ratio: f64) -> f64 {
    (ORIGIN + DOUBLING * ratio.clamp(0.2, 9.0).log2()).round()
}

/// An SVG document.
pub fn draw(ratios: &[Ratio<'_>]) -> String {
    let bottom = TOP + ROW_HEIGHT * ratios.len() as f64;
    let height = bottom + 30.0;
    let mut lines = vec![
        format!(
            r#"<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {height}" font-family="sans-serif" font-size="13">"#
        ),
        format!(r#"<rect width="{WIDTH}" height="{height}" fill="white"/>"#),
        format!(
            r#"<text x="{ORIGIN}" y="{}" text-anchor="middle" fill="dimgray">Stead's speed divided by the peer's. Black marks are targets.</text>"#,
            bottom + 20.0
        ),
    ];
    for tick in TICKS {
        let (x, colour) = (position(tick), if tick == 1.0 { "gray" } else { "gainsboro" });
        lines.push(format!(r#"<path d="M{x} {TOP}V{bottom}" stroke="{colour}"/><text x="{x}" y="20" text-anchor="middle" fill="dimgray">{tick}×</text>"#));
    }
    for (index, row) in ratios.iter().enumerate() {
        let Ratio { what, peer, ratio, target } = row;
        let (middle, end) = (TOP + ROW_HEIGHT * (index as f64 + 0.5), position(*ratio));
        let colour = if *ratio >= 1.0 { "steelblue" } else { "darkorange" };
        let (baseline, mark) = (middle + 4.0, position(*target));
        lines.push(format!(
            r#"<text x="8" y="{baseline}">{what} <tspan fill="dimgray">({peer})</tspan></text>"#
        ));
        lines.push(format!(r#"<path d="M{ORIGIN} {middle}H{end}" stroke="{colour}" stroke-width="16"/><path d="M{mark} {}v22" stroke="black" stroke-width="2"/>"#, middle - 11.0));
        lines.push(format!(
            r#"<text x="{}" y="{baseline}" text-anchor="end" font-weight="bold">{ratio:.2}×</text>"#,
            WIDTH - 8.0
        ));
    }
    lines.join("\n") + "\n</svg>\n"
}
