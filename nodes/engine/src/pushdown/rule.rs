//! Walks an optimised plan bottom up. Each part that one source can run grows as long as the node above can be
//! expressed in the source's SQL; then it becomes a leaf.
//!
//! Sorts and limits are only hints: the source sorts and limits, and the same node also stays in the plan, so the order
//! in which rows arrive never matters.

use std::sync::Arc;

use datafusion::{
    common::{
        Result,
        tree_node::{Transformed, TreeNode, TreeNodeRecursion},
    },
    logical_expr::{
        Aggregate, Expr, FetchType, Filter, Join, Limit, LogicalPlan, Projection, SkipType, Sort, SubqueryAlias,
        TableScan, utils::split_conjunction_owned,
    },
};
use greylag_ports::planner::PlanRequest;
use greylag_protocol::schema::Dialect;

use super::{
    aggregate, hint, join,
    parts::{self, Division},
    remote_plan::RemotePlan,
    scan::EdgeScan,
    sub_plan::SubPlan,
    whole,
};
use crate::{
    analyzer::{
        governed::passable,
        limits::{growth::repeats_work, plan::PLAN_DEPTH_MAX},
    },
    catalog::SourceTable,
    error::external,
    limits::too_much,
};

/// Most expression nodes of computed output columns that a remote plan may carry.
const OUTPUT_NODES_MAX: usize = 2_000;

/// A plan in which each scan of a source is a separate leaf.
#[derive(Debug)]
pub(crate) struct Cut {
    pub(crate) plan: LogicalPlan,
    /// Indexed by ordinal.
    pub(crate) scans: Vec<Arc<EdgeScan>>,
}

/// What edges that use DataFusion themselves do for a statement. Databases do all that they can.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum EdgeWork {
    /// They filter rows.
    Read,
    /// They also group rows, and find the first ones of a sort.
    Group,
    /// They also join their tables. Rows then come in another order each time.
    Join,
}

impl EdgeWork {
    pub(crate) fn of(request: &PlanRequest) -> Self {
        match (request.fallback.edges_only_read, request.options.resumable) {
            (true, _) => Self::Read,
            (false, true) => Self::Group,
            (false, false) => Self::Join,
        }
    }
}

/// Splits an optimised plan.
pub(crate) fn cut(plan: LogicalPlan, work: EdgeWork, division: &Division) -> Result<Cut> {
    let (plan, scans) = if work == EdgeWork::Join { whole::replace(plan, division)? } else { (plan, Vec::new()) };
    let mut push_down = PushDown::new(scans, work, division);
    let plan = push_down.local(plan)?;
    Ok(Cut { plan, scans: push_down.scans })
}

/// The remote form of a plan, if one source can run all of it.
pub(crate) fn of_one_source(plan: &LogicalPlan) -> Result<Option<RemotePlan>> {
    match SubPlan::of(plan) {
        Some(_) => PushDown::new(Vec::new(), EdgeWork::Group, &Division::default()).attempt(plan, JoinMode::Always),
        None => Ok(None),
    }
}

/// When joins within a source are pushed down.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum JoinMode {
    /// If that transfers fewer bytes.
    IfItPays,
    /// Always, because an aggregate or a limit above makes the result small.
    Always,
}

enum Piece {
    RemotePlan(Box<RemotePlan>),
    Local(LogicalPlan),
}

struct PushDown<'a> {
    scans: Vec<Arc<EdgeScan>>,
    tables: u32,
    depth: usize,
    joins: JoinMode,
    work: EdgeWork,
    division: &'a Division,
    /// Whether a row filter above still has to remove rows of what is processed.
    hides_rows: bool,
}

impl<'a> PushDown<'a> {
    fn new(scans: Vec<Arc<EdgeScan>>, work: EdgeWork, division: &'a Division) -> Self {
        Self { scans, tables: 0, depth: 0, joins: JoinMode::IfItPays, hides_rows: false, work, division }
    }

    /// The plan with all its remote parts as leaves.
    fn local(&mut self, plan: LogicalPlan) -> Result<LogicalPlan> {
        let piece = self.piece(plan)?;
        self.finish(piece)
    }

    fn finish(&mut self, piece: Piece) -> Result<LogicalPlan> {
        match piece {
            Piece::Local(plan) => Ok(plan),
            Piece::RemotePlan(mut remote_plan) => {
                remote_plan.sends_hidden_rows |= self.hides_rows;
                let schema = Arc::clone(&remote_plan.schema);
                let parts = parts::of(*remote_plan, self.division, self.scans.len());
                let leaves = parts.into_iter().map(|part| {
                    let ordinal = u32::try_from(self.scans.len()).unwrap_or(u32::MAX);
                    let (plan, scan) = part.into_plan(ordinal)?;
                    self.scans.push(scan);
                    Ok(plan)
                });
                let mut leaves = leaves.collect::<Result<Vec<_>>>()?;
                Ok(if leaves.len() > 1 { parts::united(schema, leaves) } else { leaves.remove(0) })
            }
        }
    }

