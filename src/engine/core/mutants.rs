//! Mutation testing: one-line bugs injected into the production code, to check that the simulators detect them.
//!
//! With the feature `mutants`, which release builds reject, a thread can enable one mutant (`plant`), and all code on
//! that thread then has that bug. Without the feature, [`planted`] is the constant `false` and no mutant code is
//! compiled.
//!
//! `.ci/run mutants-planted` first checks that the unmodified code shows no violation, then searches for each mutant
//! with the regular simulators and checkers. For each one it prints the checker that detected it, the kind of run, the
//! number of runs and the time taken. It fails if any mutant survives.
//!
//! `TORRENS_MUTANT=FenceSkipped,CoinUnchecked` selects only the named mutants and prints the checkers'
//! messages; `None` selects the unmodified code. `TORRENS_RUNS=simulation` restricts the search to full-replica
//! simulations, and `cluster`, `races` and `scenario` select the other kinds of run. Not every mutant is detectable in
//! every kind.
//!
//! [`Mutant`] is a released exhaustive enum. Add new bugs to `fixed_bugs.rs`; `TORRENS_MUTANT` selects those too.

#[cfg(all(feature = "mutants", not(debug_assertions)))]
compile_error!("the feature `mutants` injects bugs for testing and must not be enabled in a release build");

