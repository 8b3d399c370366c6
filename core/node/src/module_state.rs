//! Connects the state that modules declare to the views, cluster membership and health checks.

use crate::CORE;
use std::collections::BTreeSet;
use std::path::Path;
use stead_cluster::{RaftLog, SEALING_FEATURE};
use stead_module::state::{FEATURE, SEALED_STREAMS_FEATURE, Schema, feature};
use stead_module::{Failure, Registry, codes, health};
use stead_runtime::Mirror;
use stead_view::modules::Modules;
use stead_view::{Names, Views};

/// Members of release 1d823f41 accept most shared settings only if every member reports this feature.
const SETTINGS_FEATURE: &str = "settings.v2";

/// The schemas of all registered modules, enabled or not.
pub(crate) fn schemas(registry: &Registry) -> Result<Modules, Failure> {
    let schemas = registry.declared::<Schema>().map(|(name, schema)| (name, schema.clone()));
    Modules::new(schemas)
        .map_err(|error| Failure::usage(error.to_string()).next("correct the module's manifest"))
}

/// Like [`schemas`], and raises the directory's format when it first holds module state.
pub(crate) fn writable_schemas(
    registry: &Registry,
    data: &Path,
    mirror: &Mirror,
) -> Result<Modules, Failure> {
    let data = data.to_owned();
    let mirror = mirror.clone();
    Ok(schemas(registry)?.on_first_event(move || crate::directory::require_module_support(&data, &mirror)))
}

/// The features that this program reports to the other members.
pub(crate) fn features(registry: &Registry) -> BTreeSet<String> {
    let schemas = registry.declared::<Schema>();
    let kinds = schemas.flat_map(|(name, schema)| schema.kinds().map(move |kind| feature(name, kind)));
    kinds
        .chain([FEATURE, SEALED_STREAMS_FEATURE, SEALING_FEATURE, SETTINGS_FEATURE].map(str::to_owned))
        .chain([stead_objects::trash::FEATURE.to_owned()])
        .collect()
}

/// Reports this node's features, refuses joining nodes that cannot fold the log, and adds the health check.
pub(crate) fn attach(registry: &Registry, raft: &RaftLog, views: &Views) {
    let (own, log) = (features(registry), views.clone());
    raft.report_features(own.clone());
    raft.require_features(Box::new(move || {
        let Ok(modules) = log.module_status() else {
            return own.clone();
        };
        let kinds =
            modules.iter().flat_map(|status| status.kinds.iter().map(|kind| feature(&status.module, kind)));
        kinds.collect()
    }));

    let views = views.clone();
    registry.add_check(CORE, move || {
        // Another check reports unreadable views.
        let modules = views.module_status().unwrap_or_default();
        let problems: BTreeSet<_> = modules.into_iter().filter_map(|status| status.problem).collect();
        let warn = |problem| {
            let message = format!(
                "{problem}; this node refuses GC and backups, and does not check the module's blocks"
            );
            (codes::MODULE_STATE, health::warn("modules", message, codes::next_step(codes::MODULE_STATE)))
        };
        problems.into_iter().map(warn).collect()
    });
}

/// Refuses `action` unless this snapshot lists the roots of every module.
pub(crate) fn require_roots(names: &Names, action: &str) -> Result<(), Failure> {
    match names.unknown_roots() {
        Ok(None) => Ok(()),
        Ok(Some(reason)) => Err(Failure::new(codes::MODULE_STATE, format!("{action} refused: {reason}"))),
        Err(error) => Err(Failure::new(codes::STATE_DAMAGED, error.to_string())),
    }
}