    fn piece(&mut self, plan: LogicalPlan) -> Result<Piece> {
        self.depth += 1;
        // Optimising may have made the plan deeper than when it was measured.
        if self.depth > 2 * PLAN_DEPTH_MAX {
            return Err(external(too_much(format_args!("{PLAN_DEPTH_MAX} levels in its plan"))));
        }
        // Sub-queries in expressions are plans of their own.
        let plan = plan.map_subqueries(|subquery| self.local(subquery).map(Transformed::yes))?.data;
        if let Some(filtered) = passable(&plan) {
            let piece = self.guarded(filtered.clone());
            self.depth -= 1;
            return piece;
        }
        let piece = match plan {
            LogicalPlan::TableScan(scan) => self.scan(scan),
            LogicalPlan::Filter(filter) => self.filter(filter),
            LogicalPlan::Projection(projection) => self.projection(projection),
            LogicalPlan::SubqueryAlias(alias) => self.alias(alias),
            LogicalPlan::Aggregate(aggregate) => self.aggregate(aggregate),
            LogicalPlan::Join(join) => self.join(join),
            LogicalPlan::Sort(sort) => self.sort(sort),
            LogicalPlan::Limit(limit) => self.limit(limit),
            other => self.inputs(other),
        };
        self.depth -= 1;
        piece
    }

    /// A node that stays local: only its inputs are processed.
    fn inputs(&mut self, plan: LogicalPlan) -> Result<Piece> {
        let plan = plan.map_children(|child| self.local(child).map(Transformed::yes))?.data;
        Ok(Piece::Local(plan))
    }

    /// Handles the rows that have passed a row filter. More is pushed down only if the source checks the whole filter
    /// itself: otherwise it would select among hidden rows.
    fn guarded(&mut self, filtered: LogicalPlan) -> Result<Piece> {
        let outside = std::mem::replace(&mut self.hides_rows, true);
        let piece = match self.piece(filtered) {
            Ok(Piece::RemotePlan(mut remote_plan)) => match remote_plan.settle() {
                true => Ok(Piece::RemotePlan(remote_plan)),
                false => self.finish(Piece::RemotePlan(remote_plan)).map(Piece::Local),
            },
            other => other,
        };
        self.hides_rows = outside;
        piece
    }

    fn scan(&mut self, scan: TableScan) -> Result<Piece> {
        let Some(table) = SourceTable::of(scan.source.as_ref()) else {
            return Ok(Piece::Local(LogicalPlan::TableScan(scan)));
        };
        let id = self.tables;
        self.tables += 1;
        let whole = 0..scan.source.schema().fields().len();
        let read = scan.projection.clone().unwrap_or_else(|| whole.collect());
        read.into_iter().try_for_each(|column| table.readable(column)).map_err(external)?;
        let mut remote_plan = RemotePlan::of_scan(&scan, table, id);
        for condition in &scan.filters {
            let condition = remote_plan.to_base(condition)?;
            remote_plan.add_condition(condition);
        }
        Ok(Piece::RemotePlan(Box::new(remote_plan)))
    }

    fn filter(&mut self, filter: Filter) -> Result<Piece> {
        let input = self.piece(Arc::unwrap_or_clone(filter.input))?;
        let Piece::RemotePlan(mut remote_plan) = input else {
            let input = Arc::new(self.finish(input)?);
            return Ok(Piece::Local(LogicalPlan::Filter(Filter::try_new(filter.predicate, input)?)));
        };
        for condition in split_conjunction_owned(filter.predicate) {
            let condition = remote_plan.to_base(&condition)?;
            if is_movable(&condition)? {
                remote_plan.add_condition(condition)
            } else {
                remote_plan.residual.push(condition)
            }
        }
        Ok(Piece::RemotePlan(remote_plan))
    }

    fn projection(&mut self, projection: Projection) -> Result<Piece> {
        let input = hint::narrowed(Arc::unwrap_or_clone(projection.input), &projection.expr)?;
        let mut input = self.piece(input)?;
        if let Piece::RemotePlan(remote_plan) = &mut input
            && let Some(output) = carried(remote_plan, &projection.expr)?
        {
            remote_plan.output = output;
            remote_plan.schema = projection.schema;
            return Ok(input);
        }
        let input = Arc::new(self.finish(input)?);
        let projection = Projection::try_new_with_schema(projection.expr, input, projection.schema)?;
        Ok(Piece::Local(LogicalPlan::Projection(projection)))
    }

