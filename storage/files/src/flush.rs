//! Commits the pending writes of all members before a snapshot or a backup.

use crate::Files;
use futures::FutureExt;
use std::sync::Arc;
use std::time::Duration;
use stead_module::backup::BeforeBackup;
use stead_runtime::TaskKind;

const TIMEOUT: Duration = Duration::from_secs(20);

stead_module::requests! {
    FlushFiles(Option<String>) -> ();
}

pub fn start(files: &Arc<Files>) {
    files.host.handle(files, |this, FlushFiles(bucket)| {
        // A cancelled commit would discard the writes, so it gets its own task.
        let writes = this.writes.clone();
        let flush = async move { writes.flush(bucket.as_deref()).await };
        let task = this.host.tasks().spawn(TaskKind::Connection, "file-flush", flush);
        task.map(|result| result.map_err(|error| error.to_string()))
    });
    let this = files.clone();
    files.host.provide(Arc::new(BeforeBackup(Box::new(move || {
        let this = this.clone();
        Box::pin(async move {
            this.flush(None).await;
            Vec::new()
        })
    }))));
}

impl Files {
    /// Commits the writes to the open files of one bucket, or of all. No client has been promised that they are durable,
    /// so a member that does not respond only causes a warning.
    pub async fn flush(&self, bucket: Option<&str>) {
        let request = FlushFiles(bucket.map(str::to_owned));
        for (node, response) in self.host.request_members(&request, TIMEOUT).await {
            if let Err(error) = response {
                let node = self.host.cluster().display_name(&node);
                tracing::warn!(node, %error, "cannot flush the node's open files");
            }
        }
    }
}
