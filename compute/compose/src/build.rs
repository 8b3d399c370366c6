//! The `build` of a service.

use crate::document::{Item, Result};
use crate::project::Context;
use stead_workload::Build;

pub fn parse(context: &Context<'_>, service: &Item<'_>) -> Result<Option<Build>> {
    let item = service.get("build");
    if !item.exists() {
        return Ok(None);
    }
    let path = if item.value.is_object() {
        item.get("context")
    } else {
        item
    };
    let mut build = Build::default();
    build.context = context
        .scope
        .resolve(&path.text()?.unwrap_or_default())
        .display()
        .to_string();
    Ok(Some(build))
}
