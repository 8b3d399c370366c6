//! The settings of a task that are stored only if they are set.

use crate::spec::{MAX_LIST, check_target, is_word, require};
use crate::{
    BuildJob, Constraint, Definition, Deployment, Gang, Hardware, Lease, Service, Task, check_database_name,
    sparse_record,
};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

/// The label of the constraint that ties a service to the one whose network namespace it joins.
pub(crate) const NETWORK_LABEL: &str = "network";

sparse_record! {
    /// Further settings of a service. Like its task, they are stored encrypted.
    #[schemars(rename = "ServiceOptions")]
    pub struct Options {
        /// Runs an init process that forwards signals and reaps zombies.
        init: bool,
        /// Additional groups, by name or number.
        group_add: Vec<String>,
        /// CDI devices, as `VENDOR/CLASS=NAME`. `gpu=all` means the GPUs of any vendor.
        cdi_devices: BTreeSet<String>,
        /// The cores that it may use, such as `0-2,5`.
        cpuset: Option<String>,
        /// Disables setuid programs and file capabilities.
        no_new_privileges: bool,
        /// The size limit of the writable layer.
        layer_bytes: Option<u64>,
        /// Gives it only a loopback interface.
        no_network: bool,
        /// Networks that it shares with the services of other apps.
        networks: BTreeSet<String>,
        /// The app's own networks that it is on. They are set only if they separate some services.
        app_networks: BTreeSet<String>,
        /// It can reach only the overlay network.
        internal: bool,
        /// The name servers for names outside the cluster. The default is the node's.
        dns: Vec<IpAddr>,
        /// Search domains.
        dns_search: Vec<String>,
        /// Further names for services, or for `host.internal`.
        links: BTreeMap<String, String>,
        /// For a volume's mount, by its target: the file or directory in the volume that is mounted.
        subpaths: BTreeMap<String, String>,
        /// Files from the project's directory, by their mount's target.
        seeds: BTreeMap<String, Seed>,
        /// Buckets, by their mount's target.
        buckets: BTreeMap<String, BucketMount>,
        /// Builds an image instead of running one.
        build: Option<BuildJob>,
        /// For the only service of a job: its tasks start and restart together.
        gang: Option<Gang>,
        /// For a virtual machine.
        hardware: Hardware,
        /// The managed PostgreSQL database that it uses.
        postgres: Option<String>,
        /// The path of a program of the node. The container has the node's system directories instead of an image.
        host_program: Option<String>,
        /// The user and group that own its new volumes.
        volume_owner: Option<u32>,
        /// Derived: the leases on its devices. A submission replaces them.
        #[schemars(with = "BTreeSet<String>")]
        leases: BTreeSet<Lease>,
        /// The time between health checks during the start period.
        health_start_interval_millis: Option<u64>,
    }

    /// A small file or directory from the project. It is the whole initial content of the volume that is mounted at its
    /// target, or else a read-only mount.
    #[schemars(rename = "MountSeed")]
    pub struct Seed {
        /// A tar archive with one top-level entry, compressed with gzip, in base64.
        archive: String,
    }

    /// A bucket as a file system.
    pub struct BucketMount {
        /// The bucket.
        bucket: String,
        /// Refuses writes.
        read_only: bool,
    }
}

impl Service {
    /// The service whose network namespace it joins.
    pub fn network_owner(&self) -> Option<&str> {
        let mut rules = self.needs.constraints.iter();
        rules.find_map(|rule| (rule.label == NETWORK_LABEL).then_some(rule.value.as_str()))
    }

    /// Makes it run on the node of `owner`, in that service's network namespace.
    pub fn join_network_of(&mut self, owner: &str) {
        self.needs.constraints.push(Constraint {
            label: NETWORK_LABEL.into(),
            value: owner.into(),
            negated: false,
        });
        self.depends_on.entry(owner.into()).or_default();
    }
}

