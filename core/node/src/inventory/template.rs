//! The words of an inventory that is an example, too.

/// Before everything.
pub(super) const HEAD: &str = r#"# Lab inventory: devices, power and network. Analyze it with `stead plan check`.
# Field names include units. A value is a number or [min, max]. Omit unknown values.
# Names must be unique in the file, because power and network connections refer to them.

name = "my lab"
currency = "EUR"
tariff_per_kwh = 0.30
# The built-in catalogue's prices are in US dollars. Set an exchange rate to use them.
# price_per_usd = 0.90

# Data and its redundancy: "3" replicas, "2 strict" (writes wait for both), or "4+2" erasure coding.
[[data]]
name = "everything"
redundancy = "3"
# size_gb = 500
"#;

/// Before the first circuit.
pub(super) const CIRCUIT: &str =
    "\n# A circuit breaker. The continuous load limit is 80% unless `continuous_percent` is set.";

/// In the first circuit.
pub(super) const OTHERS: &str = "# Load from other devices:\n# other_load_w = [0, 200]\n";

/// Behind the outlets.
pub(super) const BATTERY: &str = r#"
# [[ups]]
# name = "ups"
# power = ["wall"]
# max_w = 360
# battery_wh = [100, 120]     # usable energy, less than the nominal capacity
# plugs = 4

# [[pdu]]
# name = "strip"
# power = ["ups"]
# plugs = 6
# max_amps = 16

# A rack of 10 or 19 inches, or a shelf."#;

/// Before the first switch.
pub(super) const SWITCH: &str = "\n# A switch or router. Devices that use PoE can list it in `power`.";

/// After everything.
pub(super) const TAIL: &str = r#"
# Another machine, using a part from the catalogue:
# [[node]]
# name = "pi"
# part = "Raspberry Pi 5 model B"
# role = "storage"          # or "witness": votes, stores no data; or "other"
# power = ["strip"]
# network = ["switch"]
# rack = "shelf"
# memory_gb = 8
# cores = 4
# price = 90
# disk = [{ kind = "nvme", size_gb = 1000, price = 70 }]

# A cable between switches, or a second link from a machine:
# [[cable]]
# from = "switch"
# to = "pi"
# mbit_per_second = 1000

# A part that is not in the catalogue, with the source of its data:
# [[part]]
# name = "my board"
# kind = "node"
# source = "own plug meter, 2026"
# method = "metered at the plug"
# idle_w = 3.1
# stress_w = 9.5
"#;
