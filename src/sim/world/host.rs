//! A host: one machine with a disk, two clocks and a processor. A node may be running on it.
//!
//! Each step of the node keeps the host busy for a few microseconds of CPU time, plus any disk I/O time. Inputs that
//! arrive in the meantime wait in a queue. Messages are sent once the step completes.

use std::collections::VecDeque;
use std::vec::Vec;

use crate::base::id::{Address, NodeId, Zone};
use crate::base::rng::{Ppm, Stream};
use crate::base::site::Site;
use crate::base::sorted::SortedMap;
use crate::base::time::{Duration, Instant};
use crate::disk::{Disk, DiskError, FileKind, FileName, SyncTarget};
use crate::node::config::Config;
use crate::node::input::{Env, Input};
use crate::node::open::OpenError;
use crate::node::outbox::{Halt, Outbox};
use crate::node::wire::Sender;
use crate::ring::placement::Placement;
use crate::sim::world::clock::{Clock, ClockPlan};
use crate::sim::world::disk::{Cost, PageCache, SimDisk, SyncMark, Unsynced};
use crate::sim::world::face::Core;
use crate::sim::world::fault::Moment;
use crate::sim::world::impair::Impairments;
use crate::storage::{Job, JobId, Progress, SyncRequest, SyncTicket};

/// The maximum number of queued inputs that a node handles before it starts a sync.
const BATCH: u8 = 4;

/// Bounds on the CPU time per step. The time is drawn once per host, so the same node remains the slowest throughout a
/// run.
const CPU_MIN: Duration = Duration::from_micros(2);
const CPU_MAX: Duration = Duration::from_micros(6);
/// The fixed cost of a read or an append. It is low because most calls hit the page cache.
const DISK_CALL: Duration = Duration::from_nanos(500);
/// The time to read or append one byte, in nanoseconds (1 GB/s).
const DISK_BYTE: u64 = 1;
/// The ratio of a slow sync's duration to a normal sync's duration.
const SLOW_SYNC_FACTOR: u64 = 20;
/// The approximate number of bytes that a job reads and writes in one time slice.
const SLICE: u32 = 64 << 10;

/// The maximum number of hosts. The IDs of a host's nodes differ by multiples of this number: n1002 replaces n2.
pub const HOSTS_MAX: u16 = 1000;
/// A prime, so that a host uses each of its IDs once, whatever its stride.
const IDS_PER_HOST: u64 = 997;
const IDS: u64 = IDS_PER_HOST * HOSTS_MAX as u64;

/// Returns the index of the host on which a node runs or used to run. Hosts are numbered from 0, and nodes from 1.
pub fn host_of(node: NodeId) -> Option<usize> {
    Some((node.0.checked_sub(1)? % u64::from(HOSTS_MAX)) as usize)
}

/// Returns whether a node with the `other` placement would adopt `placement`. Versions count only within one cluster: a
/// cluster that was founded by mistake yields however many changes it has made.
pub fn supersedes(placement: &Placement, other: &Placement) -> bool {
    if placement.layout().founding == other.layout().founding {
        placement.history().versions() > other.history().versions()
    } else {
        other.history().yields_to(placement.history())
    }
}

/// The size and the sync latency of the disks in a scenario.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct DiskPlan {
    pub sync_min: Duration,
    pub sync_max: Duration,
    /// The probability that a sync takes 20 times as long as usual.
    pub slow: Ppm,
    /// The size of each disk, or `None` if it is unlimited.
    pub bytes: Option<u64>,
    /// Whether the tables are mostly absent from memory, so that nodes prefetch.
    pub is_cold: bool,
}

/// A sync in progress, together with the node or job that requested it.
#[derive(Clone, Debug, Hash)]
struct Sync {
    target: SyncTarget,
    mark: SyncMark,
    by: By,
}

#[derive(Clone, Copy, Debug, Hash)]
enum By {
    Node(SyncTicket),
    Job(JobId),
}

/// A host's next action.
#[derive(Clone, Debug)]
pub enum Then {
    /// The node processes this input.
    Input(Input),
    /// The job resumes after this delay.
    Slice(JobId, Duration),
    /// A sync starts once `after` has elapsed. On a healthy disk, its duration is `takes`.
    Sync { sync: u64, after: Duration, takes: Duration },
}

/// A pending crash that is waiting for its trigger.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Doom {
    pub fault: usize,
    pub moment: Moment,
    /// The number of steps or job slices until the crash strikes.
    pub left: u64,
}