    fn alias(&mut self, alias: SubqueryAlias) -> Result<Piece> {
        match self.piece(Arc::unwrap_or_clone(alias.input))? {
            Piece::RemotePlan(mut remote_plan) => {
                remote_plan.schema = alias.schema;
                Ok(Piece::RemotePlan(remote_plan))
            }
            Piece::Local(input) => {
                Ok(Piece::Local(LogicalPlan::SubqueryAlias(SubqueryAlias::try_new(Arc::new(input), alias.alias)?)))
            }
        }
    }

    fn aggregate(&mut self, mut aggregate: Aggregate) -> Result<Piece> {
        if let Some(remote_plan) = self.whole_sub_plan(&aggregate.input)?
            && self.may_group(&remote_plan, &aggregate)
            && let Some(remote_plan) = aggregate::absorb(&remote_plan, &aggregate)?
        {
            return Ok(Piece::RemotePlan(Box::new(remote_plan)));
        }
        let input = self.piece(Arc::unwrap_or_clone(std::mem::take(&mut aggregate.input)))?;
        if let Piece::RemotePlan(remote_plan) = &input
            && self.may_group(remote_plan, &aggregate)
            && let Some(remote_plan) = aggregate::absorb(remote_plan, &aggregate)?
        {
            return Ok(Piece::RemotePlan(Box::new(remote_plan)));
        }
        aggregate.input = Arc::new(self.finish(input)?);
        Ok(Piece::Local(LogicalPlan::Aggregate(aggregate)))
    }

    fn join(&mut self, mut join: Join) -> Result<Piece> {
        let left = self.piece(Arc::unwrap_or_clone(std::mem::take(&mut join.left)))?;
        let right = self.piece(Arc::unwrap_or_clone(std::mem::take(&mut join.right)))?;
        if let (Piece::RemotePlan(left), Piece::RemotePlan(right)) = (&left, &right)
            && self.may_work(left)
            && !self.is_spread(left)
            && let Some(remote_plan) = join::absorb(&join, left, right, self.joins)?
        {
            return Ok(Piece::RemotePlan(Box::new(remote_plan)));
        }
        join.left = Arc::new(self.finish(left)?);
        join.right = Arc::new(self.finish(right)?);
        Ok(Piece::Local(LogicalPlan::Join(join)))
    }

    fn sort(&mut self, mut sort: Sort) -> Result<Piece> {
        let input = Arc::unwrap_or_clone(std::mem::take(&mut sort.input));
        let hinted = match sort.fetch.and_then(|fetch| u64::try_from(fetch).ok()) {
            Some(fetch) => self.hinted(&input, |remote_plan| hint::top(remote_plan, &sort, fetch))?,
            None => self.hinted(&input, |remote_plan| hint::by_key(remote_plan, &sort))?,
        };
        sort.input = Arc::new(match hinted {
            Some(plan) => plan,
            None => self.local(input)?,
        });
        Ok(Piece::Local(LogicalPlan::Sort(sort)))
    }

    fn limit(&mut self, mut limit: Limit) -> Result<Piece> {
        let rows = match (limit.get_skip_type()?, limit.get_fetch_type()?) {
            (SkipType::Literal(skip), FetchType::Literal(Some(fetch))) => {
                skip.checked_add(fetch).and_then(|rows| u64::try_from(rows).ok())
            }
            _ => None,
        };
        let input = Arc::unwrap_or_clone(std::mem::take(&mut limit.input));
        let hinted = match rows {
            Some(rows) => self.hinted(&input, |remote_plan| Ok(hint::first(remote_plan, rows)))?,
            None => None,
        };
        limit.input = Arc::new(match hinted {
            Some(plan) => plan,
            None => self.local(input)?,
        });
        Ok(Piece::Local(LogicalPlan::Limit(limit)))
    }

    /// The leaf for a plan whose remote form accepts `hint`. `None` if the plan is not fully remote or does not accept
    /// it.
    fn hinted(
        &mut self,
        plan: &LogicalPlan,
        hint: impl Fn(&RemotePlan) -> Result<Option<RemotePlan>>,
    ) -> Result<Option<LogicalPlan>> {
        // No other plan can become a single remote part; trying would cost time, which doubles with each nested limit.
        if SubPlan::of(plan).is_none() {
            return Ok(None);
        }
        let remote_plan = match self.whole_sub_plan(plan)? {
            Some(remote_plan) => Some(remote_plan),
            None => self.attempt(plan, self.joins)?,
        };
        let remote_plan = remote_plan.filter(|remote_plan| self.may_work(remote_plan));
        match remote_plan.map(|remote_plan| hint(&remote_plan)).transpose()?.flatten() {
            Some(remote_plan) => self.finish(Piece::RemotePlan(Box::new(remote_plan))).map(Some),
            None => Ok(None),
        }
    }

