//! From a plan whose sub-queries are written to batches of rows.
//!
//! | module | what it does |
//! |---|---|
//! | `session` | makes DataFusion's sessions, with the functions and rules of the other stages |
//! | `plan`, `generic`, `resumable`, `operators` | finished plans, and how their operators are made and started |
//! | `common_tables` | keeps the rows of parts that are used several times |
//! | `distributed` | runs parts of a plan on workers |
//! | `hidden` | keeps rules away from operators that are finished |
//! | `planner`, `edge_scan`, `read_ahead` | the leaf that reads one sub-query |
//! | `dynamic_filter`, `shared_scans`, `snapshots`, `blocking`, `largest_source` | how and where sub-queries are read |
//! | `bounded`, `list_shuffle`, `merge` | limit the memory of operators, and merge their partitions repeatably |
//! | `spilling` | groups and joins in parts, if they do not fit into memory |
//! | `top_rows`, `whole_windows` | windows: drop rows that would rank too low, and hold one partition at a time |
//! | `explain`, `describe` | statements about plans and tables |

mod blocking;
mod bounded;
mod common_tables;
pub(crate) mod describe;
pub(crate) mod distributed;
mod dynamic_filter;
pub(crate) mod edge_scan;
pub(crate) mod explain;
pub(crate) mod generic;
mod hidden;
mod largest_source;
mod list_shuffle;
mod merge;
mod operators;
mod outline;
pub(crate) mod plan;
mod plan_size;
mod planner;
mod read_ahead;
mod resumable;
pub mod session;
mod shared_scans;
pub(crate) mod snapshots;
mod spilling;
mod top_rows;
mod whole_windows;