macro_rules! mutants {
    ($($(#[doc = $doc:literal])+ $name:ident,)+) => {
        /// A bug that can be planted. Each variant describes the bug and what it breaks.
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
        pub enum Mutant {
            $($(#[doc = $doc])+ $name,)+
        }

        impl Mutant {
            pub const ALL: &[Self] = &[$(Self::$name,)+];
        }
    };
}

mutants! {
    // --- sets of replicas ---
    /// A quorum is one replica too small, so two quorums may share no correct replica.
    QuorumOffByOne,
    /// A kernel is one replica too small, so it may be entirely Byzantine.
    KernelOffByOne,

    // --- valid blocks ---
    /// Block signatures are not verified, so any replica can impersonate another.
    SignatureUnchecked,
    /// Blocks of other epochs are accepted, which allows replays.
    EpochUnchecked,
    /// A block needs no quorum of parents in the previous round, so an anchor's history may lack a certificate.
    ParentQuorumUnchecked,
    /// A block may omit its author's previous block without declaring a gap.
    GapNotRequired,
    /// Both twins of a slot may be parents of one block.
    TwinParentsAllowed,

    // --- the coin ---
    /// Coin shares are released one round early, so the adversary knows the leaders before the votes are fixed.
    CoinReleasedEarly,
    /// The coin's name omits the round, so all rounds have the same, predictable coin.
    CoinWithoutRound,

    /// Coin shares are not verified, so one Byzantine replica can make the others elect different leaders.
    CoinUnchecked,
    /// A replica proposes before the previous round's coin is known, so invalid shares can withhold that coin forever.
    RoundBeforeCoin,

    // --- the graph and the decision rule ---
    /// A block supports the twin that arrived first locally, instead of the one in its history.
    SupportByArrival,
    /// Every leader counts as timely, so backdated leaders order themselves.
    LateLeaders,
    /// A decision-round block certifies a leader regardless of what its parents vote for.
    CertificateWithoutSupport,
    /// A kernel of votes makes a certificate, so both twins of a leader may be certified.
    CertificateByKernel,
    /// A kernel of votes against a leader skips it, although other replicas may have certificates.
    SkipWithoutQuorum,
    /// A kernel of certificates commits a leader, although an anchor's history may contain none of them.
    CommitWithoutQuorum,
    /// An undecided anchor is skipped in favour of the next one.
    UndecidedAnchorPassed,
    /// The anchor may be a leader of the decision round, whose history need not contain a certificate.
    AnchorTooNear,
    /// An anchor commits a leader in its history even without a certificate.
    AnchorNeedsNoCertificate,

    /// A leader whose extent is undecided is treated as late.
    OpenExtentIsArrived,
    /// A kernel of timely certificates lets a leader order its whole history.
    WholeByKernel,
    /// A timely certificate is searched for in the local DAG, instead of the anchor's history.
    ExtentByOwnGraph,

    // --- the order inside a commit ---
    /// Blocks are ordered by their claimed round, so backdated ones come first.
    OrderByOwnRound,
    /// Ties are broken by replica id, instead of by the coin.
    FixedAuthorPriority,
    /// Ordered blocks are tracked by digest instead of by slot, so both twins are executed.
    BothTwinsEmitted,
    /// The twin that arrived first locally is executed.
    TwinsByArrival,
    /// The garbage-collection floor depends on local progress.
    FloorByOwnProgress,
    /// The set of live replicas is computed from received blocks, instead of ordered ones.
    AliveByArrival,
    /// Consensus time is the maximum of the parents' timestamps, so one Byzantine replica controls it.
    TimeIsMaximum,
    /// Consensus time is the mean of the parents' timestamps, so one Byzantine replica controls it.
    TimeIsMean,
    /// Consensus time may decrease.
    TimeNotMonotone,
    /// Consensus time starts at zero, instead of at the genesis.
    TimeFromZero,

    // --- own blocks ---
    /// A block is sent before it is durable, so a crash can make its author equivocate.
    SentBeforeDurable,
    /// A replica that has decided joins no further round, so peers that need its blocks wait forever.
    JoinsNoRound,
    /// Unordered blocks are not tracked, so rounds stop too early.
    UnorderedForgotten,

    // --- start and recovery ---
    /// A replica proposes before any peer has answered its start-up query.
    FenceSkipped,
    /// Replies from a kernel, instead of a quorum, suffice to start.
    FenceByKernel,
    /// A replica without a record resumes one round above the highest reply, instead of two.
    ResumeAtNextRound,
    /// A missing own record is treated as "never proposed".
    MissingRecordIsZero,
    /// Peers do not advance rounds for a replica that lost its record. In an idle cluster it stays silent, and the next
    /// failure halts consensus.
    ForgetfulNotAwaited,
    /// A responder's claimed round needs no proof, so one Byzantine replica can silence a replica that lost its disk.
    ClaimsUnproven,
    /// Ordered slots are not loaded at start-up.
    EmittedForgotten,
    /// Skipped twins are not recorded.
    PassedOverForgotten,

    // --- bounds ---
    /// Blocks of any future round are kept, without a limit.
    FutureUnbounded,
    /// A twin is rejected even if a suspended block has it as a parent.
    WantedTwinRefused,
    /// A missing block is requested only once.
    MissingAskedOnce,
    /// The same equivocation is reported repeatedly.
    EvidenceRepeated,

    // --- the replica ---
    /// A commit's results and its cursor are written separately, so a power failure may keep only one of them.
    CursorApart,
    /// Reported faults are not loaded at start-up.
    EvidenceForgotten,
    /// A peer's messages are always verified, however many of them are invalid.
    VainChecksUnlimited,
    /// A peer that sends state roots with invalid signatures is not throttled, although each costs a pairing.
    FalseHeadsForFree,
    /// Requests for old blocks are served without a rate limit.
    OldBlocksForFree,
    /// Refusals are stored without a quota: a Byzantine proposer fills the replicas' memory with them.
    RefusedForFree,
    /// Operations that exceed a zone's capacity are proposed repeatedly, and their proposer is charged each time.
    RoomUnasked,
    /// Blocks full of useless bytes are accepted without a limit.
    JunkForFree,
    /// Without a state change there is no checkpoint, however many rounds pass, so old blocks are never pruned.
    CheckpointByChange,
    /// A decryption share is released when a sealed operation is received, instead of when it is ordered.
    ShareBeforeOrder,
    /// A block's shares are checked on arrival instead of when ordered, so a replica that is further ahead is rejected.
    ShareJudgedOnArrival,
    /// A sealed operation's ciphertext is not verified, so a modified one is accepted.
    EnvelopeUnchecked,
    /// A ciphertext's V may have any length, although its hash does not distinguish a long V from that V's digest.
    SealReadTwoWays,
    /// Operations ordered after a sealed one are executed before it is decrypted.
    SealedNotAwaited,
    /// An operation whose validity ends too late is executed, so it can run again once its outcome has been pruned.
    ExecutedTooEarly,
    /// An outcome is pruned while its operation is still valid.
    OutcomeForgotten,
    /// A nonce is assigned repeatedly.
    NonceTwice,
    /// An attempt that depends on first attempts stays live when other attempts produce the signatures.
    MessageOfAnyAttempt,
    /// Queries are answered from a zone version before all its signatures are known.
    ShownUnsigned,
    /// Nonces depend only on randomness, so a machine that is started twice from one image repeats them.
    NonceWithoutPlace,
    /// In state sync, the manifest is not verified against the signed root.
    ManifestUnverified,
    /// In state sync, rows are not verified against the signed root.
    ChunkUnverified,
    /// One peer that signed a different state root, instead of a kernel, convinces a replica that it has diverged.
    DivergedByOne,
    /// A state root is accepted without verifying its signature.
    HeadUnverified,
    /// A signed state is adopted at any height, even below the local one.
    AnyHeightAdopted,

    // --- zones that come from a registry's primary ---
    /// A zone version is accepted with one vote fewer than a kernel, so its voters may all be Byzantine.
    VersionBelowKernel,
    /// The parts of a change set are not verified against the votes.
    PartUnverified,
    /// Ordered votes are not loaded at start-up.
    VotesForgotten,

    // --- versions of zones ---
    /// A zone version includes all pending changes, so the client that needs the most signatures delays all others.
    VersionTakesAll,
    /// No operation is deferred for its cost, or up to protocol version 14 for its size: a Byzantine proposer decides
    /// how long a commit takes.
    LargeForFree,
    /// A zone version includes only the smallest changes, so large ones can starve.
    OldestPassedOver,
}

#[cfg(feature = "mutants")]
mod chosen {
    use std::cell::Cell;

    use super::Mutant;

    thread_local! {
        static PLANTED: Cell<Option<Mutant>> = const { Cell::new(None) };
    }

    /// Enables `mutant` on this thread, or disables all mutants if it is `None`.
    pub fn plant(mutant: Option<Mutant>) {
        PLANTED.set(mutant);
    }

    /// Whether `mutant` is enabled on this thread.
    #[inline]
    pub fn planted(mutant: Mutant) -> bool {
        PLANTED.get() == Some(mutant)
    }
}

#[cfg(feature = "mutants")]
pub use chosen::{plant, planted};

/// Whether `mutant` is enabled on this thread. Always `false` without the feature `mutants`.
#[cfg(not(feature = "mutants"))]
#[inline(always)]
pub const fn planted(_: Mutant) -> bool {
    false
}
