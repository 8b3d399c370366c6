//! The validated routes of one node.

use super::{Endpoint, openapi};
use crate::{Failure, Registry, codes};
use std::collections::BTreeMap;

/// A set of routes without duplicates or conflicting paths.
pub struct RouteTable(BTreeMap<&'static str, Vec<Endpoint>>);

impl RouteTable {
    /// Combines the built-in routes with those that modules declare.
    pub fn new(mut routes: Vec<Endpoint>, registry: &Registry) -> Result<Self, Failure> {
        routes.extend(registry.declared::<Endpoint>().map(|(module, route)| {
            let mut route = route.clone();
            route.spec.module = module;
            route.spec.for_tenants |=
                registry.manifests().iter().any(|own| own.name == module && own.is_per_tenant());
            route
        }));
        // axum uses the same matcher, but panics on its errors.
        let mut matcher = matchit::Router::new();
        let mut table = BTreeMap::<_, Vec<Endpoint>>::new();
        for route in routes {
            let path = route.path();
            if !path.starts_with('/') || path.contains("/:") || path.contains("/*") {
                return Err(invalid(
                    &route,
                    "a path starts with / and writes parameters as {name} or {*name}",
                ));
            }
            let methods = table.entry(path).or_default();
            if let Some(first) = methods.iter().find(|other| other.method() == route.method()) {
                return Err(invalid(&route, &format!("{} already declares it", first.spec.module)));
            }
            if methods.is_empty() {
                matcher.insert(path, ()).map_err(|error| invalid(&route, &error.to_string()))?;
            }
            methods.push(route);
        }
        Ok(Self(table))
    }

    /// The routes, grouped by path.
    pub fn by_path(&self) -> &BTreeMap<&'static str, Vec<Endpoint>> {
        &self.0
    }

    /// The OpenAPI 3.1 document.
    pub fn openapi(&self) -> serde_json::Value {
        openapi::document(self.0.values().flatten().map(|route| &route.spec))
    }
}

fn invalid(route: &Endpoint, cause: &str) -> Failure {
    let (module, method, path) = (route.spec.module, route.method(), route.path());
    Failure::new(codes::START, format!("module {module} cannot declare {method} {path}: {cause}"))
        .next("change the route's path, or remove the module")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::{get, put};

    #[test]
    fn the_document_lists_exactly_the_routes() {
        let routes = vec![
            get("/a/{*key}", "", "", || async {}),
            put("/a/{*key}", "", "", || async {}),
            get("/b", "", "", || async {}),
        ];
        let document = RouteTable::new(routes, &Registry::default()).unwrap().openapi();
        let mut listed = Vec::new();
        for (path, item) in document["paths"].as_object().unwrap() {
            listed.extend(item.as_object().unwrap().keys().map(|method| format!("{method} {path}")));
        }
        assert_eq!(listed, ["get /a/{key}", "put /a/{key}", "get /b"]);
    }
}
