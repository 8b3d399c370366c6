//! Gangs on three nodes with two cores each.

use super::*;

struct Cluster {
    nodes: Vec<Node>,
    jobs: Vec<(Workload, Gang)>,
}

impl Cluster {
    fn new() -> Self {
        Self { nodes: Simulation::new(Kind::Job).nodes, jobs: Vec::new() }
    }

    fn submit(&mut self, tasks: u32, cpu_millis: u64, retries: u32) {
        let (mut simulation, mut task) = (Simulation::new(Kind::Job), service("task", tasks, None));
        task.needs.cpu_millis = cpu_millis;
        simulation.deploy(&[("task", task)]);
        simulation.workload.id = self.jobs.len() as u64;
        let gang = Gang { retries, ..Gang::default() };
        self.jobs.push((simulation.workload, gang));
    }

    fn job(&self, index: usize) -> &Workload {
        &self.jobs[index].0
    }

    fn status(&self, index: usize) -> (Phase, &str) {
        let status = &self.job(index).status;
        (status.phase, &status.message)
    }

    /// Plans every job once, and checks that each change places all tasks or none.
    fn step(&mut self) -> bool {
        let mut has_changed = false;
        for index in 0..self.jobs.len() {
            let mut others = Usage::default();
            for (other, _) in self.jobs.iter().filter(|(one, _)| one.id != index as u64) {
                others.add(other, &other.instances);
            }
            let (job, gang) = &mut self.jobs[index];
            let Some(change) = plan_gang(job, gang, &self.nodes, &others).change else {
                continue;
            };
            let added = change.put.iter().filter(|one| one.serial > job.last_serial).count();
            let tasks = job.services().next().unwrap().1.replicas as usize;
            job.apply(change);
            assert!(added == 0 || (added == tasks && job.instances.len() == tasks), "{job:#?}");
            assert!(job.gang_attempt() <= gang.max_attempts());
            assert!(!job.is_finished() || !job.instances.iter().any(Instance::is_live));
            has_changed = true;
        }
        has_changed
    }

    /// Online nodes start and stop their instances.
    fn report(&mut self) {
        for (job, _) in &self.jobs {
            for instance in &job.instances {
                let mut online = self.nodes.iter_mut().filter(|node| node.capacity.is_some());
                if let Some(node) = online.find(|node| node.id == instance.node) {
                    let observed = node.instances.entry(job.instance_id(instance)).or_default();
                    observed.state = match observed.exit {
                        Some(_) => State::Exited,
                        None if instance.stopping => State::Stopped,
                        None => State::Starting,
                    };
                }
            }
        }
    }

    fn settle(&mut self) {
        let mut steps = std::iter::repeat_with(|| {
            self.report();
            self.step()
        });
        assert!(steps.by_ref().take(20).any(|has_changed| !has_changed));
    }

    fn exit(&mut self, index: usize, rank: u32, code: i32) {
        let job = &self.jobs[index].0;
        for instance in job.instances.iter().filter(|one| one.index == rank) {
            let node = self.nodes.iter_mut().find(|node| node.id == instance.node);
            let observed = node.unwrap().instances.entry(job.instance_id(instance)).or_default();
            (observed.state, observed.exit) = (State::Exited, Some(code));
        }
    }

    fn set_online(&mut self, index: usize, online: bool) {
        self.nodes[index].capacity = node("", "").capacity.filter(|_| online);
        self.nodes[index].lost = ["apps"].into_iter().filter(|_| !online).collect();
        self.nodes[index].instances.clear();
    }

    fn homes(&self, index: usize) -> Vec<&str> {
        Vec::from_iter(self.job(index).instances.iter().map(|one| one.node.as_str()))
    }
}

#[test]
fn competing_gangs_run_one_after_another() {
    let mut cluster = Cluster::new();
    cluster.submit(4, 1000, 0);
    cluster.submit(4, 1000, 0);
    cluster.settle();
    assert_eq!(cluster.status(0), (Phase::Running, ""));
    let (phase, message) = cluster.status(1);
    assert!(phase == Phase::Pending && cluster.homes(1).is_empty());
    assert!(message.starts_with("waiting for other workloads to end, because only 2 of 4 tasks fit: a has"));
    for job in 0..2 {
        (0..4).for_each(|rank| cluster.exit(job, rank, 0));
        cluster.settle();
        assert_eq!(cluster.status(job), (Phase::Succeeded, ""));
    }
}

#[test]
fn a_failure_restarts_all_tasks_until_no_retries_remain() {
    let mut cluster = Cluster::new();
    cluster.submit(3, 0, 1);
    cluster.settle();
    cluster.exit(0, 0, 0);
    cluster.exit(0, 1, 7);
    cluster.step();
    let cause = "attempt 1 of 2 ended: task.2: exited with code 7";
    assert_eq!(cluster.status(0).1, format!("{cause}; stopping all tasks"));
    assert!(!cluster.step(), "the next attempt must wait for the last task");
    cluster.settle();
    assert_eq!(cluster.status(0).1, format!("{cause}; restarted as attempt 2"));
    assert!(cluster.job(0).instances.iter().all(|one| one.is_live() && one.serial > 3));
    cluster.exit(0, 2, 1);
    cluster.settle();
    let cause = "attempt 2 of 2 ended: task.3: exited with code 1";
    assert_eq!(cluster.status(0), (Phase::Failed, cause));
}