    /// Whether the source may do more than filter rows.
    fn may_work(&self, remote_plan: &RemotePlan) -> bool {
        self.work != EdgeWork::Read || remote_plan.source.dialect != Dialect::DataFusion
    }

    fn is_spread(&self, remote_plan: &RemotePlan) -> bool {
        self.division.is_spread(&remote_plan.source.source, remote_plan.source.dialect)
    }

    /// Workers leave to an edge only what the footers of its files may tell.
    fn may_group(&self, remote_plan: &RemotePlan, aggregate: &Aggregate) -> bool {
        let is_in_footers = |expr: &Expr| match expr.clone().unalias() {
            Expr::AggregateFunction(call) => {
                ["count", "min", "max"].contains(&call.func.name()) && !call.params.distinct
            }
            _ => false,
        };
        let reads_footers = || {
            let is_whole = aggregate.group_expr.is_empty() && remote_plan.pushed.is_empty();
            is_whole && aggregate.aggr_expr.iter().all(is_in_footers)
        };
        self.may_work(remote_plan) && (!self.is_spread(remote_plan) || reads_footers())
    }

    /// The remote form of a plan with joins within one source, if all of it can run there.
    fn whole_sub_plan(&mut self, plan: &LogicalPlan) -> Result<Option<RemotePlan>> {
        match SubPlan::of(plan) {
            Some(SubPlan { joins: 1.., aggregates: 0, .. }) if self.joins == JoinMode::IfItPays => {
                self.attempt(plan, JoinMode::Always)
            }
            _ => Ok(None),
        }
    }

    /// Tries to convert a plan to its remote form, and restores the state afterwards.
    fn attempt(&mut self, plan: &LogicalPlan, mode: JoinMode) -> Result<Option<RemotePlan>> {
        let (scans, depth, joins) = (self.scans.len(), self.depth, self.joins);
        self.joins = mode;
        let piece = self.piece(plan.clone());
        self.joins = joins;
        self.depth = depth;
        // The plan contains sub-queries with scans of their own, whose ordinals would be lost.
        let whole = self.scans.len() == scans;
        self.scans.truncate(scans);
        Ok(match piece? {
            Piece::RemotePlan(remote_plan) if whole => Some(*remote_plan),
            _ => None,
        })
    }
}

/// The projection's expressions over base columns, unless computing them later means computing something more than
/// once.
fn carried(remote_plan: &RemotePlan, exprs: &[Expr]) -> Result<Option<Vec<Expr>>> {
    let mut used = vec![0_usize; remote_plan.output.len()];
    let mut output = Vec::with_capacity(exprs.len());
    let mut nodes = 0;
    for expr in exprs {
        if !is_movable(expr)? {
            return Ok(None);
        }
        for (column, count) in expr.column_refs_counts() {
            used[remote_plan.schema.index_of_column(column)?] += count;
        }
        let expr = remote_plan.to_base(&expr.clone().unalias_nested().data)?;
        if repeats_work(&expr)? {
            return Ok(None);
        }
        expr.apply(|_| {
            nodes += 1;
            Ok(TreeNodeRecursion::Continue)
        })?;
        output.push(expr);
    }
    let computed_twice = remote_plan
        .output
        .iter()
        .zip(used)
        .any(|(expr, used)| used > 1 && !matches!(expr, Expr::Column(_) | Expr::Literal(..)));
    Ok((!computed_twice && nodes <= OUTPUT_NODES_MAX).then_some(output))
}

/// Whether an expression may be evaluated elsewhere in the plan: it has no sub-query and is not volatile.
pub(crate) fn is_movable(expr: &Expr) -> Result<bool> {
    if expr.is_volatile() {
        return Ok(false);
    }
    let bound = expr.exists(|expr| {
        Ok(matches!(
            expr,
            Expr::ScalarSubquery(_)
                | Expr::Exists(_)
                | Expr::InSubquery(_)
                | Expr::SetComparison(_)
                | Expr::OuterReferenceColumn(..)
                | Expr::Placeholder(_)
                | Expr::Unnest(_)
        ))
    })?;
    Ok(!bound)
}
