//! Public names of `stead_power` at commit `3c48d1b`.

items! { stead_power:
    Address Breaker Limits Load Look Meter Nut PowerError Reading Source Supply Ups Verdict Watch Why error
    hwmon ipmi meter nut rapl restart shelly shutdown source tasmota turns ups wake watch
}
fields! { stead_power::Breaker: rated_watts }
methods! { stead_power::Breaker: continuous_watts }
fields! { stead_power::Limits: charge_percent runtime grace }
items! { stead_power::Load: Fine Near Above Over }
fields! { stead_power::Look: readings upses }
methods! { stead_power::Meter: load month_wh new resume saved take unseen watts }
methods! { stead_power::Nut: name new read variable version }
fields! { stead_power::PowerError: place why }
fields! { stead_power::Reading: source device watts energy_wh part_of at_micros }
items! { stead_power::Source: Shelly Tasmota Nut Rapl Hwmon Ipmi }
methods! { stead_power::Source: look name read }
items! { stead_power::Supply: Mains Battery BatteryLow SwitchesOff Unknown }
fields! { stead_power::Ups:
    name supply status charge_percent runtime_seconds load_percent watts doubts replace_battery
}
methods! { stead_power::Ups: judge }
items! { stead_power::Verdict: Fine OnBattery Unknown Stop }
methods! { stead_power::Watch: new see unreachable }
items! { stead_power::Why: Unreachable Silent TooLong Login Answer NoMeter Absurd Program Address }

items! { stead_power::error: PowerError Why }

items! { stead_power::hwmon: Hwmon ROOT }

items! { stead_power::ipmi: Ipmi PATIENCE }

items! { stead_power::meter: Breaker FRESH Load MAX_DEVICES Meter Saved }

items! { stead_power::nut: Nut PORT }

items! { stead_power::rapl: ROOT Rapl }

items! { stead_power::restart: Circuit StartStep Starter start_plan }
fields! { stead_power::restart::Circuit: limit_watts drawn_watts }
fields! { stead_power::restart::StartStep: nodes at_seconds watts over_by_watts }
fields! { stead_power::restart::Starter: name value votes start_watts run_watts }

items! { stead_power::shutdown: Failing Node PlanError StopPlan StopStep stop_plan }
fields! { stead_power::shutdown::Failing: ups runtime_seconds }
fields! { stead_power::shutdown::Node: name value votes ups stop_seconds }
items! { stead_power::shutdown::PlanError: Twice Watts }
fields! { stead_power::shutdown::StopPlan: steps seconds runtime_seconds short_by_seconds writes_end_at_step }
fields! { stead_power::shutdown::StopStep: nodes begins_seconds ends_seconds }

items! { stead_power::source: Look MAX_ENERGY_WH MAX_REPLY_BYTES MAX_WATTS PATIENCE Reading Source }

items! { stead_power::turns: Turn Turns sees_to_it }
items! { stead_power::turns::Turn: Wake Wait Over }
methods! { stead_power::turns::Turns: new next }

items! { stead_power::ups: Supply Ups }

items! { stead_power::wake: CardAddress wake }
methods! { stead_power::wake::CardAddress: magic_packet }

items! { stead_power::watch: Limits Verdict Watch }
