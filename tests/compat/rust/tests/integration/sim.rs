//! Public names of `stead_sim` at commit `3c48d1b`.

items! { stead_sim: Draw Fault Run Schedule Spoil Step Violation draw labs run schedule shrink world }
methods! { stead_sim::Draw: at below from_to key new percent }
items! { stead_sim::Fault: Put Crash Die Rot Split Cut Join Drain Capacity Copies }
fields! { stead_sim::Run: trace violation counts }
fields! { stead_sim::Schedule: seed machines waiting buckets steps }
methods! { stead_sim::Schedule: of }
items! { stead_sim::Spoil: Unasked Disbelief Idle EvenVoters }
fields! { stead_sim::Step: at_ms what }
fields! { stead_sim::Violation: rule at_ms what }

items! { stead_sim::draw: Draw }

items! { stead_sim::labs: Agreement Machine Plan Spoil agree agreement cluster plan tried wires }
fields! { stead_sim::labs::Agreement: injected verdicts differ }
fields! { stead_sim::labs::Machine: feeds switches disks poe state }
fields! { stead_sim::labs::Plan: circuits upses switches nodes policies sites }
methods! { stead_sim::labs::Plan: draw lab text }
items! { stead_sim::labs::Spoil: OneDecides WritesAlone DisksStay }

items! { stead_sim::labs::agree: Agreement Disagreement agreement tried }
fields! { stead_sim::labs::agree::Disagreement: seed fails name said happened }

items! { stead_sim::labs::cluster: Cluster Spoil }
methods! { stead_sim::labs::cluster::Cluster: fail new }

items! { stead_sim::labs::plan: Machine POLICIES Plan }

items! { stead_sim::labs::wires: Damage Reach powered walk }
fields! { stead_sim::labs::wires::Damage: dead lost }
methods! { stead_sim::labs::wires::Damage: before inject }
fields! { stead_sim::labs::wires::Reach: machines by_clients }

items! { stead_sim::schedule: FAULTS_MS Fault HEAL_MS Machine Schedule Step }
fields! { stead_sim::schedule::Machine: capacity domains witness }

items! { stead_sim::shrink: shrink }

items! { stead_sim::world: Counts Run Spoil Violation run }
fields! { stead_sim::world::Counts:
    events written refused borne_not given_up thinned versions probed healed_ms
}
methods! { stead_sim::world::Counts: add }
