//! Interprets the faults in a scenario file.

pub(super) mod typed;

use std::collections::BTreeMap;
use std::string::String;
use std::vec::Vec;
use std::{format, vec};

use self::typed::{
    Asked, Clock, Commit, Configure, Fault as Typed, Files, Lose, On, Part, Partition, Restore, Rolling,
    Which,
};
use super::checked::{Checked, before_end, between, refuse, value, within};
use super::place::Spanned;
use super::text::{As, Spans};
use crate::base::id::Zone;
use crate::base::limits::{N_MAX, NAME_MAX};
use crate::base::rng::Ppm;
use crate::base::sorted::SortedSet;
use crate::base::time::{Duration, Instant};
use crate::node::config::Config;
use crate::sim::scenario::adversary::AdversaryPlan;
use crate::sim::scenario::rates::Rate;
use crate::sim::world::clock::{self, ClockFault};
use crate::sim::world::disk::mixture::{self, Mixture};
use crate::sim::world::disk::{self, Damage, DiskFault, Unsynced};
use crate::sim::world::fault::{Action, Aim, Fault, FaultKind, Moment};
use crate::sim::world::impair::Impairment;
use crate::sim::world::link_sets::{ends, links_between, links_of, sides};
use crate::sim::world::network::{Flap, LinkFault};
use crate::sim::world::timing;

const FACTOR_MAX: u32 = 1_000_000;
const CAPACITY_MAX: u16 = 1000;
const COUNT_MAX: u32 = 1_000_000;
/// The maximum drift that a fault may cause, in parts per million. At this drift, a clock runs at twice its normal
/// speed.
const DRIFT_MAX: i32 = 1_000_000;

/// A run's nodes and duration, used to validate the faults and clients in a scenario file.
pub(super) struct Stage<'a> {
    pub nodes: &'a [Config],
    pub duration: Duration,
}

type Time = Spanned<As<Duration>>;
type Names = Vec<Spanned<String>>;

