//! The web console: static pages, sign-in by access key or one-time link, cookie sessions, and API forwarding.
//!
//! Owns: the pages (`operations/web/assets`, embedded in the binary), sign-in links and session
//! cookies, and what a browser must be told so that nothing stored here can act in the console's name
//! ([`headers`]).
//! Promises: without a session nothing but the sign-in page is answered; whatever changes something needs
//! the session's own token besides the cookie and comes from this very origin; after sign-out the cookie is
//! worth nothing; stored content is never active content of this origin; nothing asks another host.
//! Never: reads or changes data by itself. What the console shows and does goes through [`Backend`], which is
//! the HTTP API that every program may use.

mod assets;
mod backend;
mod bucket_config;
mod challenge;
mod compression;
mod gateway;
mod guard;
pub mod headers;
mod hosts;
mod module;
mod navigation;
mod novnc;
mod one_time;
mod service;
mod sessions;
mod signin;
mod standard_ports;
mod usage;

pub use backend::{Answer, Backend, Failure, boxed};
pub use gateway::{Web, WebGateway};
pub use module::{WebModule, sign_in_link};
