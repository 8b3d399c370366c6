//! What a lab takes, against what it may: the table beside the pictures.

use super::super::figures;
use super::html::{Html, escape};
use crate::budget::{Budget, Verdict};

/// What there is, and what is said of it.
pub(super) type Row = (String, String);

/// Limits, loads, costs and room.
pub(super) fn rows(budget: &Budget) -> Vec<Row> {
    let totals = &budget.totals;
    let verdict = if budget.is_within() { "within all limits" } else { "limits are or may be exceeded" };
    let passed = |verdict: Verdict| match verdict.is_bad() {
        true => format!(": {verdict}"),
        false => String::new(),
    };
    let mut rows = vec![("Limits".to_owned(), verdict.to_owned())];
    rows.extend(budget.problems.iter().map(|problem| ("Problem".to_owned(), problem.clone())));
    for circuit in &budget.circuits {
        let says = format!(
            "{} of {} W{}",
            figures::span(circuit.continuous_w),
            figures::plain(circuit.limit_w),
            passed(circuit.verdict)
        );
        rows.push((format!("Circuit {}", circuit.name), says));
    }
    for ups in &budget.upses {
        let lasts =
            ups.runtime_stress_minutes.map(|time| format!("; {} min at full load", figures::span(time)));
        rows.push((
            format!("UPS {}", ups.name),
            figures::watts(ups.load_w) + &passed(ups.verdict) + &lasts.unwrap_or_default(),
        ));
    }
    let strips = budget.pdus.iter();
    let strips = strips.map(|pdu| (format!("Strip {}", pdu.name), pdu.load_w, pdu.verdict));
    let switches = budget.poe.iter();
    let switches = switches.map(|poe| (format!("PoE from {}", poe.name), poe.poe_w, poe.verdict));
    for (what, load, verdict) in strips.chain(switches).filter(|(.., verdict)| verdict.is_bad()) {
        rows.push((what, figures::watts(load) + &passed(verdict)));
    }
    rows.push((
        "Idle, full load".to_owned(),
        format!("{}, {}", figures::watts(totals.idle_w), figures::watts(totals.stress_w)),
    ));
    rows.push(("Heat".to_owned(), format!("{} BTU/h", figures::span(totals.heat_btu_per_hour))));
    rows.push(("Monthly energy".to_owned(), format!("{} kWh", figures::span(totals.energy_kwh_per_month))));
    if let Some(cost) = totals.cost_per_month {
        rows.push(("Monthly cost".to_owned(), format!("{} {}", figures::span(cost), budget.currency)));
    }
    for usable in &budget.usable {
        let fits = if usable.fits == Some(false) { "; does not fit" } else { "" };
        rows.push((
            format!("Capacity for {}", usable.name),
            format!("{} TB{fits}", figures::plain(usable.usable_tb)),
        ));
    }
    rows
}

/// As a table.
pub(super) fn table(rows: &[Row], html: &mut Html) {
    let row = |(what, says): &Row| {
        let (what, says) = (escape(what), escape(says));
        format!("<td><bdi>{what}</bdi></td><td class=\"n\">{says}</td>")
    };
    html.table("", ("Power and capacity", 2), rows.iter().map(row));
}
