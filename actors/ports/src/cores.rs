//! The share of the processor that a computation needs. The engine states it, and the node chooses threads by it.

/// How many processor cores a computation can use at a time. Fewer are cheaper to wake up.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Cores {
    /// The computation is so short that it may share its threads with other work.
    Shared,
    One,
    All,
}