impl Stage<'_> {
    pub(super) fn faults(&self, typed: Vec<Typed>) -> Checked<Vec<Fault>> {
        let mut faults = Vec::new();
        for fault in typed {
            match fault {
                Typed::Rolling(rolling) => faults.extend(self.rolling(&rolling)?),
                fault => faults.push(self.fault(fault)?),
            }
        }
        Ok(faults)
    }

    fn fault(&self, fault: Typed) -> Checked<Fault> {
        match fault {
            Typed::Partition(_)
            | Typed::Delay(_)
            | Typed::Loss(_)
            | Typed::Duplication(_)
            | Typed::Corruption(_)
            | Typed::Misrouting(_)
            | Typed::Reordering(_)
            | Typed::Bandwidth(_)
            | Typed::Clog(_) => self.of_links(fault),
            Typed::Crash(it) => {
                let (lose, on) = (unsynced(it.lose), moment(it.on));
                self.timed(&it.at, &it.lasts, Action::Crash { node: self.node(&it.node)?, lose, on })
            }
            Typed::Stop(it) => self.timed(&it.at, &it.lasts, Action::Stop { node: self.node(&it.node)? }),
            Typed::Restart(it) => self.timed(&it.at, &None, Action::Restart { node: self.node(&it.node)? }),
            Typed::Leave(it) => self.timed(&it.at, &None, Action::Leave { node: self.node(&it.node)? }),
            Typed::Abort(it) => {
                let percent = within("percent", &it.percent, 0, 0, 99)?;
                self.timed(&it.at, &None, Action::Abort { node: self.node(&it.node)?, percent })
            }
            Typed::Force(it) => self.timed(&it.at, &None, Action::Force { node: self.node(&it.node)? }),
            Typed::Replicas(it) => self.timed(&it.at, &None, Action::Replicas { n: self.replicas(&it.n)? }),
            Typed::Commit(it) => self.timed(&it.at, &None, self.commit(&it)?),
            Typed::Configure(it) => self.timed(&it.at, &None, self.configure(&it)?),
            Typed::Pause(it) => self.on_host(&it.at, &it.lasts, &it.node, Impairment::Pause),
            Typed::Stall(it) => self.on_host(&it.at, &it.lasts, &it.node, Impairment::Stall),
            Typed::Slow(it) => {
                let factor = within("factor", &Some(it.factor), 0, 2, FACTOR_MAX)?;
                self.on_host(&it.at, &it.lasts, &it.node, Impairment::Slow(factor))
            }
            Typed::Lag(it) => {
                let factor = within("factor", &Some(it.factor), 0, 2, FACTOR_MAX)?;
                self.on_host(&it.at, &it.lasts, &it.node, Impairment::Lag(factor))
            }
            Typed::Queue(it) => {
                let limit = within("limit", &Some(it.limit), 0, 0, COUNT_MAX)?;
                self.on_host(&it.at, &it.lasts, &it.node, Impairment::Queue(limit))
            }
            Typed::Clock(it) => self.clock(&it),
            fault => self.of_disk(fault),
        }
    }

    fn replicas(&self, n: &Spanned<u8>) -> Checked<u8> {
        let nodes = u8::try_from(self.nodes.len()).unwrap_or(N_MAX);
        within("n", &Some(n.clone()), 1, 1, N_MAX.min(nodes))
    }

    fn commit(&self, it: &Commit) -> Checked<Action> {
        if let Some(both) =
            it.leave.iter().find(|leaver| it.join.iter().any(|joiner| joiner.get_ref() == leaver.get_ref()))
        {
            let message = format!("{} cannot both join and leave", both.get_ref());
            return refuse(both.span(), message, "each node in only one of the two lists");
        }
        let nodes = |names: &Names| names.iter().map(|name| self.node(name)).collect::<Checked<Vec<_>>>();
        let n = it.n.as_ref().map(|n| self.replicas(n)).transpose()?;
        Ok(Action::Commit { node: self.node(&it.node)?, join: nodes(&it.join)?, leave: nodes(&it.leave)?, n })
    }

    fn configure(&self, it: &Configure) -> Checked<Action> {
        let node = self.node(&it.node)?;
        let zone = it.zone.as_ref().map(|zone| Zone(zone.get_ref().as_str().into()));
        match &it.zone {
            None if it.capacity.is_none() => {
                return refuse(
                    it.node.span(),
                    "this fault changes nothing".into(),
                    "a zone, a capacity or both",
                );
            }
            Some(name) if self.nodes[node].site.host.is_some() => {
                let message = "a node cannot leave the zone of its host".into();
                return refuse(name.span(), message, "zone changes only without cluster.hosts");
            }
            Some(name) if zone.as_ref().is_some_and(|zone| !zone.0.is_valid()) => {
                return refuse(
                    name.span(),
                    "this is not a valid zone".into(),
                    format!("1 to {NAME_MAX} bytes"),
                );
            }
            _ => {}
        }
        let capacity = it.capacity.is_some().then(|| within("capacity", &it.capacity, 1, 1, CAPACITY_MAX));
        Ok(Action::Configure { node, zone, capacity: capacity.transpose()? })
    }

    fn of_links(&self, fault: Typed) -> Checked<Fault> {
        match fault {
            Typed::Delay(it) => {
                let (min, max) = between("by", &Some(it.by), (Duration::ZERO, Duration::ZERO))?;
                positive(max, &it.at)?;
                self.on_links(&it.at, &it.lasts, [&it.from, &it.to, &it.only], LinkFault::Delay { min, max })
            }
            Typed::Loss(it) => self.on_links(
                &it.at,
                &it.lasts,
                [&it.from, &it.to, &it.only],
                LinkFault::Loss(share(&it.share)?),
            ),
            Typed::Duplication(it) => self.on_links(
                &it.at,
                &it.lasts,
                [&it.from, &it.to, &it.only],
                LinkFault::Duplication(share(&it.share)?),
            ),
            Typed::Misrouting(it) => self.on_links(
                &it.at,
                &it.lasts,
                [&it.from, &it.to, &it.only],
                LinkFault::Misrouting(share(&it.share)?),
            ),
            Typed::Corruption(it) => self.on_links(
                &it.at,
                &it.lasts,
                [&it.from, &it.to, &it.only],
                LinkFault::Corruption(share(&it.share)?),
            ),
            Typed::Reordering(it) => {
                let what =
                    LinkFault::Reordering { share: share(&it.share)?, by: positive(value(&it.by), &it.by)? };
                self.on_links(&it.at, &it.lasts, [&it.from, &it.to, &it.only], what)
            }
            Typed::Bandwidth(it) => {
                let bytes = within("bytes_per_second", &Some(it.bytes_per_second), 0, 1, u64::MAX >> 1)?;
                self.on_links(&it.at, &it.lasts, [&it.from, &it.to, &it.only], LinkFault::Bandwidth(bytes))
            }
            Typed::Clog(it) => {
                self.on_links(&it.at, &it.lasts, [&it.from, &it.to, &it.only], LinkFault::Clog)
            }
            Typed::Partition(it) => self.timed(&it.at, &it.lasts, self.parted(&it)?),
            _ => unreachable!("not a link fault"),
        }
    }

    fn mixture(&self, it: &Restore) -> Checked<Option<Mixture>> {
        let parts = |parts: &[Part]| parts.iter().copied().map(part).collect::<Vec<_>>();
        let only = it.only.as_deref().map_or(mixture::Part::ALL.into(), parts);
        if let Some(from) = it.from.as_ref().filter(|_| only.contains(&mixture::Part::Identity)) {
            let message = "another node's identity cannot be restored".into();
            return refuse(from.span(), message, "`only` without \"identity\", or a `swap` fault");
        }
        let from = it.from.as_ref().map(|from| self.node(from)).transpose()?;
        let is_mixed = it.only.is_some() || !it.without.is_empty() || it.overlay;
        Ok(is_mixed.then(|| Mixture { only, without: parts(&it.without), overlay: it.overlay, from }))
    }

    fn of_disk(&self, fault: Typed) -> Checked<Fault> {
        let count = |name: &str, number: &Option<Spanned<u32>>| within(name, number, 1, 1, COUNT_MAX);
        let (at, lasts, action) = match fault {
            Typed::Error(it) => {
                let what = DiskFault::Error { on: asked(it.on), share: share(&it.share)? };
                (it.at, it.lasts, Action::Disk { node: self.node(&it.node)?, what })
            }
            Typed::Full(it) => {
                let what = DiskFault::Full { free: it.free, is_visible: it.visible };
                (it.at, it.lasts, Action::Disk { node: self.node(&it.node)?, what })
            }
            Typed::Unreadable(it) => {
                let what = DiskFault::Unreadable { sectors: count("sectors", &it.sectors)? };
                (it.at, it.lasts, Action::Disk { node: self.node(&it.node)?, what })
            }
            Typed::Rot(it) => {
                let (what, files) = (Damage::Rot { bits: count("bits", &it.bits)? }, files(it.files));
                (it.at, None, Action::Damage { node: self.node(&it.node)?, what, files })
            }
            Typed::LostWrite(it) => {
                let what = Damage::LostWrite { sectors: count("sectors", &it.sectors)? };
                (it.at, None, Action::Damage { node: self.node(&it.node)?, what, files: files(it.files) })
            }
            Typed::Misdirect(it) => {
                let (what, files) = (Damage::Misdirect, files(it.files));
                (it.at, None, Action::Damage { node: self.node(&it.node)?, what, files })
            }
            Typed::Swap(it) => {
                let nodes = self.pair(&it.nodes)?;
                (it.at, it.lasts, Action::Swap { nodes })
            }
            Typed::Wipe(it) => (it.at, it.lasts, Action::Wipe { node: self.node(&it.node)? }),
            Typed::Replace(it) => {
                (it.at, it.lasts, Action::Replace { node: self.node(&it.node)?, force: it.force })
            }
            Typed::Restore(it) => {
                let age = value(&it.age);
                if age == Duration::ZERO || age > value(&it.at) {
                    let allowed =
                        format!("more than 0s and at most {} (the time of the fault)", value(&it.at));
                    return refuse(it.age.span(), format!("a copy cannot be {age} old"), allowed);
                }
                let mixture = self.mixture(&it)?;
                (it.at, it.lasts, Action::Restore { node: self.node(&it.node)?, age, mixture })
            }
            _ => unreachable!("not a disk fault"),
        };
        self.timed(&at, &lasts, action)
    }

    /// Expands a `rolling` entry into faults that crash or stop several nodes in turn.
    fn rolling(&self, it: &Rolling) -> Checked<Vec<Fault>> {
        let nodes = self.names(&it.nodes)?;
        if nodes.is_empty() {
            return refuse(it.at.span(), "this fault lists no nodes".into(), "one or more nodes");
        }
        let (every, lasts) = (value(&it.every), Some(positive(value(&it.lasts), &it.lasts)?));
        let clean = it.clean.as_ref().filter(|clean| *clean.get_ref());
        if let Some(spanned) = clean.filter(|_| it.lose.is_some() || it.on.is_some()) {
            let message = "the keys `lose` and `on` do not apply to a clean stop".into();
            return refuse(spanned.span(), message, "either `clean = true`, or `lose` and `on`");
        }
        let (lose, on) = (unsynced(it.lose.unwrap_or_default()), moment(it.on.unwrap_or_default()));
        let action =
            |node| if clean.is_some() { Action::Stop { node } } else { Action::Crash { node, lose, on } };
        let mut at = Instant::ZERO + value(&it.at);
        let mut faults = Vec::new();
        for node in nodes {
            if at.0 >= self.duration.0 {
                let kind = action(node).kind();
                let message =
                    format!("the {kind} of n{} would start at {at}, after the run has ended", node + 1);
                return refuse(it.every.span(), message, before_end(self.duration));
            }
            faults.push(Fault { at, lasts, action: action(node), drawn: false, aim: None });
            at += every;
        }
        Ok(faults)
    }

    fn on_host(
        &self,
        at: &Time,
        lasts: &Option<Time>,
        node: &Spanned<String>,
        what: Impairment,
    ) -> Checked<Fault> {
        self.timed(at, lasts, Action::Host { node: self.node(node)?, what })
    }

    fn on_links(
        &self,
        at: &Time,
        lasts: &Option<Time>,
        [from, to, only]: [&Option<Names>; 3],
        what: LinkFault,
    ) -> Checked<Fault> {
        let (from, to) = (self.names(from)?, self.names(to)?);
        let links = links_of(&from, &to);
        if links.is_empty() {
            return refuse(
                at.span(),
                "this fault does not affect any links".into(),
                "at least two different nodes in `from` and `to`",
            );
        }
        let only = only.iter().flatten().map(frame_kind).collect::<Checked<_>>()?;
        self.timed(at, lasts, Action::Link { ends: ends(&from, &to, self.nodes.len()), links, only, what })
    }

    /// Returns a fault with the given start time and duration. The fault must start and end within the run.
    fn timed(&self, at: &Time, lasts: &Option<Time>, action: Action) -> Checked<Fault> {
        let begins = value(at);
        if begins >= self.duration {
            return refuse(
                at.span(),
                format!("this fault starts at {begins}, after the run has ended"),
                before_end(self.duration),
            );
        }
        if let Some(spanned) = lasts {
            let lasts = value(spanned);
            if lasts == Duration::ZERO || begins.0.saturating_add(lasts.0) > self.duration.0 {
                let message = format!("this {} would start at {begins} and last {lasts}", action.kind());
                let allowed = format!("more than 0s, ending within the {} run", self.duration);
                return refuse(spanned.span(), message, allowed);
            }
        }
        let at = Instant::ZERO + begins;
        Ok(Fault { at, lasts: lasts.as_ref().map(value), action, drawn: false, aim: None })
    }

    fn clock(&self, it: &Clock) -> Checked<Fault> {
        let which = if it.clock == Which::Wall { clock::Which::Wall } else { clock::Which::Mono };
        let chosen = [it.offset.is_some(), it.jump.is_some(), it.drift_ppm.is_some(), it.freeze];
        if chosen.into_iter().filter(|chosen| *chosen).count() != 1 {
            let allowed = "one of offset = \"+2s\", jump = \"-2s\", drift_ppm = 5000, freeze = true";
            return refuse(it.node.span(), "a clock fault must be of exactly one kind".into(), allowed);
        }
        let what = if let Some(spanned) = &it.offset {
            if which == clock::Which::Mono {
                let allowed = "clock = \"wall\" or a jump, because a monotonic clock never goes backwards";
                return refuse(spanned.span(), "a monotonic clock cannot have an offset".into(), allowed);
            }
            ClockFault::Offset(signed(spanned)?)
        } else if let Some(spanned) = &it.jump {
            let by = signed(spanned)?;
            if which == clock::Which::Mono && by < 0 {
                let allowed = "a forward jump";
                return refuse(spanned.span(), "a monotonic clock cannot jump backwards".into(), allowed);
            }
            if let Some(lasts) = &it.lasts {
                let allowed = "a jump without a duration, or an offset with one";
                return refuse(lasts.span(), "a jump cannot have a duration".into(), allowed);
            }
            ClockFault::Jump(by)
        } else if it.drift_ppm.is_some() {
            ClockFault::Drift(within("drift_ppm", &it.drift_ppm, 0, -DRIFT_MAX / 2, DRIFT_MAX)?)
        } else {
            ClockFault::Freeze
        };
        self.timed(&it.at, &it.lasts, Action::Clock { node: self.node(&it.node)?, which, what })
    }

    fn parted(&self, it: &Partition) -> Checked<Action> {
        let count = self.nodes.len();
        let (groups, span) = match (&it.groups, &it.zones) {
            (Some(groups), None) => {
                (self.groups(groups.get_ref(), &|name| Ok(vec![self.node(name)?]))?, groups.span())
            }
            (None, Some(zones)) => (self.groups(zones.get_ref(), &|name| self.zone(name))?, zones.span()),
            (groups, _) => {
                let span = groups.as_ref().map_or(it.at.span(), Spanned::span);
                return refuse(
                    span,
                    "a partition requires either groups or zones".into(),
                    "groups = [[\"n1\"]] or zones = [[\"a\"]]",
                );
            }
        };
        let links = links_between(&groups, count, it.one_way, it.partial);
        if links.is_empty() {
            let allowed = match it.partial {
                true => "at least two groups, because a partial partition affects only the listed nodes",
                false => "at least two sides; all nodes outside the groups form another side",
            };
            return refuse(span, "this partition does not separate any nodes".into(), allowed);
        }
        let flap = match &it.flap {
            None => None,
            Some(spanned) => {
                let typed::Flap { cut: As(cut), whole: As(whole) } = *spanned.get_ref();
                if cut == Duration::ZERO || whole == Duration::ZERO {
                    return refuse(
                        spanned.span(),
                        "`cut` and `whole` cannot be zero".into(),
                        "more than 0s for both",
                    );
                }
                Some(Flap { cut, whole })
            }
        };
        let sides = sides(&groups, count, it.one_way, it.partial);
        Ok(Action::Partition { links, sides, flap })
    }

    /// Resolves groups of names to groups of nodes. `meaning` returns the nodes for one name. No node may appear more
    /// than once.
    fn groups(
        &self,
        typed: &[Names],
        meaning: &dyn Fn(&Spanned<String>) -> Checked<Vec<usize>>,
    ) -> Checked<Vec<Vec<usize>>> {
        let mut members = SortedSet::new();
        let mut groups = Vec::new();
        for names in typed {
            let mut group = Vec::new();
            for name in names {
                for number in meaning(name)? {
                    if !members.insert(number) {
                        let message = format!("{} appears twice in the groups", name.get_ref());
                        return refuse(name.span(), message, "each node at most once");
                    }
                    group.push(number);
                }
            }
            groups.push(group);
        }
        Ok(groups)
    }

    fn zone(&self, name: &Spanned<String>) -> Checked<Vec<usize>> {
        let is_in = |number: &usize| &*self.nodes[*number].site.zone.0 == name.get_ref().as_str();
        let nodes: Vec<usize> = (0..self.nodes.len()).filter(is_in).collect();
        if nodes.is_empty() {
            let zones: SortedSet<&str> = self.nodes.iter().map(|config| &*config.site.zone.0).collect();
            let allowed = match zones.len() {
                1 => "a zone from cluster.zones, which must name at least two".into(),
                _ => zones.into_iter().collect::<Vec<&str>>().join(", "),
            };
            return refuse(name.span(), format!("unknown zone {}", name.get_ref()), allowed);
        }
        Ok(nodes)
    }

    /// Returns the listed nodes, or all nodes if there is no list.
    fn names(&self, names: &Option<Names>) -> Checked<Vec<usize>> {
        match names {
            None => Ok((0..self.nodes.len()).collect()),
            Some(names) => names.iter().map(|name| self.node(name)).collect(),
        }
    }

    fn pair(&self, names: &Spanned<Names>) -> Checked<(usize, usize)> {
        match names.get_ref().as_slice() {
            [one, other] if one.get_ref() != other.get_ref() => Ok((self.node(one)?, self.node(other)?)),
            _ => refuse(names.span(), "a swap requires two nodes".into(), "two different nodes"),
        }
    }

    pub(super) fn node(&self, name: &Spanned<String>) -> Checked<usize> {
        let nodes = self.nodes.len();
        let number = name.get_ref().strip_prefix('n').and_then(|digits| digits.parse::<usize>().ok());
        let is_it = |number: &usize| (1..=nodes).contains(number) && format!("n{number}") == *name.get_ref();
        match number.filter(is_it) {
            Some(number) => Ok(number - 1),
            None => {
                refuse(name.span(), format!("unknown node {}", name.get_ref()), format!("n1 to n{nodes}"))
            }
        }
    }

    /// Returns the zero-based indices of the named nodes, or of all nodes if there is no list.
    pub(super) fn nodes_or_all(&self, names: &Option<Spanned<Vec<Spanned<String>>>>) -> Checked<Vec<usize>> {
        let Some(spanned) = names else { return Ok((0..self.nodes.len()).collect()) };
        if spanned.get_ref().is_empty() {
            return refuse(spanned.span(), "nodes cannot be empty".into(), "at least one node");
        }
        spanned.get_ref().iter().map(|name| self.node(name)).collect()
    }
}

