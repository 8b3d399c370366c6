//! The scratch tenant, and the worker that runs in it.

use crate::FAILED;
use crate::file::Process;
use http::Method;
use rustix::process::{Pid, Signal, kill_process_group, test_kill_process_group};
use serde_json::{Value, json};
use std::process::Stdio;
use std::time::Duration;
use stead_cli::client::{self, Client, Needs, Url, find, given_directory};
use stead_cli::context::{self, Context};
use stead_cli::{Global, read_text};
use stead_module::{Failure, codes};
use stead_types::{Binding, BindingKind, NewSchema};
use tokio::process::{Child, Command};
use tokio::time::{Instant, sleep};

const STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// Repeats a request while the cluster is unavailable, such as during an election.
pub async fn retry<T>(
    timeout: Duration,
    request: impl AsyncFn() -> Result<T, Failure>,
) -> Result<T, Failure> {
    let started = Instant::now();
    loop {
        match request().await {
            Err(failure)
                if started.elapsed() < timeout
                    && [codes::UNAVAILABLE, codes::NO_LEADER, codes::BUSY, codes::NOT_RUNNING]
                        .iter()
                        .any(|code| failure.is(*code)) =>
            {
                sleep(Duration::from_millis(250)).await
            }
            result => return result,
        }
    }
}

pub struct Scratch {
    pub tenant: String,
    administrator: Client,
    server: String,
    ca_cert: Option<std::path::PathBuf>,
    timeout: Duration,
}

/// Dropping it ends the worker and its children.
pub struct Worker(Option<(Child, Pid)>);

impl Worker {
    pub async fn exited(&mut self) -> Failure {
        let Some((child, _)) = &mut self.0 else {
            return std::future::pending().await;
        };
        let status = child.wait().await.map_or_else(|error| error.to_string(), |status| status.to_string());
        Failure::new(FAILED, format!("the worker ended ({status})"))
            .next("see its output above; it must run until the test ends")
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        let Some((child, group)) = &mut self.0 else { return };
        // Signals fail only if all processes have ended.
        let _ = kill_process_group(*group, Signal::TERM);
        let started = Instant::now();
        while child.try_wait().is_ok()
            && test_kill_process_group(*group).is_ok()
            && started.elapsed() < STOP_TIMEOUT
        {
            std::thread::sleep(Duration::from_millis(50));
        }
        let _ = kill_process_group(*group, Signal::KILL);
    }
}

fn tenant_url(name: &str) -> Url {
    Url::new("/api/v1/tenants").segment(name)
}

impl Scratch {
    pub async fn create(global: &Global, timeout: Duration) -> Result<Self, Failure> {
        let administrator = find(global, Needs::Node).await?;
        let (server, ca_cert) = match (given_directory(global), &global.server) {
            (Ok(_), _) => {
                let status: Value = administrator.get(Url::new("/api/v1/status")).await?;
                (status["endpoints"]["api"].as_str().unwrap_or_default().to_owned(), global.ca_cert.clone())
            }
            (_, Some(server)) => (server.clone(), global.ca_cert.clone()),
            _ => Context::load(&global.context.clone().map_or_else(context::current, Ok)?)
                .map(|own| (own.server, own.ca_cert))?,
        };
        let tenant = format!("test-{}", hex::encode(stead_runtime::Rng::system().bytes::<4>()));
        administrator.send(client::json_request(Method::POST, tenant_url(&tenant), &json!({}))?).await?;
        Ok(Self {
            tenant,
            administrator,
            server,
            ca_cert: ca_cert.and_then(|file| std::path::absolute(file).ok()),
            timeout,
        })
    }

    /// Creates the schemas, buckets and bindings, and starts the worker. Returns a client of the tenant.
    pub async fn prepare(&self, process: &Process) -> Result<(Client, Worker), Failure> {
        let (url, name) =
            (Url::new("/api/v1/keys").with("tenant", &self.tenant), json!({ "name": "root", "scope": {} }));
        let key: Value =
            retry(self.timeout, async || self.administrator.post(url.clone(), &name).await).await?;
        let [access_key, secret_key] =
            ["access_key", "secret_key"].map(|field| key[field].as_str().unwrap_or_default());
        let client = Context::for_session(&self.server, self.ca_cert.clone(), access_key, secret_key)
            .connect()
            .await?;
        for (name, file) in &process.schemas {
            let source = read_text(&process.directory.join(file), stead_schema::MAX_SOURCE_BYTES)?;
            let new = NewSchema { source, migration: Vec::new(), dry_run: false };
            retry(self.timeout, async || client.put(Url::new("/api/v1/schemas").segment(name), &new).await)
                .await?;
        }
        for name in process.buckets.keys() {
            match retry(self.timeout, async || {
                client.call(Method::PUT, Url::new("/api/v1/buckets").segment(name)).await
            })
            .await
            {
                Err(failure) if failure.is(codes::BUCKET_EXISTS) => {}
                result => result?,
            }
        }
        let buckets =
            process.buckets.iter().filter_map(|(name, own)| Some((BindingKind::Bucket, name, own.as_ref()?)));
        for (kind, name, own) in
            buckets.chain(process.streams.iter().map(|(name, own)| (BindingKind::Stream, name, own)))
        {
            let binding = Binding { kind, name: name.clone(), r#type: Some(own.clone()) };
            retry(self.timeout, async || client.put(Url::new("/api/v1/bindings"), &binding).await).await?;
        }
        let Some(script) = &process.worker else {
            return Ok((client, Worker(None)));
        };
        let mut command = Command::new("sh");
        command
            .args(["-c", script])
            .current_dir(&process.directory)
            .process_group(0)
            .stdin(Stdio::null())
            .stdout(std::io::stderr());
        command.envs([
            ("STEAD_SERVER", &*self.server),
            ("STEAD_ACCESS_KEY", access_key),
            ("STEAD_SECRET_KEY", secret_key),
        ]);
        command.envs(
            self.ca_cert.iter().flat_map(|file| [("STEAD_CA_CERT", file), ("NODE_EXTRA_CA_CERTS", file)]),
        );
        let child = command
            .env_remove("STEAD_DATA")
            .env_remove("STEAD_CONTEXT")
            .spawn()
            .map_err(|error| Failure::io("cannot start the worker", &error))?;
        let group = child.id().and_then(|id| Pid::from_raw(id.cast_signed()));
        Ok((client, Worker(group.map(|group| (child, group)))))
    }

    pub async fn delete(&self) -> Result<(), Failure> {
        retry(self.timeout, async || {
            self.administrator.call(Method::DELETE, tenant_url(&self.tenant).with("with_data", "true")).await
        })
        .await
    }
}
