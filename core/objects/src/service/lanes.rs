//! Computes the MD5 of several bodies at once.
//!
//! MD5 is sequential, so one stream leaves most of a core idle. With three or more bodies, each uses one SIMD lane. A
//! core of a small server CPU hashes 790 MiB/s for one body, 1,300 for four and 2,600 for eight.
//!
//! There is one thread for every four cores. New chunks join the running ones at the next slice. While several bodies
//! are arriving, a chunk waits briefly for the others.

use bytes::Bytes;
use md5_many::{Md5Many, Md5State};
use parking_lot::{Condvar, Mutex};
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use stead_runtime::blocking_detached;
use stead_runtime::priority::at_low_priority;
use tokio::sync::oneshot;

/// Bodies that one thread takes side by side.
const LANES: usize = 8;
/// The number of bodies from which lanes are faster than sequential hashing.
const LANES_FROM: usize = 3;
/// The bytes hashed per body before the set of jobs is updated. A multiple of MD5's block size.
const SLICE_BYTES: usize = 64 * 1024;
const BLOCK_BYTES: usize = 64;
/// The bodies of this many recent chunks count as arriving.
const RECENT_CHUNKS: usize = 8;
/// About the time that a busy node takes to store one chunk of each body.
const GATHER_TIMEOUT: Duration = Duration::from_millis(5);

/// A chunk to hash, with the MD5 state of its body.
struct Job {
    state: Md5State,
    chunk: Bytes,
    /// Bytes of the chunk that are hashed.
    at: usize,
    answer: oneshot::Sender<Md5State>,
}

impl Job {
    fn rest(&self) -> &[u8] {
        &self.chunk[self.at..]
    }
}

#[derive(Default)]
struct Queue {
    waiting: VecDeque<Job>,
    threads: usize,
    recent: VecDeque<u64>,
    bodies: u64,
}

/// Hashes chunks of many bodies; cheap to clone.
#[derive(Clone)]
pub(super) struct Lanes {
    queue: Arc<Mutex<Queue>>,
    arrived: Arc<Condvar>,
    threads_max: usize,
}

impl Default for Lanes {
    fn default() -> Self {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        Self { queue: Arc::default(), arrived: Arc::default(), threads_max: cores.div_ceil(4) }
    }
}

impl Lanes {
    /// An id for a new body.
    pub(super) fn body(&self) -> u64 {
        let mut queue = self.queue.lock();
        queue.bodies += 1;
        queue.bodies
    }

    /// Returns `state` updated with `chunk`.
    pub(super) async fn update(&self, body: u64, state: Md5State, chunk: Bytes) -> Md5State {
        let (answer, done) = oneshot::channel();
        let is_bulk = chunk.len() == crate::transfer::BLOCK_BYTES;
        let job = Job { state, chunk, at: 0, answer };
        let begin = {
            let mut queue = self.queue.lock();
            queue.waiting.push_back(job);
            queue.recent.truncate(RECENT_CHUNKS - 1);
            queue.recent.push_front(body);
            self.arrived.notify_all();
            let begin = queue.threads < self.threads_max;
            queue.threads += usize::from(begin);
            begin
        };
        if begin {
            let lanes = self.clone();
            blocking_detached(move || match is_bulk {
                true => at_low_priority(|| lanes.work()),
                false => lanes.work(),
            });
        }
        match done.await {
            Ok(state) => state,
            Err(_) => panic!("the hashing thread panicked"),
        }
    }

    /// Hashes until the queue is empty.
    fn work(&self) {
        let _whatever_happens = PanicGuard(self);
        let many = Md5Many::new();
        let mut jobs = Vec::with_capacity(LANES);
        while self.take(&mut jobs) {
            step(many, &mut jobs);
            while let Some(done) = jobs.iter().position(|job: &Job| job.rest().is_empty()) {
                let job = jobs.swap_remove(done);
                // The upload may have been cancelled.
                let _ = job.answer.send(job.state);
            }
        }
    }

