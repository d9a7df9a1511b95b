//! Fixed bugs that `tests/mutants.sh` plants again, to check that their regression tests detect them.
//!
//! To add one, add a row below and undo its fix where [`FixedBug::is_planted`] holds. `tests/mutants.sh` reads the
//! rows, so keep the name and each `=> test` on separate lines. Each test must pass without the bug and fail with it.

macro_rules! fixed_bugs {
    ($($(#[doc = $doc:literal])+ $name:ident $(=> $test:ident)+,)+) => {
        /// A fixed bug that can be planted.
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        #[non_exhaustive]
        pub enum FixedBug {
            $($(#[doc = $doc])+ $name,)+
        }

        #[cfg(feature = "mutants")]
        static PLANTED: std::sync::LazyLock<Option<FixedBug>> =
            std::sync::LazyLock::new(|| match std::env::var("TORRENS_FIXED_BUG").ok()?.as_str() {
                $(stringify!($name) => Some(FixedBug::$name),)+
                _ => None,
            });
    };
}

fixed_bugs! {
    // --- untrusted input ---
    /// Block selection adds one to the largest sequence number, so any client can stop a replica.
    SequenceOverflow
        => nothing_follows_the_largest_sequence_number
        => signed_requests_cause_no_panic_and_leave_a_loadable_state,
    /// The loader limits the size of an outcome, so one large refusal makes every database unloadable.
    LargeOutcomeUnloadable
        => a_refusal_that_lists_thousands_of_zones_loads_and_has_a_short_message,
    /// A removal validates the stored records of each RRset that it names, and does not pay for them.
    RemovalUnpaid
        => requests_on_full_titles_pay_for_their_work,
    /// A change of keys scans every published key, and does not pay for them.
    RekeyScansGrants
        => requests_on_full_titles_pay_for_their_work,
    /// Removing NS records republishes any number of names in one commit.
    SubtreeRepublishedAtOnce
        => requests_on_full_titles_pay_for_their_work
        => a_large_subtree_is_published_in_steps,
    /// A replica id of 64 or more stands for that id modulo 64.
    ReplicaIdWraps
        => an_id_out_of_range_is_never_in_a_set,
    /// A failure structure is validated before its signature, so any client can exhaust a replica's CPU.
    StructureBeforeSignature
        => a_structure_is_not_validated_before_its_signature,
    /// A failure structure may have any complexity, so one Byzantine member can stall execution.
    StructureUnbounded
        => a_structure_that_is_too_complex_is_refused_from_version_16,
    /// An owner can add a record for which secondaries reject the whole zone.
    UnportableRecordAccepted
        => unportable_records_are_refused_unless_they_are_stored,

    // --- state roots ---
    /// After consensus time has jumped by 68 years, a restarted replica renews other signatures than a running one.
    RenewalTimesCached
        => a_reloaded_machine_agrees_after_any_jump_of_consensus_time,
    /// One peer stops a correct replica by replaying a signed root of a lost history.
    ReplayedRootStops
        => replayed_heads_of_a_lost_history_neither_stop_us_nor_replace_ours,
    /// A root of a lost history is adopted at an executed height that had no root.
    ReplayedRootAdopted
        => replayed_heads_of_a_lost_history_neither_stop_us_nor_replace_ours,
    /// A restart overwrites the copy of a checkpoint with later rows, so a syncing peer blames a correct replica.
    CheckpointCopyOverwritten
        => a_restart_with_sealed_operations_pending_keeps_the_copy_of_the_checkpoint,

    // --- restores ---
    /// A restored backup keeps its own record, so two restores and a lagging replica fork the log.
    RestoredRecordTrusted
        => no_schedule_forks_or_wedges_a_recovery
        => no_number_of_restores_causes_an_equivocation
        => restored_replicas_wait_and_name_the_members_that_they_need,
    /// A replica that has lost blocks answers start-up queries, so restored replicas vouch for each other.
    RestoredReplicaAnswers
        => no_schedule_forks_or_wedges_a_recovery
        => no_number_of_restores_causes_an_equivocation
        => restored_replicas_wait_and_name_the_members_that_they_need,
    /// A replica that has lost blocks counts towards its own quorum, so a Byzantine member can make it equivocate.
    RestoredReplicaCountsItself
        => a_byzantine_member_cannot_make_a_restored_one_equivocate,
    /// An unproven claim is clamped instead of awaited, so a restored replica that is behind reuses a round.
    ClaimsClamped
        => no_number_of_restores_causes_an_equivocation
        => a_byzantine_member_cannot_make_a_restored_one_equivocate,
    /// Consensus does not ask the fence whether it may answer, so restored replicas vouch for each other.
    StartupAlwaysAnswered
        => a_replica_that_lost_blocks_replies_only_after_it_has_proposed,
    /// A start-up reply omits the durable record and the pending block, so its requester resumes too early.
    ReplyOmitsOwnRounds
        => a_reply_covers_own_blocks_that_are_not_in_the_graph,
    /// Outcomes are published before they are durable, so a power failure can undo a quorum confirmation.
    PublishedBeforeDurable
        => a_published_outcome_survives_a_power_failure,

    // --- forced recovery ---
    /// Blocks and checkpoints of a lost history still count, so one member can bring it back.
    LostHistoryReturns
        => no_schedule_forks_or_wedges_a_recovery
        => a_member_that_replays_the_lost_history_changes_nothing,
    /// Blocks are not bound to a decision, so a second recovery from the same backups accepts those of the first.
    GraphUnbound
        => no_schedule_forks_or_wedges_a_recovery
        => a_second_recovery_from_the_same_backups_ignores_the_first,
    /// A replica does not check its nonce, so anyone can replay a decision after another restore.
    DecisionReplayed
        => no_schedule_forks_or_wedges_a_recovery,
    /// State sync replaces a database that has confirmed changes which a decision gave up.
    HistoryDiscardedQuietly
        => no_schedule_forks_or_wedges_a_recovery
        => a_replica_with_lost_history_waits_for_its_operator,

    // --- epoch changes ---
    /// Announced keys take effect without confirmation, so two restores during an epoch change stop a cluster of four.
    MemberKeysUnconfirmed
        => two_restores_stop_only_a_cluster_of_the_first_version,
    /// The lost block key of a rejoining member can take part in the resharing.
    LostKeyGetsShares
        => the_lost_block_key_of_a_rejoining_member_gets_no_new_shares,
    /// The replacement of a state root key is not recorded, so former members can date a receipt today.
    KeyReplacementUnrecorded
        => the_state_records_when_the_state_root_key_is_replaced,
    /// A dealing depends only on the stored seed, so a second dealing after a forced recovery reveals the key.
    DealingSeedUnbound
        => one_seed_gives_unrelated_dealings_in_different_histories,
    /// A sharing is not bound to its first commit, so a forced recovery repeats its secrets.
    SharingOriginIgnored
        => one_seed_gives_unrelated_dealings_in_different_histories,
    /// A thief of the block key can dispute the member's new keys without an alert.
    ForgedDisputeUnreported
        => a_member_reports_a_forged_dispute_once_and_its_own_never,

    // --- share encryption and threshold ECDSA ---
    /// Shares keep the Schnorr encryption, which has no security proof when complaints are a decryption oracle.
    MegaNotActivated
        => a_p256_issuer_of_version_15_signs_and_is_reshared_with_mega_after_the_upgrade,
    /// The only secret in an ephemeral key is the plaintext, whose commitment is public.
    EncryptionUnhedged
        => a_hedged_ephemeral_key_depends_on_every_input,
    /// A transport key survives a change of suite, so complaints in one suite are an oracle for the other.
    TransportKeyInTwoSuites
        => a_change_of_suite_replaces_the_transport_keys_that_were_used,
    /// The challenge of a product proof omits the verification shares.
    ProductChallengeIncomplete
        => only_a_mega_product_challenge_depends_on_the_verification_shares,
    /// A member releases its coin share for a batch in which its own shares are invalid.
    TossBeforeVerifying
        => the_victim_of_an_invalid_dealing_does_not_toss,
    /// The randomizer of an offline ECDSA signature is known before the signers deal.
    SessionRandomizerPublic
        => a_signer_that_commits_two_ways_gets_no_answer,

    // --- slow links ---
    /// Each tick repeats the blocks and requests that are still in flight, which floods a slow link.
    RetriesUnpaced
        => a_slow_link_carries_little_more_than_a_fast_one,
    /// A member that orders but does not sign lets the fast members outrun a slow one, so signing stalls.
    OrderingOutrunsSigners
        => signing_continues_while_a_faulty_member_outruns_a_slow_one,
    /// State sync discards late answers, so it never ends on a slow link.
    LateChunksDiscarded
        => late_answers_complete_a_sync_and_are_not_requested_twice,
    /// An empty block is not repeated, so a replica cannot wake idle peers that throttle it.
    WakingBlockSentOnce
        => a_throttled_requester_wakes_its_peers,
    /// A request for dropped blocks is not repeated on a new link, so the last round never completes at that replica.
    RefetchSentOnce
        => the_last_block_of_a_throttled_peer_is_fetched,
    /// A stalled round lifts the rate limit on useless bytes, so a Byzantine member keeps a slow replica behind.
    StallWaivesJunk
        => a_slow_replica_catches_up_with_a_flood_of_junk,
    /// The time that junk takes on a slow link pays for more junk, so every round is late.
    LateRoundsRepayJunk
        => signing_continues_while_junk_makes_rounds_late,
    /// A lagging replica fetches large blocks that it has no room for, and evicts them.
    EvictedBlocksFetched
        => a_slow_replica_catches_up_with_a_flood_of_junk,

    // --- FROST retries ---
    /// Overdue attempts are closed and their late shares ignored, so a network scheduler can stall signing forever.
    LateSharesForgotten
        => an_attempt_completes_after_any_delay_and_debtors_are_not_drawn,
    /// Deadlines double and the coin picks among demoted signers, so a silent one can delay a signature for hours.
    RetriesDouble
        => each_silent_signer_costs_at_most_one_deadline_after_power_failures
        => new_tasks_do_not_starve_a_bulk_whose_signers_are_slow,

    // --- certificates ---
    /// Anyone can register a member's host name, and get its certificate.
    MemberHostIsFree
        => a_quorum_gains_no_title_and_no_outsider_gets_a_members_name,
    /// A member gets its host when the title around it expires, although the owner has signed nothing.
    ExpiryHandsHostOver
        => an_expired_title_gives_no_member_a_name,
    /// A jump of consensus time frees a former member's host while certificates still point to it.
    TimeJumpFreesHost
        => a_former_host_is_free_only_when_no_certificate_can_refer_to_it,
    /// A serial number depends only on the coin and the position, so it repeats after a forced recovery.
    SerialRepeats
        => the_same_coin_and_position_give_another_certificate_another_serial_number,
    /// A CRL number is only a counter, so it repeats after a forced recovery.
    CrlNumberRepeats
        => a_later_crl_of_another_history_has_a_higher_number,
    /// ACME cannot revoke a certificate that a forced recovery removed from the state.
    LostCertificateIrrevocable
        => a_lost_certificate_can_be_revoked_in_every_way,
    /// An expired issuer that is certified again has no valid CRL for hours.
    NoCrlAfterRenewal
        => an_issuer_that_expired_with_certificates_signs_a_crl_as_soon_as_it_is_renewed,

    // --- post-quantum clusters ---
    /// A block needs no valid ML-DSA signature, so whoever breaks Ed25519 votes for every member.
    BlockCountersignatureUnchecked
        => forgeries_with_every_curve_secret_fail_only_after_the_migration,
    /// A statement needs none.
    StatementCountersignatureUnchecked
        => forgeries_with_every_curve_secret_fail_only_after_the_migration,
    /// A start-up answer needs none, so a replica that has lost its disk can be made to equivocate.
    AnswerCountersignatureUnchecked
        => forgeries_with_every_curve_secret_fail_only_after_the_migration,
    /// A state root needs only its BLS signature, so state sync installs any state.
    AttestationsUnchecked
        => forgeries_with_every_curve_secret_fail_only_after_the_migration,
    /// An approval needs none, so whoever breaks Ed25519 changes the members and the policy.
    ApprovalCountersignatureUnchecked
        => forgeries_with_every_curve_secret_fail_only_after_the_migration,
    /// A replica applies a recovery decision that only curve keys have signed, and gives up confirmed changes.
    DecisionWithoutOperator
        => forgeries_with_every_curve_secret_fail_only_after_the_migration,
    /// A replica votes after a decision that no quorum has attested, so two forged decisions can fork the register.
    DecisionUnattested
        => a_replica_that_applies_a_decision_alone_does_not_vote,
    /// An attestation does not name its roster, so genuine ones also prove a cancelled roster.
    AttestationWithoutRoster
        => only_a_roster_in_force_that_descends_from_the_trusted_one_attests,
    /// A client follows a roster that its predecessor has not endorsed.
    RosterEndorsementUnchecked
        => only_a_roster_in_force_that_descends_from_the_trusted_one_attests,
    /// A link needs no proof of the member key, so whoever breaks Ed25519 answers for every replica.
    LinkProofUnchecked
        => a_member_must_prove_its_post_quantum_key_on_this_connection,
    /// A replica that knows of the migration still accepts blocks that only curve keys have signed.
    MissedMigrationUnfenced
        => a_member_that_is_restored_from_before_the_migration_trusts_only_an_attested_state,
    /// A founder accepts any member key with a dealing, so whoever breaks Ed25519 takes a seat in the first roster.
    FoundingKeyUnchecked
        => whoever_strips_or_replaces_a_founders_member_key_is_named,
    /// A selection of dealings that fails is not retried, so a dealer who predicts the coin blocks all epoch changes.
    SelectionNotRetried
        => a_selection_that_failed_is_retried_without_a_further_statement,
}

impl FixedBug {
    /// Whether the environment variable `TORRENS_FIXED_BUG` names this bug.
    #[cfg(feature = "mutants")]
    #[inline]
    pub fn is_planted(self) -> bool {
        *PLANTED == Some(self)
    }

    /// Always `false` without the feature `mutants`.
    #[cfg(not(feature = "mutants"))]
    #[inline(always)]
    pub const fn is_planted(self) -> bool {
        false
    }
}
