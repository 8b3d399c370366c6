//! The placement problem of one region: the value of a layout, and a bound on the best value.
//!
//! Demand and egress are in bytes per day. Hosts and items are referred to by index.

/// A subtree, or the rest of a project.
#[derive(Clone, Debug, Default)]
pub struct Item {
    pub size: u64,
    pub demand: u64,
    /// A host of this item must have all items from `first` up to it: the rest of a project needs its subtrees.
    pub first: usize,
    /// Hosts that have a copy which the planner may remove.
    pub held: Vec<usize>,
    /// Hosts that have a fixed copy, whose size is already deducted from their disk.
    pub pinned: Vec<usize>,
    /// Hosts that cannot receive a copy.
    pub blocked: Vec<usize>,
}

impl Item {
    pub fn density(&self) -> f64 {
        ratio(self.demand, self.size)
    }
}

#[derive(Clone, Copy, Debug)]
pub struct Host {
    pub disk: u64,
    pub egress: u64,
}

/// The hosts of each item, without pinned copies.
pub type Layout = Vec<Vec<usize>>;

#[derive(Debug)]
pub struct Problem {
    pub items: Vec<Item>,
    pub hosts: Vec<Host>,
    /// All items, by descending demand per stored byte.
    pub by_density: Vec<usize>,
}

/// A maximum flow from demand to egress.
pub struct Flow {
    pub served: u64,
    /// Unserved demand by item.
    pub unmet: Vec<u64>,
    /// Unused egress by host.
    pub spare: Vec<u64>,
    /// For each host, pairs of an item and the amount served.
    loads: Vec<Vec<(usize, u64)>>,
}

pub fn ratio(numerator: u64, denominator: u64) -> f64 {
    numerator as f64 / denominator.max(1) as f64
}

impl Problem {
    pub fn new(items: Vec<Item>, mut hosts: Vec<Host>) -> Self {
        let demand = items.iter().map(|item| item.demand).sum();
        hosts.iter_mut().for_each(|host| host.egress = host.egress.min(demand));
        let mut by_density: Vec<_> = (0..items.len()).collect();
        by_density.sort_by(|a, b| items[*b].density().total_cmp(&items[*a].density()));
        Self { items, hosts, by_density }
    }

    pub fn current(&self) -> Layout {
        self.items.iter().map(|item| item.held.clone()).collect()
    }

    /// The unused disk of each host, or `None` if one is over budget.
    pub fn free_disk(&self, layout: &Layout) -> Option<Vec<u64>> {
        let mut free: Vec<_> = self.hosts.iter().map(|host| host.disk).collect();
        for (item, hosts) in self.items.iter().zip(layout) {
            for &host in hosts {
                free[host] = free[host].checked_sub(item.size)?;
            }
        }
        Some(free)
    }

    /// Routes as much demand as possible, by augmenting paths. The least dense items go first, so the demand
    /// that remains unmet is the cheapest to replicate.
    pub fn flow(&self, layout: &Layout) -> Flow {
        let mut flow = Flow {
            served: 0,
            unmet: self.items.iter().map(|item| item.demand).collect(),
            spare: self.hosts.iter().map(|host| host.egress).collect(),
            loads: vec![Vec::new(); self.hosts.len()],
        };
        let holders = |item: usize| layout[item].iter().chain(&self.items[item].pinned).copied();
        // A host that a failed search reached can never reach spare egress again, so it stays marked.
        let mut seen = vec![false; self.hosts.len()];
        let mut parent = vec![None; self.hosts.len()];
        let mut queue = Vec::new();
        for &item in self.by_density.iter().rev() {
            while flow.unmet[item] > 0 {
                queue.clear();
                let mut visit = |queue: &mut Vec<usize>, item, from| {
                    let start = queue.len();
                    for host in holders(item) {
                        if !std::mem::replace(&mut seen[host], true) {
                            parent[host] = from;
                            queue.push(host);
                        }
                    }
                    queue[start..]
                        .iter()
                        .copied()
                        .max_by_key(|host| flow.spare[*host])
                        .filter(|host| flow.spare[*host] > 0)
                };
                let mut end = visit(&mut queue, item, None);
                let mut next = 0;
                while end.is_none()
                    && let Some(&host) = queue.get(next)
                {
                    let mut loads = flow.loads[host].iter().enumerate().rev().filter(|(_, load)| load.1 > 0);
                    end = loads.find_map(|(slot, load)| visit(&mut queue, load.0, Some((host, slot))));
                    next += 1;
                }
                let Some(end) = end else { break };
                flow.augment(item, end, &parent);
                queue.iter().for_each(|host| seen[*host] = false);
            }
        }
        flow
    }

    /// No layout within the budgets serves more than this.
    ///
    /// For any split of the hosts, one side serves at most its egress, and the other at most its pinned items
    /// plus a fractional knapsack over its pooled disks. Every split is a valid bound; this searches for a low one.
    pub fn upper_bound(&self) -> u64 {
        let mut order: Vec<_> = (0..self.hosts.len()).collect();
        let egress_per_byte = |host: &usize| ratio(self.hosts[*host].egress, self.hosts[*host].disk);
        order.sort_by(|a, b| egress_per_byte(a).total_cmp(&egress_per_byte(b)));
        let mut pooled = vec![true; self.hosts.len()];
        let mut best = (self.cut(&pooled), pooled.clone());
        for &host in &order {
            pooled[host] = false;
            best = best.min((self.cut(&pooled), pooled.clone()));
        }
        for host in order {
            let mut pooled = best.1.clone();
            pooled[host] = !pooled[host];
            best = best.min((self.cut(&pooled), pooled));
        }
        best.0
    }

    fn cut(&self, pooled: &[bool]) -> u64 {
        let side = |wanted| {
            self.hosts.iter().zip(pooled).filter(move |(_, pooled)| **pooled == wanted).map(|(host, _)| host)
        };
        let largest = side(true).map(|host| host.disk).max().unwrap_or(0);
        let mut free: u64 = side(true).map(|host| host.disk).sum();
        let mut served = 0;
        for &index in &self.by_density {
            let item = &self.items[index];
            if item.pinned.iter().any(|host| pooled[*host]) {
                served += item.demand;
            } else if self.items[item.first..=index].iter().map(|part| part.size).sum::<u64>() <= largest {
                let stored = item.size.min(free);
                free -= stored;
                let share = (u128::from(item.demand) * u128::from(stored)).checked_div(item.size.into());
                served += share.map_or(item.demand, |share| share as u64);
            }
        }
        side(false).map(|host| host.egress).fold(served, u64::saturating_add)
    }
}

impl Flow {
    /// Shifts load along the path to `end`, and serves more of `item` with the egress that this frees.
    fn augment(&mut self, item: usize, end: usize, parent: &[Option<(usize, usize)>]) {
        let path = std::iter::successors(parent[end], |(host, _)| parent[*host]);
        let amount = path
            .clone()
            .map(|(host, slot)| self.loads[host][slot].1)
            .fold(self.unmet[item].min(self.spare[end]), u64::min);
        let mut target = end;
        for (host, slot) in path {
            self.loads[host][slot].1 -= amount;
            let moved = self.loads[host][slot].0;
            self.add_load(target, moved, amount);
            target = host;
        }
        self.add_load(target, item, amount);
        self.spare[end] -= amount;
        self.unmet[item] -= amount;
        self.served += amount;
    }

    fn add_load(&mut self, host: usize, item: usize, amount: u64) {
        match self.loads[host].iter_mut().find(|load| load.0 == item) {
            Some(load) => load.1 += amount,
            None => self.loads[host].push((item, amount)),
        }
    }
}
