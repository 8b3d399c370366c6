//! The contexts that services run in. A [`ReadContext`] has no log, so it cannot write. The node builds both.

use crate::file_protocols::FileProtocols;
use crate::log_index::LogIndex;
use crate::restore::ListAudiences;
use crate::service::Ledger;
use crate::stores::Stores;
use crate::transfer::Budget;
use crate::{ContentTypes, ObjectError, Peers};
use parking_lot::RwLock;
use std::ops::Deref;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, OnceLock, Weak};
use stead_auth::access::Access;
use stead_auth::keyring::Keyring;
use stead_auth::plaintext::PlaintextPolicy;
use stead_auth::throttle::Throttle;
use stead_auth::{Credentials, SecretBox};
use stead_block::BlockStore;
use stead_event::{EventId, NodeId, Tenant, Timestamp};
use stead_log::{Log, LogError, Tail};
use stead_metrics::Metrics;
use stead_metrics::{Sample, Source};
use stead_runtime::{Clock, Mirror, Opaque, Rng, Space, Tasks};
use stead_view::Views;

/// The sizes that an object, a part and an upload may have. Defaults are S3's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The largest body of one put or part, in bytes (5 GiB).
    pub put_bytes: u64,
    /// The largest object, in bytes (5 TiB).
    pub object_bytes: u64,
    /// The smallest part that is not the last, in bytes (5 MiB).
    pub part_bytes: u64,
    /// The highest part number (10,000).
    pub parts: u32,
    /// User metadata, names and values together, in bytes (2 KiB).
    pub metadata_bytes: usize,
    /// Tags of an object (10).
    pub tags: usize,
    /// Keys that one delete-many may name (1,000).
    pub delete_many: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            put_bytes: 5 << 30,
            object_bytes: 5 << 40,
            part_bytes: 5 << 20,
            parts: 10_000,
            metadata_bytes: 2 << 10,
            tags: 10,
            delete_many: 1000,
        }
    }
}

/// The components of a context.
pub struct Parts {
    /// The tenant that this context serves.
    pub tenant: Tenant,
    /// This node.
    pub node: NodeId,
    /// The views to read from.
    pub views: Views,
    /// The log's read side.
    pub tail: Tail,
    /// The local blocks.
    pub store: BlockStore,
    /// Time.
    pub clock: Clock,
    /// Randomness.
    pub rng: Rng,
    /// The task group.
    pub tasks: Tasks,
    /// Free disk space.
    pub space: Space,
    /// The metrics registry.
    pub metrics: Metrics,
    /// Seals and unseals secrets.
    pub secrets: SecretBox,
    /// Sizes.
    pub limits: Limits,
    /// Copies essential files to the disks of the pool.
    pub mirror: Mirror,
}

impl Source for Parts {
    fn sample(&self) -> Sample {
        let stat = self.store.stat();
        Sample {
            clock: self.clock.clone(),
            position: self.views.position(&self.tenant),
            blocks: stat.blocks,
            block_bytes: stat.bytes,
            disk_free: self.space.free(),
            tasks: self.tasks.list().len(),
        }
    }
}

/// Everything needed to answer a read. Cheap to clone.
#[derive(Clone)]
pub struct ReadContext(Opaque<Inner>);

/// Reads the size of a tenant's event streams.
type StreamBytes = fn(&ReadContext) -> Result<u64, ObjectError>;

struct Inner {
    parts: Parts,
    shared: Arc<Shared>,
    database_bytes: AtomicU64,
    ledger: Ledger,
    stream_bytes: OnceLock<StreamBytes>,
    stores: OnceLock<Arc<dyn Stores>>,
    content_types: RwLock<Option<Weak<dyn ContentTypes>>>,
    file_protocols: RwLock<Option<Weak<dyn FileProtocols>>>,
    credentials: Credentials,
    access: Access,
    log_index: LogIndex,
    published: OnceLock<stead_view::published::Index>,
    peers: RwLock<Option<Arc<dyn Peers>>>,
}

/// The node's implementation of [`ReadContext::make_space`].
pub trait Reclaim: Send + Sync {
    /// Tries to free `bytes` on the disk.
    fn reclaim(self: Arc<Self>, bytes: u64) -> futures::future::BoxFuture<'static, ()>;
}

/// The state that the contexts of all tenants share.
struct Shared {
    audiences: OnceLock<ListAudiences>,
    reclaim: OnceLock<Weak<dyn Reclaim>>,
    transfers: OnceLock<Budget>,
    keyring: Keyring,
    throttle: Throttle,
    plaintext: PlaintextPolicy,
}

