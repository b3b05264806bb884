//! [`Guarantee`]: a property that a history of client operations may or may not have.
//!
//! Every run must pass the standard checks, but whether a guarantee holds depends on the quorums and on client
//! behaviour. A scenario specifies which guarantees it expects to hold and which it expects to be broken. `kvsim check`
//! evaluates every guarantee.

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Guarantee {
    Linearizable,
    Causal,
    ReadYourWrites,
    MonotonicReads,
    MonotonicWrites,
    WritesFollowReads,
    /// The guarantee that the `siblings` check verifies. Every run must pass this check unless the scenario expects the
    /// guarantee to be broken.
    Siblings,
}

impl Guarantee {
    pub const ALL: [Guarantee; 7] = [
        Guarantee::Linearizable,
        Guarantee::Causal,
        Guarantee::ReadYourWrites,
        Guarantee::MonotonicReads,
        Guarantee::MonotonicWrites,
        Guarantee::WritesFollowReads,
        Guarantee::Siblings,
    ];

    pub fn name(self) -> &'static str {
        match self {
            Guarantee::Linearizable => "linearizable",
            Guarantee::Causal => "causal",
            Guarantee::ReadYourWrites => "read-your-writes",
            Guarantee::MonotonicReads => "monotonic-reads",
            Guarantee::MonotonicWrites => "monotonic-writes",
            Guarantee::WritesFollowReads => "writes-follow-reads",
            Guarantee::Siblings => "siblings",
        }
    }

    pub fn parse(name: &str) -> Option<Guarantee> {
        Guarantee::ALL.into_iter().find(|guarantee| guarantee.name() == name)
    }
}
