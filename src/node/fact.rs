//! Facts: events that the core reports. The simulator counts these events, scenarios can require them to occur, and the
//! real node reports them to operators.

macro_rules! facts {
    ($($(#[doc = $doc:literal])+ $variant:ident = $name:literal,)+) => {
        /// An event in a node.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum Fact {
            $($(#[doc = $doc])+ $variant,)+
        }

        impl Fact {
            /// All facts, in the order in which they are declared.
            pub const ALL: &[Fact] = &[$(Fact::$variant,)+];

            /// Returns the name used in reports and metrics.
            pub const fn name(self) -> &'static str {
                match self {
                    $(Fact::$variant => $name,)+
                }
            }
        }
    };
}

facts! {
    /// The founder created the first layout.
    ClusterFounded = "cluster_founded",
    /// A node adopted a new layout.
    LayoutAdopted = "layout_adopted",
    /// A majority of the members accepted the next layout, which this node had proposed.
    LayoutDecided = "layout_decided",
    /// All data had moved, so a node stopped using the older layouts.
    LayoutsEnded = "layouts_ended",
    /// A node removed the data of a slot that had moved to other nodes.
    SurplusRemoved = "surplus_removed",
    /// A node found that a key had expired, and began to delete the key.
    ExpiredDeleted = "expired_deleted",
    /// A running node began a new series of writes, usually because the cluster had begun a sweep.
    SeriesBegun = "series_begun",
    /// A sweep ended: this node knows that every replica has every write in the older series.
    SweepEnded = "sweep_ended",
    /// A node removed the tombstone of a deleted key after a sweep.
    TombstoneRemoved = "tombstone_removed",
    /// A node received old data of a deleted key whose tombstone had been removed, and told the sender to remove this
    /// data.
    SweptReturned = "swept_returned",
    /// This node's cluster gave way to another cluster with the same name, and the node joined the other cluster.
    ClusterYielded = "cluster_yielded",
    /// This node's cluster gave way to another cluster with the same name, and the node dropped a key or a hint because
    /// the key was strong in only one of the two clusters.
    MisfitDropped = "misfit_dropped",
    /// A node sent a request to the wrong replicas because it lacked the newest layout, and received the layout instead
    /// of a reply.
    OutdatedRefused = "outdated_refused",
    /// The layout changed during a request, so the request continued with the new replicas.
    RequestMoved = "request_moved",
    /// A node forwarded a write to a replica of the key.
    RequestForwarded = "request_forwarded",
    /// A node forwarded a write again, because no reply had arrived in time.
    ForwardedAgain = "forwarded_again",
    /// Enough nodes acknowledged a write, and the client was told that the write had succeeded.
    WriteAcknowledged = "write_acknowledged",
    /// A client was told that the outcome of its write was unknown.
    WriteUnknown = "write_unknown",
    /// A request was refused.
    RequestRejected = "request_rejected",
    /// A read returned more than one value.
    SiblingsRead = "siblings_read",
    /// Enough nodes replied to a read, and the client received the result.
    ReadAnswered = "read_answered",
    /// A read found a stale replica, and sent the missing data to that replica.
    ReadRepaired = "read_repaired",
    /// A write left its key with concurrent versions.
    SiblingCreated = "sibling_created",
    /// A stamp was too far in the future to be adopted, because the clock of some node was fast.
    StampRefused = "stamp_refused",
    /// A plain write was repeated under a new dot, because some nodes had versions that the first dot did not cover.
    WrittenAgain = "written_again",
    /// A node asked the other replicas before it wrote a key, because it might have lost some of its own writes.
    OwnWritesAsked = "own_writes_asked",
    /// A node might have lost some of its own writes and could not ask every other replica about them, so its new write
    /// used a spare actor.
    SpareActorUsed = "spare_actor_used",
    /// A request passed over a node that had not responded in time, so that another node could take its place.
    PassedOver = "passed_over",
    /// A read found data in a hint.
    HintRead = "hint_read",
    /// A node stored a hint for a replica that could not be reached.
    HintStored = "hint_stored",
    /// A node dropped or lost a hint, or could not store a new hint. Only repair can still deliver the write to the
    /// replica for which the hint was meant.
    HintDropped = "hint_dropped",
    /// A node found a hint in a part of a table that had been unreadable when the node started.
    HintFound = "hint_found",
    /// The target of a hint was no longer a replica of the key, so the hint went to a current replica.
    HintRerouted = "hint_rerouted",
    /// A replica stored the data of a hint on its disk, and the hint was deleted.
    HintDelivered = "hint_delivered",
    /// A Merkle tree comparison found a difference.
    ExchangeDiffered = "exchange_differed",
    /// A repair by another node added data to this node's copy of a key.
    Repaired = "repaired",
    /// A read did not receive a whole copy from the replica that it had asked, and requested a copy from another
    /// replica.
    ReadSpeculated = "read_speculated",
    /// Enough observers agreed that a member was down.
    MemberDown = "member_down",
    /// A member that had been down came back up.
    MemberUp = "member_up",
    /// A node stopped receiving a member's heartbeats, but delayed its accusation because the node itself was
    /// unhealthy.
    AccusationWithheld = "accusation_withheld",
    /// A node with a new disk, or with an old copy of its disk, raised its generation above that of its earlier life.
    GenerationRaised = "generation_raised",
    /// A node received gossip from another running process that has the same identity.
    DuplicateMet = "duplicate_met",
    /// A node recovered all its data from the other replicas, because its disk had been lost or was an old copy.
    Recalled = "recalled",
    /// A frame was refused because it came from an outdated generation of its sender.
    StaleFrame = "stale_frame",
    /// A forwarded write was meant for an earlier life of this node, and that life might already have coordinated the
    /// write.
    StaleForward = "stale_forward",
    /// A node ignored gossip about an outdated generation of a member.
    StaleGeneration = "stale_generation",
    /// A node learned of one of its own writes that it no longer had, so it continued under a new actor.
    ActorRenewed = "actor_renewed",
    /// The proposer of a change to a register asked the replicas to ignore lower ballots, because it did not hold the
    /// last promise.
    RegisterPromised = "register_promised",
    /// A proposer of a change to a register was outbid by another proposer.
    RegisterOutbid = "register_outbid",
    /// After a proposer had been outbid, it found its change in a newer state of the register.
    RegisterRecognised = "register_recognised",
    /// A read of a register found different states, and asked the replicas to accept the newest state.
    RegisterRepeated = "register_repeated",
    /// A replica did not vote on a register, because it might have forgotten earlier votes.
    VoteRefused = "vote_refused",
    /// A retry of a write was recognised, so the write was not applied again.
    RequestRepeated = "request_repeated",
    /// A read found a key that clients had concurrently created with different types.
    TypesMixed = "types_mixed",
    /// A node restarted with the data from an earlier run.
    Recovered = "recovered",
    /// A node refused to start, because synced data on its disk was damaged or missing.
    StartRefused = "start_refused",
    /// Recovery cut off the torn end of the log.
    TornTailCut = "torn_tail_cut",
    /// The content of a memtable was written to a new table.
    MemtableFlushed = "memtable_flushed",
    /// Tables were compacted.
    TablesCompacted = "tables_compacted",
    /// One sync made several writes durable.
    GroupCommitted = "group_committed",
    /// A write was refused because the disk was full.
    DiskFull = "disk_full",
    /// An operation was refused because the data that it needed was damaged.
    DamageRefused = "damage_refused",
    /// A flush or compaction failed because the disk was full. The pause before the next attempt becomes longer with
    /// each failure.
    JobsPaused = "jobs_paused",
    /// After a node had cut off the torn end of its log during recovery, the node began to compare its data with that
    /// of every other node.
    TailExchanged = "tail_exchanged",
    /// A node found a damaged table, and began to refetch the damaged ranges from the other replicas.
    DamageFound = "damage_found",
    /// A node received all the data that it had requested for a damaged table.
    DamageRefetched = "damage_refetched",
    /// Data became readable again after two attempts to read it had failed.
    DamagePassed = "damage_passed",
    /// Two replicas were damaged in the same range, so a node rewrote its damaged table with data from the other
    /// replicas. Writes that were only on the two damaged replicas were lost.
    DamageShared = "damage_shared",
    /// A damaged table was rewritten, and its keys became readable again.
    DamageRepaired = "damage_repaired",
    /// No replica of a key responded, so a node that was not a replica of the key coordinated a write.
    StoodIn = "stood_in",
    /// A write was refused because the clock of its key already contained the maximum number of actors. Only these
    /// actors can still write the key.
    ClockFull = "clock_full",
    /// A request was refused because the node was already coordinating the maximum number of requests.
    OperationsFull = "operations_full",
    /// A request was refused because the maximum number of replies to its sender was already waiting for the disk.
    BacklogFull = "backlog_full",
    /// A request was refused because too few replicas of its key could be reached.
    ReplicasUnavailable = "replicas_unavailable",
    /// A forwarded write was not coordinated, because the node might already have coordinated it.
    ForwardRepeated = "forward_repeated",
    /// A forwarded write timed out without a reply from the replica that was to coordinate it.
    ForwardExpired = "forward_expired",
    /// A write was not forwarded to the nearest replica, because that replica had stopped responding.
    SilentAvoided = "silent_avoided",
    /// A write was not forwarded to the nearest replica, because that replica took much longer than usual to respond.
    LaggingAvoided = "lagging_avoided",
    /// A replica could not coordinate a write because of the state of its disk, and forwarded the write to another
    /// replica.
    WritePassedOn = "write_passed_on",
    /// A write timed out before every replica had acknowledged it.
    WriteExpired = "write_expired",
    /// A read timed out before every replica had replied.
    ReadExpired = "read_expired",
    /// The outcome of a forwarded write arrived after the forwarding node had given up.
    OutcomeLate = "outcome_late",
    /// A replica replied to a read that had already ended.
    FetchLate = "fetch_late",
    /// A node acknowledged or refused data for an operation that had already ended.
    StoreLate = "store_late",
    /// A replica refused a read, and the coordinator continued without that replica.
    FetchRefused = "fetch_refused",
    /// A replica refused to store a write, and the coordinator continued without that replica.
    StoreRefused = "store_refused",
    /// A stand-in refused to keep the hint that the coordinator of a write had sent.
    StandInRefused = "stand_in_refused",
    /// No stand-in was available for a replica that did not respond, so the coordinator of a write kept the hint
    /// itself.
    StandInMissing = "stand_in_missing",
    /// A node stopped while it was coordinating requests.
    RequestsAbandoned = "requests_abandoned",
    /// A replica sent a fingerprint that did not match the whole copy that a read already had, so the read requested
    /// that replica's whole copy as well.
    FingerprintDiffered = "fingerprint_differed",
    /// A read repaired the copy on its own coordinator.
    OwnCopyRepaired = "own_copy_repaired",
    /// A read failed because the replicas that replied lacked writes that its client had seen.
    ReadBehind = "read_behind",
    /// The merged data of a key's replicas exceeded the limit for one key, so a read could not repair the replicas.
    RepairTooLarge = "repair_too_large",
    /// A node refused data from another node, because the key would have had too many siblings, or siblings that were
    /// too large.
    MergeTooLarge = "merge_too_large",
    /// A write that would have replaced a value of a convergent type was refused, because the coordinator lacked
    /// changes that the client had seen.
    ContextUnseen = "context_unseen",
    /// A write was refused because its key would have had too many siblings, or siblings that were too large.
    KeyFull = "key_full",
    /// The wall clock of a node was set back so far that the node ignored the stamp of its last write.
    ClockSetBack = "clock_set_back",
    /// A replica received data that it already had.
    DataKnown = "data_known",
    /// A hint was dropped or refused because the hints on the node had reached their maximum total size.
    HintsFull = "hints_full",
    /// A hint was dropped because of its age.
    HintExpired = "hint_expired",
    /// A hint was lost because it was in a damaged part of a table.
    HintLost = "hint_lost",
    /// A node stopped looking for hints that it could hand off, because it had skipped too many hints for the same
    /// target.
    HintsSkipped = "hints_skipped",
    /// A hint changed while it was being handed off, so it had to be sent again.
    HintChanged = "hint_changed",
    /// A replica did not reply to the hand-off of a hint, so the hint had to be sent again.
    HandoffExpired = "handoff_expired",
    /// A replica refused a hint, so the hint had to be sent again.
    HandoffRefused = "handoff_refused",
    /// A node reduced the number of hints in flight, because hand-offs were slowing down client requests.
    HandoffSlowed = "handoff_slowed",
    /// A message that belonged to a Merkle tree comparison or a refetch was ignored, because its sender had a different
    /// layout.
    LayoutDiffered = "layout_differed",
    /// A Merkle tree comparison covered the maximum number of slots. Further batches or later comparisons cover the
    /// remaining slots.
    ExchangeFull = "exchange_full",
    /// A Merkle tree comparison went on to a further batch of slots without waiting for the next round.
    ExchangeContinued = "exchange_continued",
    /// The keys of a Merkle leaf did not fit on one page.
    LeafContinued = "leaf_continued",
    /// The data that a replica had lost did not fit on one page.
    RefetchContinued = "refetch_continued",
    /// A page of refetched data was ignored, because the node was no longer waiting for it.
    ContentIgnored = "content_ignored",
    /// A replica could not send data that another replica had lost, because its own copy was damaged as well.
    SourceDamaged = "source_damaged",
    /// A replica could not send data that another replica had lost, because it had not yet rebuilt its own disk.
    SourceIncomplete = "source_incomplete",
    /// Some of the data for a damaged table could not be sent by any replica, so the node requested that data again.
    RefetchRepeated = "refetch_repeated",
    /// A table was damaged, and no other node had its data.
    DamageRemains = "damage_remains",
    /// The repair of a damaged table started over, because the damage had changed.
    RepairRestarted = "repair_restarted",
    /// The Merkle trees of repaired slots could not be recomputed in a single round.
    RecountContinued = "recount_continued",
    /// A node refused to read a key, because it had lost its disk and had not yet rebuilt the key's slot.
    SlotRefused = "slot_refused",
    /// A node refused to coordinate a write, because it had lost its disk and had not yet rebuilt its data.
    RebuildingRefused = "rebuilding_refused",
    /// During the rebuild of its disk, a node received all the data of some slots, and began to serve these slots
    /// again.
    SlotsRebuilt = "slots_rebuilt",
    /// The rebuild of a disk started over, because the disk did not accept the data.
    RebuildRestarted = "rebuild_restarted",
    /// A node restarted while it was rebuilding its disk, and kept the slots that were already complete.
    RebuildResumed = "rebuild_resumed",
    /// A sign of life refuted an accusation before the accused member was declared down.
    AccusationRefuted = "accusation_refuted",
    /// An accusation was dropped because the accusing node no longer repeated it.
    AccusationLapsed = "accusation_lapsed",
    /// A node learned that another member had accused it.
    Accused = "accused",
    /// A node noticed that it had been paused, and restarted its timeouts for all other members.
    PauseNoticed = "pause_noticed",
    /// A gossip message reached its maximum length.
    GossipFull = "gossip_full",
    /// A node could not read its stored layouts when it started, and had to learn them again from other members.
    LayoutLost = "layout_lost",
    /// A node stopped because its disk had failed.
    DiskFailed = "disk_failed",
    /// A write was refused because flushes or compactions were too far behind.
    WriteStalled = "write_stalled",
    /// The disk was full, so the node deleted its reserve file to finish the work in progress.
    ReserveReleased = "reserve_released",
    /// A disk was no longer full, so the node accepted writes again.
    ReserveRestored = "reserve_restored",
    /// A node started on a full disk, and used the space of its reserve file.
    StartedFull = "started_full",
    /// Recovery cut off the torn end of the manifest.
    TornEditCut = "torn_edit_cut",
    /// Recovery replayed several logs, because a memtable had not been flushed.
    LogsReplayed = "logs_replayed",
    /// Recovery removed tables that an interrupted flush or compaction had left behind.
    OrphansRemoved = "orphans_removed",
    /// A compaction failed because it encountered damaged data.
    CompactionFailed = "compaction_failed",
    /// A scrub found damage.
    DamageScrubbed = "damage_scrubbed",
    /// The cache was full, and evicted a block.
    CacheEvicted = "cache_evicted",
    /// The first attempt to read a part of a table failed, and the second succeeded.
    ReadRetried = "read_retried",
    /// The filter of a table was damaged, so every read had to search the table itself.
    FilterLost = "filter_lost",
    /// A node started with the Merkle trees that it had saved when it stopped.
    TreesLoaded = "trees_loaded",
    /// A node finished computing its Merkle trees while it was already serving requests.
    TreesCounted = "trees_counted",
    /// A transfer or a large repair began to pause longer, because clients or the disk had slowed down.
    TransferSlowed = "transfer_slowed",
    /// An operator forced a new layout without a majority of the members.
    LayoutForced = "layout_forced",
    /// A spare became a member.
    SpareJoined = "spare_joined",
    /// A member became a spare again.
    SpareReleased = "spare_released",
}
