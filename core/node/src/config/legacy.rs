//! Protects members that run release 3c48d1b, which ignores the whole shared document if one key is unknown.

use super::Schema;
use super::document::in_table;

/// The feature of members that skip unknown keys.
pub(crate) const FEATURE: &str = "settings.v2";

/// The keys that the release accepts in a shared document. Never add to this list.
const KEYS: &str = "copies.every_seconds copies.mib_per_second copies.out_after_seconds copies.surplus_after_seconds \
    drain.seconds gc.every_hours gc.grace_hours gc.retention_days ipfs.bitswap ipfs.bitswap_peers mesh.announce \
    mesh.relay place power.every_seconds power.start_seconds power.stop_below_percent power.stop_below_seconds \
    power.stop_seconds power.unknown_grace_seconds s3.access_log_seconds s3.domains s3.lifecycle_day_seconds \
    scrub.every_hours scrub.mib_per_second storage.cache_mib storage.reserve_mib storage.segment_mib web.hosts";
/// Other tables that it accepts if they are empty.
const TABLES: [&str; 3] = ["api", "node", "proxy"];

/// The first key or empty table of a valid document that needs [`FEATURE`].
pub(super) fn unsupported(schema: &Schema, document: &str) -> Option<String> {
    let known = |name: &str| {
        KEYS.split(' ')
            .chain(TABLES)
            .any(|key| key == name || in_table(key, name))
    };
    schema
        .entries(document)
        .ok()?
        .into_iter()
        .map(|entry| entry.name)
        .find(|name| !known(name))
}

/// The feature that a joining node needs for the current shared document, if any.
pub(crate) fn required_feature(schema: &Schema, views: &stead_view::Views) -> Option<String> {
    let current = match views.config().and_then(|config| config.now()) {
        Ok(current) => current?,
        Err(error) => {
            tracing::warn!(%error, "cannot read the shared settings; joining nodes must support all settings");
            return Some(FEATURE.to_owned());
        }
    };
    unsupported(schema, &current.document).map(|_| FEATURE.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_keys_and_new_empty_tables_are_unsupported() {
        let schema = Schema::new(&Default::default()).unwrap();
        for (document, expected) in [
            ("gc.every_hours = 1\n[scrub]\n[node]\n[[place]]\nnode = 'a'", None),
            ("modules.enable = []", Some("modules.enable")),
            ("[modules]", Some("modules")),
        ] {
            assert_eq!(unsupported(&schema, document).as_deref(), expected);
        }
    }
}
