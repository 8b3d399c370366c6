//! The `build` of a service.

use crate::document::{Item, Result};
use crate::project::Context;
use std::collections::BTreeMap;
use stead_workload::Build;
use stead_workload::units::{parse_bytes, parse_cores, parse_millis};

/// Whether a context is a URL instead of a path.
pub fn is_remote(context: &str) -> bool {
    context.contains("://") || context.starts_with("git@") || context.starts_with("github.com/")
}

pub fn parse(context: &Context<'_>, service: &Item<'_>) -> Result<Option<Build>> {
    let item = service.get("build");
    if !item.exists() {
        return Ok(None);
    }
    let path = if item.value.is_object() { item.get("context") } else { item.clone() };
    let directory = path.text()?.unwrap_or_default();
    if is_remote(&directory) {
        if service.get("image").exists() {
            path.warn("a URL is not supported, so the image is pulled instead");
            return Ok(None);
        }
        return path.error("a URL is not supported; clone the repository, and give its directory");
    }
    for key in ["additional_contexts", "ssh"] {
        if item.get(key).exists() {
            return item.get(key).error("not supported, and the build would be incomplete without it");
        }
    }
    // Every build checks its base images for updates.
    item.get("pull").flag()?;
    let mut build = Build {
        context: context.scope.resolve(&directory).display().to_string(),
        dockerfile: item.get("dockerfile").text()?,
        dockerfile_inline: item.get("dockerfile_inline").text()?,
        ..Build::default()
    };
    if build.dockerfile.is_some() && build.dockerfile_inline.is_some() {
        return item.error("set either dockerfile or dockerfile_inline");
    }
    for (name, value) in item.get("args").pairs()? {
        let value = value.or_else(|| context.scope.variables.get(&name).cloned());
        build.args.extend(value.map(|value| (name, value)));
    }
    let labels = item.get("labels").pairs()?.into_iter();
    build.labels = labels.map(|(name, value)| (name, value.unwrap_or_default())).collect();
    build.target = item.get("target").text()?.filter(|name| !name.is_empty());
    build.no_cache = item.get("no_cache").flag()?;
    build.secrets = secrets(context, &item)?;
    let platform = service.get("platform").text()?;
    build.architecture = platform.as_deref().and_then(crate::service::architecture);
    let limits = item.section("x-stead")?;
    build.limits.cpu_millis = limits.get("cpus").parse(parse_cores)?;
    build.limits.memory_bytes = limits.get("memory").parse(parse_bytes)?;
    build.limits.disk_bytes = limits.get("disk").parse(parse_bytes)?;
    build.limits.timeout_millis = limits.get("timeout").parse(parse_millis)?;
    Ok(Some(build))
}

fn secrets(context: &Context<'_>, build: &Item<'_>) -> Result<BTreeMap<String, String>> {
    let mut secrets = BTreeMap::new();
    for file in crate::mounts::files(context, build)? {
        if file.secret.is_some() {
            return build
                .get("secrets")
                .error("a build cannot use an external secret; use `file` or `environment`");
        }
        secrets.insert(file.target.trim_start_matches("/run/secrets/").to_owned(), file.content);
    }
    Ok(secrets)
}

/// Makes the context of a service in an included or extended file absolute.
pub fn resolve_context(scope: &crate::files::Scope, service: &mut serde_json::Value) {
    let resolve = |path: &str| match is_remote(path) {
        true => path.to_owned(),
        false => scope.resolve(path).display().to_string(),
    };
    match service.get_mut("build") {
        Some(serde_json::Value::String(path)) => *path = resolve(path),
        Some(build) if build.is_object() => {
            build["context"] = resolve(build["context"].as_str().unwrap_or(".")).into()
        }
        _ => {}
    }
}

/// Converts the short forms of `build` to mappings, so that an override merges with them.
pub fn to_mapping(build: serde_json::Value) -> serde_json::Value {
    let mut build = match build {
        serde_json::Value::String(path) => serde_json::json!({ "context": path }),
        other => other,
    };
    for key in ["args", "labels"] {
        if let Some(pairs) = build.get_mut(key) {
            *pairs = crate::merge::to_mapping(key, pairs.take());
        }
    }
    build
}