impl ReadContext {
    /// Creates the node's first context.
    pub fn new(mut parts: Parts) -> Self {
        let keyring = Keyring::default();
        parts.secrets = parts.secrets.with_rotation(parts.views.clone(), keyring.clone(), Tenant::main());
        let credentials = Credentials::new(parts.views.clone(), parts.secrets.clone())
            .with_accounts(keyring.clone(), parts.clock.clone())
            .for_tenant(parts.tenant.clone());
        let shared = Shared {
            audiences: OnceLock::new(),
            reclaim: OnceLock::new(),
            transfers: OnceLock::new(),
            keyring,
            throttle: Throttle::new(parts.clock.clone()),
            plaintext: PlaintextPolicy::default(),
        };
        Self::assemble(parts, credentials, Arc::new(shared))
    }

    /// A new context with another tenant's log, names, users and encryption keys, and without external stores or IPFS.
    pub fn for_tenant(&self, tenant: &Tenant) -> Result<Self, ObjectError> {
        let row = self.credentials().tenant(tenant)?.filter(|row| !row.deleted && row.number > 0);
        let row = row.ok_or_else(|| ObjectError::Invalid(format!("tenant {tenant} does not exist")))?;
        let first = row.keys.first().and_then(|id| self.keyring().secrets(id));
        let first = first
            .ok_or_else(|| ObjectError::Behind(format!("this node lacks the key of tenant {tenant}")))?;
        let parts = Parts {
            tenant: tenant.clone(),
            node: self.node.clone(),
            views: self.views.of(tenant),
            tail: self.tail.clone(),
            store: self.store.clone(),
            clock: self.clock.clone(),
            rng: self.rng.clone(),
            tasks: self.tasks.group(),
            space: self.space.clone(),
            metrics: self.metrics.clone(),
            secrets: first.with_rotation(self.views.clone(), self.keyring().clone(), tenant.clone()),
            limits: self.limits,
            mirror: self.mirror.clone(),
        };
        Ok(Self::assemble(parts, self.credentials().limited_to(tenant.clone()), self.0.shared.clone()))
    }

    /// Whether this is the context of the main tenant.
    pub fn is_main(&self) -> bool {
        self.tenant.as_str() == "main"
    }

    /// The keys of users, tenants and secrets.
    pub fn keyring(&self) -> &Keyring {
        &self.0.shared.keyring
    }

    /// The limit on failed sign-ins.
    pub fn throttle(&self) -> &Throttle {
        &self.0.shared.throttle
    }

    /// The rule for passwords and secrets that arrive without TLS.
    pub fn plaintext(&self) -> &PlaintextPolicy {
        &self.0.shared.plaintext
    }

    /// The size of the tenant's databases, which their service keeps up to date.
    pub fn database_bytes(&self) -> &AtomicU64 {
        &self.0.database_bytes
    }

    pub(crate) fn ledger(&self) -> &Ledger {
        &self.0.ledger
    }

    /// Adds the tenant's event streams to its usage.
    pub fn count_streams(&self, read_bytes: StreamBytes) {
        self.0.stream_bytes.get_or_init(|| read_bytes);
    }

    pub(crate) fn stream_bytes(&self) -> Result<u64, ObjectError> {
        self.0.stream_bytes.get().map_or(Ok(0), |read| read(self))
    }

    fn assemble(parts: Parts, credentials: Credentials, shared: Arc<Shared>) -> Self {
        let domain = stead_auth::access::files::WindowsDomain::of(&parts.secrets);
        let access = Access::new(parts.views.clone(), parts.clock.clone(), domain);
        Self(Opaque::new(Inner {
            parts,
            shared,
            database_bytes: AtomicU64::new(0),
            ledger: Ledger::default(),
            stream_bytes: OnceLock::new(),
            stores: OnceLock::new(),
            content_types: RwLock::default(),
            file_protocols: RwLock::default(),
            credentials,
            access,
            log_index: LogIndex::default(),
            published: OnceLock::new(),
            peers: RwLock::default(),
        }))
    }

    /// The access keys, unsealed as they are needed.
    pub fn credentials(&self) -> &Credentials {
        &self.0.credentials
    }

    /// The buffer budget of uploads and downloads.
    pub fn transfers(&self) -> &Budget {
        self.0.shared.transfers.get_or_init(|| Budget::fallback(&self.metrics))
    }

    /// Sets the buffer budget. Has no effect after the first transfer.
    pub fn set_transfers(&self, budget: Budget) {
        let _ = self.0.shared.transfers.set(budget);
    }

    /// The external stores, if the program supports them.
    pub fn stores(&self) -> Option<&Arc<dyn Stores>> {
        self.0.stores.get()
    }

    /// Attaches external stores. Only the first call has an effect.
    pub fn set_stores(&self, stores: Arc<dyn Stores>) {
        let external: Arc<dyn stead_block::External> = self.0.stores.get_or_init(|| stores).clone();
        self.store.set_external(Arc::downgrade(&external));
    }

    /// Installs the callback of [`Self::make_space`]. Only the first call has an effect.
    pub fn set_reclaim(&self, reclaim: Weak<dyn Reclaim>) {
        let _ = self.0.shared.reclaim.set(reclaim);
    }

