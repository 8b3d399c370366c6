//! Compiles components, and runs one call in a new instance.

use crate::outgoing::Grants;
use crate::state::{FUNCTIONS, Function};
use crate::{FAILED, NOT_FOUND, invalid};
use http::{Request, Response};
use http_body_util::BodyExt;
use parking_lot::Mutex;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, HashMap, VecDeque};
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use stead_accounts::Accounts;
use stead_module::auth::{Caller, Identity};
use stead_module::roles::Election;
use stead_module::state::{Blob, Cid};
use stead_module::{Failure, Host, codes};
use stead_runtime::{TaskKind, blocking};
use tokio::sync::{Semaphore, oneshot};
use tokio::time::{Instant, timeout};
use wasmtime::component::{Component, Linker, ResourceTable};
use wasmtime::{Config, Engine, ResourceLimiter, Store};
use wasmtime_wasi::p2::pipe::MemoryOutputPipe;
use wasmtime_wasi::{WasiCtx, WasiCtxView, WasiView};
use wasmtime_wasi_http::p2::bindings::ProxyPre;
use wasmtime_wasi_http::p2::bindings::http::types::{ErrorCode, Scheme};
use wasmtime_wasi_http::{WasiBody, WasiHttpCtx, WasiHttpCtxView, WasiHttpView};

/// The sum of the memory limits of the calls that run at once, in MiB. Other calls wait for up to their timeout.
const MEMORY_BUDGET_MIB: u32 = 1024;
/// The address space that each memory reserves if the process has little. No memory limit is higher.
const SMALL_RESERVATION_BYTES: u64 = 1 << 30;
/// A call yields after about this many instructions, so that its timeout can fire and other work can run.
const YIELD_FUEL: u64 = 1_000_000;
const MAX_OUTPUT_BYTES: usize = 64 << 10;
const MAX_RESOURCES: usize = 256;
const LOG_LINES: usize = 200;
const MAX_LINE_BYTES: usize = 1024;
/// Compiled code is unmapped after this long without a call.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

/// Statistics of a function on this node since startup.
#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
pub struct FunctionActivity {
    pub calls: u64,
    pub failures: u64,
    /// The latest output and errors, each with its time.
    pub lines: VecDeque<(String, String)>,
}

pub struct Functions {
    pub host: Host,
    pub system: Caller,
    pub activity: Mutex<HashMap<String, FunctionActivity>>,
    /// The triggers that are failing, by function.
    pub problems: Mutex<BTreeMap<String, String>>,
    pub claims: Mutex<HashMap<String, crate::schedule::Claim>>,
    pub election: Election,
    linker: OnceLock<Result<Linker<Call>, String>>,
    loaded: Mutex<HashMap<Cid, (ProxyPre<Call>, Instant)>>,
    /// One compilation at a time, because it takes much memory.
    compiler: Semaphore,
    memory: Arc<Semaphore>,
}

/// The state of one call.
pub struct Call {
    wasi: WasiCtx,
    http: WasiHttpCtx,
    table: ResourceTable,
    grants: Grants,
    /// The bytes that all its memories and tables may still grow by.
    memory: usize,
}

impl WasiView for Call {
    fn ctx(&mut self) -> WasiCtxView<'_> {
        WasiCtxView { ctx: &mut self.wasi, table: &mut self.table }
    }
}

impl WasiHttpView for Call {
    fn http(&mut self) -> WasiHttpCtxView<'_> {
        WasiHttpCtxView { ctx: &mut self.http, table: &mut self.table, hooks: &mut self.grants }
    }
}

impl ResourceLimiter for Call {
    fn memory_growing(&mut self, current: usize, desired: usize, _: Option<usize>) -> wasmtime::Result<bool> {
        self.memory = self
            .memory
            .checked_sub(desired.saturating_sub(current))
            .ok_or_else(|| wasmtime::Error::msg("it exceeded its memory limit"))?;
        Ok(true)
    }

    fn table_growing(&mut self, current: usize, desired: usize, _: Option<usize>) -> wasmtime::Result<bool> {
        self.memory_growing(
            current.saturating_mul(size_of::<usize>()),
            desired.saturating_mul(size_of::<usize>()),
            None,
        )
    }
}

/// Whether the process has less than 1 TiB of address space, as with Raspberry Pi OS's 39-bit kernel.
/// Linux puts stacks near the highest address.
fn has_small_address_space() -> bool {
    let on_stack = 0_u8;
    ((&raw const on_stack).addr() as u64) < 1 << 40
}

fn linker() -> wasmtime::Result<Linker<Call>> {
    let mut config = Config::new();
    if has_small_address_space() {
        // The default of 4 GiB avoids bounds checks, but 128 calls would exhaust 39 bits.
        config.memory_reservation(SMALL_RESERVATION_BYTES);
    }
    let mut linker = Linker::new(&Engine::new(config.consume_fuel(true))?);
    wasmtime_wasi::p2::add_to_linker_async(&mut linker)?;
    wasmtime_wasi_http::p2::add_only_http_to_linker_async(&mut linker)?;
    Ok(linker)
}

