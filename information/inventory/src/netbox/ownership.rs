//! Decides whether Stead or an operator set an object's status and prefix length. No I/O.
//!
//! The custom field [`SYNCED_FIELD`] holds the values that Stead last wrote, as in
//! `status=offline address=192.0.2.7/24`. A different value is an operator's, and is kept.

use super::desired::{ID_FIELD, PLANNED, SYNCED_FIELD};
use ipnet::IpNet;
use serde_json::{Map, Value};

/// The fields that Stead shares with operators.
const SHARED: [&str; 2] = ["status", "address"];
/// NetBox's default status. It always belongs to Stead, so an operator sets it to return control.
const ACTIVE: &str = "active";
/// Distinguishes an empty record from a missing one.
const NOTHING: &str = "none";

/// A field as a request would set it.
pub fn current<'a>(object: &'a Value, field: &str) -> &'a Value {
    let value = if [ID_FIELD, SYNCED_FIELD].contains(&field) {
        &object["custom_fields"][field]
    } else {
        &object[field]
    };
    value.get("id").or(value.get("value")).unwrap_or(value)
}

/// Whether Stead may replace a field's current value.
fn is_own(existing: &Value, field: &str) -> bool {
    let text = |field| current(existing, field).as_str().unwrap_or_default();
    let value = text(field);
    if value == ACTIVE {
        return true;
    }
    if !text(SYNCED_FIELD).is_empty() {
        let mut entries = text(SYNCED_FIELD).split(' ');
        return entries.any(|entry| entry.split_once('=') == Some((field, value)));
    }
    // Earlier releases kept no record. They wrote `offline` for members and VMs, and only /32 and /128.
    match (Vec::from_iter(text(ID_FIELD).splitn(3, ':')).as_slice(), field) {
        ([_, role, _], "status") => value == "offline" && !["edge", PLANNED].contains(role),
        ([_, _, id], _) => id.parse().is_ok_and(|ip: std::net::IpAddr| IpNet::from(ip).to_string() == value),
        _ => false,
    }
}

/// Removes the fields that an operator has set from a request, and returns the new value of [`SYNCED_FIELD`].
/// `existing` is `None` if the request creates the object.
pub fn merge(existing: Option<&Value>, fields: &mut Map<String, Value>) -> String {
    let mut entries = Vec::new();
    for field in SHARED {
        if existing.is_some_and(|existing| !is_own(existing, field)) {
            fields.remove(field);
            continue;
        }
        let value = fields.get(field).or(existing.map(|existing| current(existing, field)));
        let value = value.and_then(Value::as_str).filter(|value| *value != ACTIVE);
        entries.extend(value.map(|value| format!("{field}={value}")));
    }
    if entries.is_empty() { NOTHING.into() } else { entries.join(" ") }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    /// The value of `field` after a sync, and the new record.
    fn sync(id: &str, record: Option<&str>, [field, value]: [&str; 2], wanted: Option<&str>) -> [String; 2] {
        let existing = json!({ field: value, "custom_fields": { ID_FIELD: id, SYNCED_FIELD: record } });
        let mut fields = Map::from_iter(wanted.map(|wanted| (field.to_owned(), wanted.into())));
        let record = merge(Some(&existing), &mut fields);
        [fields.get(field).and_then(Value::as_str).unwrap_or(value).into(), record]
    }

    #[test]
    fn only_a_status_that_stead_set_changes() {
        let (member, offline) = ("stead:storage:1", "status=offline");
        for (id, record, status, wanted, expected) in [
            (member, Some("none"), "active", Some("offline"), ["offline", offline]),
            (member, Some(offline), "offline", Some("active"), ["active", "none"]),
            (member, Some(offline), "offline", None, ["offline", offline]),
            (member, Some(offline), "failed", Some("active"), ["failed", "none"]),
            (member, Some("none"), "offline", Some("offline"), ["offline", "none"]),
            (member, Some("none"), "offline", Some("active"), ["offline", "none"]),
            (member, None, "offline", Some("active"), ["active", "none"]),
            (member, None, "decommissioning", Some("active"), ["decommissioning", "none"]),
            ("stead:edge:1", None, "offline", Some("decommissioning"), ["offline", "none"]),
            ("", None, "offline", Some("active"), ["offline", "none"]),
        ] {
            assert_eq!(sync(id, record, ["status", status], wanted), expected, "{id} {record:?} {status}");
        }
    }

    #[test]
    fn only_a_prefix_length_that_stead_set_changes() {
        let (host, real, other) = ("2001:db8::7/128", "2001:db8::7/64", "2001:db8::7/80");
        let (own, outdated) = ("address=2001:db8::7/64", "address=2001:db8::7/80");
        for (record, address, wanted, expected) in [
            (None, host, Some(real), [real, own]),
            (None, other, Some(real), [other, "none"]),
            (Some(outdated), other, Some(real), [real, own]),
            (Some(own), host, Some(real), [host, "none"]),
            (Some(own), real, None, [real, own]),
        ] {
            let found = sync("stead:storage:2001:db8::7", record, ["address", address], wanted);
            assert_eq!(found, expected, "{record:?} {address}");
        }
    }
}
