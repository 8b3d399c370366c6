//! Finds a good layout by ruin and recreate: empty some hosts, refill them greedily, and keep the result if it
//! is no worse. The search is deterministic.

use super::problem::{Layout, Problem, ratio};
use crate::route::uniform;

/// Replacing everything on all disks must gain this multiple of the minimum gain.
const CHURN_FACTOR: f64 = 4.0;

/// Extra replicas leave this share of each disk budget free for growth.
const HEADROOM_PERCENT: u64 = 10;

/// The choices for [`Strategy::slices`]. The first rounds try each on all hosts.
const SLICES: [u64; 4] = [1, 2, 4, 8];

/// The parameters of one greedy pass.
struct Strategy {
    /// The hosts to empty and refill.
    hosts: Vec<usize>,
    /// The value of keeping a stored byte in place.
    retention: f64,
    /// A copy is credited with at most `1 / slices` of its host's egress. This spreads a very popular item,
    /// which would otherwise saturate a host and waste its disk.
    slices: u64,
    /// The exponent of the random factor on each priority; 0 for none.
    noise: f64,
    seed: usize,
}

/// An action of the greedy pass. Actions of equal priority run in this order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Action {
    /// Serve unmet demand from hosts that already have the item.
    Reuse,
    /// Keep the remaining copies where they fit.
    Keep,
    /// Serve unmet demand from any host.
    Add,
}

impl Problem {
    /// Returns a layout within the disk budgets. It removes copies only from hosts that are over budget, unless
    /// that raises the bytes served by more than the fraction `min_gain`.
    pub fn solve(&self, bound: u64, min_gain: f64, rounds: usize) -> Layout {
        let movable: Vec<_> = (0..self.hosts.len()).filter(|host| self.hosts[*host].disk > 0).collect();
        let retention = CHURN_FACTOR * min_gain * ratio(bound, self.hosts.iter().map(|host| host.disk).sum());
        let score = |layout: &Layout| {
            let evicted = self.evicted(layout);
            (self.flow(layout).served as f64 - retention * evicted, -evicted)
        };
        let baseline = self.baseline();
        let mut best = (score(&baseline), baseline.clone());
        for seed in 0..rounds {
            if movable.is_empty() || best.0 >= (bound as f64, 0.0) {
                break;
            }
            let draw = |key: usize, choices: usize| {
                (uniform((seed, "strategy", key)) * choices as f64) as usize % choices
            };
            let mut strategy = Strategy {
                hosts: movable.clone(),
                retention,
                slices: SLICES[seed % SLICES.len()],
                noise: 0.0,
                seed,
            };
            if seed >= SLICES.len() {
                strategy.hosts = (0..=draw(0, 4)).map(|key| movable[draw(2 + key, movable.len())]).collect();
                strategy.noise = [0.0, 0.2, 1.5][draw(1, 3)];
            }
            let layout = self.recreate(&best.1, &strategy);
            let value = score(&layout);
            if value >= best.0 {
                best = (value, layout);
            }
        }
        let (baseline, best) = (self.replicate(baseline), self.replicate(best.1));
        let threshold = if self.evicted(&best) > self.evicted(&baseline) { min_gain } else { 0.0 };
        let worthwhile =
            self.flow(&best).served as f64 > self.flow(&baseline).served as f64 * (1.0 + threshold);
        if worthwhile { best } else { baseline }
    }

    /// The current layout, with as little removed as the disk budgets require.
    fn baseline(&self) -> Layout {
        let current = self.current();
        if self.free_disk(&current).is_some() {
            return current;
        }
        let retention = 1.0 + self.items.iter().map(|item| item.density()).sum::<f64>();
        self.recreate(
            &current,
            &Strategy { hosts: (0..self.hosts.len()).collect(), retention, slices: 1, noise: 0.0, seed: 0 },
        )
    }

    /// The bytes that a layout removes from their current hosts.
    fn evicted(&self, layout: &Layout) -> f64 {
        let items = self.items.iter().zip(layout);
        items
            .map(|(item, hosts)| {
                item.size as f64 * item.held.iter().filter(|host| !hosts.contains(host)).count() as f64
            })
            .sum()
    }

