//! `stead job run`.

use clap::Args;
use std::collections::BTreeMap;
use stead_module::failure::Failure;
use stead_scheduler::cli::{Remote, pair};
use stead_scheduler::invalid;
use stead_workload::units::{parse_bytes, parse_cores};
use stead_workload::{BucketMount, Definition, Deployment, Gang, Needs, Options, Restart, Service, Task};

/// The parallelism of a job that sets none.
const DEFAULT_PARALLEL: u32 = 8;
/// A gang needs retries to survive the loss of a node.
const DEFAULT_GANG_RETRIES: u32 = 3;
const SERVICE: &str = "task";

pub const EXAMPLES: &str = "\
Examples:
  stead job run --count 20 encoder:1 sh -c 'encode part-$STEAD_JOB_INDEX'
  stead job run --gang --count 2 --gpus all --bucket models:/models \\
      trainer:1 torchrun train.py

The tasks of a gang get RANK, WORLD_SIZE, MASTER_ADDR, MASTER_PORT,
STEAD_JOB_ATTEMPT and the PET_ variables of torchrun.
Buckets and devices need an administrator.";

#[derive(Args)]
pub struct RunOptions {
    /// The job's name [default: a random one]
    #[arg(long)]
    name: Option<String>,
    /// The number of tasks; each gets STEAD_JOB_INDEX, from 0, and STEAD_JOB_COUNT
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..))]
    count: u32,
    /// How many tasks may run at once, spread over the nodes
    #[arg(long, default_value_t = DEFAULT_PARALLEL)]
    parallel: u32,
    /// Start all tasks together or none, and restart all if one fails or loses its node
    #[arg(long, conflicts_with = "parallel")]
    gang: bool,
    /// Give each task of a gang its own node; GPUs imply this
    #[arg(long, requires = "gang")]
    one_per_node: bool,
    /// How often to repeat a task that fails, or to restart a gang [default: 0, or 3 with --gang]
    #[arg(long)]
    retries: Option<u32>,
    /// The cores that each task reserves and may use
    #[arg(long, value_parser = parse_cores)]
    cpus: Option<u64>,
    /// The memory that each task reserves and may use, such as 512M
    #[arg(long, value_parser = parse_bytes)]
    memory: Option<u64>,
    /// The size of /dev/shm [default: 64M]
    #[arg(long, value_name = "SIZE", value_parser = parse_bytes)]
    shm_size: Option<u64>,
    /// Mount a bucket in each task; append :ro to refuse writes
    #[arg(long, value_name = "BUCKET:PATH", value_parser = bucket)]
    bucket: Vec<(String, BucketMount)>,
    /// A device's path or id, with an optional :PATH in the task, or a CDI name such as nvidia.com/gpu=0
    #[arg(long)]
    device: Vec<String>,
    /// The GPUs of its node that each task gets: all, or a number
    #[arg(long, value_name = "COUNT")]
    gpus: Option<String>,
    /// An environment variable
    #[arg(short, long, value_name = "NAME=VALUE", value_parser = pair)]
    env: Vec<(String, String)>,
    /// An environment variable whose value is a secret of the cluster
    #[arg(long, value_name = "NAME=SECRET", value_parser = pair)]
    secret: Vec<(String, String)>,
    /// Do not wait for the job
    #[arg(short, long)]
    detach: bool,
    /// The image
    image: String,
    /// The command [default: the image's]
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    command: Vec<String>,
}

/// Returns the target and the mount.
fn bucket(text: &str) -> Result<(String, BucketMount), &'static str> {
    let (name, target, read_only) = match Vec::from_iter(text.split(':'))[..] {
        [name, target] | [name, target, "rw"] => (name, target, false),
        [name, target, "ro"] => (name, target, true),
        _ => ("", "", false),
    };
    if name.is_empty() || !target.starts_with('/') {
        return Err("expected BUCKET:/PATH or BUCKET:/PATH:ro");
    }
    let mount = BucketMount { bucket: name.into(), read_only };
    Ok((target.into(), mount))
}

impl RunOptions {
    fn gang(&self) -> Option<Gang> {
        self.gang.then(|| Gang {
            retries: self.retries.unwrap_or(DEFAULT_GANG_RETRIES),
            one_per_node: self.one_per_node,
        })
    }

    fn buckets(&self) -> Result<BTreeMap<String, BucketMount>, String> {
        let mut buckets = BTreeMap::<String, _>::new();
        for (target, mount) in &self.bucket {
            if buckets.keys().any(|other| std::path::Path::new(other) == std::path::Path::new(target)) {
                return Err(format!("two buckets have the path {target}"));
            }
            buckets.insert(target.clone(), mount.clone());
        }
        Ok(buckets)
    }

    fn into_deployment(self) -> Result<Deployment, String> {
        let options = Options { gang: self.gang(), buckets: self.buckets()?, ..Options::default() };
        let mut task = Task {
            image: self.image,
            command: Some(self.command).filter(|command| !command.is_empty()),
            environment: self.env.into_iter().collect(),
            secret_environment: self.secret.into_iter().collect(),
            cpu_millis: self.cpus,
            memory_bytes: self.memory,
            shm_bytes: self.shm_size,
            options,
            ..Task::default()
        };
        if !self.gang {
            (task.restart, task.max_restarts) = (Restart::Failure, Some(self.retries.unwrap_or(0)));
        }
        stead_compose::add_devices(&self.device, self.gpus.as_deref(), &mut task)?;
        let service = Service {
            replicas: self.count,
            parallel: (!self.gang).then_some(self.parallel),
            needs: Needs { cpu_millis: self.cpus.unwrap_or(0), ..Needs::default() },
            ..Service::default()
        };
        Ok(Deployment {
            services: [(SERVICE.into(), Definition { service, task })].into(),
            ..Deployment::default()
        })
    }
}

pub async fn submit(remote: &Remote<'_>, mut options: RunOptions) -> Result<(), Failure> {
    let random = || format!("job-{:08x}", stead_runtime::Rng::system().below(1 << 32));
    let (name, detach) = (options.name.take().unwrap_or_else(random), options.detach);
    let deployment = options.into_deployment().map_err(invalid)?;
    remote.finish(remote.put(&name, &deployment).await?, detach).await
}