/// Interprets the `[rates]` table.
pub(super) fn rates(typed: &BTreeMap<Spanned<String>, typed::Rate>, stage: &Stage) -> Checked<Vec<Rate>> {
    let at = |span: Option<As<Duration>>| span.map(|As(span)| Instant::ZERO + span);
    let rate = |(name, typed): (&Spanned<String>, &typed::Rate)| {
        let rate = rate(kind(name)?, &typed.every, &typed.lasts)?;
        if typed.nodes.is_some() && rate.kind.is_of_cluster() {
            let message = format!("a {} does not affect a single node", rate.kind);
            return refuse(name.span(), message, "a rate without `nodes`");
        }
        let nodes = typed.nodes.is_some().then(|| stage.names(&typed.nodes)).transpose()?;
        Ok(Rate { start: at(typed.start), stop: at(typed.stop), nodes, ..rate })
    };
    typed.iter().map(rate).collect()
}

fn rate(kind: FaultKind, every: &Time, lasts: &Option<Spans>) -> Checked<Rate> {
    let often = value(every);
    if often < Duration::from_millis(100) {
        return refuse(every.span(), format!("one fault every {often} is too frequent"), "100ms or more");
    }
    let default = (Duration::from_millis(500), Duration::from_secs(3));
    let (lasts_min, lasts_max) = between("for", lasts, default)?;
    Ok(Rate { kind, every: often, lasts_min, lasts_max, start: None, stop: None, nodes: None })
}

