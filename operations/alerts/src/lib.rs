//! Sends health changes to a webhook, ntfy or SMTP.
//!
//! Receivers are replicated through the log. Alerts are not, because they must also be sent without a quorum: the
//! reachable member with the lowest id collects all health checks, sends the notifications, and shares a ledger of them.

mod api;
mod capacity;
mod cli;
mod destination;
mod ledger;
mod message;
mod placement;
mod receivers;
mod resource;
mod sender;
mod service;
mod smart;
mod tracker;

use stead_module::codes::{Code, Page};
use stead_module::{ConsoleNeeds, ConsolePage, Failure, Host, Manifest, Module, async_trait};

const DELIVERY_FAILED: Page = Page {
    code: Code(420),
    title: "Alert delivery failed",
    meaning: "A receiver is unreachable or rejected a notification. Stead retries until it is accepted.",
    next: "check the receiver and its URL, then run `stead alert test`",
};

const NO_SUCH_RECEIVER: Page = Page {
    code: Code(421),
    title: "Alert receiver not found",
    meaning: "No receiver has this name, or none is configured.",
    next: "run `stead alert list`, or add a receiver with `stead alert add`",
};

stead_module::settings! {
    /// Alert timing and thresholds.
    struct Settings in "alerts" {
        /// Time that a check must fail before it alerts ([monitoring.md](monitoring.md#alerts)).
        live delay_seconds: u64 = 15, range(1, 86_400);
        /// Time that a check must pass before the recovery notice. It doubles each time an alert returns within an hour.
        live recovery_seconds: u64 = 60, range(1, 86_400);
        /// Health checks that send no notifications.
        live ignore: Vec<String> = Vec::new(), format("list of check names");
        /// Free space below which the `capacity` check warns. The check runs only if there is a receiver.
        live min_free_percent: u64 = 10, range(0, 100);
    }
}

/// Alert delivery, and the SMART and capacity checks.
pub struct AlertsModule;

#[async_trait]
impl Module for AlertsModule {
    fn manifest(&self) -> Manifest {
        resource::declare(Manifest::new("alerts", "Health alerts by webhook, ntfy or email"))
            .outbound()
            .always_on()
            .settings::<Settings>()
            .settings::<smart::Settings>()
            .state(receivers::schema())
            .routes(api::routes())
            .error_page(DELIVERY_FAILED)
            .error_page(NO_SUCH_RECEIVER)
            .error_page(smart::PROBLEM)
            .declare(stead_cli::Commands::new(cli::run).group(stead_cli::Group::Monitoring))
            .declare(ConsoleNeeds("may_manage_cluster"))
            .declare(ConsolePage { title: "Alerts", icon: "warn", script: include_str!("../console.js") })
    }

    async fn start(&self, host: &Host) -> Result<(), Failure> {
        host.spawn("alerts", sender::run(service::Alerts::start(host)));
        smart::start(host)
    }
}
