//! Syncs and serves the projects that are assigned to one mirror node.
//!
//! A [`Site`] carries out an assignment. An [`Edge`] runs a site outside the cluster and gets its assignments through
//! the [`protocol`]. An edge holds only its own keys, its assignment and public content.

mod agent;
mod certificates;
mod client;
mod errors;
mod listeners;
pub mod protocol;
mod site;
mod store;
pub mod upgrade;

pub use agent::{Edge, EdgeOptions};
pub use certificates::CertificateFiles;
pub use errors::PAGES;
pub use site::Site;
pub use stead_mirror_serve::{HEALTH_PATH, Hook, PROBE_USER_AGENT};