/// Returns the fault kinds selected by the `[swarm]` table.
pub(super) fn swarm(typed: &Option<typed::Swarm>) -> Checked<Vec<FaultKind>> {
    let Some(swarm) = typed else { return Ok(Vec::new()) };
    let kinds = match &swarm.kinds {
        None => FaultKind::DRAWN.to_vec(),
        Some(names) if names.get_ref().is_empty() => {
            return refuse(names.span(), "no fault would be drawn".into(), "at least one kind");
        }
        Some(names) => names.get_ref().iter().map(kind).collect::<Checked<Vec<_>>>()?,
    };
    let without = swarm.without.iter().map(kind).collect::<Checked<Vec<_>>>()?;
    let left: Vec<FaultKind> = kinds.into_iter().filter(|kind| !without.contains(kind)).collect();
    match swarm.without.last() {
        Some(last) if left.is_empty() => refuse(last.span(), "no fault kinds remain".into(), "fewer kinds"),
        _ => Ok(left),
    }
}

/// Interprets the `[adversary]` table.
pub(super) fn adversary(typed: &typed::Adversary) -> Checked<AdversaryPlan> {
    let Rate { every, lasts_min, lasts_max, .. } = rate(FaultKind::Crash, &typed.every, &typed.lasts)?;
    let aims = match &typed.aims {
        // Recorded seeds depend on the default aims, so this list must not grow.
        None => Aim::ALL.into_iter().filter(|&aim| aim != Aim::RarePath).collect(),
        Some(names) => names.iter().map(aim).collect::<Checked<Vec<_>>>()?,
    };
    let kinds = match &typed.kinds {
        None => FaultKind::DRAWN.to_vec(),
        Some(names) => names.iter().map(kind).collect::<Checked<Vec<_>>>()?,
    };
    let of_aim = |aim: Aim| {
        let fitting = aim.kinds().iter().copied().filter(|kind| kinds.contains(kind));
        (aim, fitting.collect::<Vec<FaultKind>>())
    };
    let aims: Vec<_> = aims.into_iter().map(of_aim).filter(|(_, kinds)| !kinds.is_empty()).collect();
    if aims.is_empty() {
        let allowed = "at least one aim, and a compatible fault kind, such as crash";
        return refuse(typed.every.span(), "this adversary cannot inject any faults".into(), allowed);
    }
    Ok(AdversaryPlan { every, lasts_min, lasts_max, aims })
}