#[test]
fn a_task_that_exits_cleanly_while_it_is_stopped_has_not_succeeded() {
    let mut cluster = Cluster::new();
    cluster.submit(2, 0, 1);
    cluster.settle();
    cluster.nodes[0].draining = true;
    cluster.step();
    (0..2).for_each(|rank| cluster.exit(0, rank, 0));
    cluster.settle();
    let message = "attempt 1 of 2 ended: node a is draining; restarted as attempt 2";
    assert_eq!(cluster.status(0), (Phase::Running, message));
    assert_eq!(cluster.homes(0), ["b", "c"]);
}

#[test]
fn a_lost_node_costs_one_attempt_and_replaces_the_cause() {
    let mut cluster = Cluster::new();
    cluster.submit(3, 2000, 1);
    cluster.settle();
    cluster.nodes[0].capacity = None;
    cluster.exit(0, 1, 1);
    cluster.settle();
    assert!(cluster.status(0).1.ends_with("stopping all tasks"));
    cluster.set_online(0, false);
    cluster.settle();
    let expected = "attempt 1 of 2 ended: task.1: its node a is offline; \
        waiting for more nodes, because even on idle nodes only 2 of 3 tasks fit: a is offline";
    assert!(cluster.status(0).1.starts_with(expected), "{:?}", cluster.status(0));
    assert!(!cluster.job(0).instances.iter().any(Instance::is_live));
    cluster.set_online(0, true);
    cluster.settle();
    assert_eq!((cluster.status(0).0, cluster.job(0).gang_attempt()), (Phase::Running, 2));
}

#[test]
fn a_drain_never_ends_a_gang_that_cannot_restart() {
    for (tasks, retries, obstacle) in [(3, 1, "it fits nowhere else"), (2, 0, "no retries remain")] {
        let mut cluster = Cluster::new();
        cluster.submit(tasks, 2000, retries);
        cluster.settle();
        cluster.nodes[0].draining = true;
        cluster.settle();
        let message = format!("staying on the draining node a, because {obstacle}");
        assert_eq!(cluster.status(0), (Phase::Running, message.as_str()));
    }
}

#[test]
fn removal_gives_up_the_tasks_of_a_lost_node() {
    let mut cluster = Cluster::new();
    cluster.submit(3, 0, 1);
    cluster.settle();
    cluster.jobs[0].0.status.phase = Phase::Removing;
    cluster.set_online(0, false);
    cluster.settle();
    assert!(cluster.homes(0).is_empty() && cluster.status(0).0 == Phase::Removing);
}

#[test]
fn invalid_gangs_are_refused_and_gpus_need_a_node_each() {
    let normalize = |change: fn(&mut Definition)| {
        let mut definition = Definition::default();
        definition.task.options.gang = Some(Gang::default());
        definition.service.replicas = 4;
        change(&mut definition);

        let mut deployment = Deployment::default();
        deployment.services.insert("task".into(), definition);
        deployment.normalize().map(|()| deployment.gang().unwrap().clone())
    };
    assert!(normalize(|one| one.service.replicas = 0).is_err());
    assert!(normalize(|one| one.service.parallel = Some(3)).is_err());
    assert!(normalize(|one| one.task.restart = Restart::Failure).is_err());
    assert!(normalize(|one| one.task.host_network = true).is_err());
    assert!(normalize(|one| one.task.options.no_network = true).is_err());
    let place = |gang: Gang| gang.place(&service("", 4, None), &Cluster::new().nodes, &Usage::default());
    assert_eq!(place(normalize(|_| {}).unwrap()).unwrap().len(), 4);
    let with_gpu = normalize(|one| one.task.options.cdi_devices = ["gpu=all".into()].into());
    let refusal = place(with_gpu.unwrap()).unwrap_err();
    assert!(refusal.starts_with("only 3 of 4 tasks fit: a accepts only one task"));
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn every_gang_ends_after_any_sequence_of_faults(
        sizes in prop::collection::vec((1..=6u32, 0..4u32), 3),
        faults in prop::collection::vec((0..7u8, 0..3usize, 0..6u32), 0..60),
    ) {
        let mut cluster = Cluster::new();
        sizes.iter().for_each(|(tasks, retries)| cluster.submit(*tasks, 1000, *retries));
        for (fault, index, rank) in faults {
            match fault {
                0 | 1 => cluster.exit(index, rank, fault.into()),
                2 | 3 => cluster.set_online(index, fault == 3),
                4 => cluster.nodes[index].draining ^= true,
                _ => cluster.report(),
            }
            cluster.step();
            for node in &cluster.nodes {
                let all = cluster.jobs.iter().flat_map(|(job, _)| &job.instances);
                prop_assert!(all.filter(|one| one.is_live() && one.node == node.id).count() <= 2);
            }
        }
        for index in 0..3 {
            cluster.set_online(index, true);
            cluster.nodes[index].draining = false;
        }
        for _ in 0..4 {
            cluster.settle();
            (0..3).for_each(|job| (0..6).for_each(|rank| cluster.exit(job, rank, 0)));
        }
        cluster.settle();
        prop_assert!(cluster.jobs.iter().all(|(job, _)| job.is_finished()));
    }
}
