//! A member that comes and goes while everything else happens: it joins, holds copies, and drains, leaves or is lost;
//! then another comes.
//!
//! Promises: when the run is over it is no member any more. Never: waits for a single node, which may be the one that
//! suffers.

use super::network::Network;
use super::node::Node;
use super::nodes::{Nodes, Plan};
use super::workload::Field;
use crate::content::Random;
use crate::server::Settings;
use crate::{Outcome, process};
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

/// How long a question to one member may take, where it is not a drain.
const ANSWER: Duration = Duration::from_secs(15);
/// How long a drain is waited for at a time.
const DRAIN: Duration = Duration::from_secs(40);
/// How long it may take to be let in while others suffer; then it gives up, and another one comes.
const JOIN: Duration = Duration::from_secs(90);
/// How long it may take to be no member any more once all is healed.
const GO: Duration = Duration::from_secs(120);
const PAUSE: Duration = Duration::from_millis(300);

/// How it goes.
const WAYS: [&str; 3] = ["guest-drains", "guest-leaves", "guest-is-lost"];

/// One after the other on one host.
pub struct Guest {
    node: Node,
    /// Through whose directories commands reach the members.
    members: Vec<Settings>,
    random: Random,
    visits: u64,
    /// How often it went in which way.
    pub went: BTreeMap<&'static str, u64>,
}

impl Guest {
    /// On a host behind those of the members.
    pub fn new(plan: &Plan<'_>, nodes: &Nodes, network: &mut Network, seed: u64) -> Outcome<Self> {
        let own = Plan { power_cut: false, redis: false, can_lose: false, ..*plan };
        Ok(Self {
            node: Node::new(&own, plan.count + 1, network)?,
            members: nodes.all.iter().map(|node| node.settings().clone()).collect(),
            random: Random::new(seed ^ 0x6E57),
            visits: 0,
            went: BTreeMap::new(),
        })
    }

    /// Comes and goes until the run is over.
    pub fn work(&mut self, field: &Field) {
        while field.goes_on() {
            if let Err(why) = self.visit(field) {
                field.finding(format!("guest {}: {why}", self.visits));
                return;
            }
        }
    }

    fn visit(&mut self, field: &Field) -> Outcome {
        self.visits += 1;
        let name = format!("guest-{}", self.visits);
        self.node.begin_anew()?;
        let joined = self.join(field, &name)?;
        let way = WAYS[(self.visits % 3) as usize];
        if joined {
            let until = Instant::now() + Duration::from_secs(3 + self.random.below(12));
            while field.goes_on() && Instant::now() < until {
                std::thread::sleep(PAUSE);
            }
            *self.went.entry(way).or_default() += 1;
            self.go(field, way, &name);
        }
        if !joined || way != WAYS[1] {
            self.node.kill(None)?;
        }
        self.be_removed(field, &name)?;
        self.node.kill(None).map(drop)
    }

    /// Answers whether it was let in before its patience, or the run, was over.
    fn join(&mut self, field: &Field, name: &str) -> Outcome<bool> {
        let until = Instant::now() + JOIN;
        let goes_on = || field.goes_on() && Instant::now() < until;
        let mut ticket = None;
        while ticket.is_none() && goes_on() {
            let at = self.random.below(self.members.len() as u64) as usize;
            ticket = ask(&self.members[at], &["ticket"], ANSWER).ok();
        }
        let Some(ticket) = ticket else { return Ok(false) };
        self.node.start(&["--join", ticket.trim(), "--name", name])?;
        let mut approved = BTreeSet::new();
        while goes_on() {
            let said = self.node.said();
            if said.iter().any(|line| line["ready"] == true) {
                return Ok(true);
            }
            if !self.node.runs() {
                return Err(format!("it has ended before it was let in:\n{}", self.node.log()).into());
            }
            // It shows another code where the member that it asked was started anew.
            let code = said.iter().rev().find_map(|line| line["code"].as_str());
            if let Some(code) = code.filter(|code| !approved.contains(*code)) {
                let approve =
                    |member: &Settings| ask(member, &["approve", code, "--no-wait"], ANSWER).is_ok();
                if self.members.iter().any(approve) {
                    approved.insert(code.to_owned());
                }
            }
            std::thread::sleep(PAUSE);
        }
        Ok(false)
    }

    fn go(&mut self, field: &Field, way: &str, name: &str) {
        let own = self.node.settings().clone();
        match way {
            "guest-drains" => {
                let drained = |members: &[Settings]| {
                    let drain = ["node", "drain", name];
                    members.iter().any(|member| ask(member, &drain, DRAIN).is_ok())
                };
                // Others that suffer hold it up; when the run is over that is not waited for any more.
                while !drained(&self.members) && field.goes_on() {
                    std::thread::sleep(PAUSE);
                }
            }
            // At once, also while others still compare their copies.
            "guest-leaves" => drop(ask(&own, &["leave", "--force"], ANSWER)),
            _ => {}
        }
    }

    /// Has it removed until every member says that there is none of that name.
    fn be_removed(&mut self, field: &Field, name: &str) -> Outcome {
        let mut until = None;
        let mut left: Vec<&Settings> = self.members.iter().collect();
        loop {
            let mut last = String::new();
            let remove = ["node", "remove", name, "--force"];
            left.retain(|member| match ask(member, &remove, ANSWER) {
                Ok(_) => true,
                Err(why) => {
                    last = why.to_string();
                    !last.contains("no node is called")
                }
            });
            if left.is_empty() {
                return Ok(());
            }
            let healed = || Instant::now() + GO;
            if !field.goes_on() && Instant::now() > *until.get_or_insert_with(healed) {
                return Err(format!("it is a member still, {GO:?} after all healed: {last}").into());
            }
            std::thread::sleep(PAUSE);
        }
    }
}

fn ask(member: &Settings, words: &[&str], bound: Duration) -> Outcome<String> {
    process::output_within(&mut member.stead(words), bound)
}
