//! One page to print: pictures, figures, a runbook, a bill of materials, labels.
//!
//! Owns: the report. Promises: one HTML document that needs nothing else, without a script; on the first sheet of A4 or
//! US Letter is what is needed when something fails: pictures, figures, what to do. The rest is on it too if it fits, else
//! on sheets that follow. What goes on on another sheet begins there with its heading. No picture and no line is cut.

mod bill;
mod html;
mod labels;
mod runbook;
mod sheet;
mod summary;

pub use bill::{Item, bill};
pub use runbook::Runbook;

use super::figures;
use crate::budget::Budget;
use crate::lab::Resolved;
use html::{Html, escape};
use sheet::{Form, Pictures, Texts};

/// The report of a lab.
pub fn report(lab: &Resolved, budget: &Budget, runbook: &Runbook) -> String {
    let mut html = Html::default();
    head(lab, &mut html);
    let pictures = Pictures::of(lab, budget);
    let (rows, items, labels) = (summary::rows(budget), bill(lab), labels::all(lab));
    let texts = Texts { rows: &rows, runbook, items: &items, labels: labels.len() };
    let form = Form::of(&pictures, &texts);
    match form {
        Form::Whole(scale) => first(&pictures, (scale, true), &texts, &mut html),
        Form::Front(scale) => {
            first(&pictures, (scale, false), &texts, &mut html);
            let rear = pictures.behind(&texts);
            html.raw(&format!("<section><h2>Rear view</h2>\n{rear}</section>\n"));
        }
        Form::Apart => {
            html.raw("<div class=\"columns\">\n");
            summary::table(&rows, &mut html);
            by_hand(runbook, &mut html);
            html.raw("</div>\n");
        }
    }
    bill::table(lab, &budget.currency, &items, &mut html);
    if form == Form::Apart {
        html.raw("<div class=\"pictures\">\n");
        pictures.apart().iter().for_each(|picture| html.raw(picture));
        html.raw("</div>\n");
    }
    labels::table(&labels, &mut html);
    html.raw("</body>\n</html>\n");
    html.0
}

fn head(lab: &Resolved, html: &mut Html) {
    let name = match lab.lab.name.as_str() {
        "" => "Lab",
        name => name,
    };
    html.raw("<!doctype html>\n<html lang=\"en\">\n<head>\n<meta charset=\"utf-8\">\n");
    html.raw("<meta name=\"viewport\" content=\"width=device-width\">\n");
    html.raw(&format!(
        "<title>{}</title>\n<style>\n{}</style>\n</head>\n<body>\n",
        escape(name),
        include_str!("page.css")
    ));
    html.raw("<header>");
    html.element("h1", name);
    html.raw(&format!("<p>{}</p></header>\n", escape(&counted(lab))));
}

fn counted(lab: &Resolved) -> String {
    let disks: usize = lab.things.iter().map(|thing| thing.disks.len()).sum();
    let all = [(lab.lab.nodes.len(), "machine"), (disks, "disk"), (lab.lab.circuits.len(), "circuit")];
    let all = all.map(|(count, word)| figures::counted(count, word));
    all.join(", ")
}

/// What is needed when something fails, on one sheet: pictures at this scale, with the racks from behind or without.
fn first(pictures: &Pictures, (scale, rear): (f64, bool), texts: &Texts<'_>, html: &mut Html) {
    html.raw("<div class=\"pictures\">\n");
    let rear = rear.then_some(&pictures.rear);
    let shown = [&pictures.front].into_iter().chain(rear).chain([&pictures.power]);
    shown.for_each(|picture| html.raw(&sheet::shown(picture, scale)));
    let wide = sheet::width(&pictures.network, scale);
    html.raw(&format!("<div class=\"last\" style=\"--wide:{wide:.1}px\">\n"));
    html.raw(&sheet::shown(&pictures.network, scale));
    summary::table(texts.rows, html);
    html.raw("</div></div>\n<div class=\"columns\">\n");
    by_hand(texts.runbook, html);
    html.raw("</div>\n");
}

fn by_hand(runbook: &Runbook, html: &mut Html) {
    for (head, steps) in [("Shutdown", &runbook.stop), ("Startup", &runbook.start)] {
        let row = |(at, step): (usize, &String)| {
            let (number, step) = (at + 1, escape(step));
            format!("<td class=\"q\">{number}</td><td><bdi>{step}</bdi></td>")
        };
        html.table("says", (head, 2), steps.iter().enumerate().map(row));
    }
    let row = |(what, says): &(String, String)| {
        let (what, says) = (escape(what), escape(says));
        format!("<td><b><bdi>{what}</bdi></b><br><bdi>{says}</bdi></td>")
    };
    html.table("says", ("Failure response", 1), runbook.failures.iter().map(row));
}
