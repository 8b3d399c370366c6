//! Pipelines as resources. A new one gets a new webhook secret.

use crate::state::{PIPELINES, Pipeline, Pipelines};
use stead_module::Manifest;
use stead_module::resources::{
    Change, Item, Kind, Plan, Resource, Result, Scope, Stage, Value, View, decode, json,
};

pub fn declare(manifest: Manifest) -> Manifest {
    manifest.resource(Kind::new("pipeline", Stage::Consumer, PipelineKind)).sentences(
        "pipeline/{subject}",
        &[
            ("configured?row", "configured pipeline {subject}"),
            ("configured", "deleted pipeline {subject}"),
            ("options-used", "set the triggers and options of pipeline {subject}"),
            ("scheduled", "claimed a scheduled run of pipeline {subject}"),
            ("delivered", "accepted a webhook for pipeline {subject}"),
            ("started", "started a run of pipeline {subject}"),
        ],
    )
}

fn without_name(pipeline: &Pipeline) -> Value {
    let mut definition = json!(pipeline);
    definition["name"].take();
    definition
}

fn wanted(change: &Change) -> Result<Pipeline> {
    Ok(Pipeline { name: change.name.clone(), ..change.wanted()? })
}

struct PipelineKind;

#[stead_module::async_trait]
impl Resource for PipelineKind {
    fn list(&self, view: &View) -> Result<Vec<Item>> {
        Ok(view
            .rows(&PIPELINES)?
            .into_iter()
            .map(|(name, row)| Item::defined(name, without_name(&row.pipeline)))
            .collect())
    }

    fn normalize(&self, definition: Value) -> Result<Value> {
        Ok(without_name(&decode(&definition)?))
    }

    async fn check(&self, scope: &Scope, change: &Change, plan: &Plan) -> Result {
        let pipeline = wanted(change)?;
        Pipelines::new(&scope.host)?.check(&pipeline)?;
        pipeline.secret_names().try_for_each(|name| plan.require("secret", name).map(drop))
    }

    async fn apply(&self, scope: &Scope, change: &Change) -> Result {
        Ok(Pipelines::new(&scope.host)?.configure(&scope.caller, wanted(change)?).await.map(drop)?)
    }
}