    fn recreate(&self, layout: &Layout, strategy: &Strategy) -> Layout {
        let mut layout = layout.clone();
        layout.iter_mut().for_each(|hosts| hosts.retain(|host| !strategy.hosts.contains(host)));
        let mut flow = self.flow(&layout);
        let mut free: Vec<_> = self.hosts.iter().map(|host| host.disk).collect();
        let bias: Vec<_> = (0..self.hosts.len())
            .map(|host| uniform((strategy.seed, "host", host)).powf(strategy.noise))
            .collect();

        for (_, action, index) in self.actions(&flow.unmet, strategy) {
            let item = &self.items[index];
            while action == Action::Keep || flow.unmet[index] > 0 {
                let eligible = strategy.hosts.iter().copied().filter(|host| {
                    (action == Action::Add || item.held.contains(host))
                        && (action == Action::Keep || flow.spare[*host] > 0)
                });
                // Dense items come first, and go to the hosts that have the most egress left per free byte.
                let need = |host: usize| bias[host] * ratio(flow.spare[host], free[host]);
                let fitting =
                    eligible.filter_map(|host| Some((host, self.cost(&layout, index, host, free[host])?)));
                let Some((host, cost)) =
                    fitting.min_by(|a, b| a.1.cmp(&b.1).then(need(b.0).total_cmp(&need(a.0))))
                else {
                    break;
                };
                free[host] -= cost;
                self.place(&mut layout, index, host);
                let slice = self.hosts[host].egress.div_ceil(strategy.slices);
                for unmet in &mut flow.unmet[item.first..=index] {
                    let amount = slice.min(*unmet).min(flow.spare[host]);
                    *unmet -= amount;
                    flow.spare[host] -= amount;
                }
            }
        }
        layout
    }

    /// The actions of a greedy pass, by descending value per stored byte.
    fn actions(&self, unmet: &[u64], strategy: &Strategy) -> Vec<(f64, Action, usize)> {
        let mut actions = Vec::new();
        for &index in &self.by_density {
            let held = self.items[index].held.iter().any(|host| strategy.hosts.contains(host));
            if unmet[index] > 0 {
                let value = self.marginal_density(unmet, index)
                    * uniform((strategy.seed, index)).powf(strategy.noise);
                actions.push((value, Action::Add, index));
                actions.extend(held.then_some((value + strategy.retention, Action::Reuse, index)));
            }
            actions.extend(held.then_some((strategy.retention, Action::Keep, index)));
        }
        actions.sort_by(|a, b| b.0.total_cmp(&a.0).then(a.1.cmp(&b.1)));
        actions
    }

    /// Unmet demand per byte of an item together with the less dense subtrees that it requires.
    fn marginal_density(&self, unmet: &[u64], index: usize) -> f64 {
        let part = |index: usize| (unmet[index], self.items[index].size);
        let mut required: Vec<_> = (self.items[index].first..index).map(part).collect();
        required.sort_by(|a, b| ratio(a.0, a.1).total_cmp(&ratio(b.0, b.1)));
        let (mut demand, mut size) = part(index);
        for subtree in required {
            if ratio(subtree.0, subtree.1) < ratio(demand, size) {
                (demand, size) = (demand + subtree.0, size + subtree.1);
            }
        }
        ratio(demand, size)
    }

    /// The disk that a new copy takes, if the host can receive it.
    fn cost(&self, layout: &Layout, index: usize, host: usize, free: u64) -> Option<u64> {
        let item = &self.items[index];
        if item.size > free || layout[index].contains(&host) || item.blocked.contains(&host) {
            return None;
        }
        let missing = (item.first..=index).filter(|part| !layout[*part].contains(&host));
        Some(missing.map(|part| self.items[part].size).sum()).filter(|cost| *cost <= free)
    }

    fn place(&self, layout: &mut Layout, index: usize, host: usize) {
        for hosts in &mut layout[self.items[index].first..=index] {
            if !hosts.contains(&host) {
                hosts.push(host);
            }
        }
    }

    /// Fills unused disk with replicas for failover, starting with the items that have the fewest copies.
    fn replicate(&self, mut layout: Layout) -> Layout {
        let free = self.free_disk(&layout).unwrap_or_default().into_iter().zip(&self.hosts);
        let mut free: Vec<_> =
            free.map(|(free, host)| free.saturating_sub(host.disk * HEADROOM_PERCENT / 100)).collect();
        let mut open = self.by_density.clone();
        for copies in 0..self.hosts.len() {
            open.retain(|&index| {
                if layout[index].len() + self.items[index].pinned.len() > copies {
                    return true;
                }
                let fitting = (0..free.len())
                    .filter_map(|host| Some((host, self.cost(&layout, index, host, free[host])?)));
                let Some((host, cost)) = fitting.max_by_key(|(host, _)| free[*host]) else {
                    return false;
                };
                free[host] -= cost;
                self.place(&mut layout, index, host);
                true
            });
        }
        layout
    }
}
