//! A Compose file that a user has pasted into the console. It is installed like a template.
//!
//! The node parses it, so it gets no access to the node's files or environment.

use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use stead_compose::{Application, Source};
use stead_module::{Failure, codes};
use stead_workload::Location;
use stead_workload::{MountKind, Protocol, Route, VolumeOrigin, bypasses_sign_in};

/// The file and its variables are stored in the installation's record, which is a secret of at most 64 KiB.
const MAX_BYTES: usize = 48 << 10;
/// The imaginary directory of the file.
const DIRECTORY: &str = "/pasted";
const USE_DIRECTORY: &str = "or install the project's directory with `stead app install`";

#[derive(Clone, Default, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
#[schemars(rename = "PastedComposeFile")]
pub struct Pasted {
    /// The Compose file.
    pub text: String,
    /// The content of its `.env` file.
    pub env: String,
    /// `PORT` or `SERVICE:PORT` for the ingress. Defaults to the only published port. Unused with
    /// `x-stead.ingress`.
    pub web_port: String,
}

fn invalid(problem: impl Into<String>, next: impl Into<String>) -> Failure {
    Failure::new(codes::INVALID, problem).next(next)
}

fn routes(application: &Application) -> impl Iterator<Item = &Route> {
    let services = application.deployment.services.values();
    services.flat_map(|one| &one.service.routes)
}

/// The first host name that the ingress routes to the app.
pub fn host(application: &Application) -> Option<String> {
    Some(routes(application).next()?.location.host.clone())
}

/// Replaces writable relative mounts with empty volumes, and refuses all other host paths.
fn replace_host_paths(application: &mut Application) -> Result<(), Failure> {
    let relative = &application.relative_paths;
    let overlaps = |path: &Path| {
        let mut others = relative.iter().map(Path::new);
        others.any(|other| other != path && path.starts_with(other))
    };
    let services = &mut application.deployment.services;
    let mounts = services.values().flat_map(|one| one.task.mounts_of(MountKind::Bind));
    let written = BTreeSet::from_iter(mounts.filter(|one| !one.read_only).map(|one| one.source.clone()));
    for (service, one) in services {
        let mounts = one.task.mounts.iter_mut();
        for mount in mounts.filter(|mount| mount.kind == MountKind::Bind) {
            let path = Path::new(&mount.source);
            let inside = path.strip_prefix(DIRECTORY).ok();
            let Some(label) = inside.filter(|_| relative.contains(&mount.source)) else {
                return Err(invalid(
                    format!("service {service} mounts {}, which is a path of the node", mount.source),
                    format!("remove the mount, use a named volume, {USE_DIRECTORY}"),
                ));
            };
            let label = label.display().to_string();
            if !written.contains(&mount.source) || overlaps(path) {
                return Err(invalid(
                    format!("service {service} mounts ./{label}, but a pasted file has no other files"),
                    format!("use a named volume or `configs` with `content`, {USE_DIRECTORY}"),
                ));
            }
            mount.source = VolumeOrigin::Directory.name(&application.name, &label);
            mount.kind = MountKind::Volume;
            let warning = format!("./{label} is the volume {}, which starts empty", mount.source);
            application.warnings.push(warning);
        }
    }
    Ok(())
}

impl Pasted {
    pub fn load(&self, name: &str) -> Result<Application, Failure> {
        if serde_json::json!(self).to_string().len() > MAX_BYTES {
            let problem = format!("the file and its variables exceed {} KiB", MAX_BYTES >> 10);
            return Err(invalid(problem, format!("shorten them, {USE_DIRECTORY}")));
        }
        let read = |path: &Path| match path == Path::new(DIRECTORY).join(".env") {
            true => Ok(Some(self.env.clone())),
            false => Err("a pasted file cannot read other files, except its own .env".to_owned()),
        };
        let source = Source {
            directory: Path::new(DIRECTORY),
            overrides: &[],
            name: Some(name),
            variables: Default::default(),
            read: &read,
        };
        let mut application = stead_compose::load(&self.text, &source)
            .map_err(|problem| invalid(problem, "correct the file; nothing was changed"))?;
        if let Some(service) = application.builds.keys().next() {
            return Err(invalid(
                format!("service {service} has `build`, but a pasted file has no build context"),
                format!("name a published image instead, {USE_DIRECTORY}"),
            ));
        }
        replace_host_paths(&mut application)?;
        Ok(application)
    }

    /// The service and the port that serve the web interface, if there is one.
    fn web_service(&self, application: &Application) -> Result<Option<(String, u16)>, Failure> {
        let services = &application.deployment.services;
        let published = BTreeSet::from_iter(services.iter().flat_map(|(name, one)| {
            let ports = one.service.ports.iter();
            let tcp = ports.filter(|port| port.protocol == Protocol::Tcp);
            tcp.map(move |port| (name.clone(), port.target))
        }));
        if self.web_port.is_empty() {
            return Ok(published.first().filter(|_| published.len() == 1).cloned());
        }
        let (service, port) = self.web_port.rsplit_once(':').unwrap_or(("", &self.web_port));
        let port = port.parse::<u16>().unwrap_or(0);
        let candidates = Vec::from_iter(services.keys().filter(|name| match service {
            "" => services.len() == 1 || published.contains(&((*name).clone(), port)),
            service => *name == service,
        }));
        match candidates[..] {
            [name] if port != 0 => Ok(Some((name.clone(), port))),
            _ => Err(invalid(
                format!("the web port {:?} does not name a port of one service", self.web_port),
                "write it as SERVICE:PORT, such as web:8080",
            )),
        }
    }

    /// Routes `host` to the app, unless its file has routes. With an OIDC `client`, only that
    /// client's users pass.
    pub fn expose(
        &self,
        application: &mut Application,
        host: &str,
        client: Option<&str>,
    ) -> Result<(), Failure> {
        if routes(application).next().is_none()
            && let Some((service, port)) = self.web_service(application)?
            && let Some(one) = application.deployment.services.get_mut(&service)
        {
            one.service.routes.push(Route { location: Location::parse(host), port, sign_in: None });
        }
        client.map_or(Ok(()), |client| require_sign_in(application, client))
    }
}

/// Puts the app's only route behind the sign-in of an OIDC client.
pub fn require_sign_in(application: &mut Application, client: &str) -> Result<(), Failure> {
    if routes(application).count() != 1 {
        return Err(invalid(
            "a sign-in needs exactly one web address",
            "enter the web port, or keep one entry in `x-stead.ingress`",
        ));
    }

    let definitions = &mut application.deployment.services;
    for route in definitions.values_mut().flat_map(|one| &mut one.service.routes) {
        route.sign_in = Some(client.to_owned());
    }

    // The user has asked for the sign-in, but has not written the ports that the node would refuse.
    let services =
        BTreeMap::from_iter(definitions.iter().map(|(name, one)| (name.clone(), one.service.clone())));
    for (name, one) in definitions {
        one.service.ports.retain(|port| {
            let is_bypass = bypasses_sign_in(&services, name, port);
            application.warnings.push(match is_bypass {
                true => {
                    format!("port {} is not published, because it would bypass the sign-in", port.published)
                }
                false => format!("port {} is published without a sign-in", port.published),
            });
            !is_bypass
        });
    }
    Ok(())
}
