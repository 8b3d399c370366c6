//! `stead mirror token`, `revoke` and `push-token`.

use super::url;
use crate::wire;
use clap::builder::NonEmptyStringValueParser;
use http::Method;
use std::time::Duration;
use stead_cli::client::{Needs, Url, find};
use stead_cli::{Global, output};
use stead_module::failure::{Failure, OK};

#[derive(clap::Args)]
#[command(after_help = "\
Example:
  stead mirror token ams > ams.token

A new token replaces the node's unused one. When an edge enrols with it,
the node's previous key is revoked.")]
pub struct TokenArgs {
    /// The node's name in the fleet file
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    node: String,
    /// How long the token is valid, at most 365d [default: 30d]
    #[arg(long, value_name = "DURATION", value_parser = stead_units::parse_duration_with_months)]
    expires: Option<Duration>,
}

#[derive(clap::Args)]
#[command(after_help = "\
Example:
  stead mirror revoke ams

The node leaves rotation at once. The edge stops serving and keeps its files.")]
pub struct RevokeArgs {
    /// The node's name
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    node: String,
}

#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  stead mirror push-token debian
  stead mirror push-token debian --revoke

A new token replaces the project's previous one.")]
pub struct PushArgs {
    /// The project that the token may sync
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    project: String,
    /// Revoke the project's token instead
    #[arg(long)]
    revoke: bool,
}

pub async fn enrol(global: &Global, args: TokenArgs) -> Result<u8, Failure> {
    let request = wire::NewToken { ttl_secs: args.expires.map(|ttl| ttl.as_secs()) };
    let route = url("nodes").segment(&args.node).segment("token");
    let token = find(global, Needs::Node).await?.post(route, &request).await?;
    let usage = "Run `stead mirror edge --token-file FILE` on the edge. It must reach";
    Ok(print(global, &token, usage))
}

pub async fn revoke(global: &Global, RevokeArgs { node }: RevokeArgs) -> Result<u8, Failure> {
    let route = url("nodes").segment(&node).segment("key");
    delete(global, route, format!("Revoked edge {node}.")).await
}

pub async fn push(global: &Global, PushArgs { project, revoke }: PushArgs) -> Result<u8, Failure> {
    let route = url("projects").segment(&project).segment("push-token");
    if revoke {
        return delete(global, route, format!("Revoked the push token of {project}.")).await;
    }
    let token = find(global, Needs::Node).await?.post(route, &()).await?;
    let usage = "The upstream triggers a sync with:\n  curl -X POST -H \"Authorization: Bearer $TOKEN\"";
    Ok(print(global, &token, usage))
}

fn print(global: &Global, token: &wire::Token, usage: &str) -> u8 {
    if global.json {
        output::json(token);
    } else {
        output::line(&token.token);
        output::notice(format_args!("{usage} {}", token.url));
    }
    OK
}

async fn delete(global: &Global, route: Url, message: String) -> Result<u8, Failure> {
    find(global, Needs::Node).await?.call(Method::DELETE, route).await?;
    match global.json {
        true => output::json(&serde_json::json!({ "revoked": true })),
        false => output::line(message),
    }
    Ok(OK)
}
