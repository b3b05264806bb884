//! A bench for unit-testing a single mechanism. The bench has an in-memory disk and acts as node 1 of a cluster whose
//! members are all up. The other nodes do not actually run. Instead, tests check the messages that the mechanism sends.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::id::{Address, ClusterId, Generation, NodeId, Zone};
use crate::base::rng::Stream;
use crate::base::sorted::SortedMap;
use crate::base::time::{Duration, Instant, Now, WallTime};
use crate::causal::clock::Clock;
use crate::causal::dot::Actor;
use crate::causal::siblings::Siblings;
use crate::disk::{Disk, DiskError, FileKind, FileName, SyncTarget};
use crate::member::gossip::{Card, Gossip, News, Standing};
use crate::member::meter::LoadMeter;
use crate::member::view::ClusterView;
use crate::node::arrivals::Arrivals;
use crate::node::clocks::PeerClocks;
use crate::node::config::Config;
use crate::node::context::{Context, OpNumbers, Shared};
use crate::node::identity::{Identity, Memory};
use crate::node::input::Env;
use crate::node::latency::Foreground;
use crate::node::message::Message;
use crate::node::outbox::{Outbox, Target};
use crate::node::replica::Replica;
use crate::node::replica::completeness::Completeness;
use crate::node::replica::numbering::Numbering;
use crate::node::replica::queue::Pending;
use crate::node::replica::store::Store;
use crate::node::responses::Responses;
use crate::node::timer::Timers;
use crate::ring::layout::{Layout, LayoutId, Member};
use crate::ring::placement::Placement;
use crate::ring::token::slot_of;
use crate::storage::{self, Engine};

pub const ME: NodeId = NodeId(1);

pub struct Bench {
    pub shared: Shared,
    pub replica: Replica,
    pub view: ClusterView,
    pub placement: Placement,
    pub disk: MemoryDisk,
    pub out: Outbox,
    pub now: Now,
}

impl Bench {
    /// Creates node 1 in a cluster of `nodes` nodes, with N = 3.
    pub fn new(nodes: u64) -> Bench {
        let mut config = Config::new(ClusterId(7), address(1));
        config.storage = storage::Config { reserve_bytes: 0, ..storage::Config::default() };
        let identity = Identity {
            cluster: ClusterId(7),
            node: ME,
            generation: Generation::nth(1),
            birth: 1,
            life: 1,
            series: 1,
            sure_since: 1,
            memory: Memory::Whole,
        };
        let now = Now { mono: Instant(1_000_000_000), wall: WallTime(1_000_000_000) };
        let (every, suspect_after) = (config.gossip_every, config.suspect_after);
        let mut view = ClusterView::new(card(1), every, suspect_after, config.gossip.clone(), now.mono);
        for node in 2..=nodes {
            view.merge(NodeId(node), &gossip(node, 1, Standing::default()), now.mono);
        }
        let member = |node| Member::new(NodeId(node), zone(), 1, node);
        let layout = Layout::new(1, 3, (1..=nodes).map(member).collect()).expect("a valid layout");
        let mut disk = MemoryDisk::default();
        let (engine, _) =
            Engine::open(config.storage.clone(), &mut disk).expect("an empty disk can be opened");
        let store = Store::new(engine, usize::MAX, &mut disk).expect("an empty store is readable");
        let shared = Shared {
            rng: Stream::new(1, "test", 0),
            timers: Timers::default(),
            ops: OpNumbers::new(1 << 20),
            clients: Foreground::default(),
            meter: LoadMeter::default(),
            responses: Responses::default(),
            arrivals: Arrivals::default(),
            clocks: PeerClocks::default(),
            own: VecDeque::new(),
            config,
            identity,
        };
        let replica = Replica::new(store, Numbering::new(&shared.identity, 1), Completeness::default());
        Bench { shared, replica, view, placement: Placement::of(&layout), disk, out: Outbox::default(), now }
    }

    /// Calls `act` with the replica and a context.
    pub fn act<T>(&mut self, act: impl FnOnce(&mut Replica, &mut Context) -> T) -> T {
        let mut env = Env::new(self.now, &mut self.disk, &mut self.out);
        act(&mut self.replica, &mut self.shared.context(&self.view, Some(&self.placement), &mut env))
    }

    /// Returns the messages sent since the last call. Messages that this node sent to itself come last.
    pub fn sent(&mut self) -> Vec<(NodeId, Message)> {
        let peers = self.out.sends.drain(..).map(|send| match send.to {
            Target::Node(node) => (node, send.message),
            Target::Address(address) => panic!("a message was sent to {address}, not to a node"),
        });
        peers.chain(self.shared.own.drain(..).map(|message| (ME, message))).collect()
    }

    /// Syncs the entire log and returns the replies that were waiting for the sync.
    pub fn sync(&mut self) -> Vec<(NodeId, Message)> {
        self.act(|replica, ctx| {
            loop {
                replica.request_syncs(ctx).expect("the disk works");
                if ctx.out.syncs.is_empty() {
                    break;
                }
                for request in core::mem::take(&mut ctx.out.syncs) {
                    replica.synced(request.ticket, Ok(()), ctx).expect("the disk works");
                }
            }
            let durable = replica.note_durable();
            let pending = core::iter::from_fn(|| replica.next_durable(durable));
            pending.map(|Pending { to, reply }| (to, reply)).collect()
        })
    }

