//! Connects the journals of a module to the mesh, and chooses their replicas.

use crate::placement::{Member, Topology};
use crate::rpc::{Operation, Outcome};
use crate::{Descriptor, JournalError, Journals, Writer};
use bytes::Bytes;
use futures::FutureExt;
use std::sync::Arc;
use std::time::Duration;
use stead_event::{NodeId, cids};
use stead_module::Host;
use stead_module::machine::SleepInhibitor;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// The members that could store a new journal.
struct Candidates {
    /// Online members, best first.
    online: Vec<NodeId>,
    /// The replicas that a journal needs. Like a block, it needs two unless the cluster has fewer than three.
    required: usize,
    topology: Topology,
}

impl Candidates {
    async fn find(host: &Host, subject: &str) -> Self {
        let (mut nodes, own) = (host.cluster().nodes().await, &host.context().node);
        let members = nodes.iter().map(|node| Member {
            id: node.node.clone(),
            domains: node.facts.domains.clone(),
            voter: node.voter,
        });
        let topology = Topology(members.collect());
        nodes.retain(|node| !node.witness && !node.draining && !node.out);
        let required = if nodes.len() < 3 { 1 } else { 2 };
        nodes.retain(|node| node.node == *own || (node.up != Some(false) && !node.asleep));
        // Block placement spreads the load over the members.
        let owners = host.cluster().block_owners(&cids::raw(subject.as_bytes()));
        let mut online: Vec<_> = nodes.into_iter().map(|node| node.node).collect();
        online.sort_by_key(|node| (node != own, !owners.contains(node)));
        Self { online, required, topology }
    }
}

impl Journals {
    /// Stores the module's replicas in `journal/MODULE` of the data directory, and serves them to other members.
    ///
    /// `lease` is part of the module's protocol: all members must use the same one.
    pub fn start(host: &Host, lease: Duration) -> Arc<Self> {
        let (context, sender) = (host.context(), host.clone());
        let prefix = format!("\0journal-1/{}\0", host.name()).into_bytes();
        let header = prefix.clone();
        let transport = move |node: NodeId, id: String, operation: Operation| {
            let (host, mut request) = (sender.clone(), header.clone());
            async move {
                serde_ipld_dagcbor::to_writer(&mut request, &(id, operation))
                    .map_err(JournalError::unavailable)?;
                let response =
                    host.cluster().request_peer(&node, host.address_request(request), REQUEST_TIMEOUT).await;
                let response = response.map_err(JournalError::unavailable)?;
                serde_ipld_dagcbor::from_slice::<Outcome>(&response).map_err(JournalError::unavailable)?
            }
            .boxed()
        };
        let journals = Arc::new(Self {
            node: context.node.clone(),
            lease,
            restored_at: stead_module::stores::restored_at(host.data()),
            threads: Some(&crate::rpc::THREADS),
            dir: host.data().join(crate::DIRECTORY).join(host.name()),
            space: context.space.clone(),
            mirror: context.mirror.clone(),
            clock: context.clock.clone(),
            rng: context.rng.clone(),
            tasks: host.tasks().clone(),
            transport: Box::new(transport),
            loaded: Default::default(),
        });
        let this = journals.clone();
        host.registry().add_binary_rpc(host.name(), prefix, move |request| {
            let (this, request) = (this.clone(), serde_ipld_dagcbor::from_slice(request));
            async move {
                let (id, operation): (String, Operation) = request.map_err(|error| error.to_string())?;
                let outcome = this.request(&this.node, &id, operation).await;
                serde_ipld_dagcbor::to_vec(&outcome).map(Bytes::from).map_err(|error| error.to_string())
            }
            .boxed()
        });
        let this = journals.clone();
        host.provide(Arc::new(SleepInhibitor(Box::new(move || !this.loaded.lock().is_empty()))));
        host.provide(journals.clone());
        journals
    }

    /// Creates an empty journal for this node to write. `subject` spreads journals over the cluster.
    /// `unreachable` is a member that has just failed to respond, but may still count as online.
    pub async fn create(
        self: &Arc<Self>,
        host: &Host,
        subject: &str,
        unreachable: Option<&NodeId>,
    ) -> Result<Descriptor, JournalError> {
        let mut candidates = Candidates::find(host, subject).await;
        if candidates.online.len() > candidates.required {
            candidates.online.retain(|node| Some(node) != unreachable);
        }
        let count = candidates.topology.choose(&mut candidates.online);
        let (nodes, required) = (&candidates.online, candidates.required);
        match self.create_on(Operation::Create, nodes, required, count).await {
            Err(JournalError::Full) => self
                .create_on(Operation::CreateInReserve, nodes, required, count)
                .await
                .or(Err(JournalError::Full)),
            result => result,
        }
    }

    /// Creates a journal to [switch](Writer::switch) to, if a replica has failed or left, or if other members would
    /// be safer. Fails if such a journal is needed but would be no better.
    pub async fn create_replacement(
        self: &Arc<Self>,
        host: &Host,
        subject: &str,
        writer: &Writer,
    ) -> Result<Option<Descriptor>, JournalError> {
        let (Candidates { mut online, required, topology }, current) =
            (Candidates::find(host, subject).await, writer.descriptor());
        let stalling = writer.stalling_replicas();
        online.retain(|node| !stalling.contains(node));
        let degraded =
            writer.failing_replicas() > 0 || current.replicas.iter().any(|node| !online.contains(node));
        let count = topology.choose(&mut online);
        let is_better =
            |replicas: &[NodeId]| degraded || topology.risk(replicas) < topology.risk(&current.replicas);
        if !is_better(&online[..count]) {
            return Ok(None);
        }
        let new = self.create_on(Operation::Create, &online, required, count).await?;
        if is_better(&new.replicas) {
            return Ok(Some(new));
        }
        self.remove(new);
        Err(JournalError::unavailable(
            "a member that should store a journal replica is full or does not respond",
        ))
    }
}
