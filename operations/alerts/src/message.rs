//! The text and JSON of a notification.

use crate::ledger::{Alert, Severity, Status};
use serde::{Deserialize, Serialize};
use stead_cli::output::escape_line;

/// Also the body of a webhook request.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Message {
    /// One line without control characters.
    pub title: String,
    pub text: String,
    alerts: Vec<Alert>,
}

impl Message {
    pub fn new(mut alerts: Vec<Alert>) -> Self {
        alerts.sort_by_key(|alert| (alert.status, std::cmp::Reverse(alert.severity)));
        let mut title = format!("Stead {}", alerts.first().map(heading).unwrap_or_default());
        if alerts.len() > 1 {
            title += &format!(" and {} more", alerts.len() - 1);
        }
        let text = alerts.iter().map(paragraph).collect::<Vec<_>>().join("\n\n");
        Self { title, text, alerts }
    }

    pub fn test() -> Self {
        Self {
            title: "Stead test alert".into(),
            text: "This message was requested with `stead alert test`. No action is needed.".into(),
            alerts: Vec::new(),
        }
    }

    pub fn is_critical(&self) -> bool {
        self.alerts.iter().any(|alert| alert.status == Status::Firing && alert.severity == Severity::Critical)
    }
}

fn heading(alert: &Alert) -> String {
    let state = match (alert.status, alert.severity) {
        (Status::Resolved, _) => "resolved",
        (Status::Firing, Severity::Critical) => "critical",
        (Status::Firing, Severity::Warning) => "warning",
    };
    escape_line(&match alert.nodes.is_empty() {
        true => format!("{state}: {}", alert.check),
        false => format!("{state}: {} ({})", alert.check, alert.nodes.join(", ")),
    })
}

pub(crate) fn paragraph(alert: &Alert) -> String {
    let (heading, message) = (heading(alert), escape_line(&alert.message));
    let since = stead_module::text::moment(alert.since);
    match alert.status {
        Status::Firing => {
            format!("{heading}\n{message}\nSince: {since}\nNext step: {}", escape_line(&alert.next))
        }
        Status::Resolved => format!("{heading}\nThe problem was: {message}\nIt began: {since}"),
    }
}
