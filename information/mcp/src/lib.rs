//! A Model Context Protocol endpoint, through which assistants use documents and databases.
//!
//! Every tool calls the HTTP API in the same process with the caller's identity, so the module decides nothing about
//! access and stores nothing. It only narrows the caller's rights: without a grant, no tool changes anything.

mod changes;
mod cli;
mod endpoint;
mod grant;
mod reads;
mod session;
mod tools;
mod user;

pub use endpoint::McpModule;
