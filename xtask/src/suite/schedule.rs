//! Runs steps concurrently, longest first, while their expected CPU use fits the machine.
//!
//! Most steps mainly wait. The CPU budget lets many of those overlap without starving the nodes under test,
//! which would cause elections and timeouts. The estimates are in `steps.txt`.

use super::catalog::Step;
use crate::Outcome;
use std::cmp::Reverse;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::mpsc;

/// CPU budget per core, in percent. It exceeds 100 because steps rarely peak together.
const BUDGET_PER_CORE: usize = 115;

struct Queue<'a> {
    pending: Vec<&'a Step>,
    running: Vec<&'a Step>,
    jobs: usize,
    budget: usize,
}

fn blocks_any(step: &Step, others: &[&Step]) -> bool {
    others.iter().any(|other| other.definition.after.contains(&step.name))
}

impl<'a> Queue<'a> {
    fn new(steps: &[&'a Step], jobs: usize, cores: usize) -> Self {
        let mut pending = steps.to_vec();
        pending.sort_by_key(|step| Reverse((blocks_any(step, steps), step.seconds)));
        Self { pending, running: Vec::new(), jobs, budget: cores * BUDGET_PER_CORE }
    }

    /// Marks the first step that can start now as running.
    fn start(&mut self) -> Option<&'a Step> {
        let load: usize = self.running.iter().map(|step| step.load).sum();
        let fits = |step: &Step| load == 0 || load + step.load <= self.budget;
        let index = self.pending.iter().position(|step| {
            // Smaller steps must not overtake one that others wait for, or that chain would run alone at the end.
            let mut unfinished = self.pending.iter().chain(&self.running);
            let blocked = unfinished.any(|other| step.definition.after.contains(&other.name));
            !blocked && (fits(step) || blocks_any(step, &self.pending))
        })?;
        if !fits(self.pending[index]) || self.running.len() >= self.jobs {
            return None;
        }
        let step = self.pending.remove(index);
        self.running.push(step);
        Some(step)
    }

    fn finish(&mut self, name: &str) {
        self.running.retain(|step| step.name != name);
    }
}

/// Calls `perform` for each step, at most `jobs` at once. Returns the results in the order of `steps`.
pub fn run<'a, T: Send>(
    steps: &[&'a Step],
    jobs: usize,
    perform: impl Fn(&'a Step) -> T + Sync,
) -> Outcome<Vec<T>> {
    let mut queue = Queue::new(steps, jobs, std::thread::available_parallelism()?.get());
    let (sender, finished) = mpsc::channel();
    let mut results = Vec::new();
    std::thread::scope(|scope| -> Outcome {
        while results.len() < steps.len() {
            while let Some(step) = queue.start() {
                let (sender, perform) = (&sender, &perform);
                scope.spawn(move || {
                    sender.send((step.name, catch_unwind(AssertUnwindSafe(|| perform(step)))))
                });
            }
            if queue.running.is_empty() {
                return Err("the steps have a dependency cycle".into());
            }
            let (name, result) = finished.recv()?;
            queue.finish(name);
            results.push((name, result.map_err(|_| format!("step {name} panicked"))?));
        }
        Ok(())
    })?;
    results.sort_by_key(|(name, _)| steps.iter().position(|step| step.name == *name));
    Ok(results.into_iter().map(|(_, result)| result).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::suite::catalog;

    #[test]
    fn a_step_that_others_wait_for_is_not_overtaken() {
        let all = catalog::steps().unwrap();
        let step = |name| all.iter().find(|step| step.name == name).unwrap();
        let mut queue = Queue::new(&["tests", "lints", "slow-clients"].map(step), 12, 1);
        queue.running.push(step("scripts"));
        queue.budget = step("scripts").load + step("slow-clients").load;
        assert!(queue.start().is_none());
        queue.finish("scripts");
        assert_eq!(queue.start().unwrap().name, "tests");
    }

    #[test]
    fn every_step_runs_after_its_prerequisites_and_within_the_limits() {
        let all = catalog::steps().unwrap();
        for (jobs, cores) in [(1, 8), (12, 1), (12, 2), (12, 64)] {
            let mut queue = Queue::new(&all.iter().collect::<Vec<_>>(), jobs, cores);
            let mut finished = Vec::new();
            for _ in &all {
                while let Some(step) = queue.start() {
                    assert!(
                        step.definition.after.iter().all(|name| finished.contains(name)),
                        "{}",
                        step.name
                    );
                    let load: usize = queue.running.iter().map(|step| step.load).sum();
                    assert!(load <= queue.budget.max(step.load));
                    assert!(queue.running.len() <= jobs);
                }
                let name = queue.running[0].name;
                queue.finish(name);
                finished.push(name);
            }
            assert!(queue.pending.is_empty() && queue.running.is_empty());
        }
    }
}