/// A step's start time and its duration on a healthy host.
#[derive(Clone, Copy, Debug, Default, Hash)]
struct Step {
    began: Instant,
    computing: Duration,
    disk: Duration,
}

#[derive(Clone, Debug, Hash)]
pub struct Host {
    pub node: Option<Core>,
    /// The identity that the running node includes in each frame that it sends.
    pub sender: Option<Sender>,
    /// The final state of a node that has shut down cleanly and has not been restarted.
    pub closed: Option<Core>,
    pub disk: SimDisk,
    /// An earlier state of the disk, which maintenance may restore.
    snapshot: Option<SimDisk>,
    pub clock: Clock,
    /// The number of times the node has started. Events from an earlier boot have no effect.
    pub boot: u32,
    pub busy_until: Instant,
    /// The inputs waiting for the processor.
    pub inbox: VecDeque<(Instant, Input)>,
    /// How long the input of the next step has waited in `inbox`.
    pub waited: Duration,
    /// The number of steps in the current batch. In each of these steps, the host told the node that more input would
    /// follow.
    batched: u8,
    /// The time of the scheduled wake-up, if any.
    pub wake_at: Option<Instant>,
    /// The time at which the next input will be dequeued. A `Ready` event at any other time has no effect.
    pub turn: Option<Instant>,
    /// The step currently occupying the processor.
    step: Step,
    /// The total time spent in the node's steps.
    worked: Duration,
    pub doomed: Option<Doom>,
    pub impairments: Impairments,
    /// Whether the node has encountered a disk fault since the last attempt to start it. Such a fault explains a halt
    /// or a failed start.
    pub hurt: bool,
    /// Whether a fault has changed the data on the disk. Such a change explains missing data.
    pub harmed: bool,
    /// Whether the disk has been replaced with an empty disk or an old copy since the node last started.
    pub has_new_disk: bool,
    /// Whether the epilogue has emptied the disk.
    pub is_emptied: bool,
    /// The disk operations of all the nodes that have run on this host.
    pub spent: Cost,
    /// The time at which the node last started from a newly replaced disk.
    pub replaced: Option<Instant>,
    config: Config,
    /// The distance from a node's ID to its replacement's, in multiples of [`HOSTS_MAX`].
    id_stride: u64,
    /// The newest placement computed by any node. This host's node reuses it instead of computing its own.
    pub placement: Option<Placement>,
    plan: DiskPlan,
    cpu: Duration,
    syncs: SortedMap<u64, Sync>,
    next_sync: u64,
    jobs: SortedMap<JobId, Job>,
    boots: Stream,
    sync_latency: Stream,
    slow_syncs: Stream,
    /// The page cache of a cold disk. Only the node's steps use it, so that the judge's reads leave no trace.
    page_cache: Option<PageCache>,
    torn: Stream,
}

impl Host {
    pub fn config(&self) -> &Config {
        &self.config
    }

    pub fn site(&self) -> &Site {
        &self.config.site
    }

    /// Returns the ID of the node that runs on this host, or that will run on it next.
    pub fn id(&self) -> NodeId {
        self.config.node.expect("every simulated node has a configured ID")
    }

    /// Gives the next node on this host a new identity. A real node would draw a random ID on finding an empty disk.
    pub fn renew_identity(&mut self) {
        self.config.node = Some(NodeId((self.id().0 - 1 + self.id_stride * u64::from(HOSTS_MAX)) % IDS + 1));
    }

    /// Makes the order of IDs independent of the order of hosts and replacements, as it is in a real cluster.
    pub fn with_random_ids(mut self, seed: u64) -> Host {
        self.id_stride = 1 + Stream::new(seed, "host.id", self.id().0).below(IDS_PER_HOST - 1);
        self.renew_identity();
        self
    }

    /// Changes the address at which the node starts. As in the real runtime, a first seed recognises its own name.
    pub fn move_to(&mut self, address: Address) {
        if let Some(first) = self.config.seeds.first_mut().filter(|first| **first == self.config.address) {
            *first = address.clone();
        }
        self.config.address = address;
    }

    /// Lets the node give up the keys that only its earlier disk had, as an operator would. Returns false if the node
    /// has never lost a disk.
    pub fn accept_loss(&mut self) -> bool {
        self.config.abandon_damage = self.replaced.is_some() || self.is_emptied;
        self.config.abandon_damage
    }

    /// Changes the configuration with which the node starts.
    pub fn configure(&mut self, zone: Option<&Zone>, capacity: Option<u16>) {
        self.config.site.zone = zone.unwrap_or(&self.config.site.zone).clone();
        self.config.capacity = capacity.unwrap_or(self.config.capacity);
    }

