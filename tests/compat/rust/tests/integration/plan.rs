//! Public names of `stead_plan` at commit `3c48d1b`.

items! { stead_plan:
    Budget ClusterMap Copy Disk DomainKind Domains Interval Lab MapError Node NodeId NodeState Placed Placer
    Policy PolicyError Redundancy Shared Writes budget compare design draw failures interval lab live map
    place policy rules survive votes
}
fields! { stead_plan::Budget:
    name currency verdict circuits upses pdus poe totals usable per hints devices notes
}
methods! { stead_plan::Budget: is_within of }
fields! { stead_plan::ClusterMap: nodes }
methods! { stead_plan::ClusterMap: check node }
fields! { stead_plan::Copy: node disk }
fields! { stead_plan::Disk: id weight }
items! { stead_plan::DomainKind: Site Rack Circuit Switch Node Disk }
methods! { stead_plan::DomainKind: STATED word }
fields! { stead_plan::Domains: site rack circuit switch }
methods! { stead_plan::Domains: get }
fields! { stead_plan::Interval: low high }
methods! { stead_plan::Interval: ZERO exactly hull is_exact max new }
fields! { stead_plan::Lab:
    name currency tariff_per_kwh price_per_usd data sites circuits outlets upses pdus racks switches nodes
    cables parts
}
methods! { stead_plan::Lab: read read_or_all resolve }
items! { stead_plan::MapError: TwoNodes TwoDisks Empty TooMany }
fields! { stead_plan::Node: id weight disks domains state }
methods! { stead_plan::Node: capacity takes_copies }
items! { stead_plan::NodeState: Active Down Draining Lost }
fields! { stead_plan::Placed: copies missing shared }
methods! { stead_plan::Placed: independent }
methods! { stead_plan::Placer: expected map new place policy usable_bytes }
methods! { stead_plan::Policy:
    erasure new overhead redundancy replicas stored to_read to_write to_write_of writes
}
items! { stead_plan::Redundancy: Replicas Erasure }
fields! { stead_plan::Shared: kind name copies }
items! { stead_plan::Writes: Strict Majority Fewest }

items! { stead_plan::budget:
    Budget CircuitBudget DeviceBudget Hint Inrush PduBudget Per PoeBudget Step Totals UpsBudget Usable Verdict
}
fields! { stead_plan::budget::CircuitBudget:
    name volts amps continuous_w limit_w share_percent cold_start_w breaker_w staggered_start_w steps inrush
    verdict findings
}
fields! { stead_plan::budget::DeviceBudget: name idle_w stress_w start_w known idle_source stress_source }
fields! { stead_plan::budget::Hint:
    name idle_w instead instead_idle_w instead_price saved_kwh_per_month payback_months
}
fields! { stead_plan::budget::Inrush: supplies inrush_a instant_trip_a }
fields! { stead_plan::budget::PduBudget: name load_w limit_w verdict }
fields! { stead_plan::budget::Per:
    memory_gb cores w_per_memory_gb price_per_memory_gb_at_least w_per_core price_per_core_at_least
}
fields! { stead_plan::budget::PoeBudget: name poe_w limit_w cold_start_w verdict }
fields! { stead_plan::budget::Step: after_seconds devices peak_w }
fields! { stead_plan::budget::Totals:
    idle_w stress_w continuous_w cold_start_w heat_btu_per_hour noise_dba noise_unknown energy_kwh_per_month
    cost_per_month price_at_least price_unknown
}
fields! { stead_plan::budget::UpsBudget:
    name load_w limit_w cold_start_w runtime_idle_minutes runtime_stress_minutes verdict
}
fields! { stead_plan::budget::Usable:
    name redundancy stored raw_tb usable_tb w_per_usable_tb price_per_usable_tb_at_least fits
}
items! { stead_plan::budget::Verdict: Within Unknown MayBeOver Over }
methods! { stead_plan::budget::Verdict: is_bad }

items! { stead_plan::compare: Change Comparison Fact Happened Shift Trend Turn }
fields! { stead_plan::compare::Change: kind name happened facts }
fields! { stead_plan::compare::Comparison: old new things figures limits failures }
methods! { stead_plan::compare::Comparison: is_same of }
fields! { stead_plan::compare::Fact: field old new }
items! { stead_plan::compare::Happened: Came Went Changed }
fields! { stead_plan::compare::Shift: what unit old new trend }
items! { stead_plan::compare::Trend: Better Worse Neither }
fields! { stead_plan::compare::Turn: what old new trend }