    /// Refills `jobs` from the queue. If there are none, it records that this thread has ended and returns false.
    fn take(&self, jobs: &mut Vec<Job>) -> bool {
        let mut queue = self.queue.lock();
        if jobs.is_empty() && has_lanes() {
            // A body with a single chunk has no further ones to wait for.
            let repeats = |body: &&u64| queue.recent.iter().filter(|other| other == body).count() > 1;
            let arriving = BTreeSet::from_iter(queue.recent.iter().filter(repeats)).len();
            let is_incomplete = |queue: &mut Queue| arriving >= LANES_FROM && queue.waiting.len() < arriving;
            self.arrived.wait_while_for(&mut queue, is_incomplete, GATHER_TIMEOUT);
        }
        while jobs.len() < LANES {
            let Some(job) = queue.waiting.pop_front() else {
                break;
            };
            jobs.push(job);
        }
        queue.threads -= usize::from(jobs.is_empty());
        !jobs.is_empty()
    }
}

/// Fails the waiting jobs after a panic, so that the next chunk starts a new thread.
struct PanicGuard<'a>(&'a Lanes);

impl Drop for PanicGuard<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let mut queue = self.0.queue.lock();
            queue.threads -= 1;
            queue.waiting.clear();
        }
    }
}

/// Whether this processor has lanes that are worth it: measured with AVX2 only.
fn has_lanes() -> bool {
    #[cfg(target_arch = "x86_64")]
    return std::arch::is_x86_feature_detected!("avx2");
    #[cfg(not(target_arch = "x86_64"))]
    false
}

/// The next slice of every job.
fn step(many: Md5Many, jobs: &mut [Job]) {
    let shortest = jobs.iter().map(|job| job.rest().len()).min().unwrap_or(0);
    let length = shortest.min(SLICE_BYTES) / BLOCK_BYTES * BLOCK_BYTES;
    if jobs.len() < LANES_FROM || length == 0 || !has_lanes() {
        for job in jobs {
            let length = job.rest().len().min(SLICE_BYTES);
            let slice = &job.chunk[job.at..job.at + length];
            job.state.update(slice);
            job.at += length;
        }
        return;
    }
    // Unused lanes repeat the first job's bytes, because only a full set of lanes is fast.
    let mut states = [Md5State::new(); LANES];
    let mut slices = [&jobs[0].rest()[..length]; LANES];
    for (lane, job) in jobs.iter().enumerate() {
        states[lane] = job.state;
        slices[lane] = &job.rest()[..length];
    }
    many.update_many(&mut states, &slices);
    for (job, state) in jobs.iter_mut().zip(states) {
        job.state = state;
        job.at += length;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use md5::{Digest as _, Md5};
    use std::time::Duration;

    /// Bodies of many lengths, at once and one after the other, against another implementation.
    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn every_body_has_its_own_md5_whoever_is_beside_it() {
        let lanes = Lanes::default();
        let lengths = [0, 1, 63, 64, 65, 64 * 1024, 64 * 1024 + 1, 300_000, 1 << 20, 1 << 20, 1 << 20];
        let body =
            |seed: usize, length: usize| -> Bytes { (0..length).map(|at| (at * 31 + seed) as u8).collect() };
        let hash = async |seed: usize, length: usize| {
            let (first, second) = (body(seed, 1 << 18), body(seed + 1, length));
            let body = lanes.body();
            let state = lanes.update(body, Md5State::new(), first.clone()).await;
            let state = lanes.update(body, state, second.clone()).await;
            let expected = Md5::new().chain_update(&first).chain_update(&second).finalize();
            assert_eq!(hex::encode(state.finalize()), hex::encode(expected), "{length}");
        };
        let all = lengths.iter().enumerate().map(|(seed, length)| hash(seed, *length));
        futures::future::join_all(all).await;
        hash(7, 100).await;
        // The thread replies before it ends.
        let ended = async {
            while lanes.queue.lock().threads > 0 {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(10), ended).await.unwrap();
    }
}