    /// Removes any limit on the size of the disk.
    pub fn enlarge_disk(&mut self) {
        self.plan.bytes = None;
        self.disk.set_capacity(None);
    }

    /// Records what the disk would hold if the power failed now.
    pub fn take_snapshot(&mut self) {
        self.snapshot = Some(self.without_power(self.disk.clone()));
    }

    pub fn restore_snapshot(&mut self) {
        if let Some(snapshot) = self.snapshot.take() {
            self.disk = self.disk.replaced_by(snapshot);
        }
    }

    pub fn new(
        config: Config,
        plan: DiskPlan,
        cpu: Option<Duration>,
        clocks: &ClockPlan,
        seed: u64,
        number: u64,
    ) -> Host {
        let stream = |purpose| Stream::new(seed, purpose, number);
        Host {
            node: None,
            sender: None,
            closed: None,
            disk: SimDisk::new(),
            snapshot: None,
            clock: Clock::draw(clocks, seed, number),
            boot: 0,
            busy_until: Instant::ZERO,
            inbox: VecDeque::new(),
            waited: Duration::ZERO,
            batched: 0,
            wake_at: None,
            turn: None,
            step: Step::default(),
            worked: Duration::ZERO,
            doomed: None,
            impairments: Impairments::default(),
            hurt: false,
            harmed: false,
            has_new_disk: false,
            is_emptied: false,
            spent: Cost::default(),
            replaced: None,
            config,
            id_stride: 1,
            placement: None,
            plan,
            cpu: cpu.unwrap_or_else(|| stream("host.cpu").between(CPU_MIN, CPU_MAX)),
            syncs: SortedMap::new(),
            next_sync: 0,
            jobs: SortedMap::new(),
            boots: stream("host.boot"),
            sync_latency: stream("disk.sync"),
            slow_syncs: stream("disk.slow"),
            page_cache: plan.is_cold.then(PageCache::default),
            torn: stream("disk.torn"),
        }
    }

    /// Reseeds the random streams used for the disk and for the node's future restarts.
    pub fn reseed(&mut self, seed: u64, number: u64) {
        let stream = |purpose| Stream::new(seed, purpose, number);
        [self.boots, self.sync_latency, self.slow_syncs, self.torn] =
            ["host.boot", "disk.sync", "disk.slow", "disk.torn"].map(stream);
    }

    pub fn is_up(&self) -> bool {
        self.node.is_some()
    }

    /// Returns the CPU time of one step.
    pub fn cpu(&self) -> Duration {
        self.cpu
    }

    /// Returns the number of jobs in progress.
    pub fn jobs(&self) -> usize {
        self.jobs.len()
    }

    /// Returns the next action of each sync and job in progress.
    pub fn pending(&self) -> Vec<Then> {
        let waits = |id| self.syncs.values().any(|sync| matches!(sync.by, By::Job(job) if job == id));
        let syncs =
            self.syncs.keys().map(|&sync| Then::Sync { sync, after: Duration::ZERO, takes: Duration::ZERO });
        syncs
            .chain(self.jobs.keys().filter(|&&id| !waits(id)).map(|&id| Then::Slice(id, Duration::ZERO)))
            .collect()
    }

    /// Returns whether a new input would have to wait.
    pub fn is_busy(&mut self, now: Instant) -> bool {
        self.impairments.pauses() || self.busy_until > now || !self.inbox.is_empty()
    }

    /// Appends to `into` the faults that have taken effect since the last call. A fault may appear more than once.
    pub fn take_met(&mut self, into: &mut Vec<usize>) {
        self.hurt |= !self.disk.met().is_empty();
        into.append(self.disk.met());
        into.append(self.impairments.met());
    }

    /// Returns whether the node has encountered a disk fault since the last attempt to start it.
    pub fn is_hurt(&mut self) -> bool {
        self.hurt |= !self.disk.met().is_empty();
        self.hurt
    }

    /// Returns whether a disk fault explains a halt. A full disk does not while the node still has its reserve.
    pub fn explains(&mut self, halt: Halt) -> bool {
        let has_room =
            halt == Halt::Storage(DiskError::Full) && self.disk.len(crate::storage::RESERVE).is_ok();
        self.is_hurt() && matches!(halt, Halt::Storage(_)) && !has_room
    }

    /// Returns whether the host's node has reached the disk operation that triggers its pending crash.
    pub fn is_struck(&self) -> bool {
        self.doomed.is_some() && self.disk.is_failing()
    }

