//! The choice of a rollback's target, and the sign-in that the target inherits.

use crate::{Protocol, Revision, Route, Service, Workload, bypasses_sign_in};
use std::collections::{BTreeMap, BTreeSet};

impl Workload {
    /// The revision that ran before the current one. `rejected` has the revisions that a rollback has left.
    pub fn rollback_target(&self, rejected: &BTreeSet<u32>) -> Option<&Revision> {
        let mut earlier = self.revisions.iter().filter(|one| one.number < self.status.current);
        earlier.rfind(|one| one.completed && !rejected.contains(&one.number))
    }

    /// The revisions that a change to `next` passes over. Only a rollback can have left them.
    pub fn revisions_skipped_by(&self, next: u32) -> Vec<u32> {
        let numbers = self.revisions.iter().map(|one| one.number);
        numbers.filter(|number| self.status.current < *number && *number < next).collect()
    }
}

fn is_same_address(one: &Route, other: &Route) -> bool {
    one.location.host == other.location.host && one.location.path == other.location.path
}

impl Revision {
    /// Its routes, with the names of their services.
    fn service_routes(&self) -> impl Iterator<Item = (&String, &Route)> {
        let services = self.services.iter();
        services.flat_map(|(name, service)| service.routes.iter().map(move |route| (name, route)))
    }

    /// The OIDC applications whose sign-in its routes require.
    pub fn sign_in_clients(&self) -> BTreeSet<&str> {
        self.service_routes().filter_map(|(_, route)| route.sign_in.as_deref()).collect()
    }

    /// The sign-in that this revision requires for the pages of another revision's route.
    fn sign_in_for(
        &self,
        service: &str,
        route: &Route,
        movable: Option<&str>,
    ) -> Result<Option<String>, String> {
        if let Some((_, same)) = self.service_routes().find(|(_, own)| is_same_address(own, route)) {
            return Ok(same.sign_in.clone());
        }

        let is_closed = self.service_routes().all(|(_, own)| own.sign_in.is_some());
        let guard = self.service_routes().find(|(name, own)| {
            own.sign_in.is_some() && (is_closed || (*name == service && own.port == route.port))
        });
        match guard {
            None => Ok(None),
            // An OIDC application has one origin.
            Some((_, own))
                if own.location.host == route.location.host || own.sign_in.as_deref() == movable =>
            {
                Ok(own.sign_in.clone())
            }
            Some(_) => Err(format!("it serves {} without a sign-in", route.location)),
        }
    }

    /// Returns `target` with this revision's sign-in, and without the published ports that would bypass it.
    ///
    /// The OIDC application `movable` can follow a route to another host name. The error names the part of `target`
    /// that cannot be protected.
    pub fn carry_sign_in(&self, target: &Self, movable: Option<&str>) -> Result<Self, String> {
        let guards = Vec::from_iter(self.service_routes().filter(|(_, route)| route.sign_in.is_some()));
        let mut protected = target.clone();
        if guards.is_empty() {
            return Ok(protected);
        }

        for (name, service) in &mut protected.services {
            for route in service.routes.iter_mut().filter(|route| route.sign_in.is_none()) {
                route.sign_in = self.sign_in_for(name, route, movable)?;
            }
        }

        for (_, guard) in &guards {
            let covering =
                protected.service_routes().filter(|(_, route)| guard.location.is_within(&route.location));
            let closest = covering.max_by_key(|(_, route)| route.location.path.len());
            if closest.is_some_and(|(_, route)| route.sign_in.is_none()) {
                return Err(format!("it serves {} without a sign-in", guard.location));
            }
        }

        let has_sign_in = !protected.sign_in_clients().is_empty();
        self.close_bypasses(&mut protected.services, has_sign_in)?;
        Ok(protected)
    }

    /// Removes the published ports that lead to the protected pages of this revision, or of `services` themselves.
    fn close_bypasses(
        &self,
        services: &mut BTreeMap<String, Service>,
        has_sign_in: bool,
    ) -> Result<(), String> {
        let target = services.clone();
        for (name, service) in services {
            let own = self.services.get(name).map(|own| own.ports.as_slice()).unwrap_or_default();
            let mut added = service.ports.iter().filter(|port| !own.contains(port));
            // Without a protected route, the port is the only way to reach the app.
            if !has_sign_in && let Some(port) = added.find(|port| port.protocol == Protocol::Tcp) {
                return Err(format!("it publishes port {} without a sign-in", port.published));
            }

            service.ports.retain(|port| {
                !bypasses_sign_in(&target, name, port) && !bypasses_sign_in(&self.services, name, port)
            });
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Location, Port};

    fn web(routes: &[(&str, Option<&str>)], ports: &[u16]) -> Revision {
        let route = |(location, client): &(&str, Option<&str>)| Route {
            location: Location::parse(location),
            port: 80,
            sign_in: client.map(str::to_owned),
        };
        let port = |target: &u16| Port {
            address: None,
            published: 8000 + target,
            target: *target,
            protocol: Protocol::Tcp,
        };
        let service = Service {
            routes: routes.iter().map(route).collect(),
            ports: ports.iter().map(port).collect(),
            ..Service::default()
        };
        Revision { services: [("web".to_owned(), service)].into(), ..Revision::default() }
    }

    #[test]
    fn a_target_inherits_the_sign_in_and_loses_its_bypass() {
        let running = web(&[("a.test", Some("app.a"))], &[]);
        let carried = running.carry_sign_in(&web(&[("a.test", None)], &[80, 22]), None);
        assert_eq!(carried, Ok(web(&[("a.test", Some("app.a"))], &[22])));
    }

    #[test]
    fn only_a_movable_application_follows_to_another_host() {
        let running = web(&[("a.test", Some("app.a"))], &[]);
        let target = web(&[("b.test", None)], &[]);
        assert_eq!(running.carry_sign_in(&target, Some("app.a")), Ok(web(&[("b.test", Some("app.a"))], &[])));
        assert!(running.carry_sign_in(&target, None).is_err());
    }

    #[test]
    fn a_target_that_cannot_be_protected_is_refused() {
        let running = web(&[("a.test", None), ("a.test/admin", Some("admins"))], &[]);
        assert!(running.carry_sign_in(&web(&[("a.test", None)], &[]), None).unwrap_err().contains("/admin"));
        assert!(running.carry_sign_in(&web(&[], &[80]), None).unwrap_err().contains("8080"));
        assert_eq!(running.carry_sign_in(&running, None), Ok(running.clone()));
    }

    #[test]
    fn an_open_app_changes_no_target() {
        let target = web(&[("b.test", None)], &[80]);
        assert_eq!(web(&[("a.test", None)], &[]).carry_sign_in(&target, None), Ok(target));
    }

    #[test]
    fn the_target_is_never_a_revision_that_a_rollback_has_left() {
        let completed = || Revision { completed: true, ..Revision::default() };
        let mut app = Workload::default();
        (0..3).for_each(|_| app.deploy(completed()));
        app.roll_to(1);

        let rejected = BTreeSet::from_iter(app.revisions_skipped_by(4));
        app.deploy(completed());
        assert_eq!(rejected, [2, 3].into());
        assert_eq!(app.rollback_target(&rejected).map(|one| one.number), Some(1));
    }
}
