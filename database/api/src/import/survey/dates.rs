//! Finds out whether a column holds dates, and in which order they have the day and the month.

use super::Example;
use crate::import::date::{CHOOSE_ORDER, Moment, Order, is_iso, lacks_century};

#[derive(Default)]
pub struct Dates {
    /// A date that is not in ISO 8601.
    local: Example,
    needs_order: Example,
    /// By [`Order`]: a date that requires it.
    evidence: [Example; 2],
    short_year: Example,
    other: Example,
    has_time: bool,
    /// A `timestamp` column would drop the offset of such a value.
    offset: Example,
}

impl Dates {
    /// `text` is neither blank nor the marker of a missing value.
    pub fn observe(&mut self, line: u64, text: &str) {
        // Most columns hold no dates, and their first value shows it.
        if self.other.0.is_some() {
            return;
        }

        if is_iso(text) {
            let time = text.trim().get(10..).unwrap_or_default();
            self.has_time |= !time.is_empty();
            self.offset.offer(time.contains(['+', '-', 'Z', 'U']), line, text);
        } else if let Some(moment) = Moment::parse(text) {
            self.has_time |= moment.has_time;
            self.local.offer(true, line, text);
            self.needs_order.offer(moment.needs_order(), line, text);
            for order in Order::BOTH {
                self.evidence[order as usize].offer(moment.evidence() == Some(order), line, text);
            }
        } else if lacks_century(text) {
            self.short_year.offer(true, line, text);
        } else {
            self.other.offer(true, line, text);
        }
    }

    pub fn has_only_dates(&self) -> bool {
        self.other.0.is_none()
    }

    /// The order that the column's own values prove.
    pub fn order(&self) -> Option<Order> {
        match &self.evidence {
            [Example(Some(_)), Example(None)] => Some(Order::Dmy),
            [Example(None), Example(Some(_))] => Some(Order::Mdy),
            _ => None,
        }
    }

    /// The reason why a column that starts with local dates cannot be stored as dates.
    pub fn obstacle(&self, order: Option<Order>) -> Option<String> {
        self.local.0.as_ref().or(self.short_year.0.as_ref())?;

        let contradiction = order.and_then(|order| {
            let other = &self.evidence[1 - order as usize];
            other.because(&format!("is not a date with the {}", order.name()))
        });
        let ambiguity = self.needs_order.because(&format!("is ambiguous; {CHOOSE_ORDER}"));
        (self.other.because("is not a date"))
            .or_else(|| self.short_year.because("needs a year of four digits"))
            .or_else(|| self.offset.because("has an offset, and other values have none"))
            .or(contradiction)
            .or(ambiguity.filter(|_| order.is_none()))
    }

    /// The type of a new column. Dates in ISO 8601 sort correctly, so they stay text.
    pub fn column_type(&self, order: Option<Order>) -> Option<&'static str> {
        let is_converted = self.local.0.is_some() && self.obstacle(order).is_none();
        is_converted.then_some(if self.has_time { "TIMESTAMP" } else { "DATE" })
    }

    /// The note for a column whose order was detected.
    pub fn note(&self) -> Option<String> {
        let order = self.order()?;
        let example = self.evidence[order as usize].describe()?;
        Some(format!("read dates with the {}, as in {example}", order.name()))
    }
}