    /// Starts the node from its disk.
    pub fn open(&mut self, now: Instant, out: &mut Outbox) -> Result<(), OpenError> {
        assert!(self.node.is_none(), "only a stopped node can be started");
        self.boot += 1;
        self.disk.set_capacity(self.plan.bytes);
        self.hurt = !self.disk.met().is_empty();
        let seed = self.boots.at(u64::from(self.boot));
        let mut env =
            Env { placement: self.placement.as_ref(), ..Env::new(self.clock.read(now), &mut self.disk, out) };
        let opened = Core::open(self.config.clone(), seed, &mut env);
        self.charge(now);
        self.closed = None;
        (self.node, self.sender) = Some(opened?).unzip();
        Ok(())
    }

    /// Passes one input to the node.
    pub fn step(&mut self, input: Input, now: Instant, out: &mut Outbox) {
        assert!(self.busy_until <= now, "the processor should be idle before a step");
        let Some(node) = &mut self.node else { return };
        self.impairments.met().extend(self.clock.faults());
        let (fill, free) = (self.disk.fill(), self.disk.free());
        self.disk.hangs = self.impairments.stalls_now();
        self.page_cache.iter_mut().for_each(|cache| cache.advance(now));
        self.disk.cache = self.page_cache.take();
        let mut env =
            Env { placement: self.placement.as_ref(), ..Env::new(self.clock.read(now), &mut self.disk, out) };
        (env.usage.worked, env.usage.fill, env.usage.free) = (self.worked, fill, free);
        self.batched = if self.inbox.is_empty() { 0 } else { (self.batched + 1) % BATCH };
        env.is_followed = self.batched > 0;
        env.waited = core::mem::take(&mut self.waited);
        self.sender = Some(node.step(input, &mut env));
        self.page_cache = self.disk.cache.take();
        self.disk.hangs = false;
        self.charge(now);
    }

    /// Returns the virtual time of the node's next deadline.
    pub fn next_wake(&self) -> Option<Instant> {
        self.node.as_ref()?.next_wake().and_then(|mono| self.clock.when(mono))
    }

    /// Returns whether a sync of the node's manifest is in progress. Such a sync makes a flush or compaction durable.
    pub fn syncs_manifest(&self) -> bool {
        let of_manifest =
            |target| matches!(target, SyncTarget::File(FileName { kind: FileKind::Manifest, .. }));
        self.syncs.values().any(|sync| of_manifest(sync.target))
    }

    /// Returns whether the node could shut down now: it is not paused, its processor is idle, its queue is empty, and
    /// syncs can complete.
    pub fn is_idle(&self, now: Instant) -> bool {
        let blocked = self.impairments.is_paused() || self.impairments.stalls_now();
        !blocked && self.busy_until <= now && self.inbox.is_empty()
    }

    /// Shuts down the node.
    pub fn close(&mut self, now: Instant, out: &mut Outbox) {
        let Some(node) = &mut self.node else { return };
        // The node will never receive the results of its outstanding syncs.
        self.disk.repeats_failures = true;
        self.sender = Some(node.close(&mut Env::new(self.clock.read(now), &mut self.disk, out)));
        self.disk.repeats_failures = false;
        self.charge(now);
    }

    /// Crashes the node and cuts power to the disk.
    pub fn crash(&mut self, unsynced: Unsynced) {
        self.stop();
        self.disk.crash(unsynced, &mut self.torn);
    }

    /// Returns the number of bytes that would be lost if the power failed now. The count ignores removed files that
    /// would reappear.
    pub fn unsynced(&self) -> u64 {
        self.disk.unsynced()
    }

    /// Returns what would remain of `disk` if this host lost power. Ignores transient errors.
    pub fn without_power(&self, mut disk: SimDisk) -> SimDisk {
        disk.end_faults();
        disk.crash(Unsynced::Lost, &mut self.torn.clone());
        disk
    }

    /// Stops the node without cutting power to the disk.
    pub fn stop(&mut self) {
        (self.node, self.sender) = (None, None);
        self.inbox.clear();
        self.waited = Duration::ZERO;
        self.syncs.clear();
        self.jobs.clear();
        self.impairments.forget();
        self.turn = None;
        self.wake_at = None;
        // Clear the limit on disk operations, which applied only to the process that was due to crash.
        self.doomed = None;
        self.disk.fail_after(None);
    }