impl Options {
    /// The devices, programs and cores that its node must have.
    fn required_paths(&self) -> impl Iterator<Item = String> {
        let cores = self.cpuset.iter().flat_map(|list| list.split([',', '-']));
        let highest = cores.filter_map(|core| core.parse::<u32>().ok()).max();
        let core = highest.map(|core| format!("/sys/devices/system/cpu/cpu{core}"));
        let builder = self.build.as_ref().map(|_| BuildJob::PROGRAM.to_owned());
        let programs = builder.into_iter().chain(self.host_program.clone());
        self.cdi_devices.iter().cloned().chain(core).chain(programs)
    }

    fn check(&self, task: &Task) -> Result<(), String> {
        let lists = [
            self.group_add.len(),
            self.cdi_devices.len(),
            self.networks.len() + self.app_networks.len(),
            self.dns.len(),
            self.dns_search.len(),
            self.links.len(),
            self.subpaths.len(),
            self.seeds.len(),
            self.buckets.len(),
        ];
        require(lists.iter().all(|length| *length <= MAX_LIST), || {
            format!("the limit is {MAX_LIST} entries in a list")
        })?;
        self.postgres.as_deref().map(check_database_name).transpose()?;
        let names = self.networks.iter().chain(&self.app_networks).chain(&self.dns_search);
        names
            .chain(self.links.keys())
            .chain(self.links.values())
            .try_for_each(|name| require(is_word(name, 253, "._-"), || format!("invalid name {name:?}")))?;
        self.seeds.keys().chain(self.buckets.keys()).try_for_each(|target| check_target(target, task))?;
        self.subpaths.values().try_for_each(|path| {
            let is_plain =
                !path.contains('\0') && path.split('/').all(|part| !["", ".", ".."].contains(&part));
            require(is_plain && path.len() <= 1024, || {
                format!("the subpath {path:?} must be a plain relative path")
            })
        })
    }

    /// The first option that reaches beyond its workload, and therefore needs an administrator.
    fn privilege(&self) -> Option<&'static str> {
        let settings = [
            (!self.cdi_devices.is_empty(), "CDI devices"),
            (!self.networks.is_empty(), "a shared network"),
            (!self.buckets.is_empty(), "a bucket"),
            (self.hardware.bridge.is_some(), "a bridge"),
            (!self.hardware.usb.is_empty(), "a USB device"),
            (self.postgres.is_some(), "a PostgreSQL database"),
            (self.host_program.is_some(), "a program of the node"),
        ];
        settings.into_iter().find_map(|(is_set, name)| is_set.then_some(name))
    }
}

impl Definition {
    /// Checks the options of the service `name`, and adds what they require of its node.
    pub(crate) fn apply_options(&mut self, name: &str) -> Result<(), String> {
        if crate::is_default(&self.task.options) {
            return Ok(());
        }

        let Self { service, task } = &mut *self;
        let options = &task.options;
        options.check(task).map_err(|problem| format!("service {name}: {problem}"))?;
        let is_on_overlay = !(task.host_network || options.no_network) && service.network_owner().is_none();
        require(is_on_overlay || options.postgres.is_none(), || {
            format!("service {name}: `postgres` cannot be combined with `network_mode`")
        })?;

        let has_cdi_devices = !options.cdi_devices.is_empty();
        service.needs.paths.extend(options.required_paths());
        service.stop_first |= has_cdi_devices;
        let hardware = options.hardware.clone();
        hardware.apply(self)?;

        if let Some(gang) = &self.task.options.gang {
            gang.check(self)?;
        }
        if let Some(gang) = &mut self.task.options.gang {
            gang.one_per_node |= has_cdi_devices;
        }
        Ok(())
    }
}

impl Deployment {
    /// The options of each service.
    pub fn options(&self) -> impl Iterator<Item = (&String, &Options)> {
        self.services.iter().map(|(name, one)| (name, &one.task.options))
    }

    /// The settings of its gang, if it is one.
    pub fn gang(&self) -> Option<&Gang> {
        self.options().find_map(|(_, options)| options.gang.as_ref())
    }

    /// The first option that needs an administrator.
    pub fn privileged_option(&self) -> Option<String> {
        self.options()
            .find_map(|(service, options)| Some(format!("service {service} uses {}", options.privilege()?)))
    }
}
