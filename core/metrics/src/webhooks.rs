//! Webhook metrics: deliveries, retries and lag.

use parking_lot::Mutex;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use std::collections::BTreeMap;
use stead_event::Position;

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct WebhookLabel {
    webhook: String,
}

/// Metrics by webhook. The names come from the settings, so their number is small.
#[derive(Default)]
pub(super) struct Webhooks {
    delivered: Family<WebhookLabel, Counter>,
    retries: Family<WebhookLabel, Counter>,
    lag: Family<WebhookLabel, Gauge>,
    at: Mutex<BTreeMap<String, Position>>,
}

fn label(webhook: &str) -> WebhookLabel {
    WebhookLabel { webhook: webhook.to_owned() }
}

impl Webhooks {
    pub(super) fn register(&self, registry: &mut Registry) {
        registry.register("webhook_records", "Records delivered to a webhook", self.delivered.clone());
        registry.register(
            "webhook_retries",
            "Failed webhook deliveries, which are retried",
            self.retries.clone(),
        );
        registry.register(
            "webhook_lag_positions",
            "Log positions not yet delivered to a webhook",
            self.lag.clone(),
        );
    }

    /// Updates each webhook's lag behind `head`.
    pub(super) fn read(&self, head: Position) {
        for (webhook, at) in &*self.at.lock() {
            let lag = super::signed(head.saturating_sub(*at));
            self.lag.get_or_create(&label(webhook)).set(lag);
        }
    }
}

impl super::Metrics {
    /// Counts delivered records.
    pub fn webhook_delivered(&self, webhook: &str, records: u64) {
        self.0.webhooks.delivered.get_or_create(&label(webhook)).inc_by(records);
    }

    /// Counts a failed delivery.
    pub fn webhook_retried(&self, webhook: &str) {
        self.0.webhooks.retries.get_or_create(&label(webhook)).inc();
    }

    /// Records the last position that was delivered to a webhook.
    pub fn webhook_at(&self, webhook: &str, position: Position) {
        self.0.webhooks.at.lock().insert(webhook.to_owned(), position);
    }
}
