//! Reads the definition of a virtual machine, so that its module can show and change it.

use crate::Scheduler;
use crate::service::no_such_service;
use stead_module::Failure;
use stead_workload::{Definition, Instance, Kind};

impl Scheduler {
    /// A service of a machine's current revision, with its decrypted task. The route must have authorized the caller.
    pub async fn machine(&self, name: &str, service: &str) -> Result<Definition, Failure> {
        let snapshot = self.current().await?;
        let workload = snapshot.find(Kind::Vm, name)?;
        let instance = Instance {
            service: service.to_owned(),
            revision: workload.status.current,
            ..Instance::default()
        };
        let service = workload.service_of(&instance).ok_or_else(|| no_such_service(workload, service))?;
        Ok(Definition { service: service.clone(), task: self.task(workload, &instance).await? })
    }
}