async fn run(
    linked: &ProxyPre<Call>,
    store: &mut Store<Call>,
    request: Request<WasiBody>,
    sender: oneshot::Sender<Result<Response<WasiBody>, ErrorCode>>,
) -> wasmtime::Result<()> {
    store.limiter(|call| call);
    store.set_fuel(u64::MAX)?;
    store.fuel_async_yield_interval(Some(YIELD_FUEL))?;
    let request = store.data_mut().http().new_incoming_request(Scheme::Http, request)?;
    let reply = store.data_mut().http().new_response_outparam(sender)?;
    let instance = linked.instantiate_async(&mut *store).await?;
    instance.wasi_http_incoming_handler().call_handle(store, request, reply).await
}

impl Functions {
    pub fn new(host: &Host) -> Self {
        Self {
            host: host.clone(),
            system: Caller::new(Identity::local(host.name()), Default::default()),
            activity: Mutex::default(),
            problems: Mutex::default(),
            claims: Mutex::default(),
            election: Election::new("function triggers"),
            linker: OnceLock::new(),
            loaded: Mutex::default(),
            compiler: Semaphore::new(1),
            memory: Arc::new(Semaphore::new(MEMORY_BUDGET_MIB as usize)),
        }
    }

    pub fn list(&self) -> Result<Vec<(String, Function)>, Failure> {
        let rows = self.host.state().read_local(&self.system)?.scan(&FUNCTIONS, b"", None, usize::MAX)?;
        Ok(rows
            .into_iter()
            .map(|(name, function)| (String::from_utf8_lossy(&name).into_owned(), function))
            .collect())
    }

    pub fn find(&self, name: &str) -> Result<Function, Failure> {
        let function = self.host.state().read_local(&self.system)?.get(&FUNCTIONS, name)?;
        function.ok_or_else(|| Failure::new(NOT_FOUND, format!("function {name:?} does not exist")))
    }

    fn cache(&self) -> PathBuf {
        self.host.data().join("functions")
    }

    fn link(
        &self,
        component: impl FnOnce(&Engine) -> wasmtime::Result<Component>,
    ) -> wasmtime::Result<ProxyPre<Call>> {
        let linker = self
            .linker
            .get_or_init(|| linker().map_err(|error| format!("{error:#}")))
            .as_ref()
            .map_err(|error| wasmtime::Error::msg(error.clone()))?;
        ProxyPre::new(linker.instantiate_pre(&component(linker.engine())?)?)
    }

    /// Compiles and checks a component, and caches its machine code under its CID.
    pub async fn compile(self: &Arc<Self>, cid: Cid, code: Vec<u8>) -> Result<ProxyPre<Call>, Failure> {
        let this = self.clone();
        let compile = move || {
            let linked = this.link(|engine| Component::from_binary(engine, &code))?;
            let (machine_code, path) =
                (linked.instance_pre().component().serialize()?, this.cache().join(cid.to_string()));
            let stored = std::fs::create_dir_all(this.cache()).and_then(|()| {
                stead_module::files::write_private(&stead_module::Mirror::NONE, &path, &machine_code)
            });
            stored.unwrap_or_else(|error| tracing::warn!(%error, "cannot cache a compiled function"));
            Ok(linked)
        };
        let _turn = self.compiler.acquire().await;
        blocking(compile).await.map_err(|error: wasmtime::Error| {
            invalid(format!("the file is not a usable wasi:http component: {:.500}", format!("{error:#}")))
        })
    }

    #[allow(unsafe_code)] // Loading machine code cannot be checked.
    fn load_cached(&self, cid: Cid) -> Option<ProxyPre<Call>> {
        // SAFETY: only `compile` writes to this directory, which is as private as the node's keys, and it replaces files
        // atomically. Users supply only WebAssembly. Wasmtime refuses the files of other versions and processors.
        self.link(|engine| unsafe { Component::deserialize_file(engine, self.cache().join(cid.to_string())) })
            .ok()
    }

    pub async fn load(self: &Arc<Self>, code: Blob) -> Result<ProxyPre<Call>, Failure> {
        let loaded = self.loaded.lock().get(&code.cid).map(|(linked, _)| linked.clone());
        let mut linked = loaded.or_else(|| self.load_cached(code.cid));
        if linked.is_none() {
            // Another call may be compiling it.
            drop(self.compiler.acquire().await);
            linked = self.load_cached(code.cid);
        }
        let linked = match linked {
            Some(linked) => linked,
            None => self.compile(code.cid, self.host.state().read_blob(code, None).await?).await?,
        };
        self.loaded.lock().insert(code.cid, (linked.clone(), Instant::now()));
        Ok(linked)
    }

    /// Unmaps idle code, and forgets what was deleted.
    pub fn tidy(&self, all: &[(String, Function)]) {
        self.loaded.lock().retain(|_, (_, used)| used.elapsed() < IDLE_TIMEOUT);
        self.activity.lock().retain(|name, _| all.iter().any(|(known, _)| known == name));
        for file in std::fs::read_dir(self.cache()).into_iter().flatten().flatten() {
            let is_used =
                all.iter().any(|(_, function)| file.file_name() == function.code.cid.to_string().as_str());
            // A deployment compiles before it commits. At worst, the code is compiled again.
            if !is_used && self.compiler.available_permits() > 0 {
                let _ = std::fs::remove_file(file.path());
            }
        }
    }

