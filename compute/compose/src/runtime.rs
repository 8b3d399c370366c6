//! The devices and runtime options of a service.

use crate::document::{Item, Result};
use std::collections::BTreeMap;
use stead_workload::Options;

pub fn configure(service: &Item<'_>, options: &mut Options) -> Result<()> {
    options.init = service.get("init").flag()?;
    options.group_add = service.get("group_add").texts()?;
    Ok(())
}

pub fn devices(service: &Item<'_>) -> Result<BTreeMap<String, String>> {
    let device = |item: Item<'_>| {
        let text = match item.value.is_object() {
            true => format!(
                "{}:{}",
                item.get("source").required()?,
                item.get("target").text()?.unwrap_or_default()
            ),
            false => item.required()?,
        };
        let (paths, permissions): (Vec<_>, Vec<_>) =
            text.split_terminator(':').partition(|part| part.starts_with('/'));
        if permissions
            .iter()
            .any(|permissions| !permissions.starts_with("rw"))
        {
            item.warn("device permissions are not supported, so it is writable");
        }
        match paths[..] {
            [source] => Ok((source.to_owned(), source.to_owned())),
            [source, target] => Ok((target.to_owned(), source.to_owned())),
            _ => item.error("expected HOST_PATH[:CONTAINER_PATH]"),
        }
    };
    service.get("devices").items().into_iter().map(device).collect()
}