fn frame_kind(name: &Spanned<String>) -> Checked<&'static str> {
    let kinds: Vec<_> = timing::KINDS.into_iter().filter(|kind| !timing::is_local(kind)).collect();
    let found = kinds.iter().copied().find(|kind| kind == name.get_ref());
    let unknown = || format!("unknown frame type {}", name.get_ref());
    found.map_or_else(|| refuse(name.span(), unknown(), kinds.join(", ")), Ok)
}

fn aim(name: &Spanned<String>) -> Checked<Aim> {
    let found = Aim::ALL.into_iter().find(|aim| aim.name() == name.get_ref());
    let unknown = || format!("unknown aim {}", name.get_ref());
    let allowed = || Aim::ALL.map(Aim::name).join(", ");
    found.map_or_else(|| refuse(name.span(), unknown(), allowed()), Ok)
}

pub(super) fn any_kind(name: &Spanned<String>) -> Checked<FaultKind> {
    let kinds = || FaultKind::DRAWN.into_iter().chain(FaultKind::DECLARED);
    let allowed = || kinds().map(FaultKind::name).collect::<Vec<_>>().join(", ");
    let found = kinds().find(|kind| kind.name() == name.get_ref());
    found.map_or_else(|| refuse(name.span(), format!("unknown fault kind {}", name.get_ref()), allowed()), Ok)
}

