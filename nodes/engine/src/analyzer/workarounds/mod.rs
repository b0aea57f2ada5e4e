//! Repairs plans that DataFusion's SQL planner makes wrongly. Each file has a case in `tests/it/upstream.rs`, which
//! fails once DataFusion is right: then delete both.

pub(crate) mod any;
pub(crate) mod grouping_sets;
pub(crate) mod order_by;
pub(crate) mod set_operations;
pub(crate) mod star;
pub(crate) mod using;
pub(crate) mod windows;
