//! [`Rehearsal`]: draws the steps of one rehearsal and performs them.

use std::format;
use std::string::String;
use std::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::rng::Stream;
use crate::base::time::{Duration, WallTime};
use crate::causal::ballot::RegisterBallot;
use crate::causal::dot::{Actor, Write, base_beyond_sweeps};
use crate::causal::siblings::Siblings;
use crate::disk::{FileKind, FileName};
use crate::node::cluster::notes::Notes;
use crate::node::input::Input;
use crate::node::message::{Message, NO_REPLY};
use crate::node::wire::Sender;
use crate::sim::judge::inspect::Inspect;
use crate::sim::judge::rehearsal::mishap::{self, Mishap};
use crate::sim::judge::rehearsal::obligations::{Obligations, Owed, PREFIX};
use crate::sim::judge::rehearsal::understudy::{Cut, Understudy};
use crate::sim::judge::remains;
use crate::sim::scenario::swarm::draws::{log, percent, pick};
use crate::sim::world::World;
use crate::sim::world::disk::Unsynced;
use crate::sim::world::host::Host;

/// The number of keys that a rehearsal takes from the clients' history.
const KEYS: usize = 6;
const ACTS_MAX: u64 = 4;
/// The number of keys that a rehearsal writes.
const OWN_KEYS: u64 = 24;
/// The number of leaps in time within which a node must recover from a mishap, and the shortest leap.
const RECOVERY: (u32, Duration) = (48, Duration::from_secs(4));
/// The number of scrub intervals within which a running node must replace a damaged manifest.
const SCRUBS: u32 = 70;

#[derive(Clone, Copy, PartialEq)]
enum Stage {
    Start,
    Write,
    Wait,
    Read,
    Stop,
}

pub struct Rehearsal {
    copy: Understudy,
    obligations: Obligations,
    /// The member in whose name the rehearsal sends requests.
    peer: Sender,
    registers: Vec<Bytes>,
    draws: Stream,
    /// The file in which a bit has been flipped.
    rotten: Option<FileName>,
    story: Vec<String>,
}

impl Rehearsal {
    /// Returns `None` unless the node on `host` is a member with a peer and with an intact, unlimited disk.
    pub fn new(world: &World, host: usize, mut draws: Stream) -> Option<Rehearsal> {
        let original = Some(&world.hosts()[host])
            .filter(|it| !remains::is_damaged(it) && world.scenario().disk.bytes.is_none())?;
        let node = original
            .node
            .as_ref()
            .filter(|it| it.is_member() && it.damaged_tables() == 0 && !it.hands_over())?;
        let (placement, mut senders) = (node.placement()?, world.hosts().iter().filter_map(|it| it.sender));
        let peer = senders.find(|it| it.node != node.id() && placement.layout().member(it.node).is_some())?;
        let keys: Vec<Bytes> =
            (0..KEYS).filter_map(|_| Some(draws.pick(world.history())?.key.clone())).collect();
        Some(Rehearsal {
            obligations: Obligations::of(original, &keys)?,
            copy: Understudy::of(original, world.now()),
            peer: Sender { layout: placement.id(), ..peer },
            registers: keys.into_iter().filter(|key| placement.is_strong(key)).collect(),
            draws,
            rotten: None,
            story: Vec::new(),
        })
    }

    pub fn story(&self) -> String {
        self.story.join(", ")
    }

    pub fn perform(&mut self) -> Result<(), Cut> {
        for _ in 0..2 + self.draws.below(ACTS_MAX - 1) {
            self.act()?;
        }
        if self.copy.host.is_up() && self.rotten.is_none() && percent(&mut self.draws, 5) {
            self.age()?;
        }
        self.story.push("the judge opens the disk".into());
        match remains::after_power_loss(&self.copy.host) {
            _ if self.rotten.is_some_and(|file| file.kind == FileKind::Table) => Ok(()),
            Some(mut store) => self.obligations.check_disk(&mut store),
            None if self.rotten.is_some() => Ok(()),
            None => Err(Cut::Failed("not-started", "left a store that cannot be opened".into())),
        }
    }

