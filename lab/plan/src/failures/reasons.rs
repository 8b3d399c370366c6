//! Why a verdict is what it is: a chain from what fails to what comes of it.
//!
//! Owns: the sentences. Promises: each link of the chain follows from those before it.

use super::bits::Bits;
use super::failure::Failure;
use super::graph::{Broken, system_disk};
use super::judge::{Forecaster, Moment};
use super::verdict::Verdict;
use crate::interval::Interval;
use crate::lab::{Resolved, ThingId, ThingKind};
use crate::votes;
use serde::Serialize;

/// What a reason is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum ReasonKind {
    /// What fails.
    Fails,
    /// What has no power because of it.
    NoPower,
    /// What runs on its battery.
    OnBattery,
    /// A battery is empty.
    BatteryEmpty,
    /// Who does not reach the others.
    CutOff,
    /// Nobody can reach the cluster.
    Unreachable,
    /// Whether enough voters are together.
    Votes,
    /// Most voters never come back.
    QuorumGone,
    /// What is left of copies.
    Copies,
    /// There is no place for all copies.
    NoPlace,
    /// The way to the internet is cut.
    NoInternet,
    /// What nothing is left in reserve of.
    NoReserve,
}

/// A link of the chain.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Reason {
    /// What it is about.
    pub kind: ReasonKind,
    /// In words.
    pub text: String,
}

impl Reason {
    fn new(kind: ReasonKind, text: impl Into<String>) -> Self {
        Self { kind, text: text.into() }
    }

    /// When these batteries are empty.
    pub(super) fn empty(lab: &Resolved, upses: &[ThingId], minutes: Option<Interval>) -> Self {
        let names: Vec<&str> = upses.iter().map(|ups| lab.thing(*ups).name.as_str()).collect();
        let (names, is) = (listed(&names), if names.len() == 1 { "is" } else { "are" });
        let text = match minutes {
            Some(minutes) => format!("{names} {is} empty after {minutes:.0} minutes"),
            None => format!("{names} {is} empty after an unknown time"),
        };
        Self::new(ReasonKind::BatteryEmpty, text)
    }
}

/// Names for a sentence: `a, b and c`; not more than a dozen.
pub(super) fn listed(names: &[&str]) -> String {
    const SHOWN: usize = 12;
    match names {
        [] => "nothing".to_owned(),
        [one] => (*one).to_owned(),
        _ if names.len() > SHOWN => {
            format!("{} and {} more", names[..SHOWN].join(", "), names.len() - SHOWN)
        }
        [all @ .., last] => format!("{} and {last}", all.join(", ")),
    }
}

/// A chain in one line.
pub fn line(chain: &[Reason], verdict: Verdict) -> String {
    let texts = chain.iter().map(|reason| reason.text.as_str());
    texts.chain([verdict.words()]).collect::<Vec<_>>().join(" → ")
}

/// From what failed to what comes of it, at a moment.
pub(super) fn chain(
    at: &Forecaster<'_>,
    failures: &[Failure],
    (broken, now): (&Broken, &Moment),
    whole: &Moment,
) -> Vec<Reason> {
    let mut chain: Vec<Reason> = Vec::new();
    if !failures.is_empty() {
        let all: Vec<String> = failures.iter().map(|failure| failure.happens(at.lab)).collect();
        let all: Vec<&str> = all.iter().map(String::as_str).collect();
        chain.push(Reason::new(ReasonKind::Fails, listed(&all)));
    }
    chain.extend(power(at, broken, now, whole));
    chain.extend(network(at, now));
    let decides = now.votes >= votes::quorum(at.voters.count());
    let all_vote = now.votes == at.voters.count();
    if !all_vote || !decides {
        let (votes, of) = (now.votes, at.voters.count());
        let needed = votes::quorum(of);
        let text = match decides {
            true => format!("quorum holds ({votes} of {of} voters)"),
            false => format!("no quorum ({votes} of {of} voters, {needed} needed)"),
        };
        chain.push(Reason::new(ReasonKind::Votes, text));
    }
    if now.verdict == Verdict::Down && quorum_is_gone(at, failures) {
        let text = "a majority of voters is permanently lost: recover on a surviving node; recent writes may be lost";
        chain.push(Reason::new(ReasonKind::QuorumGone, text));
    }
    chain.extend(copies(at, now, decides));
    let had_internet = |moment: &Moment| at.graph.uplinks.iter().any(|switch| moment.alive.has(*switch));
    if had_internet(whole) && !had_internet(now) {
        chain.push(Reason::new(ReasonKind::NoInternet, "no internet uplink"));
    }
    if now.verdict == Verdict::Safe {
        chain.extend(reserve(at, failures));
    }
    chain
}

/// Whether so many voters never come back that the others decide nothing until one is told to go on alone. With the
/// disk that its system and data are on, a machine is gone as well.
fn quorum_is_gone(at: &Forecaster<'_>, failures: &[Failure]) -> bool {
    let dies = |thing: usize| {
        failures.iter().any(|failure| match *failure {
            Failure::Node(node) => node.0 == thing,
            Failure::Site(site) => at.lab.things[thing].site == Some(site),
            Failure::Disk { node, disk } => {
                node.0 == thing
                    && system_disk(at.lab, node) == Some(disk)
                    && at.graph.leaf_of.contains_key(&(thing, disk))
            }
            _ => false,
        })
    };
    let mut gone = Bits::none(at.graph.members.len());
    for (member, thing) in at.graph.members.iter().enumerate() {
        if dies(*thing) {
            gone.set(member);
        }
    }
    let (voters, lost) = (at.voters.count(), at.voters.shared(&gone));
    lost > 0 && voters - lost < votes::quorum(voters) && gone.count() < at.graph.members.len()
}