items! { stead_plan::design: Design Impossible MOST_NODES NOT_COMPARED SHOWN SURVIVABLE Wish search worst_of }
fields! { stead_plan::design::Design:
    best_at title explained price_usd watts usable_tb redundancy survives lab_toml
}
fields! { stead_plan::design::Impossible: give }
fields! { stead_plan::design::Wish: usable_tb budget_usd watts survive }

items! { stead_plan::draw: Area Item Label Picture Runbook Side Theme bill network power racks report }
fields! { stead_plan::draw::Area: x y width height }
methods! { stead_plan::draw::Area: bottom holds overlaps right }
fields! { stead_plan::draw::Item: part count each source }
methods! { stead_plan::draw::Item: sum }
fields! { stead_plan::draw::Label: text area inside }
fields! { stead_plan::draw::Picture: svg width height labels }
fields! { stead_plan::draw::Runbook: stop start failures }
methods! { stead_plan::draw::Runbook: of }
items! { stead_plan::draw::Side: Front Rear }
items! { stead_plan::draw::Theme: Light Dark Auto }

items! { stead_plan::failures:
    Beyond Counts Doubles Failure FailureKind Fix Forecaster MAX_WORDS Named NotUnderstood Outcome Pair Reason
    ReasonKind Report Single Understood Verdict WORST WhatIf badness fixes line per_year risk understand
}
fields! { stead_plan::failures::Beyond: minutes verdict chain }
fields! { stead_plan::failures::Counts: safe slower read_only down data_lost }
methods! { stead_plan::failures::Counts: all each }
fields! { stead_plan::failures::Doubles: counts worse_together worst }
items! { stead_plan::failures::Failure:
    Disk Node Card Supply Cable Outlet Circuit Pdu Ups Battery Switch Off Power Site
}
methods! { stead_plan::failures::Failure: all happens kind name }
items! { stead_plan::failures::FailureKind:
    Disk Node Card Supply Cable Outlet Circuit Pdu Ups Battery Switch Off Power Site
}
methods! { stead_plan::failures::FailureKind: words }
fields! { stead_plan::failures::Fix:
    title price currency price_assumed removed removed_percent better change note
}
methods! { stead_plan::failures::Forecaster: doubles judge lab new notes singles voters }
fields! { stead_plan::failures::Named: kind name text }
methods! { stead_plan::failures::Named: of }
fields! { stead_plan::failures::NotUnderstood: message next understood }
fields! { stead_plan::failures::Outcome: verdict chain votes beyond }
methods! { stead_plan::failures::Outcome: worst }
fields! { stead_plan::failures::Pair: fails outcome pairs }
fields! { stead_plan::failures::Reason: kind text }
items! { stead_plan::failures::ReasonKind:
    Fails NoPower OnBattery BatteryEmpty CutOff Unreachable Votes QuorumGone Copies NoPlace NoInternet
    NoReserve
}
fields! { stead_plan::failures::Report:
    name currency now voters worst counts findings singles doubles risk fixes notes
}
methods! { stead_plan::failures::Report: of }
fields! { stead_plan::failures::Single: failure fails outcome same }
fields! { stead_plan::failures::Understood: failures text }
items! { stead_plan::failures::Verdict: Safe Slower ReadOnly Down DataLost }
methods! { stead_plan::failures::Verdict: ALL goes_on words }
fields! { stead_plan::failures::WhatIf: understood fails outcome notes }
methods! { stead_plan::failures::WhatIf: of }

items! { stead_plan::interval: Interval IntervalError }
fields! { stead_plan::interval::IntervalError: low high }

items! { stead_plan::lab:
    Catalogue DiskThing Figure Figures Lab LabError LabErrorKind Link MAX_BYTES Place Resolved Thing ThingId
    ThingKind catalogue locate model nearest netbox resolve steers
}
methods! { stead_plan::lab::Catalogue: bound built_in get parts read with }
fields! { stead_plan::lab::DiskThing: name kind size_gb data idle_w active_w spin_up_w price }
fields! { stead_plan::lab::Figures:
    idle_w stress_w start_w noise_dba price height_u memory_gb cores ports poe_budget_w plugs max_w battery_wh
    max_amps
}
fields! { stead_plan::lab::LabError: kind place about message next }
items! { stead_plan::lab::LabErrorKind:
    TooLarge Syntax UnknownField MissingField WrongType WrongUnit WrongFigure WrongWord BadName BadText
    NameTwice UnknownName WrongKind PowerCycle CableLoop TooFewPlugs TooFewPorts UnitTaken OutsideRack
    UnknownPart NoStorage
}
methods! { stead_plan::lab::LabErrorKind: ALL word }
fields! { stead_plan::lab::Link: name from to mbit_per_second }
fields! { stead_plan::lab::Place: line column }
methods! { stead_plan::lab::Place: of }
fields! { stead_plan::lab::Resolved: lab catalogue things links power_order }
methods! { stead_plan::lab::Resolved:
    by_name circuit circuits_of cluster_map common fed_by ids members node of_kind rack role switch
    switches_of thing ups
}
fields! { stead_plan::lab::Thing: name kind index feeds rack site figures disks }
items! { stead_plan::lab::ThingKind: Site Circuit Outlet Ups Pdu Rack Switch Node }
methods! { stead_plan::lab::ThingKind: is_device word }

