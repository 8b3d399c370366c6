//! The S3 gateway, with lifecycle rules, notifications and access logs.

use crate::S3Options;
use crate::lifecycle::{Day, Lifecycle};
use crate::logging::AccessLogs;
use crate::notify::{State, Webhooks};
use crate::settings::{S3Settings, WebhookSettings};
use crate::tenants::Router;
use std::sync::Arc;
use std::time::Duration;
use stead_module::addresses::ClusterSettings;
use stead_module::codes::{self, Code};
use stead_module::health::{self, Check};
use stead_module::s3::InProcessS3;
use stead_module::{Failure, Host, Manifest, Module, async_trait};
use stead_net::listen;
use stead_objects::Objects;

/// The S3 gateway, with lifecycle rules, notifications and access logs.
pub struct S3Module;

#[async_trait]
impl Module for S3Module {
    fn manifest(&self) -> Manifest {
        crate::resource::declare(Manifest::new("s3", "S3 object storage"))
            .always_on()
            .per_tenant()
            .listen("http", 7300)
            // Webhooks report each key.
            .declare(stead_module::FollowsKeys::new(|context, bucket| {
                let names = context.views.names()?;
                Ok(names.config(bucket, crate::notify::document::DOCUMENT)?.is_some())
            }))
            .declare(crate::notify::log_readers())
            // A moved object must not expire by the age that it had elsewhere.
            .declare(stead_module::FollowsPrefix(|context, bucket, folder| {
                let names = context.views.names()?;
                let Some(document) = names.config(bucket, crate::lifecycle::rules::DOCUMENT)? else {
                    return Ok(false);
                };
                let rules = crate::lifecycle::rules::Rules::read(&document);
                let overlaps = |prefix: &str| prefix.starts_with(folder) || folder.starts_with(prefix);
                Ok(rules.prefixes().into_iter().any(overlaps))
            }))
            .settings::<S3Settings>()
            .settings::<WebhookSettings>()
    }

    async fn start(&self, host: &Host) -> Result<(), Failure> {
        let (context, settings) = (host.context(), host.settings::<S3Settings>()?);
        // The receivers belong to the cluster's administrator.
        let webhooks = match context.is_main() {
            true => Webhooks::new(host.settings::<WebhookSettings>()?.webhooks()),
            false => Webhooks::default(),
        };
        let options = S3Options {
            webhooks: webhooks.clone(),
            domains: settings.domains,
            lifecycle_day: Day::of_seconds(settings.lifecycle_day_seconds),
            ..S3Options::default()
        };
        host.spawn("lifecycle", Lifecycle::new(context.clone(), options.lifecycle_day).run());
        webhooks.spawn(context, &options.region);
        host.health_check(move || webhooks.states().into_iter().map(check_webhook).collect());
        options.access_logs.spawn(context, Duration::from_secs(settings.access_log_seconds));
        host.provide(Arc::new(options.access_logs.clone()));
        let service = crate::service(context.clone(), options);
        service.enable_md5(host.data().join("state/md5"));
        let (mut cluster, named) = (host.watch_settings::<ClusterSettings>()?, service.clone());
        named.set_cluster_name(cluster.current().name.clone());
        host.spawn("cluster name", async move {
            loop {
                named.set_cluster_name(cluster.changed().await.name.clone());
            }
        });
        host.provide::<Box<dyn InProcessS3>>(Arc::new(Box::new(service.clone())));
        host.provide(Arc::new(service.clone()));
        if context.is_main() {
            let router = Router { host: host.clone(), main: service };
            host.serve("s3", listen::serve(host.listener()?, router, host.listen_options(), host.runtime()));
        }
        Ok(())
    }

    async fn stop(&self, host: &Host) {
        if let Some(logs) = host.registry().service::<AccessLogs>() {
            logs.deliver(&Objects::new(host.context().clone())).await;
        }
    }
}

fn check_webhook((name, state): (String, State)) -> (Code, Check) {
    let name = format!("webhook {name}");
    let check = match state.failing {
        None => health::ok(&name, format!("delivered {} records since startup", state.delivered)),
        Some((times, why)) => health::warn(
            &name,
            format!("delivery failed {times} times in a row: {why}"),
            "check the receiver and its URL in stead.toml; undelivered messages are retried",
        ),
    };
    (codes::WEBHOOK_FAILING, check)
}
