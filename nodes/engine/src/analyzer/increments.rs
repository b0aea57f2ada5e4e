//! Decides whether a query can be stored in increments: whether the rows below a value of its *growing column* stay as
//! they are when its tables get rows above that value.
//!
//! The column is followed down the bound plan to the *growing tables* that it comes from. Each operator on that path must
//! compute a row from rows with the same value, or with smaller ones. What lies beside the path is only looked up, and
//! must not read a growing table.

use datafusion::{
    common::tree_node::{TreeNode, TreeNodeRecursion},
    logical_expr::{
        Aggregate, Distinct, Expr, Join, JoinType, LogicalPlan, TableScan, Window, WindowFrameBound,
        expr::WindowFunction,
    },
};
use greylag_ports::planner::Growth;
use greylag_protocol::{MeshError, Result, name::TableName};

use super::{
    decorrelate::find_subquery,
    keys::{find_position, has_grouping_sets, list_keys},
};
use crate::catalog::{SourceTable, name_table};

/// Window functions that look at later rows or at the size of the partition, whatever their frame is.
const LOOKING_AHEAD: [&str; 4] = ["lead", "ntile", "percent_rank", "cume_dist"];
/// Window functions that look only at earlier rows, whatever their frame is.
const LOOKING_BACK: [&str; 3] = ["row_number", "rank", "dense_rank"];

/// Completes "its old rows depend on new ones:".
type Reason = &'static str;

/// What following the growing column has found.
#[derive(Default)]
struct Trace {
    /// The columns of tables that it is computed from.
    origins: Vec<(TableName, String)>,
    /// The tables that are read beside its path.
    looked_up: Vec<TableName>,
    /// Whether it is not known to rise with its origins.
    is_irregular: bool,
    /// Whether an operator above has combined rows with the same value, so that none of them may move.
    is_combined: bool,
    /// Whether a condition above tests an aggregate, so that a group which grows may leave the result.
    tests_aggregate: bool,
    needs_key: bool,
    has_window: bool,
}

/// `varies` says whether the query reads the clock, chance or its session.
pub(crate) fn trace_growth(plan: &LogicalPlan, column: usize, varies: bool) -> Result<Growth> {
    let mut trace = Trace::default();
    let traced = if varies { Err("it reads the clock, chance or the session") } else { trace.follow_all(plan, column) };
    if let Err(reason) = traced {
        let name = plan.schema().fields().get(column).map_or("", |field| field.name());
        return Err(MeshError::invalid_resource(format!(
            "INCREMENTAL BY `{name}`: old rows of the query can change, because {reason}; leave this clause out"
        )));
    }
    let mut growth = Growth::default();
    growth.keys = list_keys(plan);
    growth.needs_key = trace.needs_key;
    growth.has_window = trace.has_window;
    growth.origin = (trace.origins.len() == 1 && !trace.is_irregular).then(|| trace.origins.remove(0));
    Ok(growth)
}

impl Trace {
    fn follow_all(&mut self, plan: &LogicalPlan, column: usize) -> Result<(), Reason> {
        self.follow(plan, &[column])?;
        if self.origins.iter().any(|(table, _)| self.looked_up.contains(table)) {
            return Err("a join or sub-query reads the growing table a second time");
        }
        Ok(())
    }

    /// Follows the columns of a plan from which the growing column is computed.
    fn follow(&mut self, plan: &LogicalPlan, columns: &[usize]) -> Result<(), Reason> {
        self.note_subqueries(plan)?;
        self.tests_aggregate |= tests_aggregate(plan);
        match plan {
            LogicalPlan::TableScan(scan) => self.follow_scan(scan, columns),
            LogicalPlan::Projection(projection) => {
                let computed = columns.iter().filter_map(|at| projection.expr.get(*at));
                self.follow_expressions(&projection.input, computed.collect())
            }
            LogicalPlan::Aggregate(aggregate) => self.follow_aggregate(aggregate, columns),
            LogicalPlan::Window(window) => self.follow_window(window, columns),
            LogicalPlan::Join(join) => self.follow_join(join, columns),
            LogicalPlan::Unnest(unnest) => {
                let sources: Vec<usize> =
                    columns.iter().filter_map(|at| unnest.dependency_indices.get(*at).copied()).collect();
                self.is_irregular = true;
                self.follow(&unnest.input, &sources)
            }
            LogicalPlan::Limit(_) => Err("it has LIMIT or OFFSET"),
            LogicalPlan::Sort(sort) if sort.fetch.is_some() => Err("it has LIMIT or OFFSET"),
            LogicalPlan::Distinct(Distinct::On(_)) => Err("DISTINCT ON chooses among old and new rows"),
            LogicalPlan::RecursiveQuery(_) => Err("it is recursive"),
            LogicalPlan::Subquery(subquery) => self.follow(&subquery.subquery, columns),
            // The columns of the other nodes are those of their inputs.
            _ => plan.inputs().into_iter().try_for_each(|input| self.follow(input, columns)),
        }
    }