    /// Starts a sync for the node.
    pub fn sync(&mut self, request: SyncRequest) -> Then {
        match self.begin_sync(request.target, By::Node(request.ticket)) {
            Ok((sync, takes)) => Then::Sync { sync, after: Duration::ZERO, takes },
            Err(error) => Then::Input(Input::Synced { ticket: request.ticket, result: Err(error) }),
        }
    }

    /// Returns the target of a sync in progress.
    pub fn sync_target(&self, sync: u64) -> Option<SyncTarget> {
        self.syncs.get(&sync).map(|sync| sync.target)
    }

    /// Completes a sync.
    pub fn synced(&mut self, sync: u64) -> Then {
        let Sync { mark, by, .. } = self.syncs.remove(&sync).expect("a sync completes only once");
        self.disk.finish_sync(mark);
        match by {
            By::Node(ticket) => Then::Input(Input::Synced { ticket, result: Ok(()) }),
            By::Job(id) => {
                self.jobs.get_mut(&id).expect("a job waits for its sync").synced(Ok(()));
                Then::Slice(id, Duration::ZERO)
            }
        }
    }

    /// Starts a job, which runs alongside the node.
    pub fn begin_job(&mut self, id: JobId, job: Job) {
        let earlier = self.jobs.insert(id, job);
        assert!(earlier.is_none(), "a node must not reuse a job ID");
    }

    /// Runs one slice of a job. The node's processor stays free, because a real node runs its jobs on other threads.
    pub fn slice(&mut self, id: JobId) -> Then {
        let job = self.jobs.get_mut(&id).expect("only an unfinished job gets a slice");
        let progress = job.step(&mut self.disk, SLICE);
        let cost = self.take_cost();
        let cost = self.impairments.disk(Duration(cost_of(cost))).0 + self.impairments.computing(self.cpu).0;
        match progress {
            Progress::More => Then::Slice(id, Duration(cost)),
            Progress::Done(result) => {
                self.jobs.remove(&id);
                Then::Input(Input::JobDone { id, result })
            }
            Progress::Sync(target) => match self.begin_sync(target, By::Job(id)) {
                Ok((sync, takes)) => Then::Sync { sync, after: Duration(cost), takes },
                Err(error) => {
                    self.jobs.get_mut(&id).expect("the job is still running").synced(Err(error));
                    Then::Slice(id, Duration(cost))
                }
            },
        }
    }

    fn begin_sync(&mut self, target: SyncTarget, by: By) -> Result<(u64, Duration), DiskError> {
        let after = self.sync_latency.between(self.plan.sync_min, self.plan.sync_max);
        let factor = if self.slow_syncs.chance(self.plan.slow) { SLOW_SYNC_FACTOR } else { 1 };
        let mark = self.disk.begin_sync(target);
        // The sync runs in the background and costs no CPU time.
        self.take_cost();
        let mark = mark?;
        let sync = self.next_sync;
        self.next_sync += 1;
        self.spent.syncs += 1;
        self.syncs.insert(sync, Sync { target, mark, by });
        Ok((sync, after.saturating_mul(factor)))
    }

    /// Keeps the processor busy for the duration of the last step.
    fn charge(&mut self, now: Instant) {
        let cost = self.take_cost();
        let waiting = self.plan.sync_min.saturating_mul(cost.syncs);
        self.step = Step { began: now, computing: self.cpu, disk: Duration(cost_of(cost) + waiting.0) };
        self.busy_until = now + self.takes();
        self.worked.0 += self.busy_until.since(now).0;
    }

    /// Returns the duration of the current step under the active impairments.
    fn take_cost(&mut self) -> Cost {
        let cost = self.disk.take_cost();
        self.spent += cost;
        cost
    }

    fn takes(&mut self) -> Duration {
        let Step { computing, disk, .. } = self.step;
        Duration(self.impairments.computing(computing).0 + self.impairments.disk(disk).0)
    }

    /// Adjusts the current step's end time to match the host's current speed.
    pub fn change_speed(&mut self, now: Instant) {
        if self.busy_until <= now {
            return;
        }
        let (whole, left) = (self.busy_until.since(self.step.began), self.busy_until.since(now));
        let takes = u128::from(self.takes().0) * u128::from(left.0) / u128::from(whole.0.max(1));
        self.busy_until = now + Duration(takes as u64);
    }
}

fn cost_of(cost: Cost) -> u64 {
    let calls = DISK_CALL.saturating_mul(cost.reads + cost.appends);
    calls.0 + (cost.read_bytes + cost.append_bytes) * DISK_BYTE
}