    /// Reopens the store, which moves its data to a table.
    pub fn reopen(&mut self) {
        self.sync();
        let (engine, _) =
            Engine::open(self.shared.config.storage.clone(), &mut self.disk).expect("an intact store");
        self.replica.store = Store::new(engine, usize::MAX, &mut self.disk).expect("an intact store");
    }

    /// Reopens the store, which moves its data to a table, and makes that table unreadable.
    pub fn restart_without_table(&mut self) -> FileName {
        self.sync();
        let (engine, _) =
            Engine::open(self.shared.config.storage.clone(), &mut self.disk).expect("an intact store");
        let files = self.disk.list().expect("the disk works");
        let table = files.into_iter().find(|file| file.kind == FileKind::Table).expect("a table");
        self.disk.publish(table, FileName { kind: FileKind::Temp, ..table }).expect("the file exists");
        self.replica.store = Store::new(engine, usize::MAX, &mut self.disk).expect("damage is skipped");
        table
    }

    /// Makes the table readable again.
    pub fn return_table(&mut self, table: FileName) {
        self.disk.publish(FileName { kind: FileKind::Temp, ..table }, table).expect("the file exists");
        assert_eq!(self.replica.store.engine.look_again(&mut self.disk), 1);
    }

    /// Lets `node` publish a new standing.
    pub fn hear(&mut self, node: NodeId, standing: Standing) {
        self.pass(Duration::from_micros(1));
        self.view.merge(node, &gossip(node.0, self.now.mono.0, standing), self.now.mono);
    }

    pub fn pass(&mut self, span: Duration) {
        self.now = Now { mono: self.now.mono + span, wall: WallTime(self.now.wall.0 + span.0) };
    }

    /// Returns a key that node 1 does or does not replicate, depending on `is_replica`.
    pub fn key(&self, is_replica: bool) -> Bytes {
        let keys = (0..1000).map(|number| Bytes::from(alloc::format!("key-{number}").as_str()));
        keys.into_iter()
            .find(|key| self.placement.owns(ME, slot_of(key)) == is_replica)
            .expect("one of 1000 keys matches")
    }

    /// Returns a key's other replicas.
    pub fn others(&self, key: &[u8]) -> Vec<NodeId> {
        self.placement.replicas(slot_of(key)).iter().copied().filter(|&node| node != ME).collect()
    }
}

/// Returns a key's siblings after a single write coordinated by another node.
pub fn written(value: &str) -> Siblings {
    let mut siblings = Siblings::default();
    let actor = Actor { node: NodeId(99), epoch: 1 };
    siblings.write(actor, &Clock::default(), WallTime(1), Some(Bytes::from(value)));
    siblings
}

pub fn gossip(node: u64, heartbeat: u64, standing: Standing) -> Gossip {
    let sender = News { card: card(node), heartbeat, keeps_for: Vec::new(), standing };
    let (others, accusations, wanted) = Default::default();
    Gossip {
        sender,
        others,
        accusations,
        layout: LayoutId { founding: 0, version: 1 },
        wants_reply: false,
        wanted,
    }
}

fn address(node: u64) -> Address {
    Address(alloc::format!("n{node}").as_str().into())
}

fn zone() -> Zone {
    Zone("z".into())
}

pub fn card(node: u64) -> Card {
    let (address, zone) = (address(node), zone());
    Card {
        node: NodeId(node),
        generation: Generation::nth(1),
        birth: node,
        address,
        clients: None,
        site: zone.into(),
        capacity: 1,
    }
}

/// A disk that keeps each file as a byte string in memory. Syncs always succeed.
#[derive(Clone, Debug, Default)]
pub struct MemoryDisk(SortedMap<FileName, Vec<u8>>);

impl MemoryDisk {
    fn file(&mut self, file: FileName) -> Result<&mut Vec<u8>, DiskError> {
        self.0.get_mut(&file).ok_or(DiskError::NotFound)
    }
}

impl Disk for MemoryDisk {
    fn read_at(&mut self, file: FileName, offset: u64, buffer: &mut [u8]) -> Result<usize, DiskError> {
        let bytes = self.file(file)?;
        let rest = bytes.get(offset as usize..).unwrap_or_default();
        let length = rest.len().min(buffer.len());
        buffer[..length].copy_from_slice(&rest[..length]);
        Ok(length)
    }

    fn len(&mut self, file: FileName) -> Result<u64, DiskError> {
        Ok(self.file(file)?.len() as u64)
    }

    fn append(&mut self, file: FileName, data: &[u8]) -> Result<u64, DiskError> {
        let bytes = self.0.entry(file).or_default();
        let offset = bytes.len() as u64;
        bytes.extend_from_slice(data);
        Ok(offset)
    }

    fn truncate(&mut self, file: FileName, len: u64) -> Result<(), DiskError> {
        self.file(file)?.truncate(len as usize);
        Ok(())
    }

    fn publish(&mut self, from: FileName, to: FileName) -> Result<(), DiskError> {
        let bytes = self.0.remove(&from).ok_or(DiskError::NotFound)?;
        self.0.insert(to, bytes);
        Ok(())
    }

    fn remove(&mut self, file: FileName) -> Result<(), DiskError> {
        self.0.remove(&file).map(drop).ok_or(DiskError::NotFound)
    }

    fn list(&mut self) -> Result<Vec<FileName>, DiskError> {
        Ok(self.0.keys().copied().collect())
    }

    fn sync(&mut self, _: SyncTarget) -> Result<(), DiskError> {
        Ok(())
    }
}