    /// Performs one act, in which the node starts, serves requests and usually stops. A mishap begins along the way.
    fn act(&mut self) -> Result<(), Cut> {
        use Stage::{Read, Start, Stop, Wait, Write};
        let (begins, mut mishap) =
            (pick(&mut self.draws, &[Start, Start, Start, Write, Read, Stop]), Mishap::None);
        for (stage, share) in [(Start, 100), (Write, 100), (Wait, 15), (Read, 50), (Stop, 75)] {
            if stage == begins {
                let told;
                (mishap, told) = Mishap::begin(&mut self.copy.host.disk, &mut self.draws);
                self.story.push(told);
            }
            match (stage, self.copy.host.is_up()) {
                _ if !percent(&mut self.draws, share) => {}
                (Start, false) => self.start(mishap)?,
                (Write, true) => self.write(mishap)?,
                (Wait, true) => self.wait()?,
                (Read, true) => self.question()?,
                (Stop, _) => self.stop(mishap)?,
                _ => {}
            }
        }
        if self.copy.host.disk.is_failing() {
            self.copy.crash(Unsynced::Torn);
        }
        self.copy.end_faults();
        self.story.push("the disk recovers".into());
        if percent(&mut self.draws, 50) { self.recover() } else { Ok(()) }
    }

    /// Lets a little time pass while the mishap lasts.
    fn wait(&mut self) -> Result<(), Cut> {
        let span = self.copy.host.config().exchange_every;
        self.story.push(format!("{span} passes"));
        self.obligations.age();
        self.copy.sleep(span, &mut self.draws)
    }

    /// Checks that the node gets over a mishap without a restart.
    fn recover(&mut self) -> Result<(), Cut> {
        let unfinished = |it: &Self| it.obligations.unfinished(it.copy.host.node.as_ref()?);
        let span = self.copy.host.config().exchange_every.max(RECOVERY.1);
        for _ in 0..RECOVERY.0 {
            if self.rotten.is_some() || unfinished(self).is_none() {
                return Ok(());
            }
            self.obligations.age();
            self.copy.sleep(span, &mut self.draws)?;
        }
        unfinished(self).map_or(Ok(()), |duty| Err(Cut::Failed("not-repaired", format!("did not {duty}"))))
    }

    /// Damages a file that only recovery needs, and gives the running node time to notice.
    fn age(&mut self) -> Result<(), Cut> {
        let kinds = [FileKind::Current, FileKind::Manifest];
        self.story.extend(mishap::rot(&kinds, &mut self.copy.host.disk, &mut self.draws).map(|it| it.1));
        self.story.push(format!("{SCRUBS} scrub intervals pass"));
        let span = self.copy.host.config().scrub_every;
        (0..SCRUBS).try_for_each(|_| self.copy.sleep(span, &mut self.draws))?;
        // A sync that failed earlier may only now have halted the node.
        if self.copy.host.is_up() { Ok(()) } else { Err(Cut::Excused) }
    }

    fn start(&mut self, mishap: Mishap) -> Result<(), Cut> {
        let may_fail = mishap.may_prevent_start(&mut self.copy.host.disk);
        let is_vital = |file: FileName| !matches!(file.kind, FileKind::Table | FileKind::Layout);
        self.story.push("it starts".into());
        match self.copy.open() {
            Ok(()) => {
                self.obligations.started(self.copy.host.node.as_ref().expect("the node has started"))?;
            }
            Err(_) if self.rotten.is_some_and(is_vital) => return Err(Cut::Excused),
            Err(_) if may_fail => return Ok(()),
            Err(error) => return Err(Cut::Failed("not-started", format!("failed to start ({error})"))),
        }
        if mishap == Mishap::None
            && let Some((file, _)) = Notes::flaw(&mut self.copy.host.disk)
        {
            return Err(Cut::Failed("not-repaired", format!("left {file} damaged")));
        }
        let Host { node, disk, .. } = &self.copy.host;
        if mishap == Mishap::None
            && percent(&mut self.draws, 25)
            && node.as_ref().is_some_and(|node| node.reader(disk).has_wrong_trees())
        {
            return Err(Cut::Failed("wrong-trees", "had Merkle trees that differ from its data".into()));
        }
        self.copy.give(Input::Wake)?;
        if self.copy.host.node.as_ref().is_none_or(Inspect::seeks_duplicates) {
            return Ok(());
        }
        self.copy.sent.drain(..).try_for_each(|message| self.obligations.announced(&message))
    }

