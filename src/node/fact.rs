//! Facts: events that the core reports. The simulator counts them, scenarios can require them to occur, and the real
//! node exposes them to operators.

macro_rules! facts {
    ($($(#[doc = $doc:literal])+ $variant:ident = $name:literal,)+) => {
        /// An event that occurred on a node.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum Fact {
            $($(#[doc = $doc])+ $variant,)+
        }

        impl Fact {
            /// All facts, in declaration order.
            pub const ALL: &[Fact] = &[$(Fact::$variant,)+];

            /// Returns the name used in reports and metrics.
            pub const fn name(self) -> &'static str {
                match self {
                    $(Fact::$variant => $name,)+
                }
            }

            /// Describes the event.
            pub const fn about(self) -> &'static str {
                match self {
                    $(Fact::$variant => const { concat!($($doc),+).trim_ascii() },)+
                }
            }
        }
    };
}

// New facts go at the end. The simulator's adversary derives its choices from a fact's position.
facts! {
    /// The founder created the initial layout.
    ClusterFounded = "cluster_founded",
    /// A node adopted a new layout.
    LayoutAdopted = "layout_adopted",
    /// A majority of the members accepted the layout that this node had proposed.
    LayoutDecided = "layout_decided",
    /// The layout that this node had proposed keeps some slots away from their place on the ring, so less data moves.
    SlotsPinned = "slots_pinned",
    /// All data had been transferred, so a node retired the older layouts.
    LayoutsEnded = "layouts_ended",
    /// A node deleted its data for a slot that had moved to other nodes.
    SurplusRemoved = "surplus_removed",
    /// A node started deleting an expired key, or finished deleting an expired strong key.
    ExpiredDeleted = "expired_deleted",
    /// A node asked only a quorum before deleting an expired key, because the key was overdue or its disk nearly full.
    ExpiredUnconfirmed = "expired_unconfirmed",
    /// A running node started a new write series, usually because the cluster had started a sweep.
    SeriesBegun = "series_begun",
    /// A sweep completed: this node knows that every replica has every write from the older series.
    SweepEnded = "sweep_ended",
    /// A sweep had been waiting for another day, so tombstones were piling up.
    SweepOverdue = "sweep_overdue",
    /// A node removed the tombstone of a deleted key after a sweep.
    TombstoneRemoved = "tombstone_removed",
    /// A sweep removed the entries of old actors from a long clock.
    ClockShortened = "clock_shortened",
    /// A sweep removed the records of deleted counters from a key that is still in use.
    CounterRecordsRemoved = "counter_records_removed",
    /// A node received stale data for a deleted key whose tombstone had been removed. The node told the sender to
    /// discard the data.
    SweptReturned = "swept_returned",
    /// A transfer dropped stale data because a source proved that the key had been deleted and swept.
    SweptDropped = "swept_dropped",
    /// A node refused a write because a sweep may have proceeded without it.
    LeftOutRefused = "left_out_refused",
    /// Hashes kept differing during a sweep, so a node began to fetch the slots concerned.
    SweepFetched = "sweep_fetched",
    /// This node's cluster yielded to another cluster with the same name, and the node joined that cluster.
    ClusterYielded = "cluster_yielded",
    /// A cluster yielded to another cluster with the same name, and this node dropped a key or hint that the two could
    /// not merge, or one of their two values for a strong key.
    MisfitDropped = "misfit_dropped",
    /// This node's cluster yielded to another cluster with the same name, and the node renumbered the writes in a key
    /// or hint so that none of the other cluster's sweeps would cover them.
    KeyRenumbered = "key_renumbered",
    /// A node with a stale layout sent a request to the wrong replicas and received the newest layout instead of a
    /// reply.
    OutdatedRefused = "outdated_refused",
    /// The layout or a replica's disk changed mid-request, so the request was sent to the replicas again.
    RequestMoved = "request_moved",
    /// A node forwarded a write to a replica of the key.
    RequestForwarded = "request_forwarded",
    /// A node resent a forwarded write because no reply had arrived in time.
    ForwardedAgain = "forwarded_again",
    /// Enough nodes acknowledged a write, and success was reported to the client.
    WriteAcknowledged = "write_acknowledged",
    /// A write's outcome was reported to the client as unknown.
    WriteUnknown = "write_unknown",
    /// A request was rejected.
    RequestRejected = "request_rejected",
    /// A read returned more than one value.
    SiblingsRead = "siblings_read",
    /// Enough nodes replied to a read, and the client received the result.
    ReadAnswered = "read_answered",
    /// A read found a stale replica and sent it the missing data.
    ReadRepaired = "read_repaired",
    /// A write left its key with concurrent versions.
    SiblingCreated = "sibling_created",
    /// A timestamp was too far in the future to be adopted, which means that some node's clock was running fast.
    StampRefused = "stamp_refused",
    /// A plain write was repeated under a new dot because some nodes had versions that the first dot did not cover.
    WrittenAgain = "written_again",
    /// An edit of a large key had to wait, because several others were in flight.
    EditParked = "edit_parked",
    /// A waiting edit joined the write of another edit.
    EditGrouped = "edit_grouped",
    /// A node might have lost some of its own writes, so it queried the other replicas before writing to a key.
    OwnWritesAsked = "own_writes_asked",
    /// A coordinator queried other replicas before an edit or a delete, in case its own copy of the key was stale.
    CaughtUp = "caught_up",
    /// A node might have lost some of its own writes and could not query every other replica for them, so its new write
    /// used a spare actor.
    SpareActorUsed = "spare_actor_used",
    /// A request skipped a node that had not responded in time, allowing another node to take its place.
    PassedOver = "passed_over",
    /// A read retrieved data from a hint.
    HintRead = "hint_read",
    /// A node stored a hint for an unreachable replica.
    HintStored = "hint_stored",
    /// A node dropped or lost a hint, or could not store a new one, so only repair can deliver the write to the target.
    HintDropped = "hint_dropped",
    /// A node found a hint in a table section that had been unreadable at startup.
    HintFound = "hint_found",
    /// A hint's target was no longer a replica of the key, so the hint was rerouted to a current replica.
    HintRerouted = "hint_rerouted",
    /// A replica stored a hint's data on disk, and the hint was deleted.
    HintDelivered = "hint_delivered",
    /// A Merkle tree comparison found a difference.
    ExchangeDiffered = "exchange_differed",
    /// This node's copy of a key was repaired with data from another node.
    Repaired = "repaired",
    /// A read requested a full copy from another replica because the first replica had not supplied one.
    ReadSpeculated = "read_speculated",
    /// Enough observers agreed that a member was down.
    MemberDown = "member_down",
    /// A member that had been down came back up.
    MemberUp = "member_up",
    /// A node stopped receiving a member's heartbeats but withheld an accusation because the node itself was unhealthy.
    AccusationWithheld = "accusation_withheld",
    /// After its disk had been lost or replaced with an old copy, a node moved to a higher generation.
    GenerationRaised = "generation_raised",
    /// A member or a layout proved that a node's disk lacks writes that were once durable on it.
    OldCopyNoticed = "old_copy_noticed",
    /// A node could not read the record of the slots that it had received, so it compared all its data again.
    ReceiptUnreadable = "receipt_unreadable",
    /// The rebuild of a lost disk has to wait for some slots, because a source has met read errors in them.
    RebuildPostponed = "rebuild_postponed",
    /// A node received gossip from another running process with the same identity.
    DuplicateMet = "duplicate_met",
    /// A node recovered all its data from the other replicas after its disk had been lost or replaced with an old copy.
    DiskRebuilt = "disk_rebuilt",
    /// A frame was rejected because its sender's generation was stale.
    StaleFrame = "stale_frame",
    /// A forwarded write was addressed to an earlier incarnation of this node, which might already have coordinated the
    /// write.
    StaleForward = "stale_forward",
    /// A forwarded write may have arrived after its deadline, so the recipient did not coordinate it.
    ForwardQuestioned = "forward_questioned",
    /// A node confirmed that it was still waiting for a forwarded write that had seemed late to the recipient.
    ForwardConfirmed = "forward_confirmed",
    /// A node ignored gossip about a stale generation of a member.
    StaleGeneration = "stale_generation",
    /// A node discovered that it had lost one of its own writes, so it switched to a new actor.
    ActorRenewed = "actor_renewed",
    /// The proposer of a register change did not hold the latest promise, so it asked the replicas to ignore lower
    /// ballots.
    RegisterPromised = "register_promised",
    /// The proposer of a register change was outbid by another proposer.
    RegisterOutbid = "register_outbid",
    /// After being outbid, a proposer found its change in a newer state of the register.
    RegisterRecognised = "register_recognised",
    /// A register read found divergent states and asked the replicas to accept the newest one.
    RegisterRepeated = "register_repeated",
    /// A replica declined to vote on a register because it might have forgotten earlier votes.
    VoteRefused = "vote_refused",
    /// A retried write was recognised and not applied a second time.
    RequestRepeated = "request_repeated",
    /// A read found a key that clients had concurrently created with different types.
    TypesMixed = "types_mixed",
    /// A node restarted with data from a previous run.
    Recovered = "recovered",
    /// A node refused to start because synced data on its disk was damaged or missing.
    StartRefused = "start_refused",
    /// Recovery truncated the torn tail of the log.
    TornTailCut = "torn_tail_cut",
    /// A memtable was flushed to a new table.
    MemtableFlushed = "memtable_flushed",
    /// Tables were compacted.
    TablesCompacted = "tables_compacted",
    /// A single sync made several writes durable.
    GroupCommitted = "group_committed",
    /// A write was rejected because the disk was full.
    DiskFull = "disk_full",
    /// An operation was rejected because the data it needed was damaged.
    DamageRefused = "damage_refused",
    /// A flush or compaction failed because the disk was full. The retry delay grows with each failure.
    JobsPaused = "jobs_paused",
    /// After truncating the torn tail of its log during recovery, a node started comparing its data with that of every
    /// other node.
    TailExchanged = "tail_exchanged",
    /// A node found a damaged table and started refetching the damaged ranges from the other replicas.
    DamageFound = "damage_found",
    /// A node received all the data that it had requested for a damaged table.
    DamageRefetched = "damage_refetched",
    /// Data became readable again after two failed read attempts.
    DamagePassed = "damage_passed",
    /// Two replicas were damaged in the same range, so a node rewrote its damaged table with data from the other
    /// replicas. Writes held only by the two damaged replicas were lost.
    DamageShared = "damage_shared",
    /// A node started rewriting a damaged table and switched to new actors in case it had lost some of its own writes.
    RewriteStarted = "rewrite_started",
    /// A damaged table was rewritten, and its keys became readable again.
    DamageRepaired = "damage_repaired",
    /// None of a key's replicas responded, so a non-replica node coordinated the write.
    StoodIn = "stood_in",
    /// A write or a hint was refused because it would have added an actor to a full clock.
    ClockFull = "clock_full",
    /// A request was rejected because the node was already coordinating the maximum number of requests.
    OperationsFull = "operations_full",
    /// A client's request was rejected because other requests had timed out in the node's input queue.
    RequestShed = "request_shed",
    /// A request was rejected because too many replies to its sender were already waiting for the disk.
    BacklogFull = "backlog_full",
    /// A request was rejected because too few of the key's replicas were reachable.
    ReplicasUnavailable = "replicas_unavailable",
    /// A node declined to coordinate a forwarded write because it might already have coordinated that write.
    ForwardRepeated = "forward_repeated",
    /// A forwarded write timed out without a reply from the coordinating replica.
    ForwardExpired = "forward_expired",
    /// A node avoided forwarding a write to the nearest replica, which had stopped responding.
    SilentAvoided = "silent_avoided",
    /// A node avoided forwarding a write to the nearest replica, which was responding much more slowly than usual.
    LaggingAvoided = "lagging_avoided",
    /// A replica handed a forwarded write back to its sender, because too many other replicas were overdue.
    CoordinatorCutOff = "coordinator_cut_off",
    /// A node routed a write again, because its coordinator had handed it back or was no longer a replica.
    ForwardedElsewhere = "forwarded_elsewhere",
    /// A node did not apply a request with an ID, because the key may have forgotten another attempt in the meantime.
    StaleRequest = "stale_request",
    /// A node that could not store a new layout forwarded a request to another node.
    OutdatedForwarded = "outdated_forwarded",
    /// A disk problem prevented a replica from coordinating a write, so it forwarded the write to another replica.
    WritePassedOn = "write_passed_on",
    /// A write timed out before every replica had acknowledged it.
    WriteExpired = "write_expired",
    /// A read timed out before every replica had replied.
    ReadExpired = "read_expired",
    /// The outcome of a forwarded write arrived after the forwarding node had given up.
    OutcomeLate = "outcome_late",
    /// A replica replied to a read that had already finished.
    FetchLate = "fetch_late",
    /// A node acknowledged or rejected data for an operation that had already finished.
    StoreLate = "store_late",
    /// A replica rejected a read, and the coordinator proceeded without that replica.
    FetchRefused = "fetch_refused",
    /// A replica refused to store a write, and the coordinator proceeded without that replica.
    StoreRefused = "store_refused",
    /// A stand-in rejected a hint sent by a write's coordinator.
    StandInRefused = "stand_in_refused",
    /// No stand-in was available for an unresponsive replica, so the write's coordinator kept the hint itself.
    StandInMissing = "stand_in_missing",
    /// No other stand-in was left for a replica that a write needed, so one moved over from a replica that it did not.
    StandInMoved = "stand_in_moved",
    /// A node shut down while coordinating requests.
    RequestsAbandoned = "requests_abandoned",
    /// A replica's fingerprint did not match the full copy already received, so the coordinator requested that
    /// replica's full copy as well.
    FingerprintDiffered = "fingerprint_differed",
    /// A replica's fingerprint did not match a read's full copy of a large key, but it matched another copy that the
    /// coordinator already had.
    FingerprintRecognised = "fingerprint_recognised",
    /// A read did not repair a replica's copy of a large key, because another read had just sent the same data.
    RepairWithheld = "repair_withheld",
    /// Read repair updated the coordinator's own copy.
    OwnCopyRepaired = "own_copy_repaired",
    /// A read failed because the responding replicas were missing writes that the client had seen.
    ReadBehind = "read_behind",
    /// The data merged from a key's replicas exceeded the per-key limit, so a read could not repair the replicas.
    RepairTooLarge = "repair_too_large",
    /// A node rejected data from a peer because the key's siblings would have been too numerous or too large.
    MergeTooLarge = "merge_too_large",
    /// An attempt to overwrite a value of a convergent type was rejected because the coordinator was missing changes
    /// that the client had seen.
    ContextUnseen = "context_unseen",
    /// A write was rejected because its key's siblings would have been too numerous or too large.
    KeyFull = "key_full",
    /// A node's wall clock was set back so far that the node ignored the timestamp of its last write.
    ClockSetBack = "clock_set_back",
    /// A node's wall clock jumped. After a forward jump, the node pauses the deletion of expired keys.
    ClockJumped = "clock_jumped",
    /// A node's wall clock has differed from those of most of its peers by more than `clock_skew_max` for a while.
    ClockWrong = "clock_wrong",
    /// A strong key had expired only by one node's own clock, so the node first asked for the time.
    ExpiryQuestioned = "expiry_questioned",
    /// A replica received data that it already had.
    DataKnown = "data_known",
    /// A hint was dropped or rejected because the node's hints had reached their total size limit.
    HintsFull = "hints_full",
    /// A hint was dropped because it was too old.
    HintExpired = "hint_expired",
    /// A hint was lost because it was in a damaged part of a table.
    HintLost = "hint_lost",
    /// A node ended a hand-off scan early after skipping too many hints for the same target.
    HintsSkipped = "hints_skipped",
    /// During a long outage of one replica, a write that needed no stand-in left a hint that may be dropped.
    HintOptional = "hint_optional",
    /// A hint changed while it was being handed off, so it had to be resent.
    HintChanged = "hint_changed",
    /// A replica did not reply to a hand-off, so the hint had to be resent.
    HandoffExpired = "handoff_expired",
    /// A replica rejected a hint, so the hint had to be resent.
    HandoffRefused = "handoff_refused",
    /// A node reduced the number of hints in flight because hand-offs were slowing down client requests.
    HandoffSlowed = "handoff_slowed",
    /// A Merkle tree comparison or refetch message was ignored because its sender had a different layout.
    LayoutDiffered = "layout_differed",
    /// A Merkle tree comparison reached its slot limit, leaving the remaining slots to subsequent batches or
    /// comparisons.
    ExchangeFull = "exchange_full",
    /// A Merkle tree comparison moved on to another batch of slots without waiting for the next round.
    ExchangeContinued = "exchange_continued",
    /// The keys in a Merkle leaf did not fit in a single page.
    LeafContinued = "leaf_continued",
    /// The data that a replica had lost could not be refetched in a single page.
    RefetchContinued = "refetch_continued",
    /// A node ignored a page of refetched data that it was no longer waiting for.
    ContentIgnored = "content_ignored",
    /// A replica could not serve a refetch request because its own copy of the data was damaged.
    SourceDamaged = "source_damaged",
    /// A replica could not serve a refetch request because it had not yet rebuilt its own disk.
    SourceIncomplete = "source_incomplete",
    /// Some of a damaged table's data was not available from any replica, so the node requested it again.
    RefetchRepeated = "refetch_repeated",
    /// A table was damaged, and no other node had a copy of the data.
    DamageRemains = "damage_remains",
    /// A table repair stopped because the damaged range holds more data than the node can keep in memory.
    DamageTooLarge = "damage_too_large",
    /// The repair of a damaged table started over because the set of damaged ranges had changed.
    RepairRestarted = "repair_restarted",
    /// The Merkle trees of repaired slots could not be recomputed in a single round.
    RecountContinued = "recount_continued",
    /// A node finished indexing its keys again, because a table repair may have dropped index entries.
    IndexesRebuilt = "indexes_rebuilt",
    /// A node that had lost its disk refused to serve a read from a slot that it had not yet rebuilt.
    SlotRefused = "slot_refused",
    /// A node refused to coordinate a write because it was still rebuilding a lost disk.
    RebuildingRefused = "rebuilding_refused",
    /// While rebuilding its disk, a node received all the data for some slots and resumed serving them.
    SlotsRebuilt = "slots_rebuilt",
    /// A disk rebuild started over because the disk could not store the data.
    RebuildRestarted = "rebuild_restarted",
    /// A node restarted while rebuilding its disk and kept the slots that were already complete.
    RebuildResumed = "rebuild_resumed",
    /// A sign of life refuted an accusation before the accused member was declared down.
    AccusationRefuted = "accusation_refuted",
    /// An accusation expired because the accuser had stopped renewing it.
    AccusationLapsed = "accusation_lapsed",
    /// A node learned that another member had accused it.
    Accused = "accused",
    /// After detecting that it had been paused, a node reset its timeouts for all other members.
    PauseNoticed = "pause_noticed",
    /// A gossip message reached its size limit.
    GossipFull = "gossip_full",
    /// A node could not read its stored layouts at startup and had to fetch them from other members.
    LayoutLost = "layout_lost",
    /// One copy of the layout file was unusable at startup, so the node used the other.
    LayoutCopyLost = "layout_copy_lost",
    /// A node forgot a former member or a spare that had been silent for a long time.
    NodeForgotten = "node_forgotten",
    /// A node halted because its disk had failed.
    DiskFailed = "disk_failed",
    /// A write was rejected because flushes or compactions had fallen too far behind.
    WriteStalled = "write_stalled",
    /// The disk was full, so the node deleted its reserve file to free up space for the work in progress.
    ReserveReleased = "reserve_released",
    /// The disk was no longer full, so the node resumed accepting writes.
    ReserveRestored = "reserve_restored",
    /// The disk had so little free space that the node began to reject all writes except deletes.
    SpaceShort = "space_short",
    /// The disk had enough free space again, so the node resumed accepting all writes.
    SpaceRegained = "space_regained",
    /// A node started to compact all its data in order to free the space of deleted values.
    ReclamationStarted = "reclamation_started",
    /// A node used the space in its reserve file to start up on a full disk.
    StartedFull = "started_full",
    /// Recovery truncated the torn tail of the manifest.
    TornEditCut = "torn_edit_cut",
    /// Recovery replayed several logs because a memtable had not been flushed.
    LogsReplayed = "logs_replayed",
    /// Recovery removed tables left behind by an interrupted flush or compaction.
    OrphansRemoved = "orphans_removed",
    /// A compaction failed because it encountered damaged data.
    CompactionFailed = "compaction_failed",
    /// A scrub detected damaged data.
    DamageScrubbed = "damage_scrubbed",
    /// A block was evicted because the cache was full.
    CacheEvicted = "cache_evicted",
    /// A table read failed at first but succeeded on retry.
    ReadRetried = "read_retried",
    /// A table's filter was damaged, so every read had to search the table itself.
    FilterLost = "filter_lost",
    /// After a restart, a node loaded the Merkle trees that it had saved on disk.
    TreesLoaded = "trees_loaded",
    /// A node finished computing its Merkle trees after it had started serving requests.
    TreesCounted = "trees_counted",
    /// A transfer or large repair backed off because client requests or the disk had slowed down.
    TransferSlowed = "transfer_slowed",
    /// A transfer wrote a batch of keys straight to tables, bypassing the log.
    BatchIngested = "batch_ingested",
    /// A key was written while a transfer's copy of it was waiting to be ingested.
    IngestionOvertaken = "ingestion_overtaken",
    /// An operator forced a new layout without a majority of the members.
    LayoutForced = "layout_forced",
    /// A spare became a member.
    SpareJoined = "spare_joined",
    /// A member left the layout and became a spare again.
    SpareReleased = "spare_released",
    /// A node saw the cluster grow after it had shrunk, or shrink after it had grown.
    ResizeReversed = "resize_reversed",
    /// A busy replica found that a single slot accounted for most of its requests.
    SlotHot = "slot_hot",
    /// A node could not read a table, and began to wait for the read errors to pass before it repairs the table.
    RepairDeferred = "repair_deferred",
    /// A node did not resend a late request, because the request might still have been waiting in a queue.
    ResendWithheld = "resend_withheld",
    /// A node requested a page again, but the source did not repeat it, because it might still be on its way.
    PageWithheld = "page_withheld",
    /// A stand-in kept its actor for a key although it had handed off its previous write.
    StandInResumed = "stand_in_resumed",
    /// A member that is up answered neither this node's gossip nor its ping in time, so the node now avoids that link.
    LinkOverdue = "link_overdue",
    /// A node that was fetching data learned of a former member whose hints a sweep must wait for.
    LeaverInherited = "leaver_inherited",
    /// A node that had lost its layouts began to ignore a second cluster and to wait for its own.
    OriginAwaited = "origin_awaited",
    /// A batch of background work was postponed until the disk had loaded its data.
    DiskAwaited = "disk_awaited",
    /// A page of a Merkle leaf was served from an earlier scan of its slot.
    SlotScanReused = "slot_scan_reused",
    /// A keeper answered a query with a hint that it had just delivered.
    HintRecalled = "hint_recalled",
    /// A node found that another program had deleted its log or its identity file.
    FileDeleted = "file_deleted",
    /// The storage engine had fallen behind during a renumbering, and the node continued where it had stopped.
    RenumberingResumed = "renumbering_resumed",
    /// A node probed a silent or overdue peer, because it had no other request for that peer.
    PeerProbed = "peer_probed",
}
