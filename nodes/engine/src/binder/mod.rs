//! From a syntax tree to a logical plan. The binder resolves every name by PostgreSQL's rules, and builds each node of
//! the plan itself. DataFusion's SQL planner reads only literals and the names of types.
//!
//! | module | binds |
//! |---|---|
//! | `scope`, `names` | what a name can stand for, and what it does stand for |
//! | `query`, `ctes`, `sets`, `values`, `pipes`, `paging` | a query and its parts; `result` is what they return |
//! | `from`, `joins`, `nested_views` | the items of `FROM` |
//! | `select`, `select_list`, `group_keys` | the clauses of one `SELECT`; `grouping` and `nodes` build its plan |
//! | `expressions`, `literals`, `parameters`, `array_literals`, `operators`, `fields`, `rows`, `records`, `subqueries` | expressions |
//! | `result_types`, `elements`, `row_shapes` | nothing: they settle the types of results, arrays and rows |
//! | `calls`, `aggregates`, `statistics`, `windows`, `frames`, `snowflake` | calls of functions |
//! | `shared_items` | items of a select list that are computed once for several uses |
//! | `integer_sums` | nothing: it corrects the quotients of some sums in the finished plan |
//! | `withheld` | nothing: it refuses queries whose meaning a hidden column would change |
//! | `mistakes`, `type_errors` | nothing: they word the errors |
//!
//! INVARIANT: the relations that an expression can see have different qualifiers in the plan, so a column of the plan
//! can mean only one thing.
//!
//! INVARIANT: a node of the syntax tree is destructured without `..`, here or in `sql::refusals`. So a field that the
//! parser gains does not compile until it is implemented or refused.

mod aggregates;
mod array_literals;
mod calls;
mod ctes;
mod elements;
mod expressions;
mod fields;
mod frames;
mod from;
mod group_keys;
mod grouping;
mod integer_sums;
mod joins;
mod literals;
mod mistakes;
mod names;
mod nested_views;
mod nodes;
mod operators;
mod paging;
mod parameters;
mod pipes;
mod query;
mod records;
mod result;
mod result_types;
mod row_shapes;
mod rows;
mod scope;
mod select;
mod select_list;
mod sets;
mod shared_items;
mod snowflake;
mod state;
mod statistics;
mod subqueries;
mod type_errors;
mod values;
mod windows;
mod withheld;

use datafusion::{
    common::{Result, internal_err},
    logical_expr::LogicalPlan,
    sql::sqlparser::ast::Statement,
};
use greylag_protocol::MeshError;

use self::state::Binder;
use crate::{analyzer::context::StatementContext, error::mesh_error};

/// The plan of a query.
pub(crate) fn bind_statement(statement: &Statement, context: &StatementContext<'_>) -> Result<LogicalPlan> {
    let Statement::Query(query) = statement else { return internal_err!("only queries are bound") };
    let mut binder = Binder::new(context);
    let plan = binder.bind_outermost(query)?.into_final_plan()?;
    binder.finish_plan(plan)
}

/// Finds the first expression whose types do not fit. Deriving the type of every expression takes long, so this runs
/// only for a statement that has failed.
pub(crate) fn find_type_error(statement: &Statement, context: &StatementContext<'_>) -> Option<MeshError> {
    let Statement::Query(query) = statement else { return None };
    let mut binder = Binder::new(context);
    binder.operand_types = Some(Vec::new());
    binder.bind_query(query).err().map(mesh_error).filter(MeshError::is_diagnosed)
}
