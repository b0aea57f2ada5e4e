//! Push-down: after DataFusion has optimised a plan, every part that one source can run is replaced with one leaf and
//! the SQL for it. What a source can run depends on the capabilities of its dialect and on what it reports about its
//! columns; everything else stays in the plan and is computed by DataFusion.
//!
//! `whole` finds parts that an edge with DataFusion can run with all their joins. `rule` walks the rest, `remote_plan`
//! is the part that is being collected for a source, `join` and `aggregate` decide when those can be added to it, and
//! `parts` divides large ones. `convert` converts expressions, `ir` represents a `SELECT` and `dialects` turns it into
//! SQL. `source_query` can add conditions to it later. `selectivity` and `estimate` guess sizes, and `cost` sums them.
//! `storage` knows which literals a source would truncate, and `casts` which columns it has to convert.
//!
//! datafusion-federation is not used. Its provider, optimizer rule and planner would all have to be replaced, and its
//! SQL writer gives wrong rows for TPC-H queries 4 and 22.

mod aggregate;
mod capability;
mod casts;
mod charset;
mod convert;
mod cost;
mod dialects;
mod estimate;
mod hint;
pub(crate) mod infinity;
mod ir;
mod join;
mod parts;
mod remote_plan;
mod rule;
pub(crate) mod scan;
mod selectivity;
pub(crate) mod source_query;
mod storage;
mod sub_plan;
mod whole;

pub(crate) use convert::{keeps_value, name_column};
pub(crate) use cost::estimate_cost;
pub(crate) use dialects::find_capabilities;
pub(crate) use estimate::{SEMI_SELECTIVITY, estimate_row_bytes, groups};
pub(crate) use parts::Division;
pub(crate) use remote_plan::RemotePlan;
pub(crate) use rule::{Cut, EdgeWork, cut, is_movable, of_one_source};
pub(crate) use selectivity::estimate_kept_part;
pub(crate) use source_query::SourceQuery;