    fn record(&self, name: &str, output: &str, secrets: &[String], failure: Option<&str>) {
        let output = secrets
            .iter()
            .filter(|secret| !secret.is_empty())
            .fold(output.to_owned(), |output, secret| output.replace(secret, "********"));
        let (mut all, at) = (self.activity.lock(), self.host.context().now());
        let activity = all.entry(name.to_owned()).or_default();
        (activity.calls, activity.failures) =
            (activity.calls + 1, activity.failures + u64::from(failure.is_some()));
        activity.lines.extend(
            output
                .lines()
                .chain(failure)
                .map(|line| (at.to_string(), line[..line.floor_char_boundary(MAX_LINE_BYTES)].to_owned())),
        );
        activity.lines.drain(..activity.lines.len().saturating_sub(LOG_LINES));
    }

    pub fn secrets(&self, names: &BTreeMap<String, String>) -> Result<Vec<String>, Failure> {
        names
            .values()
            .map(|name| Ok(self.host.require::<Accounts>()?.secret(&self.system, None, name)?))
            .collect()
    }

    /// Returns once the function has started its response. The body can stream until the timeout, or until the
    /// [`Identity`] in the request's extensions is revoked.
    pub async fn call(
        self: &Arc<Self>,
        name: &str,
        function: Function,
        request: Request<WasiBody>,
    ) -> Result<Response<WasiBody>, Failure> {
        self.start(name, function, request).await.map(|(response, _)| response)
    }

    /// Like [`Self::call`], and also returns the task that runs the function.
    pub async fn start(
        self: &Arc<Self>,
        name: &str,
        function: Function,
        request: Request<WasiBody>,
    ) -> Result<(Response<WasiBody>, tokio::task::JoinHandle<Result<(), String>>), Failure> {
        let (linked, settings) = (self.load(function.code).await?, function.settings);
        let (limit, secrets) = (
            Duration::from_millis(settings.timeout_millis),
            self.secrets(&settings.secrets).map_err(|failure| {
                self.record(name, "", &[], Some(&failure.message));
                failure.next("restore the secret with `stead secret set`, or deploy the function without it")
            })?,
        );
        let permit = timeout(
            limit,
            self.memory.clone().acquire_many_owned((settings.memory_bytes >> 20).max(8) as u32),
        )
        .await;
        let permit = permit.map_err(|_| {
            Failure::new(codes::UNAVAILABLE, "too many function calls are running").next("try again")
        })?;
        let (output, mut wasi, mut table) =
            (MemoryOutputPipe::new(MAX_OUTPUT_BYTES), WasiCtx::builder(), ResourceTable::new());
        wasi.stdout(output.clone()).stderr(output.clone()).allow_tcp(false).allow_udp(false);
        settings
            .environment
            .iter()
            .chain(settings.secrets.keys().zip(&secrets))
            .for_each(|(name, value)| _ = wasi.env(name, value));
        table.set_max_capacity(MAX_RESOURCES);
        let state = Call {
            wasi: wasi.build(),
            http: WasiHttpCtx::new(),
            table,
            memory: settings.memory_bytes as usize,
            grants: Grants::new(&self.host, settings),
        };
        let (mut store, (sender, response)) = (Store::new(linked.engine(), state), oneshot::channel());
        let (this, own_name) = (self.clone(), name.to_owned());
        let (report_failure, mut failure) = oneshot::channel();
        let task = self.host.tasks().spawn(TaskKind::Connection, "function", async move {
            let who = request.extensions().get::<Arc<Identity>>().unwrap_or(&this.system.identity).clone();
            let call = timeout(limit, run(&linked, &mut store, request, sender));
            let result = match this.host.context().until_revoked(&who, call).await {
                Ok(Ok(result)) => result.map_err(|error| error.root_cause().to_string()),
                Ok(Err(_)) => Err("it exceeded its time limit".to_owned()),
                Err(_) => Err("its caller's credential was revoked".to_owned()),
            };
            // Dropping the store ends the response's body as if it were complete.
            if result.is_err() {
                let _ = report_failure.send(wasmtime_wasi_http::Error::ConnectionTerminated);
            }
            drop(store);
            drop(permit);
            this.record(
                &own_name,
                &String::from_utf8_lossy(&output.contents()),
                &secrets,
                result.as_ref().err().map(String::as_str),
            );
            result
        });
        let problem = match response.await {
            Ok(Ok(response)) => {
                let outcome = async move { failure.try_recv().ok().map(Err) };
                return Ok((response.map(|body| body.with_trailers(outcome).boxed_unsync()), task));
            }
            Ok(Err(code)) => format!("it returned the error {code}"),
            Err(_) => task.await.ok().and_then(Result::err).unwrap_or("it sent no response".into()),
        };
        Err(Failure::new(FAILED, format!("function {name} has failed: {problem}"))
            .next(format!("run `stead fn logs {name}`")))
    }
}
