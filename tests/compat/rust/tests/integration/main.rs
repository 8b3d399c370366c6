//! Names the public Rust items of commit `3c48d1b`, so that removing one fails the build. Never delete a name.
//!
//! The lists were generated once from that commit's rustdoc JSON (`rustdoc -Z unstable-options --output-format json
//! --document-hidden-items`) by walking each library's public modules and re-exports. They do not cover signatures, trait
//! methods and implementations, tuple and variant fields, generic methods, or the fields and methods of generic types.
#![allow(deprecated, unused_imports)]

/// The items of a module, or the variants of an enum.
macro_rules! items {
    ($($parent:ident)::+: $($name:ident)+) => {
        const _: () = { use $($parent)::+::{$($name),+}; };
    };
}

/// The public fields of a struct.
macro_rules! fields {
    ($owner:ty: $($name:ident)+) => {
        const _: fn(&$owner) = |value| { $(let _ = &value.$name;)+ };
    };
}

/// The inherent methods and constants of a type.
macro_rules! methods {
    ($owner:ty: $($name:ident)+) => {
        const _: fn() = || { $(let _ = <$owner>::$name;)+ };
    };
}

mod block;
mod client;
mod cluster;
mod event;
mod gateway;
mod gateway_api;
mod gateway_bitswap;
mod gateway_ipfs;
mod gateway_s3;
mod gateway_web;
mod guide;
mod log;
mod plan;
mod power;
mod runtime;
mod signatures;
mod sim;
mod view;