    /// Sends requests to store something, and leaves part of the resulting work undone.
    fn write(&mut self, mishap: Mishap) -> Result<(), Cut> {
        let count = log(&mut self.draws, 0, 15);
        self.story.push(format!("it receives {count} writes"));
        for _ in 0..count {
            let Some((key, owed)) = self.draw_write() else { break };
            let mut message = self.obligations.impose(key, owed);
            // A hint that needs no reply is one that the node may drop.
            if let Message::Hint { op, .. } = &mut message
                && percent(&mut self.draws, 25)
            {
                *op = NO_REPLY;
            }
            self.request(message, 0)?;
            for _ in 0..log(&mut self.draws, 0, 31) {
                mishap.persist(&mut self.copy.host.disk, &mut self.draws);
                self.copy.work(1, &mut self.draws)?;
            }
        }
        self.listen()
    }

    fn draw_write(&mut self) -> Option<(Bytes, Owed)> {
        let (node, draws) = (self.copy.host.node.as_ref()?, &mut self.draws);
        let placement = node.placement()?;
        if let Some(key) = draws.pick(&self.registers).filter(|_| percent(draws, 30)) {
            let ((newest, oldest), round) =
                (placement.history().versions(), (1 << 40) + self.copy.host.busy_until.0);
            let ballot = RegisterBallot { newest, oldest, round, node: self.peer.node, start: 0 };
            return Some((key.clone(), Owed::Promise(ballot)));
        }
        let key = Bytes::new(format!("{PREFIX}{}", draws.below(OWN_KEYS)).as_bytes());
        let replicas = (!placement.is_strong(&key)).then(|| node.replicas(&key))?;
        let words = log(draws, 1, 1_000);
        let value: Vec<u8> = (0..words).flat_map(|_| draws.next().to_le_bytes()).collect();
        let (actor, above) =
            (Actor::of_life(self.peer.node, draws.next()), base_beyond_sweeps(node.series(), 0));
        let mut siblings = Siblings::default();
        siblings.put(Write { actor, above, stamp: WallTime(1), id: None }, None, Some(value.into()));
        let owed = match replicas.contains(&node.id()) {
            true => Owed::Data(siblings.into()),
            false => Owed::Hint(replicas[0], siblings.into()),
        };
        Some((key, owed))
    }

    fn question(&mut self) -> Result<(), Cut> {
        self.story.push("it receives reads".into());
        self.obligations.questions().into_iter().try_for_each(|message| self.request(message, 4))
    }

    /// Delivers a frame from the peer, and lets the disk perform some `actions`.
    fn request(&mut self, message: Message, actions: u64) -> Result<(), Cut> {
        self.copy.give(Input::Peer { from: self.peer, message })?;
        self.copy.work(actions, &mut self.draws)?;
        self.listen()
    }

    fn listen(&mut self) -> Result<(), Cut> {
        self.copy.sent.drain(..).try_for_each(|message| self.obligations.hear(&message))
    }

    fn stop(&mut self, mishap: Mishap) -> Result<(), Cut> {
        if self.copy.host.is_up() && percent(&mut self.draws, 40) {
            self.story.push("it shuts down".into());
            // After a crash, damage to the last frame of the log would look like a torn write.
            if self.copy.close()? && self.rotten.is_none() && percent(&mut self.draws, 50) {
                use FileKind::{Current, Identity, Layout, Manifest, Table, Wal};
                let kinds = [Current, Identity, Layout, Manifest, Table, Wal];
                let (file, told) = mishap::rot(&kinds, &mut self.copy.host.disk, &mut self.draws).unzip();
                self.rotten = file;
                self.story.extend(told);
                // A full disk may have had no room to record the end of the log.
                if let Some(log) = file.filter(|file| file.kind == Wal)
                    && !matches!(mishap, Mishap::Full | Mishap::Crowded)
                    && percent(&mut self.draws, 50)
                {
                    self.copy.end_faults();
                    self.story.extend(mishap::cut(log, &mut self.copy.host.disk, &mut self.draws));
                }
            }
        }
        let endings = [
            (Unsynced::Kept, "the process ends"),
            (Unsynced::Lost, "the power fails"),
            (Unsynced::Torn, "the power fails and tears writes"),
        ];
        let (unsynced, told) = pick(&mut self.draws, &endings);
        self.copy.crash(unsynced);
        self.story.push(told.into());
        Ok(())
    }
}
