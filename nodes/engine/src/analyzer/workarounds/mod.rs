//! Reshapes plan nodes that DataFusion would run wrongly. Each file has a case in `tests/it/upstream.rs`, which
//! fails once DataFusion is right: then delete both.

pub(super) mod extremes;
pub(crate) mod grouping_sets;
pub(crate) mod windows;