fn named<'a>(at: &'a Forecaster<'_>, things: impl Iterator<Item = usize>) -> Vec<&'a str> {
    things.map(|thing| at.lab.things[thing].name.as_str()).collect()
}

fn power(at: &Forecaster<'_>, broken: &Broken, now: &Moment, whole: &Moment) -> Vec<Reason> {
    let dark =
        |thing: &usize| whole.alive.has(*thing) && !now.alive.has(*thing) && !broken.things.has(*thing);
    let kinds = |thing: &usize| matches!(at.lab.things[*thing].kind, ThingKind::Switch | ThingKind::Node);
    let dark: Vec<&str> = named(at, (0..at.lab.things.len()).filter(dark).filter(kinds));
    let mut reasons = Vec::new();
    if !dark.is_empty() {
        let has = if dark.len() == 1 { "has" } else { "have" };
        let text = format!("{} {has} no power", listed(&dark));
        reasons.push(Reason::new(ReasonKind::NoPower, text));
    }
    let without = at.graph.alive(broken, false);
    for ups in now.alive.iter().filter(|ups| !without.has(*ups)) {
        let thing = &at.lab.things[ups];
        if thing.kind == ThingKind::Ups {
            let text = match at.minutes(ThingId(ups)) {
                Some(minutes) => format!("{} runs on battery for {minutes:.0} minutes", thing.name),
                None => format!("{} runs on battery for an unknown time", thing.name),
            };
            reasons.push(Reason::new(ReasonKind::OnBattery, text));
        }
    }
    reasons
}

fn network(at: &Forecaster<'_>, now: &Moment) -> Option<Reason> {
    let up: Vec<usize> =
        (0..at.graph.members.len()).filter(|member| now.alive.has(at.graph.members[*member])).collect();
    let thing = |member: &usize| at.graph.members[*member];
    if !up.is_empty() && !now.reached {
        let text = match at.graph.switched() {
            true => format!("clients cannot reach {}", listed(&named(at, up.iter().map(thing)))),
            false => "clients cannot reach the cluster".to_owned(),
        };
        return Some(Reason::new(ReasonKind::Unreachable, text));
    }
    let away: Vec<usize> = up.iter().copied().filter(|member| !now.together.has(*member)).collect();
    if away.is_empty() {
        return None;
    }
    let text = match now.together.count() {
        0 | 1 => format!("{} cannot reach each other", listed(&named(at, up.iter().map(thing)))),
        _ => {
            let is = if away.len() == 1 { "is" } else { "are" };
            let away = listed(&named(at, away.iter().map(thing)));
            format!("{away} {is} isolated from the other nodes")
        }
    };
    Some(Reason::new(ReasonKind::CutOff, text))
}

fn copies(at: &Forecaster<'_>, now: &Moment, decides: bool) -> Vec<Reason> {
    let mut reasons = Vec::new();
    for (family, left) in at.families.iter().zip(&now.left) {
        let what = format!("{} ({})", family.names.join(", "), family.policy);
        let piece = if family.policy.to_read() > 1 { "shards" } else { "replicas" };
        let (read, kind) = (family.policy.to_read(), ReasonKind::Copies);
        if !family.has_place() {
            let (most, wanted) = (family.most, family.policy.stored());
            let text = format!("{what} needs {wanted} storage nodes, but the lab has {most}");
            reasons.push(Reason::new(ReasonKind::NoPlace, text));
        } else if left.gone {
            let text = match left.kept {
                0 => format!("part of {what} has no replica left"),
                kept => format!("part of {what} has {kept} {piece} left, and reads need {read}"),
            };
            reasons.push(Reason::new(kind, text));
        } else if left.unread && decides {
            let text = format!("part of {what} has {} {piece} online, and reads need {read}", left.now);
            reasons.push(Reason::new(kind, text));
        } else if left.unwritten && left.alone && decides {
            let text = format!("writes to {what} need several nodes, but only one is online");
            reasons.push(Reason::new(kind, text));
        } else if left.unwritten && decides {
            let text = format!(
                "part of {what} has {} of {} {piece} online, and writes need {}",
                left.now, left.of, left.to_write
            );
            reasons.push(Reason::new(kind, text));
        } else if left.fewer && decides {
            let text = format!("part of {what} has {} of {} {piece} online", left.now, left.of);
            reasons.push(Reason::new(kind, text));
        }
    }
    reasons
}

/// What has nothing left in reserve, though all goes on.
fn reserve(at: &Forecaster<'_>, failures: &[Failure]) -> Option<Reason> {
    let mut members = Bits::none(at.lab.things.len());
    at.graph.members.iter().for_each(|member| members.set(*member));
    let names = failures.iter().filter_map(|failure| match failure {
        Failure::Supply { device, .. } => Some((*device, "power supply")),
        Failure::Card { node, .. } => Some((*node, "network card")),
        Failure::Battery(ups) => Some((*ups, "")),
        _ => None,
    });
    let texts: Vec<String> = names
        .filter(|(thing, what)| what.is_empty() || members.has(thing.0))
        .map(|(thing, what)| {
            let name = &at.lab.thing(thing).name;
            match what {
                "" => format!("{name} provides no battery backup"),
                what => format!("{name} keeps running on another {what}"),
            }
        })
        .collect();
    let texts: Vec<&str> = texts.iter().map(String::as_str).collect();
    (!texts.is_empty()).then(|| Reason::new(ReasonKind::NoReserve, listed(&texts)))
}
