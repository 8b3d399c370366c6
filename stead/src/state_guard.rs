//! Keeps a build that leaves out features from serving the data of their modules.
//!
//! The core only refuses GC and backups in that case. But the missing module may enforce a quota or a schema, or
//! hold a journal replica that `node remove` must count, so this program does not run at all.

use std::time::Duration;
use stead_module::{Failure, Host, Manifest, Module, async_trait, codes};

const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// A module that fails to start if the log has the state of an unknown module.
pub struct StateGuard;

#[async_trait]
impl Module for StateGuard {
    fn manifest(&self) -> Manifest {
        Manifest::new("state-guard", "Protects the data of modules that this build leaves out").always_on()
    }

    async fn start(&self, host: &Host) -> Result<(), Failure> {
        if let Some(module) = unknown_module(host)? {
            return Err(refusal(&module));
        }
        host.spawn("state-guard", watch(host.clone()));
        Ok(())
    }
}

/// A member that was offline can receive such state later, when it catches up.
async fn watch(host: Host) {
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        match unknown_module(&host) {
            Ok(None) => {}
            Ok(Some(module)) => {
                let failure = refusal(&module);
                tracing::error!(next = failure.next, "stopping: {}", failure.message);
                host.request_stop();
                return;
            }
            // A health check reports unreadable views.
            Err(failure) => tracing::debug!("{}", failure.message),
        }
    }
}

fn unknown_module(host: &Host) -> Result<Option<String>, Failure> {
    let statuses = host.context().views.module_status().map_err(|error| {
        Failure::new(codes::MODULE_STATE, format!("cannot list the modules that have data: {error}"))
    })?;
    let manifests = host.registry().manifests();
    let mut modules = statuses.into_iter().map(|status| status.module);
    Ok(modules.find(|module| manifests.iter().all(|manifest| manifest.name != module)))
}

fn refusal(module: &str) -> Failure {
    let message =
        format!("the cluster has data of the module {module}, which this build of Stead does not include");
    let failure = Failure::new(codes::MODULE_STATE, message);
    match crate::features::missing_module(module) {
        Some(missing) => failure.next(missing.next),
        None => failure,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};
    use stead_node::Builder;
    use stead_node::testing::TestNode;

    fn partial(builder: Builder) -> Builder {
        builder.module(StateGuard).module(stead_gateway_api::ApiModule)
    }

    fn complete(builder: Builder) -> Builder {
        partial(builder).module(stead_identity::IdentityModule)
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_node_starts_without_a_module_only_until_that_has_data() {
        let mut node = TestNode::start(partial).await.unwrap();
        node.restart(complete).await.unwrap();
        node.call("POST users/ana", json!({})).await.unwrap();

        let failure = node.restart(partial).await.unwrap_err();
        assert!(failure.is(codes::MODULE_STATE), "{failure}");
        assert!(failure.message.contains("module identity"), "{failure}");

        node.restart(complete).await.unwrap();
        assert_eq!(node.call("GET users/ana", Value::Null).await.unwrap()["name"], "ana");
        node.stop().await.unwrap();
    }
}