fn kind(name: &Spanned<String>) -> Checked<FaultKind> {
    let found = FaultKind::DRAWN.into_iter().find(|kind| kind.name() == name.get_ref());
    let unknown = || format!("unknown random fault kind {}", name.get_ref());
    let allowed = || FaultKind::DRAWN.map(FaultKind::name).join(", ");
    found.map_or_else(|| refuse(name.span(), unknown(), allowed()), Ok)
}

fn positive(span: Duration, place: &Time) -> Checked<Duration> {
    if span == Duration::ZERO {
        return refuse(place.span(), "this fault would have no effect".into(), "a duration of more than 0s");
    }
    Ok(span)
}

fn share(share: &Spanned<As<Ppm>>) -> Checked<Ppm> {
    if value(share) == Ppm::NEVER {
        return refuse(share.span(), "a share cannot be zero".into(), "more than \"0%\"");
    }
    Ok(value(share))
}

/// Parses a signed duration such as `+2s` or `-150ms` and returns it in nanoseconds.
fn signed(text: &Spanned<String>) -> Checked<i64> {
    let parsed = |text: &str| {
        let (sign, span) = text.split_at_checked(1)?;
        let sign = if sign == "+" { 1 } else { -1 };
        let nanos = i64::try_from(Duration::parse(span)?.0).ok()?;
        (text.starts_with(['+', '-']) && nanos > 0).then_some(sign * nanos)
    };
    let allowed = "a sign and a duration, such as \"+2s\" or \"-150ms\"";
    let wrong = || format!("{} is not a signed duration", text.get_ref());
    parsed(text.get_ref()).map_or_else(|| refuse(text.span(), wrong(), allowed), Ok)
}

fn unsynced(lose: Lose) -> Unsynced {
    match lose {
        Lose::Unsynced => Unsynced::Lost,
        Lose::Torn => Unsynced::Torn,
        Lose::Nothing => Unsynced::Kept,
    }
}

fn moment(on: On) -> Moment {
    match on {
        On::Sync => Moment::Sync,
        On::Event => Moment::Event,
        On::Disk => Moment::Disk,
        On::Job => Moment::Job,
        On::Now => Moment::Now,
    }
}

fn asked(on: Asked) -> disk::Asked {
    match on {
        Asked::Read => disk::Asked::Read,
        Asked::Write => disk::Asked::Write,
        Asked::Sync => disk::Asked::Sync,
    }
}

fn part(part: Part) -> mixture::Part {
    match part {
        Part::Identity => mixture::Part::Identity,
        Part::Layouts => mixture::Part::Layouts,
        Part::Manifest => mixture::Part::Manifest,
        Part::Logs => mixture::Part::Logs,
        Part::Tables => mixture::Part::Tables,
    }
}

fn files(files: Files) -> disk::Files {
    match files {
        Files::Tables => disk::Files::Tables,
        Files::Any => disk::Files::Any,
        Files::Layouts => disk::Files::Layouts,
    }
}
