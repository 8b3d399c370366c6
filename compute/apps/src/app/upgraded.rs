//! Refuses a node that is older than this program during a rolling upgrade.

use stead_cli::client::{Client, Url};
use stead_module::{Failure, codes};
use stead_scheduler::api::base;
use stead_workload::Kind;

/// An older node would ignore a request's hold and source, and would not check its mounts or its sign-in.
pub async fn require_upgraded(client: &Client, app: &str) -> Result<(), Failure> {
    // The route takes only POST, so this request changes nothing, and shows only whether the route exists.
    let probe = Url::new(base(Kind::App)).segment(app).segment("redeploy");
    match client.get::<serde_json::Value>(probe).await {
        Err(failure) if failure.message.contains("unknown endpoint") => {
            let problem = "the node runs an older release, or does not run the module apps";
            Err(Failure::new(codes::CONFLICT, problem)
                .next("upgrade that node, or connect to an upgraded one; the app is unchanged"))
        }
        // The request that follows reports any other failure.
        _ => Ok(()),
    }
}
