//! Keeps a password that was changed with `ALTER ROLE` from returning with an earlier state of the database.
//!
//! The database's bucket has the object `passwords`, which `server.sh` applies to each new lineage. Its three lines are
//! the id of the last password that Stead has set, the roles' verifiers as JSON, and the time at which they were first
//! seen. The WAL in that bucket has the same verifiers.

use crate::server::SERVICE;
use crate::service::Servers;
use std::time::Duration;
use stead_module::{Failure, codes};
use stead_workload::Workload;
use tokio::time::timeout;

/// A server that is stalled must not block the command that recovers it.
const TIMEOUT: Duration = Duration::from_secs(10);

const SAVE: &str = r#"
file=/stead/wal/passwords
verifiers=$(psql -XAtc "select jsonb_object_agg(rolname, rolpassword) from pg_authid where rolname !~ '^pg_'")
current=$(printf '%s\n' "${STEAD_PASSWORD_ID:-}" "$verifiers")
[ "$current" != "$(sed 3d $file 2> /dev/null)" ] || exit 0
now=$(psql -XAtc 'select extract(epoch from now())')
printf '%s\n' "$current" "$now" > $file.$$.tmp
sync $file.$$.tmp
mv $file.$$.tmp $file
"#;

/// Prints the error of a login with Stead's password, if any.
const LOG_IN: &str = r#"
PGPASSWORD=$STEAD_PASSWORD psql -XAtw -h 127.0.0.1 -U "$STEAD_DATABASE" -d postgres -c '' 2>&1 || true
"#;

impl Servers {
    /// Runs a script if the server is ready. A failure is only logged, because the callers must work without a server.
    async fn try_run(&self, workload: &Workload, purpose: &str, script: &str) -> Option<String> {
        workload.ready(SERVICE).next()?;
        let error = match timeout(TIMEOUT, self.run(workload, script)).await {
            Ok(Ok(output)) => return Some(output),
            Ok(Err(failure)) => failure.message,
            Err(elapsed) => elapsed.to_string(),
        };
        tracing::warn!(app = workload.name, error, "cannot {purpose}");
        None
    }

    /// Stores the current passwords of all roles, if they have changed.
    pub async fn save_passwords(&self, workload: &Workload) {
        self.try_run(workload, "save a database's passwords", SAVE).await;
    }

    /// Fails if the server refuses the password that Stead has generated.
    pub async fn check_password(&self, workload: &Workload, name: &str) -> Result<(), Failure> {
        // During a change, the running server may still have the previous password.
        if workload.status.stable != Some(workload.status.current) {
            return Ok(());
        }

        let output = self.try_run(workload, "check a database's password", LOG_IN).await;
        if output.is_some_and(|text| text.contains("password authentication failed")) {
            let message =
                format!("the password of database {name} was changed in SQL, so Stead does not know it");
            return Err(Failure::new(codes::CONFLICT, message).next(format!(
                "use that password, or replace it with `stead db set {name} --new-password`"
            )));
        }
        Ok(())
    }
}