    /// Whether `bytes` fit above the disk's reserve. If they do not, the node first frees what it can.
    pub async fn make_space(&self, bytes: u64) -> bool {
        if self.store.has_space_for(bytes) {
            return true;
        }
        if let Some(node) = self.0.shared.reclaim.get().and_then(Weak::upgrade) {
            node.reclaim(bytes).await;
        }
        self.store.has_space_for(bytes)
    }

    /// Installs the validator of typed buckets. Without one, they refuse writes.
    pub fn set_content_types(&self, types: Weak<dyn ContentTypes>) {
        *self.0.content_types.write() = Some(types);
    }

    pub(crate) fn content_types(&self) -> Option<Arc<dyn ContentTypes>> {
        self.0.content_types.read().as_ref()?.upgrade()
    }

    /// Installs the source of open files and locks.
    pub fn set_file_protocols(&self, protocols: Weak<dyn FileProtocols>) {
        *self.0.file_protocols.write() = Some(protocols);
    }

    pub(crate) fn file_protocols(&self) -> Option<Arc<dyn FileProtocols>> {
        self.0.file_protocols.read().as_ref()?.upgrade()
    }

    /// The authorizer.
    pub fn access(&self) -> &Access {
        &self.0.access
    }

    /// Tells restores how to find the shares and links of any tenant. Only the first call has an effect.
    pub fn set_audiences(&self, list: ListAudiences) {
        self.0.shared.audiences.get_or_init(|| list);
    }

    pub(crate) fn audiences(&self) -> Option<ListAudiences> {
        self.0.shared.audiences.get().copied()
    }

    pub(crate) fn log_index(&self) -> &LogIndex {
        &self.0.log_index
    }

    /// The index of IPFS publications, if this node maintains one.
    pub fn published(&self) -> Option<&stead_view::published::Index> {
        self.0.published.get()
    }

    /// Installs the index of IPFS publications. Only the first call has an effect.
    pub fn set_published(&self, index: stead_view::published::Index) {
        let _ = self.0.published.set(index);
    }

    /// The running IPFS peer, if any.
    pub fn peers(&self) -> Option<Arc<dyn Peers>> {
        self.0.peers.read().clone()
    }

    /// Installs, replaces or removes the IPFS peer.
    pub fn set_peers(&self, peers: Option<Arc<dyn Peers>>) {
        *self.0.peers.write() = peers;
    }

    /// Cluster time, for timestamps. Use [`Self::retention_now`] to decide whether data may be destroyed.
    pub fn now(&self) -> Timestamp {
        Timestamp::from_micros(self.clock.now_micros())
    }

    /// The operating system's clock, for request signatures.
    pub fn system_now(&self) -> Timestamp {
        Timestamp::from_micros(self.clock.system_micros())
    }

    /// The time for expiry and object locks. Compare it with [corrected](Self::corrected) timestamps.
    pub fn retention_now(&self) -> Timestamp {
        Timestamp::from_micros(self.clock.retention_micros())
    }

    /// The latest real time at which a stored timestamp may have been taken.
    pub fn corrected(&self, at: Timestamp) -> Timestamp {
        let micros = at.as_micros();
        Timestamp::from_micros(micros.saturating_add(self.clock.correction_micros(micros)))
    }

    /// A new event id, for this moment.
    pub fn event_id(&self) -> EventId {
        let millis = u64::try_from(self.clock.now_micros() / 1000).unwrap_or(0);
        EventId::new(millis, self.rng.bytes())
    }
}

impl Deref for ReadContext {
    type Target = Parts;

    fn deref(&self) -> &Parts {
        &self.0.parts
    }
}

/// A read context with write access to the log. Cheap to clone.
#[derive(Clone)]
pub struct WriteContext {
    read: ReadContext,
    log: Arc<dyn Log>,
}

impl WriteContext {
    /// Adds a log to a read context.
    pub fn new(read: ReadContext, log: Arc<dyn Log>) -> Self {
        Self { read, log }
    }

    /// The log.
    pub fn log(&self) -> &Arc<dyn Log> {
        &self.log
    }

    /// Whether this node is the leader, which runs cluster-wide tasks.
    pub fn is_leader(&self) -> bool {
        self.log.is_leader()
    }

    /// Waits until this node has applied every write that any node has acknowledged.
    ///
    /// # Errors
    /// [`ObjectError::Behind`] if there is no leader, or this node lags too far.
    pub async fn caught_up(&self) -> Result<(), ObjectError> {
        self.log.caught_up().await.map_err(|error| match error {
            LogError::Unavailable(why) => {
                ObjectError::Behind(format!("cannot confirm the current state: {why}"))
            }
            error => error.into(),
        })
    }

    /// The read context.
    pub fn read_only(&self) -> &ReadContext {
        &self.read
    }
}

impl Deref for WriteContext {
    type Target = ReadContext;

    fn deref(&self) -> &ReadContext {
        &self.read
    }
}
