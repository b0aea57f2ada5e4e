//! Runs the jobs that have a schedule: refreshes of materialized views, checks of contracts, and triggers.
//!
//! Each job has a *subject*, which is its key in the replicated state, and at most one open *run*. A coordinator claims
//! a due run through the Raft log, carries it out, and records its end in the log. If that coordinator fails, another
//! one claims the same run and starts it again.
//!
//! | module | does |
//! |---|---|
//! | `core` | defines `Job`, and decides when a run is due and which node claims it |
//! | `claims` | claims this node's due runs, and starts a task for each |
//! | `run`, `report`, `run_lineage` | attempt one run, record its result in the log, and tell OpenLineage of it |
//! | `definition`, `inputs`, `keys`, `increment` | plan a view's query, note its tables, and decide which stored rows stay |
//! | `follow`, `slots` | read the changes of a followed table, and drop the slots that hold too much or serve no view |
//! | `refresh`, `table` | write a view's rows exactly once |
//! | `expiry` | has replaced files deleted when their retention ends |
//! | `checks` | compares a table with its contract |
//! | `triggers` | checks a trigger's condition, and delivers its webhooks |
//! | `statements` | runs the SQL statements of all jobs |

mod checks;
mod claims;
pub(super) mod core;
mod definition;
mod expiry;
mod follow;
mod increment;
mod inputs;
mod keys;
mod refresh;
mod report;
mod run;
mod run_lineage;
mod slots;
mod statements;
mod table;
mod triggers;

pub(super) use self::{
    checks::{validate_contract, write_promise},
    claims::keep_schedules,
    core::INTERVAL_MS_MIN,
    expiry::expire_files,
    follow::describe_followed,
    keys::{choose_key, find_growing},
    slots::{keep_slots, name_slot, sweep_source},
    table::erase_table,
    triggers::validate_trigger,
};