    fn follow_scan(&mut self, scan: &TableScan, columns: &[usize]) -> Result<(), Reason> {
        if let Some(plan) = scan.source.get_logical_plan() {
            return self.follow(&plan, columns);
        }
        if let Some(source) = SourceTable::of(scan.source.as_ref()) {
            let table = name_table(source.source(), source.table());
            let fields = columns.iter().filter_map(|at| scan.projected_schema.fields().get(*at));
            self.origins.extend(fields.map(|field| (table.clone(), field.name().clone())));
        }
        Ok(())
    }

    fn follow_expressions(&mut self, input: &LogicalPlan, expressions: Vec<&Expr>) -> Result<(), Reason> {
        let mut columns = Vec::new();
        for expr in expressions {
            self.is_irregular |= !is_rising(expr);
            columns.extend(
                expr.column_refs().into_iter().filter_map(|column| input.schema().maybe_index_of_column(column)),
            );
        }
        columns.sort_unstable();
        columns.dedup();
        self.follow(input, &columns)
    }

    /// A group has one value of the growing column if that is one of its keys. A group whose greatest value is the
    /// growing column moves up with each new row.
    fn follow_aggregate(&mut self, aggregate: &Aggregate, columns: &[usize]) -> Result<(), Reason> {
        if has_grouping_sets(&aggregate.group_expr) {
            return Err("the totals of its grouping sets span old and new rows");
        }
        let mut followed = Vec::new();
        for at in columns {
            let Some(position) = at.checked_sub(aggregate.group_expr.len()) else {
                followed.extend(aggregate.group_expr.get(*at));
                continue;
            };
            let argument = aggregate.aggr_expr.get(position).and_then(find_maximized);
            followed.push(argument.ok_or("the column is an aggregate other than `max`")?);
            if self.is_combined {
                return Err("the maximum of a group is grouped or ranked again");
            }
            if self.tests_aggregate {
                return Err("a group with new rows may no longer pass a condition on its aggregates");
            }
            self.needs_key = true;
        }
        self.is_combined = true;
        self.follow_expressions(&aggregate.input, followed)
    }

    fn follow_window(&mut self, window: &Window, columns: &[usize]) -> Result<(), Reason> {
        let schema = window.input.schema();
        if columns.iter().any(|at| *at >= schema.fields().len()) {
            return Err("the column is a window function");
        }
        let is_growing = |expr: &Expr| matches!(columns, [only] if find_position(expr, schema) == Some(*only));
        for expr in &window.window_expr {
            let Expr::WindowFunction(function) = expr.clone().unalias() else { return Err("it has a window function") };
            if !function.params.partition_by.iter().any(is_growing) {
                let first_key = function.params.order_by.first();
                // Rows without a value are computed again in each run, so they may come last.
                let runs_along = first_key.is_some_and(|key| key.asc && !key.nulls_first && is_growing(&key.expr));
                if !runs_along || looks_ahead(&function) {
                    return Err("a window function sees later rows");
                }
            }
        }
        self.has_window = true;
        self.is_combined = true;
        self.follow(&window.input, columns)
    }

    fn follow_join(&mut self, join: &Join, columns: &[usize]) -> Result<(), Reason> {
        let left_width = match join.join_type {
            JoinType::LeftAnti | JoinType::RightAnti => return Err("new rows of another table remove old ones"),
            JoinType::RightSemi | JoinType::RightMark => 0,
            _ => join.left.schema().fields().len(),
        };
        let left: Vec<usize> = columns.iter().copied().filter(|at| *at < left_width).collect();
        let right: Vec<usize> = columns.iter().filter_map(|at| at.checked_sub(left_width)).collect();
        let fills_left = matches!(join.join_type, JoinType::Right | JoinType::Full);
        let fills_right = matches!(join.join_type, JoinType::Left | JoinType::Full);
        // A column that both sides go into, as in `greatest(a.updated, b.updated)`, rises with a change of either.
        let has_both = !left.is_empty() && !right.is_empty();
        for (side, columns, is_filled) in [(&join.left, left, fills_left), (&join.right, right, fills_right)] {
            if columns.is_empty() {
                self.note_looked_up(side);
            } else if is_filled && !has_both {
                return Err("the column comes from the optional side of an outer join");
            } else {
                self.follow(side, &columns)?;
            }
        }
        Ok(())
    }

    /// Notes the tables that the sub-queries in the expressions of one node read.
    fn note_subqueries(&mut self, plan: &LogicalPlan) -> Result<(), Reason> {
        let mut tests_absence = false;
        for expr in plan.expressions() {
            let _ = expr.apply(|part| {
                if let Some(subquery) = find_subquery(part) {
                    self.note_looked_up(&subquery.subquery);
                }
                tests_absence |= is_absence(part);
                Ok(TreeNodeRecursion::Continue)
            });
        }
        if tests_absence { Err("new rows of a sub-query remove old ones") } else { Ok(()) }
    }