items! { stead_plan::lab::catalogue: Catalogue }

items! { stead_plan::lab::model:
    Cable Circuit Common Data Disk DiskKind Lab Node Outlet Part PartKind Pdu Rack RackKind Role Site Switch
    Ups
}
fields! { stead_plan::lab::model::Cable: name from to mbit_per_second }
fields! { stead_plan::lab::model::Circuit: name site volts amps continuous_percent other_load_w }
fields! { stead_plan::lab::model::Common:
    name part power rack at_u height_u idle_w stress_w start_w noise_dba price
}
fields! { stead_plan::lab::model::Data: name redundancy size_gb }
fields! { stead_plan::lab::model::Disk: name part kind size_gb data idle_w active_w spin_up_w price }
items! { stead_plan::lab::model::DiskKind: Nvme Ssd UsbSsd HddSmall HddLarge FlashCard }
fields! { stead_plan::lab::model::Node: common role memory_gb cores disks network state }
methods! { stead_plan::lab::model::Node: role }
fields! { stead_plan::lab::model::Outlet: name circuit }
fields! { stead_plan::lab::model::Part:
    name kind source method price_usd price_year year note with_disks bound standby_w geekbench_w hpl_w plugs
    max_amps idle_w typical_w stress_w start_w arch cores memory_gb disk_kind size_gb ports poe_budget_w
    height_u noise_dba max_w battery_wh
}
methods! { stead_plan::lab::model::Part: hardest_w new }
items! { stead_plan::lab::model::PartKind: Node Disk Switch Ups Pdu }
methods! { stead_plan::lab::model::PartKind: word }
fields! { stead_plan::lab::model::Pdu: common plugs max_amps }
fields! { stead_plan::lab::model::Rack: name site kind units price }
items! { stead_plan::lab::model::RackKind: Nineteen Ten Shelf }
items! { stead_plan::lab::model::Role: Storage Witness Other }
fields! { stead_plan::lab::model::Site: name }
fields! { stead_plan::lab::model::Switch: common ports poe_budget_w network uplink }
fields! { stead_plan::lab::model::Ups: common max_w battery_wh plugs }

items! { stead_plan::lab::netbox: Imported MAX_BYTES SOURCES export import }
fields! { stead_plan::lab::netbox::Imported: lab notes }

items! { stead_plan::lab::resolve: DiskThing Figure Figures Link MAX_THINGS Resolved Thing ThingId ThingKind }

items! { stead_plan::live: Live Member }
fields! { stead_plan::live::Live: members data }
methods! { stead_plan::live::Live: drift forecaster lab notes over }
fields! { stead_plan::live::Member:
    name site rack circuit switch capacity_bytes witness voter up draining out level
}

items! { stead_plan::map: ClusterMap Disk DomainKind Domains MAX_NODES MapError Node NodeId NodeState }

items! { stead_plan::place: Copy Placed Placer Shared place }

items! { stead_plan::policy: MAX_PIECES MAX_REPLICAS Policy PolicyError Redundancy Writes most_of }

items! { stead_plan::rules:
    Need Standing When all_have cluster_map copy_holders is_level is_level_at is_out is_surplus may_give_up
    may_list may_promise may_rest piece_holders pieces_lacking
}
fields! { stead_plan::rules::Need: have near wanted enough far }
methods! { stead_plan::rules::Need: is_alone is_enough is_met new note }
fields! { stead_plan::rules::Standing: name capacity domains witness draining out }
items! { stead_plan::rules::When: Majority Local AcrossSites }

items! { stead_plan::survive: CopySets Loss Now SAMPLES }
methods! { stead_plan::survive::CopySets: of }
fields! { stead_plan::survive::Loss: kind name nodes data_stays service_goes_on votes }
fields! { stead_plan::survive::Now: map sets voters up level }
methods! { stead_plan::survive::Now: losses spare }

items! { stead_plan::votes: ELECTION_MS HEARTBEAT_MS MOST NEAR better is_fit is_lost odd quorum without }
