//! One service of a Compose file.

use crate::document::{Item, Result};
use crate::environment::{parse_file, parse_raw_file};
use crate::project::Context;
use crate::{mounts, network};
use std::collections::BTreeMap;
use stead_workload::units::{parse_bytes, parse_cores, parse_millis};
use stead_workload::{
    Condition, Constraint, Definition, HealthCheck, Needs, Options, Restart, Service, Task,
    check_database_name,
};

/// The kernel's highest limit.
const MAX_PIDS: u64 = 1 << 22;

pub fn parse(context: &Context<'_>, name: &str, item: &Item<'_>) -> Result<Definition> {
    let (deploy, extension) = (item.section("deploy")?, item.section("x-stead")?);
    let (task, resources) =
        (task(context, name, item, &deploy), deploy.section("resources")?.section("reservations")?);
    let platform = item.get("platform").text()?;
    let needs = Needs {
        cpu_millis: resources.get("cpus").parse(parse_cores)?.unwrap_or(0),
        memory_bytes: resources
            .get("memory")
            .or(item.get("mem_reservation"))
            .parse(parse_bytes)?
            .unwrap_or(0),
        watts: extension.get("watts").number()?,
        architectures: platform.as_deref().and_then(architecture).into_iter().collect(),
        constraints: deploy
            .section("placement")?
            .get("constraints")
            .items()
            .iter()
            .filter_map(|rule| rule.parse(constraint).transpose())
            .collect::<Result<_>>()?,
        ..Needs::default()
    };
    let order = deploy
        .section("update_config")?
        .get("order")
        .choice(&[("start-first", false), ("stop-first", true)])?;
    let service = Service {
        replicas: deploy.get("replicas").or(item.get("scale")).number()?.unwrap_or(1),
        needs,
        depends_on: dependencies(context, &item.get("depends_on"))?,
        stop_first: order.unwrap_or(false),
        ..Service::default()
    };
    let mut definition = Definition { service, task: task? };
    network::configure(context, item, &mut definition)?;
    crate::runtime::configure(item, &mut definition.task.options)?;
    definition.task.options.postgres = extension
        .get("postgres")
        .parse(|text| match text {
            "false" => Ok(None),
            "true" => check_database_name(&context.name).map(|()| Some(context.name.to_string())),
            name => check_database_name(name).map(|()| Some(name.to_owned())),
        })?
        .flatten();
    Ok(definition)
}

fn task(context: &Context<'_>, name: &str, item: &Item<'_>, deploy: &Item<'_>) -> Result<Task> {
    let mut options = Options::default();
    // It is already resolved. Reading it makes a misspelling an error.
    item.get("extends");
    let volumes_from = item.get("volumes_from");
    if volumes_from.exists() {
        return volumes_from.error("not supported, and the service would be incomplete without it");
    }
    let image = match item.get("image").text()? {
        None if item.get("build").exists() => format!("{}/{}", context.name, name.to_lowercase()),
        _ => item.get("image").required()?,
    };
    let limits = deploy.section("resources")?.section("limits")?;
    let (restart, max_restarts) = restart(item, &deploy.section("restart_policy")?)?;
    let capabilities = |key| {
        Ok::<_, String>(
            item.get(key)
                .texts()?
                .iter()
                .map(|name| name.to_uppercase().trim_start_matches("CAP_").to_owned())
                .collect(),
        )
    };
    Ok(Task {
        image,
        entrypoint: item.get("entrypoint").command()?,
        command: item.get("command").command()?,
        environment: environment(context, item)?,
        secret_environment: item
            .section("x-stead")?
            .get("secret_environment")
            .entries()?
            .into_iter()
            .map(|(variable, secret)| Ok((variable, secret.required()?)))
            .collect::<Result<_>>()?,
        user: item.get("user").text()?,
        working_dir: item.get("working_dir").text()?,
        hostname: item.get("hostname").text()?,
        mounts: mounts::mounts(context, name, item, &mut options)?,
        options,
        files: mounts::files(context, item)?,
        devices: crate::runtime::devices(item)?,
        cpu_millis: limits.get("cpus").or(item.get("cpus")).parse(parse_cores)?.filter(|limit| *limit > 0),
        memory_bytes: limits
            .get("memory")
            .or(item.get("mem_limit"))
            .parse(parse_bytes)?
            .filter(|limit| *limit > 0),
        // Zero and -1 mean no limit, for which the runtime needs a number.
        pids: limits
            .get("pids")
            .or(item.get("pids_limit"))
            .number::<i64>()?
            .map(|limit| if limit > 0 { limit as u64 } else { MAX_PIDS }),
        shm_bytes: item.get("shm_size").parse(parse_bytes)?,
        ulimits: item
            .get("ulimits")
            .entries()?
            .into_iter()
            .map(|(name, limit)| Ok((name, ulimit(&limit)?)))
            .collect::<Result<_>>()?,
        health: health(&item.section("healthcheck")?)?,
        restart,
        max_restarts,
        stop_signal: item.get("stop_signal").text()?,
        stop_millis: item.get("stop_grace_period").parse(parse_millis)?,
        read_only: item.get("read_only").flag()?,
        privileged: item.get("privileged").flag()?,
        cap_add: capabilities("cap_add")?,
        cap_drop: capabilities("cap_drop")?,
        sysctls: item
            .get("sysctls")
            .pairs()?
            .into_iter()
            .map(|(key, value)| (key, value.unwrap_or_default()))
            .collect(),
        ..Task::default()
    })
}

