//! Decides which writable layers an app's nodes keep. A node deletes every layer that the status does not list.

use crate::{Change, Instance, Kind, Phase, Workload, database_of, record};

record! {
    /// The files outside a replica's mounts. They pass from one instance to the next on the same node.
    pub struct WritableLayer {
        /// The replica's service.
        service: String,
        /// The replica's index.
        index: u32,
        /// The node that stores it.
        node: String,
        /// The hash of the service's definition.
        hash: String,
        /// The serial number of its first instance. A later layer has a higher one, so a name is never reused.
        serial: u32,
    }
}

impl WritableLayer {
    fn is_of(&self, service: &str, index: u32) -> bool {
        self.service == service && self.index == index
    }

    fn serves(&self, workload: &Workload, instance: &Instance) -> bool {
        self.is_of(&instance.service, instance.index)
            && self.node == instance.node
            && workload.service_of(instance).is_some_and(|service| service.hash == self.hash)
    }
}

impl Workload {
    /// Jobs and one-off commands are ephemeral, and a managed database has all its state in volumes.
    fn keeps_layer(&self, instance: &Instance) -> bool {
        self.kind == Kind::App && database_of(&self.name).is_none() && !instance.is_one_off()
    }

    /// The name of an instance's writable layer, which is unique in the cluster. `None` if it is ephemeral.
    pub fn layer_name(&self, instance: &Instance) -> Option<String> {
        // During a rolling upgrade nothing is recorded. The record that follows has the instance's serial number.
        let recorded = self.status.layers.iter().find(|layer| layer.serves(self, instance));
        let serial = recorded.map_or(instance.serial, |layer| layer.serial);
        self.keeps_layer(instance).then(|| format!("{}-{serial}", self.id))
    }

    /// The names of the writable layers that a node must keep.
    pub fn layers_on(&self, node: &str) -> Vec<String> {
        let recorded = self.status.layers.iter().filter(|layer| layer.node == node);
        let mut names = Vec::from_iter(recorded.map(|layer| format!("{}-{}", self.id, layer.serial)));

        let instances = self.instances.iter().filter(|instance| instance.node == node);
        names.extend(instances.filter_map(|instance| self.layer_name(instance)));
        names
    }

    /// The node on which a new instance of a replica would find its writable layer.
    pub(crate) fn layer_node(&self, service: &str, index: u32) -> Option<&str> {
        let hash = &self.current()?.services.get(service)?.hash;
        let layer =
            self.status.layers.iter().rfind(|layer| layer.is_of(service, index) && layer.hash == *hash)?;
        Some(&layer.node)
    }

    fn uses(&self, layer: &WritableLayer) -> bool {
        self.instances.iter().any(|instance| !instance.stopping && layer.serves(self, instance))
    }

    /// Whether a later instance may continue with a layer that is not in use.
    fn may_resume(&self, layer: &WritableLayer, all: &[WritableLayer]) -> bool {
        let service = self.current().and_then(|revision| revision.services.get(&layer.service));
        // A stopped service has no replicas, whereas a lower count removes the others.
        let is_wanted = service.is_some_and(|service| {
            service.hash == layer.hash && (service.replicas == 0 || layer.index < service.replicas)
        });
        let is_stale = all.iter().any(|other| {
            other.is_of(&layer.service, layer.index) && (other.serial > layer.serial || self.uses(other))
        });
        is_wanted && !is_stale && self.status.phase != Phase::Removing
    }
}

/// Completes a decision of the planner with the layers of new instances, and drops those that are outdated.
pub fn record_layers(workload: &Workload, change: Option<Change>) -> Option<Change> {
    let mut after = workload.clone();
    if let Some(change) = &change {
        after.apply(change.clone());
    }

    // The first decision after an upgrade may already stop an instance that has no record.
    let instances = workload.instances.iter().chain(&after.instances);
    let mut layers = after.status.layers.clone();
    for instance in instances.filter(|instance| !instance.stopping && after.keeps_layer(instance)) {
        if let Some(service) = after.service_of(instance)
            && !layers.iter().any(|layer| layer.serves(&after, instance))
        {
            layers.push(WritableLayer {
                service: instance.service.clone(),
                index: instance.index,
                node: instance.node.clone(),
                hash: service.hash.clone(),
                serial: instance.serial,
            });
        }
    }

    let all = layers.clone();
    layers.retain(|layer| after.uses(layer) || after.may_resume(layer, &all));
    if layers == after.status.layers {
        return change;
    }

    after.status.layers = layers;
    Some(Change { status: after.status, ..change.unwrap_or_default() })
}
