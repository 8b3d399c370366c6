//! Decides which time series a caller may see.
//!
//! Names reach the metrics only as label values. A series is shown if each of its labels is on the caller's allow-list,
//! so a new label is visible only to administrators until it is listed here.

/// Labels whose values are constants of the program.
const PUBLIC_LABELS: [&str; 12] = [
    "action",
    "gateway",
    "kind",
    "le",
    "mode",
    "operation",
    "outcome",
    "reason",
    "result",
    "state",
    "status",
    "tool",
];

/// Labels that name the cluster's own equipment and services.
const CLUSTER_LABELS: [&str; 13] = [
    "device",
    "id",
    "interface",
    "model",
    "name",
    "node",
    "path",
    "project",
    "source",
    "store",
    "target",
    "ups",
    "webhook",
];

/// The health checks that the alerting rules name. The names of other checks may contain those of resources.
const PUBLIC_CHECKS: [&str; 13] = [
    "backup",
    "blocks",
    "capacity",
    "certificates",
    "clock",
    "consensus",
    "disk",
    "nodes",
    "peers",
    "redundancy",
    "replication",
    SMART_CHECK,
    OTHER_CHECKS,
];
const SMART_CHECK: &str = "smart";
const OTHER_CHECKS: &str = "other";

/// The reader of the metrics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Audience {
    /// Sees no names.
    Public,
    /// Sees the names of the cluster's equipment and services, but nothing of other tenants.
    Operator,
    /// Sees everything.
    Administrator,
}

impl Audience {
    /// The name under which a health check is reported. Hidden checks are merged, so that alerts still fire.
    pub(crate) fn check_name(self, name: &str) -> &str {
        if self == Self::Administrator || PUBLIC_CHECKS.contains(&name) {
            name
        } else if name.starts_with("smart ") {
            SMART_CHECK
        } else {
            OTHER_CHECKS
        }
    }

    /// Whether a line of the text format is shown. A line that is not understood is hidden.
    pub(crate) fn sees(self, line: &str) -> bool {
        if self == Self::Administrator || line.starts_with("# ") {
            return true;
        }
        if !line.starts_with("stead_") {
            return false;
        }

        let Some((_, labels)) = line.split_once('{') else {
            return true;
        };
        if labels.starts_with('}') || (self == Self::Operator && labels.starts_with("tenant=\"main\",")) {
            return true;
        }

        // Values are not escaped. That is harmless, because only constants precede the first hidden label.
        labels.rsplit_once("\"}").is_some_and(|(labels, _)| {
            let mut labels = labels.split("\",").map(|label| label.split_once("=\""));
            labels.all(|label| label.is_some_and(|(name, value)| self.sees_label(name, value)))
        })
    }

    fn sees_label(self, name: &str, value: &str) -> bool {
        PUBLIC_LABELS.contains(&name)
            || (name == "check" && PUBLIC_CHECKS.contains(&value))
            || (self == Self::Operator && CLUSTER_LABELS.contains(&name))
    }
}

/// Asserts that an operator sees every public line, and that no label value reveals a hidden series.
pub fn fuzz_filter(text: &str) {
    assert!(Audience::Operator.sees(text) || !Audience::Public.sees(text), "{text}");

    for labels in [format!("bucket=\"{text}\""), format!("kind=\"a\",bucket=\"{text}\",mode=\"b\"")] {
        let line = format!("stead_future{{{labels}}} 1");
        assert!(!Audience::Public.sees(&line) && !Audience::Operator.sees(&line), "{line}");
    }
}

#[cfg(test)]
mod tests {
    use super::Audience::{Administrator, Operator, Public};
    use stead_runtime::Rng;

    #[test]
    fn each_audience_sees_its_labels() {
        for (line, public, operator) in [
            ("# TYPE stead_stores_online gauge", true, true),
            ("stead_tasks 3", true, true),
            ("stead_power_month_watt_hours{} 3", true, true),
            (r#"stead_requests_total{operation="GET /api/v1/keys/{key}",status="200"} 1"#, true, true),
            (r#"stead_health_check{check="disk"} 1"#, true, true),
            (r#"stead_health_check{check="snapshots-records"} 1"#, false, false),
            (r#"stead_stores_online{store="nas"} 1"#, false, true),
            (r#"stead_redis_used_bytes{tenant="main",database="shop"} 1"#, false, true),
            (r#"stead_redis_used_bytes{tenant="main-street",database="shop"} 1"#, false, false),
            (r#"stead_future{kind="a",bucket="records"} 1"#, false, false),
            ("the rest of a name with a line break\"} 1", false, false),
        ] {
            assert_eq!((Public.sees(line), Operator.sees(line)), (public, operator), "{line}");
            assert!(Administrator.sees(line));
        }
    }

    #[test]
    fn no_name_makes_its_series_public() {
        let rng = Rng::seeded(1);
        let parts = ["\"", ",", "=", "{", "}", "\\", " ", "kind", "tenant=\"main\",", "\",kind=\"", "\"} 1"];

        for _ in 0..10_000 {
            let name: String = (0..6).map(|_| parts[rng.below(parts.len() as u64) as usize]).collect();
            super::fuzz_filter(&name);
        }
    }
}
