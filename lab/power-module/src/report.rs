//! Converts readings to log messages, metrics, API types and health checks.

use stead_client::wire;
use stead_metrics::UpsReading;
use stead_module::codes::{self, Code};
use stead_module::health::{self, Check};
use stead_power::{Load, PowerError, Reading, Supply, Ups, Verdict};

pub(super) fn log_verdict(ups: &str, verdict: &Verdict) {
    match verdict {
        Verdict::Fine => tracing::info!(ups, "the UPS is on mains"),
        Verdict::OnBattery => tracing::warn!(ups, "the UPS is on battery"),
        Verdict::Unknown(why) => tracing::warn!(ups, why, "the UPS state is unknown"),
        Verdict::Stop(why) => tracing::error!(ups, why, "the UPS is critical"),
    }
}

pub(super) fn figures((source, ups): &(String, Ups)) -> Option<UpsReading> {
    if matches!(ups.supply, Supply::Unknown(_)) {
        return None;
    }
    // One that switches off may be on either.
    let on_battery = ups.status.iter().any(|word| word == "OB");
    Some(UpsReading {
        source: source.clone(),
        ups: ups.name.clone(),
        on_battery,
        charge: ups.charge_percent,
        runtime: ups.runtime_seconds,
    })
}

pub(super) fn reading(reading: &Reading) -> wire::PowerReading {
    wire::PowerReading {
        source: reading.source.clone(),
        device: reading.device.clone(),
        watts: reading.watts,
        watt_hours: reading.energy_wh,
        part_of: reading.part_of.clone(),
    }
}

pub(super) fn failure(error: &PowerError) -> wire::PowerFailure {
    wire::PowerFailure { source: error.place.clone(), why: error.why.to_string() }
}

pub(super) fn supply(supply: &Supply) -> (&'static str, Option<String>) {
    match supply {
        Supply::Mains => ("mains", None),
        Supply::Battery => ("battery", None),
        Supply::BatteryLow => ("battery_low", None),
        Supply::SwitchesOff => ("switches_off", None),
        Supply::Unknown(why) => ("unknown", Some(why.clone())),
    }
}

pub(super) fn word(load: Load) -> &'static str {
    match load {
        Load::Fine => "fine",
        Load::Near { .. } => "near",
        Load::Above { .. } => "above",
        Load::Over => "over",
    }
}

/// Warnings about failed sources, the UPS and the breaker, whose rating is `rated` watts.
pub(crate) fn checks(power: Option<wire::Power>, rated: u64) -> Vec<(Code, Check)> {
    let Some(power) = power else {
        return Vec::new();
    };
    let mut warnings = Vec::new();
    let mut warn = |code: Code, message: String| {
        warnings.push((code, health::warn("power", message, codes::next_step(code))));
    };
    for failed in &power.failed {
        warn(codes::POWER, format!("{}: {}", failed.source, failed.why));
    }
    let turn = power.stops_in_seconds.map_or(String::new(), |left| format!("; this node stops in {left} s"));
    for ups in power.ups.iter().filter(|ups| ups.feeds_this && ups.supply != "mains") {
        let why = ups.why.as_ref().map_or(String::new(), |why| format!(": {why}"));
        let does = match ups.supply.as_str() {
            "battery" => "is on battery",
            "battery_low" => "is on low battery",
            "switches_off" => "is about to switch off",
            _ => "is in an unknown state",
        };
        warn(codes::UPS, format!("the UPS {} that powers this node {does}{why}{turn}", ups.name));
    }
    match (power.breaker.as_deref(), power.watts) {
        (None | Some("fine"), _) | (_, None) => {}
        (Some(_), Some(watts)) => {
            warn(codes::BREAKER, format!("the load is {watts:.0} W on a breaker rated for {rated} W"));
        }
    }
    warnings
}
