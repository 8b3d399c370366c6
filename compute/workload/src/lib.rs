//! Workloads and their scheduling. This crate does no I/O.
//!
//! A *workload* is an app, a job, a virtual machine or a pipeline run. Each deployment adds a *revision* of its
//! services, and each replica of a service is an *instance* on one node. [`plan`] decides the next [`Change`].

mod build;
mod bypass;
mod database;
mod gang;
mod inventory;
mod layers;
mod lease;
mod location;
mod machine;
mod node;
mod options;
mod place;
mod plan;
mod rollback;
mod sharing;
mod spec;
mod stored;
mod task;
#[cfg(test)]
mod tests;
pub mod units;
mod unmounted;
mod update;
mod volumes;
mod workload;

pub use build::*;
pub use bypass::{Bypass, Opening, bypasses_sign_in, sign_in_bypasses};
pub use database::*;
pub use gang::*;
pub use inventory::*;
pub use layers::{WritableLayer, record_layers};
pub use lease::*;
pub use location::{Location, check_routes, fold_path, fuzz_path};
pub use machine::*;
pub use node::{Capacity, DeviceAccess, Node, Observed, State};
pub use options::*;
pub use place::{Placement, Usage, place};
pub use plan::{Decision, obstacle_to_move, plan, plan_gang, plan_move, plan_one_off};
pub use sharing::{immovable, is_on_every_node};
pub use spec::*;
pub use task::*;
pub use unmounted::{Comparison, Unmounted, settings, unmounted};
pub use update::*;
pub use volumes::VolumeOrigin;
pub use workload::*;

/// Declares a struct whose fields all have defaults, so that later releases can add some.
macro_rules! record {
    ($($(#[$meta:meta])* pub struct $name:ident { $($(#[$doc:meta])* $field:ident: $type:ty,)* })*) => {$(
        #[derive(Clone, Debug, Default, PartialEq, serde::Serialize, serde::Deserialize, schemars::JsonSchema)]
        #[serde(default)]
        $(#[$meta])*
        pub struct $name { $($(#[$doc])* pub $field: $type,)* }
    )*};
}

/// Declares an enum without data. The first variant is the default.
macro_rules! choice {
    ($($(#[$meta:meta])* pub enum $name:ident { $($body:tt)* })*) => {$(
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
        #[derive(serde::Serialize, serde::Deserialize, schemars::JsonSchema)]
        #[serde(rename_all = "lowercase")]
        $(#[$meta])*
        pub enum $name { #[default] $($body)* }

        impl std::fmt::Display for $name {
            fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                serde::Serialize::serialize(self, formatter)
            }
        }
    )*};
}

/// Like `record!`, but fields that have their default are not serialized, so a new field changes no hash.
macro_rules! sparse_record {
    ($($(#[$meta:meta])* pub struct $name:ident { $($(#[$doc:meta])* $field:ident: $type:ty,)* })*) => {$(
        #[derive(Clone, Debug, Default, PartialEq, serde::Serialize, serde::Deserialize, schemars::JsonSchema)]
        #[serde(default)]
        $(#[$meta])*
        pub struct $name {
            $($(#[$doc])* #[serde(skip_serializing_if = "crate::is_default")] pub $field: $type,)*
        }
    )*};
}

pub(crate) use {choice, record, sparse_record};

/// Whether a value is its type's default.
pub fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}
