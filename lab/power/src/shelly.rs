//! Shelly plugs and meters.
//!
//! Sources: Shelly API documentation, Gen2+ `Shelly.GetStatus` (a component's `apower` in W and `aenergy.total` in Wh)
//! and Gen1 `/status` (`meters[].power` in W, `meters[].total` in watt-minutes; `emeters[].total` in Wh).
//! Never: logs in to a Gen2+ device. Those ask for Digest with SHA-256; a 401 says so.

use crate::error::Why;
use crate::http::{self, Address};
use crate::source::{Found, consumption};
use ::http::StatusCode;
use serde_json::Value;

/// Asks as Gen2+ and, where the device knows no such path, as Gen1.
pub(crate) async fn read(address: &Address) -> Result<Vec<Found>, Why> {
    let reply = http::get(address, "/rpc/Shelly.GetStatus").await?;
    if reply.status == StatusCode::NOT_FOUND {
        return first_generation(&http::get(address, "/status").await?.json()?);
    }
    if reply.status == StatusCode::UNAUTHORIZED {
        return Err(Why::Login("Digest authentication is not supported".into()));
    }
    later_generation(&reply.json()?)
}

/// Every component that measures: `switch:0`, `pm1:0`, `cover:0`, and `em1:0`, `em:0` of the meters for a board.
fn later_generation(status: &Value) -> Result<Vec<Found>, Why> {
    let components = status.as_object().ok_or_else(|| Why::answer("the status is not a JSON object"))?;
    let mut found = Vec::new();
    for (name, component) in components {
        let names = ["apower", "act_power", "total_act_power"];
        let Some(power) = names.iter().find_map(|name| component.get(name)) else {
            continue;
        };
        if let Some(errors) = component.get("errors").and_then(Value::as_array)
            && errors.iter().any(|error| error == "power_meter_failure")
        {
            return Err(Why::answer(format!("{name} reports a meter failure")));
        }
        found.push(Found {
            device: name.clone(),
            watts: Some(component_watts(component, power, name)?),
            energy_wh: counter(energy(status, name), name)?,
            part_of: None,
        });
    }
    some(found)
}

/// A component's consumption. The total of a three-phase meter nets export against import, so phases are summed here.
fn component_watts(component: &Value, total: &Value, name: &str) -> Result<f64, Why> {
    let measures_export = name.starts_with("em") || component.get("ret_aenergy").is_some();
    let phases = ["a_act_power", "b_act_power", "c_act_power"].into_iter();
    let phases = phases.filter_map(|phase| component.get(phase)?.as_f64());
    match phases.map(consumption).reduce(|sum, watts| sum + watts) {
        Some(watts) => Ok(watts),
        None if measures_export => number(total, name).map(consumption),
        None => number(total, name),
    }
}

/// A component's energy counter, in Wh. Energy meters keep it in a separate data component with the same id.
fn energy<'a>(status: &'a Value, name: &str) -> Option<&'a Value> {
    match name.split_once(':') {
        Some(("em1", id)) => status.get(format!("em1data:{id}"))?.get("total_act_energy"),
        Some(("em", id)) => status.get(format!("emdata:{id}"))?.get("total_act"),
        _ => status.get(name)?.pointer("/aenergy/total"),
    }
}

fn first_generation(status: &Value) -> Result<Vec<Found>, Why> {
    let mut found = Vec::new();
    // Watt-minutes in one list, watt-hours in the other.
    for (list, per_wh) in [("meters", 60.0), ("emeters", 1.0)] {
        let meters = status.get(list).and_then(Value::as_array);
        for (at, meter) in meters.into_iter().flatten().enumerate() {
            let name = format!("{list}:{at}");
            // A device without a meter lists one that is not valid.
            if meter.get("is_valid") == Some(&Value::Bool(false)) {
                continue;
            }
            let Some(power) = meter.get("power") else {
                continue;
            };
            found.push(Found {
                watts: Some(consumption(number(power, &name)?)),
                energy_wh: counter(meter.get("total"), &name)?.map(|total| total / per_wh),
                device: name,
                part_of: None,
            });
        }
    }
    some(found)
}

fn some(found: Vec<Found>) -> Result<Vec<Found>, Why> {
    if found.is_empty() {
        return Err(Why::NoMeter("the status has no power field".into()));
    }
    Ok(found)
}

fn number(value: &Value, name: &str) -> Result<f64, Why> {
    value.as_f64().ok_or_else(|| Why::answer(format!("the power of {name} is not a number")))
}

/// A counter, where there is one. Devices say `null` before the first minute.
fn counter(value: Option<&Value>, name: &str) -> Result<Option<f64>, Why> {
    match value {
        None | Some(Value::Null) => Ok(None),
        Some(value) => number(value, name).map(Some),
    }
}
