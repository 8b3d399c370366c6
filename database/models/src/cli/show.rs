//! Prints the results of operations as text.

use crate::series::times;
use serde_json::{Value as Json, json};
use stead_cli::output::{self, Align, Table};
use stead_database::numbers;
use stead_promql::Labels;

fn text(value: &Json) -> String {
    match value {
        Json::String(text) if !text.is_empty() => text.clone(),
        Json::String(_) | Json::Null => "-".into(),
        other => numbers::restore(&other.to_string()).into_owned(),
    }
}

fn items(value: &Json) -> &[Json] {
    value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice)
}

/// `columns` are headings with JSON pointers.
fn table(rows: &Json, columns: &[(&'static str, &str)]) {
    let headings: Vec<_> = columns.iter().map(|(heading, _)| (*heading, Align::Left)).collect();
    let mut table = Table::new(&headings).or("no results");
    for row in items(rows) {
        table.row(columns.iter().map(|(_, pointer)| text(row.pointer(pointer).unwrap_or(&Json::Null))));
    }
    table.print();
}

pub fn json(result: &Json) {
    output::line(numbers::restore(&result.to_string()));
}

pub fn lines(result: &Json) {
    items(result).iter().map(text).for_each(output::line);
}

pub fn fields(result: &Json) {
    for (name, value) in result.as_object().into_iter().flatten() {
        output::line(format_args!("{name}: {}", text(value)));
    }
}

pub fn matches(result: &Json) {
    table(result, &[("SNIPPET", "/snippet"), ("ROW", "/row")]);
}

pub fn series(result: &Json) {
    table(result, &[("ID", "/id"), ("MEASUREMENT", "/measurement"), ("FIELD", "/field"), ("TAGS", "/tags")]);
}

pub fn points(result: &Json) {
    let rows = items(result).iter().flat_map(|series| {
        items(&series["points"])
            .iter()
            .map(move |point| json!([series["field"], series["tags"], point[0], point[1]]))
    });
    table(&rows.collect(), &[("FIELD", "/0"), ("TAGS", "/1"), ("TIME", "/2"), ("VALUE", "/3")]);
}

pub fn promql(response: &Json) {
    let result = &response["data"]["result"];
    let row = |labels: &Json, sample: &Json| {
        let labels = serde_json::from_value::<Labels>(labels.clone()).unwrap_or_default();
        let millis = (sample[0].as_f64().unwrap_or_default() * 1000.0).round() as i64;
        json!([labels.to_string(), times::format(millis.saturating_mul(1_000_000)), sample[1]])
    };
    let mut rows = Vec::new();
    if result[0].is_number() {
        rows.push(row(&Json::Null, result));
    }
    for series in items(result) {
        let samples = series["values"].as_array().into_iter().flatten().chain(series.get("value"));
        rows.extend(samples.map(|sample| row(&series["metric"], sample)));
    }
    table(&rows.into(), &[("SERIES", "/0"), ("TIME", "/1"), ("VALUE", "/2")]);
    for warning in items(&response["warnings"]) {
        output::notice(format_args!("warning: {}", text(warning)));
    }
}

pub fn policies(result: &Json) {
    table(
        result,
        &[
            ("MEASUREMENT", "/measurement"),
            ("KEEP", "/keep"),
            ("ROLLUP", "/rollup"),
            ("KEEP ROLLUPS", "/keep_rollups"),
        ],
    );

    for policy in items(result).iter().filter(|policy| policy["from"].is_string()) {
        let measurement = text(&policy["measurement"]);
        output::notice(format_args!(
            "note: the policy for {measurement} applies from {}",
            text(&policy["from"])
        ));
    }
}

pub fn edges(result: &Json) {
    table(
        result,
        &[
            ("SOURCE", "/edge/source"),
            ("LABEL", "/edge/label"),
            ("TARGET", "/edge/target"),
            ("PROPERTIES", "/edge/properties"),
        ],
    );
}

pub fn nodes(result: &Json) {
    table(
        result,
        &[
            ("DEPTH", "/depth"),
            ("NODE", "/node/id"),
            ("LABEL", "/node/label"),
            ("PROPERTIES", "/node/properties"),
        ],
    );
}

pub fn path(result: &Json) {
    let nodes: Vec<_> = items(&result["nodes"]).iter().map(text).collect();
    output::line(format_args!(
        "{} (cost {})",
        nodes.join(" -> "),
        result["cost"].as_f64().unwrap_or(f64::INFINITY)
    ));
}

pub fn attachments(result: &Json) {
    let mut result = result.clone();
    for attachment in result.as_array_mut().into_iter().flatten() {
        attachment["size"] = attachment["size"].as_u64().map_or("missing".into(), output::size).into();
    }
    table(&result, &[("CID", "/cid"), ("SIZE", "/size"), ("REFERENCES", "/references")]);
}