fn environment(context: &Context<'_>, item: &Item<'_>) -> Result<BTreeMap<String, String>> {
    let mut variables = BTreeMap::new();
    for file in item.get("env_file").items() {
        let text = match file.value.is_object() {
            true => context
                .read(&file.get("path"), !file.get("required").exists() || file.get("required").flag()?)?,
            false => context.read(&file, true)?,
        };
        let mut visible = variables.clone();
        visible.extend(context.scope.variables.clone());
        let parsed = match file.get("format").choice(&[("raw", ())])? {
            Some(()) => parse_raw_file(&text, &visible),
            None => parse_file(&text, &visible, &mut |warning| file.warn(warning)),
        };
        variables.extend(parsed.or_else(|problem| file.error(problem))?);
    }
    for (name, value) in item.get("environment").pairs()? {
        match value.or_else(|| context.scope.variables.get(&name).cloned()) {
            Some(value) => variables.insert(name, value),
            None => variables.remove(&name),
        };
    }
    Ok(variables)
}

fn restart(item: &Item<'_>, policy: &Item<'_>) -> Result<(Restart, Option<u32>)> {
    let short =
        item.get("restart").parse(|text| match (text, text.strip_prefix("on-failure:").map(str::parse)) {
            ("no" | "false", _) => Ok((Restart::Never, None)),
            ("always" | "unless-stopped", _) => Ok((Restart::Always, None)),
            ("on-failure", _) => Ok((Restart::Failure, None)),
            (_, Some(Ok(limit))) => Ok((Restart::Failure, Some(limit))),
            _ => Err("expected no, always, unless-stopped or on-failure[:N]".into()),
        })?;
    let condition = policy.get("condition").choice(&[
        ("none", Restart::Never),
        ("on-failure", Restart::Failure),
        ("any", Restart::Always),
    ])?;
    let long = (condition.unwrap_or(Restart::Always), policy.get("max_attempts").number()?);
    Ok(if policy.exists() { long } else { short.unwrap_or_default() })
}

fn health(item: &Item<'_>) -> Result<Option<HealthCheck>> {
    let test = item.get("test");
    let command = match test.value.as_str() {
        _ if item.get("disable").flag()? => Some(Vec::new()),
        Some(script) => Some(HealthCheck::command_of(&["CMD-SHELL".into(), script.into()])?),
        None if test.exists() => {
            Some(HealthCheck::command_of(&test.texts()?).or_else(|problem| test.error(problem))?)
        }
        None => None,
    };
    let check = HealthCheck {
        command,
        interval_millis: item.get("interval").parse(parse_millis)?,
        timeout_millis: item.get("timeout").parse(parse_millis)?,
        start_millis: item.get("start_period").parse(parse_millis)?,
        retries: item.get("retries").number()?,
    };
    Ok(item.exists().then_some(check))
}

fn ulimit(item: &Item<'_>) -> Result<[u64; 2]> {
    let [soft, hard] =
        ["soft", "hard"].map(|key| if item.value.is_object() { item.get(key) } else { item.clone() });
    // A negative limit means none.
    let read = |limit: Item<'_>| {
        limit.number::<i64>()?.map_or_else(
            || limit.error("a value is required"),
            |limit| Ok(u64::try_from(limit).unwrap_or(u64::MAX)),
        )
    };
    Ok([read(soft)?, read(hard)?])
}

fn dependencies(context: &Context<'_>, item: &Item<'_>) -> Result<BTreeMap<String, Condition>> {
    if !item.value.is_object() {
        return Ok(item.texts()?.into_iter().map(|name| (name, Condition::Started)).collect());
    }
    let conditions = [
        ("service_started", Condition::Started),
        ("service_healthy", Condition::Healthy),
        ("service_completed_successfully", Condition::Completed),
    ];
    let mut found = BTreeMap::new();
    for (name, entry) in item.entries()? {
        let (condition, required) = (entry.get("condition").choice(&conditions)?, entry.get("required"));
        if !required.exists() || required.flag()? || context.is_active(&name) {
            found.insert(name, condition.unwrap_or_default());
        }
    }
    Ok(found)
}

/// The architecture of a platform such as `linux/aarch64`, as images name it.
pub(crate) fn architecture(platform: &str) -> Option<String> {
    Some(match platform.split('/').nth(1)? {
        "x86_64" | "x86-64" => "amd64".into(),
        "aarch64" => "arm64".into(),
        other => other.into(),
    })
}

fn constraint(text: &str) -> Result<Constraint> {
    let invalid = || {
        "expected node.hostname or node.labels.site, rack, circuit or switch, then == or !=, and a value"
            .to_owned()
    };
    let (key, value) = text.split_once("==").or(text.split_once("!=")).ok_or_else(invalid)?;
    let label = match (key.trim(), key.trim().strip_prefix("node.labels.")) {
        ("node.hostname", _) => "name",
        (_, Some(label @ ("site" | "rack" | "circuit" | "switch"))) => label,
        _ => return Err(invalid()),
    };
    Ok(Constraint { label: label.into(), value: value.trim().into(), negated: !text.contains("==") })
}