    fn note_looked_up(&mut self, plan: &LogicalPlan) {
        let _ = plan.apply_with_subqueries(|node| {
            if let LogicalPlan::TableScan(scan) = node {
                if let Some(plan) = scan.source.get_logical_plan() {
                    self.note_looked_up(&plan);
                } else if let Some(source) = SourceTable::of(scan.source.as_ref()) {
                    self.looked_up.push(name_table(source.source(), source.table()));
                }
            }
            Ok(TreeNodeRecursion::Continue)
        });
    }
}

/// Whether a node is a filter or a join whose condition reads the value of an aggregate.
fn tests_aggregate(plan: &LogicalPlan) -> bool {
    let has_condition = matches!(plan, LogicalPlan::Filter(_) | LogicalPlan::Join(_));
    has_condition && plan.expressions().iter().any(|condition| reads_aggregate(condition, plan))
}

/// Whether an expression of a node reads an aggregate that one of that node's inputs has computed.
fn reads_aggregate(expr: &Expr, node: &LogicalPlan) -> bool {
    let is_aggregate = |part: &Expr| match part {
        Expr::Column(column) | Expr::OuterReferenceColumn(_, column) => node.inputs().into_iter().any(|input| {
            input.schema().maybe_index_of_column(column).is_some_and(|position| is_aggregated(input, position))
        }),
        _ => find_subquery(part)
            .is_some_and(|subquery| subquery.outer_ref_columns.iter().any(|outer| reads_aggregate(outer, node))),
    };
    expr.exists(|part| Ok(is_aggregate(part))).unwrap_or(true)
}

fn is_aggregated(plan: &LogicalPlan, column: usize) -> bool {
    match plan {
        LogicalPlan::TableScan(scan) => scan.source.get_logical_plan().is_some_and(|plan| is_aggregated(&plan, column)),
        LogicalPlan::Projection(projection) => {
            projection.expr.get(column).is_some_and(|expr| reads_aggregate(expr, plan))
        }
        LogicalPlan::Aggregate(aggregate) => {
            aggregate.group_expr.get(column).is_none_or(|key| reads_aggregate(key, plan))
        }
        LogicalPlan::Join(_) => {
            let found = plan.schema().iter().nth(column);
            found.is_some_and(|named| reads_aggregate(&Expr::from(named), plan))
        }
        LogicalPlan::Unnest(unnest) => {
            unnest.dependency_indices.get(column).is_some_and(|position| is_aggregated(&unnest.input, *position))
        }
        // A column that the input lacks is a window function.
        _ => plan
            .inputs()
            .into_iter()
            .any(|input| column >= input.schema().fields().len() || is_aggregated(input, column)),
    }
}

/// Whether an expression is known never to fall when the one column in it rises.
fn is_rising(expr: &Expr) -> bool {
    match expr {
        Expr::Column(_) => true,
        Expr::Alias(alias) => is_rising(&alias.expr),
        Expr::Cast(cast) => {
            use arrow::datatypes::DataType::{Date32, Int64, Timestamp};
            matches!(cast.field.data_type(), Date32 | Int64 | Timestamp(..)) && is_rising(&cast.expr)
        }
        Expr::ScalarFunction(call) if call.name() == "date_trunc" => {
            matches!(&call.args[..], [Expr::Literal(..), value] if is_rising(value))
        }
        _ => false,
    }
}

/// Returns the argument of `max`.
fn find_maximized(expr: &Expr) -> Option<&Expr> {
    match expr {
        Expr::Alias(alias) => find_maximized(&alias.expr),
        Expr::AggregateFunction(call) if call.func.name() == "max" && call.params.filter.is_none() => {
            call.params.args.first()
        }
        _ => None,
    }
}

fn looks_ahead(function: &WindowFunction) -> bool {
    let name = function.fun.name();
    let frame = &function.params.window_frame;
    if name == "lag" {
        // A negative offset looks ahead.
        let is_count =
            |offset: &Expr| offset.as_literal().is_some_and(|value| value.to_string().parse::<u64>().is_ok());
        return !function.params.args.get(1).is_none_or(is_count);
    }
    // A frame that ends with the peers of a row is safe, because rows with equal values are computed again together.
    let ends_later = matches!(frame.end_bound, WindowFrameBound::Following(_));
    LOOKING_AHEAD.contains(&name) || (ends_later && !LOOKING_BACK.contains(&name))
}

/// Whether an expression is `NOT EXISTS` or `NOT IN` with a sub-query.
fn is_absence(expr: &Expr) -> bool {
    match expr {
        Expr::Exists(exists) => exists.negated,
        Expr::InSubquery(within) => within.negated,
        Expr::Not(negated) => negated.exists(|part| Ok(find_subquery(part).is_some())).unwrap_or(true),
        _ => false,
    }
}
