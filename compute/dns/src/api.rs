//! The API route that lists the records.

use crate::forward::State;
use crate::location::Location;
use crate::zone::{Record, Zone};
use crate::{NAME, Server, monitor};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use stead_module::api::{ApiContext, ApiError, Endpoint, Json, get};

pub const PATH: &str = "/api/v1/dns";

/// One node's view of the cluster's DNS.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct DnsStatus {
    /// The cluster's name.
    pub name: Option<String>,
    /// The names that the node answers itself.
    pub records: Vec<DnsRecord>,
    /// The addresses and ports at which online nodes answer DNS. The floating address is first.
    pub servers: Vec<String>,
    /// The addresses and ports at which this node answers.
    pub listening: Vec<String>,
    /// The servers to which this node forwards other names.
    pub upstreams: Vec<DnsUpstream>,
    /// The host names that this node announces with multicast DNS.
    pub mdns: Vec<String>,
    /// The warnings of the module's health check.
    pub problems: Vec<String>,
}

/// A host name and its addresses.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct DnsRecord {
    /// A wildcard starts with `*.`.
    pub name: String,
    /// `cluster`, `node`, `app` or `s3`.
    pub purpose: String,
    /// The DNS label of the node that has the addresses.
    pub node: Option<String>,
    /// Empty while no online node provides the service.
    pub addresses: Vec<String>,
}

/// A server for names outside the cluster.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct DnsUpstream {
    /// Its address and port.
    pub address: String,
    /// `usable`, `unreachable`, or `loop` if it forwards queries back to the cluster.
    pub state: String,
}

pub fn route() -> Endpoint {
    get(PATH, NAME, "Lists the DNS records and servers", status).allow_stale().json::<DnsStatus>()
}

fn texts(items: &[impl ToString]) -> Vec<String> {
    items.iter().map(ToString::to_string).collect()
}

/// Describes a record as a client in this node's main network sees it.
fn describe(zone: &Zone, name: &str, record: &Record) -> DnsRecord {
    let purpose = match record {
        Record::Cluster => "cluster",
        Record::Node(_) => "node",
        Record::App => "app",
        Record::S3 => "s3",
    };
    let (member, addresses) = zone.resolve(record, &Location::near(zone.own())).unzip();

    DnsRecord {
        name: name.to_owned(),
        purpose: purpose.to_owned(),
        node: member.map(|member| zone.labels[&member.id].clone()),
        addresses: texts(&addresses.unwrap_or_default()),
    }
}

async fn status(api: ApiContext) -> Result<Json<DnsStatus>, ApiError> {
    let server = api.service::<Server>()?;
    let (zone, problems) = (server.zone(), monitor::problems(&server));
    let mut records: Vec<_> =
        zone.records.iter().map(|(name, record)| describe(&zone, name, record)).collect();
    // Each name follows its parent.
    records.sort_by(|a, b| a.name.rsplit('.').cmp(b.name.rsplit('.')));
    let upstreams = server.forwarder.upstreams().unwrap_or_default();
    let upstreams = upstreams.into_iter().map(|upstream| DnsUpstream {
        address: upstream.address.to_string(),
        state: String::from(match upstream.state {
            State::Usable => "usable",
            State::Unreachable => "unreachable",
            State::Loop => "loop",
        }),
    });
    let listening = texts(&server.sockets.lock().listening);
    let mdns = server.announced.lock().clone().unwrap_or_default();
    Ok(Json(DnsStatus {
        name: zone.apex.clone(),
        records,
        servers: texts(&zone.servers()),
        listening,
        upstreams: upstreams.collect(),
        mdns,
        problems: problems.into_iter().map(|check| check.message).collect(),
    }))
}
