//! Sub-queries with joins for edges that use DataFusion themselves. Such an edge computes everything identically that
//! can be written as SQL. So a part of the plan that needs one of these sources only, and returns few rows, becomes a
//! single `SELECT`: its tables are joined where they are.
//!
//! All other parts are left to `rule`, also joins whose rows the plan uses as they come: if the edge fails, the plan
//! goes on with the rows of another attempt, and a join returns its rows in another order each time.
//!
//! If the edge has too little memory for the joins, the statement is planned again and the coordinator does the work,
//! because it can spill to disk.

use std::{collections::HashSet, sync::Arc};

use arrow::datatypes::{DataType, Field, Schema};
use datafusion::{
    common::{
        DFSchemaRef, JoinType, NullEquality, Result,
        tree_node::{Transformed, TreeNode, TreeNodeRecursion},
    },
    logical_expr::{Aggregate, Expr, Filter, Join, LogicalPlan, Projection, Sort, TableScan, utils::split_conjunction},
};
use greylag_protocol::schema::{Dialect, SourceSchema};

use super::{
    aggregate,
    convert::{BaseColumn, PARTS_MAX, Scope, name_column, native_scalar},
    dialects::ROW_MARK,
    estimate::{groups, width},
    ir::{BinaryOp, JoinItem, JoinKind, OrderKey, OutputColumn, Scalar, Select, TableRef},
    parts::Division,
    remote_plan::{RemotePlan, leaf},
    rule::of_one_source,
    scan::EdgeScan,
    source_query::SourceQuery,
};
use crate::{
    analyzer::governed::passable,
    catalog::SourceTable,
    error::external,
    thresholds::{SAME_BYTES_MAX, TOP_ROWS_MAX},
    trees::rewriter,
};

/// Most tables of one `SELECT`, with those of its sub-queries. Their plan is as deep as there are tables.
const TABLES_MAX: usize = 40;

/// Replaces such parts of an optimised plan with leaves, and returns these by ordinal.
pub(super) fn replace(plan: LogicalPlan, division: &Division) -> Result<(LogicalPlan, Vec<Arc<EdgeScan>>)> {
    let mut whole = Whole { scans: Vec::new(), tables: 0, repeated: repeated(&plan)?, division };
    let plan = whole.replaced(plan, false)?;
    Ok((plan, whole.scans))
}

/// Groups that the plan contains several times, such as those of a common table. They are read once (`shared_scans`) if
/// no place has the source do more with them.
fn repeated(plan: &LogicalPlan) -> Result<Vec<LogicalPlan>> {
    let (mut all, mut repeated) = (HashSet::new(), Vec::new());
    plan.apply_with_subqueries(|node| {
        let is_new = !matches!(node, LogicalPlan::Aggregate(_)) || all.insert(node.clone());
        if !is_new && !repeated.contains(node) && is_small(node)? {
            repeated.push(node.clone());
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(repeated)
}

/// Whether one table's source may return all of it.
fn is_small(groups: &LogicalPlan) -> Result<bool> {
    let remote = of_one_source(groups)?.filter(|remote| remote.joins.is_empty());
    let bytes = remote.and_then(|remote| Some(remote.rows? * remote.row_bytes() as f64));
    Ok(bytes.is_some_and(|bytes| bytes <= SAME_BYTES_MAX as f64))
}

struct Whole<'a> {
    division: &'a Division,
    scans: Vec<Arc<EdgeScan>>,
    repeated: Vec<LogicalPlan>,
    /// Number of the next table, also of derived ones.
    tables: u32,
}

/// A part of the plan as a `SELECT` whose list of columns is still open.
struct Relation {
    source: Arc<SourceSchema>,
    select: Select,
    /// Of the plan's node, by position.
    columns: Vec<BaseColumn>,
    schema: DFSchemaRef,
    tables: usize,
    /// Whether it returns few rows for what it reads.
    is_small: bool,
    /// Estimated.
    rows: Option<f64>,
}

impl Whole<'_> {
    /// `is_sorted`: the plan above reads all rows before it uses one.
    fn replaced(&mut self, plan: LogicalPlan, is_sorted: bool) -> Result<LogicalPlan> {
        let first = self.tables;
        if !matches!(plan, LogicalPlan::TableScan(_) | LogicalPlan::Extension(_))
            && !self.repeats(&plan)?
            && let Some(relation) = self.relation(&plan)?
            && relation.tables > 1
            && (relation.is_small || is_sorted)
        {
            let leaf = self.leaf(relation)?;
            return Ok(match plan {
                // The rows may come in another order.
                LogicalPlan::Sort(sort) => LogicalPlan::Sort(Sort { input: Arc::new(leaf), ..sort }),
                _ => leaf,
            });
        }
        self.tables = first;
        let sorts = matches!(plan, LogicalPlan::Sort(_)) || (is_sorted && matches!(plan, LogicalPlan::Projection(_)));
        let plan = plan.map_subqueries(|subquery| self.replaced(subquery, false).map(Transformed::yes))?.data;
        Ok(plan.map_children(|child| self.replaced(child, sorts).map(Transformed::yes))?.data)
    }

    /// Whether a plan contains groups that another place needs too.
    fn repeats(&self, plan: &LogicalPlan) -> Result<bool> {
        Ok(!self.repeated.is_empty() && plan.exists(|node| Ok(self.repeated.contains(node)))?)
    }

    fn leaf(&mut self, relation: Relation) -> Result<LogicalPlan> {
        let Relation { source, mut select, columns, schema, rows, .. } = relation;
        select.columns = outputs(&columns);
        let query = SourceQuery { dialect: source.dialect, select, columns, rows, sends_hidden_rows: false };
        let fields = query.select.columns.iter().zip(&query.columns).map(|(output, base)| {
            // As in the plan, every column may be NULL.
            Field::new(&output.name, base.field.data_type().clone(), true)
        });
        let mut fields: Vec<Field> = fields.collect();
        if fields.is_empty() {
            fields.push(Field::new(ROW_MARK, DataType::Int64, false));
        }
        let rows = rows.map(|rows| rows as usize);
        let scan = Arc::new(EdgeScan {
            ordinal: u32::try_from(self.scans.len()).unwrap_or(u32::MAX),
            source: source.source.clone(),
            dialect: source.dialect,
            sql: query.sql().map_err(external)?,
            key: None,
            part: None,
            definitions: Vec::new(),
            keyset: None,
            row_bytes: fields.iter().map(|field| width(field.data_type())).sum(),
            wire: Arc::new(Schema::new(fields)),
            rows,
            query,
        });
        self.scans.push(Arc::clone(&scan));
        Ok(leaf(scan, schema))
    }

    /// The plan as a `SELECT`. `None` if any of it has to run here.
    fn relation(&mut self, plan: &LogicalPlan) -> Result<Option<Relation>> {
        let relation = match plan {
            LogicalPlan::TableScan(scan) => self.scan(scan)?,
            LogicalPlan::Filter(filter) => self.filter(filter)?,
            LogicalPlan::Projection(projection) => self.projection(projection)?,
            LogicalPlan::SubqueryAlias(alias) => {
                self.relation(&alias.input)?.map(|input| Relation { schema: Arc::clone(&alias.schema), ..input })
            }
            LogicalPlan::Join(join) => self.join(join)?,
            LogicalPlan::Aggregate(aggregate) => self.aggregate(aggregate)?,
            LogicalPlan::Sort(sort) => self.top(sort)?,
            other => match passable(other) {
                Some(filtered) => self.relation(filtered)?,
                None => None,
            },
        };
        Ok(relation.filter(|relation| relation.tables <= TABLES_MAX && relation.select.filters.len() <= PARTS_MAX))
    }

    fn scan(&mut self, scan: &TableScan) -> Result<Option<Relation>> {
        let Some(table) = SourceTable::of(scan.source.as_ref()) else { return Ok(None) };
        let columns = scan.projection.clone().unwrap_or_else(|| (0..scan.source.schema().fields().len()).collect());
        let is_readable = columns.iter().all(|column| table.readable(*column).is_ok());
        let SourceSchema { source, dialect, .. } = table.source().as_ref();
        if *dialect != Dialect::DataFusion
            || self.division.is_spread(source, *dialect)
            || scan.fetch.is_some()
            || !is_readable
        {
            return Ok(None);
        }
        let RemotePlan { source, from, base, schema, rows, .. } = RemotePlan::of_scan(scan, table, self.number());
        let select = Select::from(from);
        let mut relation = Relation { source, select, columns: base, schema, tables: 1, is_small: false, rows };
        for condition in &scan.filters {
            if !self.add(&mut relation, condition)? {
                return Ok(None);
            }
        }
        Ok(Some(relation))
    }

    fn filter(&mut self, filter: &Filter) -> Result<Option<Relation>> {
        let Some(mut relation) = self.relation(&filter.input)? else { return Ok(None) };
        if relation.select.limit.is_some() {
            relation = relation.derived(self.number());
        }
        for condition in split_conjunction(&filter.predicate) {
            if !self.add(&mut relation, condition)? {
                return Ok(None);
            }
        }
        Ok(Some(relation))
    }

    /// Adds a condition; false if it cannot be written.
    fn add(&mut self, relation: &mut Relation, condition: &Expr) -> Result<bool> {
        let Some(scalar) = self.scalar(relation, condition)? else { return Ok(false) };
        let conditions =
            if relation.select.group.is_some() { &mut relation.select.having } else { &mut relation.select.filters };
        conditions.push(scalar);
        relation.rows = relation.rows.map(|rows| (rows * FILTER_SELECTIVITY).max(1.0));
        Ok(true)
    }

    fn projection(&mut self, projection: &Projection) -> Result<Option<Relation>> {
        let Some(mut relation) = self.relation(&projection.input)? else { return Ok(None) };
        if relation.computes_twice(&projection.expr)? {
            relation = relation.derived(self.number());
        }
        let mut columns = Vec::with_capacity(projection.expr.len());
        for (expr, field) in projection.expr.iter().zip(projection.schema.fields()) {
            let inner = expr.clone().unalias_nested().data;
            let Some(scalar) = self.scalar(&mut relation, &inner)? else { return Ok(None) };
            let distinct = match &inner {
                Expr::Column(column) => relation.columns[relation.schema.index_of_column(column)?].distinct,
                _ => None,
            };
            columns.push(BaseColumn::numbered(columns.len(), field, scalar, distinct));
        }
        Ok(Some(Relation { columns, schema: Arc::clone(&projection.schema), ..relation }))
    }

    fn join(&mut self, join: &Join) -> Result<Option<Relation>> {
        let swapped = matches!(join.join_type, JoinType::RightSemi | JoinType::RightAnti);
        let (kept, other) = if swapped { (&join.right, &join.left) } else { (&join.left, &join.right) };
        let kind = match join.join_type {
            JoinType::Inner => JoinKind::Inner,
            JoinType::Left => JoinKind::Left,
            JoinType::LeftSemi | JoinType::RightSemi => JoinKind::Semi,
            JoinType::LeftAnti | JoinType::RightAnti => JoinKind::Anti,
            _ => return Ok(None),
        };
        let Some(left) = self.relation(kept)? else { return Ok(None) };
        let Some(right) = self.relation(other)? else { return Ok(None) };
        if left.source.source != right.source.source {
            return Ok(None);
        }
        let mut left =
            if left.select.is_rows() && left.has_plain_columns() { left } else { left.derived(self.number()) };
        let pairs = join.on.iter().map(|(l, r)| if swapped { (r, l) } else { (l, r) });
        if join.null_aware {
            return self.not_in(left, right, pairs.collect(), join);
        }
        let is_table = right.select.joins.is_empty() && right.select.is_rows() && right.select.from.derived.is_none();
        let is_open = kind == JoinKind::Inner || right.select.filters.is_empty();
        let mut right =
            if is_table && is_open && right.has_plain_columns() { right } else { right.derived(self.number()) };
        let op = match join.null_equality {
            NullEquality::NullEqualsNothing => BinaryOp::Eq,
            NullEquality::NullEqualsNull => BinaryOp::IsNotDistinct,
        };
        let mut on = Vec::with_capacity(join.on.len() + 1);
        for (l, r) in pairs {
            let (Some(l), Some(r)) = (self.scalar(&mut left, l)?, self.scalar(&mut right, r)?) else { return Ok(None) };
            on.push(Scalar::binary(op, l, r));
        }
        let rows = match (left.rows, right.rows) {
            _ if matches!(kind, JoinKind::Semi | JoinKind::Anti) => left.rows,
            (Some(left), Some(right)) => Some(left.max(right)),
            _ => None,
        };
        let both = if swapped { right.schema.join(&left.schema)? } else { left.schema.join(&right.schema)? };
        let columns: Vec<BaseColumn> = if swapped {
            right.columns.iter().chain(&left.columns).cloned().collect()
        } else {
            left.columns.iter().chain(&right.columns).cloned().collect()
        };
        let mut joined = Relation {
            columns: columns
                .into_iter()
                .enumerate()
                .map(|(at, base)| BaseColumn { column: name_column(at), ..base })
                .collect(),
            schema: Arc::new(both),
            tables: left.tables + right.tables,
            is_small: false,
            rows,
            source: left.source,
            select: left.select,
        };
        for condition in join.filter.iter().flat_map(split_conjunction) {
            let Some(condition) = self.scalar(&mut joined, condition)? else { return Ok(None) };
            on.push(condition);
        }
        joined.select.filters.extend(right.select.filters);
        joined.select.joins.push(JoinItem { kind, table: right.select.from, on });
        if matches!(kind, JoinKind::Semi | JoinKind::Anti) {
            joined.columns = left.columns;
        }
        joined.schema = Arc::clone(&join.schema);
        Ok(Some(joined))
    }

    /// `NOT IN`, for which a NULL on either side decides.
    fn not_in(
        &mut self,
        mut left: Relation,
        mut right: Relation,
        pairs: Vec<(&Expr, &Expr)>,
        join: &Join,
    ) -> Result<Option<Relation>> {
        let ([(needle, key)], None) = (&pairs[..], &join.filter) else { return Ok(None) };
        let (Some(needle), Some(key)) = (self.scalar(&mut left, needle)?, self.scalar(&mut right, key)?) else {
            return Ok(None);
        };
        right.select.columns = vec![OutputColumn { scalar: key, name: "c1".to_owned() }];
        let (needle, select) = (Box::new(needle), Box::new(right.select));
        left.select.filters.push(Scalar::InSelect { needle, select, negated: true });
        left.tables += right.tables;
        left.schema = Arc::clone(&join.schema);
        left.is_small = false;
        Ok(Some(left))
    }

    fn aggregate(&mut self, aggregate: &Aggregate) -> Result<Option<Relation>> {
        let Some(mut relation) = self.relation(&aggregate.input)? else { return Ok(None) };
        if !relation.select.is_rows() {
            relation = relation.derived(self.number());
        }
        let fields = aggregate.schema.fields();
        let (mut group, mut columns) = (Vec::new(), Vec::with_capacity(fields.len()));
        for key in &aggregate.group_expr {
            let key = key.clone().unalias_nested().data;
            if matches!(key, Expr::Literal(..) | Expr::GroupingSet(_)) {
                return Ok(None);
            }
            let distinct = match &key {
                Expr::Column(column) => relation.columns[relation.schema.index_of_column(column)?].distinct,
                _ => None,
            };
            let Some(scalar) = self.scalar(&mut relation, &key)?.filter(is_key) else { return Ok(None) };
            // The edge would give such a key the name of the sub-query's column, which another key may have.
            if matches!(scalar, Scalar::Select(_)) {
                return Ok(None);
            }
            group.push(scalar.clone());
            columns.push(BaseColumn::numbered(columns.len(), &fields[columns.len()], scalar, distinct));
        }
        for expr in &aggregate.aggr_expr {
            let expr = self.placed(&mut relation, &expr.clone().unalias_nested().data)?;
            let (Some(Expr::AggregateFunction(call)), Some(field)) = (expr, fields.get(columns.len())) else {
                return Ok(None);
            };
            match aggregate::of_edge(relation.scope(), &call, field.data_type())? {
                Some(scalar) => columns.push(BaseColumn::numbered(columns.len(), field, scalar, None)),
                None => return Ok(None),
            }
        }
        if columns.len() != fields.len() {
            return Ok(None);
        }
        let distinct: Vec<Option<u64>> = columns[..group.len()].iter().map(|column| column.distinct).collect();
        relation.rows = groups(relation.rows, &distinct);
        relation.select.group = Some(group);
        let schema = Arc::clone(&aggregate.schema);
        Ok(Some(Relation { columns, schema, is_small: true, ..relation }))
    }

    /// The first rows of a sort.
    fn top(&mut self, sort: &Sort) -> Result<Option<Relation>> {
        let Some(fetch) = sort.fetch.filter(|fetch| *fetch <= TOP_ROWS_MAX) else { return Ok(None) };
        let Some(mut relation) = self.relation(&sort.input)? else { return Ok(None) };
        if relation.select.limit.is_some() {
            relation = relation.derived(self.number());
        }
        for key in &sort.expr {
            let Some(scalar) = self.scalar(&mut relation, &key.expr)?.filter(is_key) else { return Ok(None) };
            relation.select.order.push(OrderKey { scalar, descending: !key.asc, nulls_first: key.nulls_first });
        }
        relation.select.limit = u64::try_from(fetch).ok();
        let rows = Some(relation.rows.map_or(fetch as f64, |rows| rows.min(fetch as f64)));
        Ok(Some(Relation { rows, is_small: true, ..relation }))
    }

    fn number(&mut self) -> u32 {
        self.tables += 1;
        self.tables - 1
    }

    /// An expression over the relation's columns, if it can be written.
    fn scalar(&mut self, relation: &mut Relation, expr: &Expr) -> Result<Option<Scalar>> {
        let known = relation.columns.len();
        let placed = self.placed(relation, expr)?;
        let scalar = placed.and_then(|expr| native_scalar(relation.scope(), &expr));
        // Without the sub-queries of this expression.
        relation.columns.truncate(known);
        Ok(scalar)
    }

    /// The expression with the names of the relation's columns. Sub-queries that return one value become columns too,
    /// at the end.
    fn placed(&mut self, relation: &mut Relation, expr: &Expr) -> Result<Option<Expr>> {
        if expr.is_volatile() {
            return Ok(None);
        }
        let (mut writable, schema) = (true, Arc::clone(&relation.schema));
        let placed = expr.clone().transform_up(rewriter(&mut |expr| match expr {
            Expr::Column(column) => {
                let at = schema.index_of_column(&column)?;
                Ok(Transformed::yes(Expr::Column(relation.columns[at].column.clone())))
            }
            Expr::ScalarSubquery(subquery) if subquery.outer_ref_columns.is_empty() => {
                let value = match self.relation(&subquery.subquery)? {
                    Some(value) if value.source.source == relation.source.source => value,
                    _ => {
                        writable = false;
                        return Ok(Transformed::no(Expr::ScalarSubquery(subquery)));
                    }
                };
                relation.tables += value.tables;
                let position = relation.columns.len();
                let field = Arc::clone(&value.schema.fields()[0]);
                let scalar = Scalar::Select(Box::new(value.finished()));
                relation.columns.push(BaseColumn::numbered(position, &field, scalar, None));
                Ok(Transformed::yes(Expr::Column(name_column(position))))
            }
            other => Ok(Transformed::no(other)),
        }))?;
        Ok(writable.then_some(placed.data))
    }
}

/// Assumed fraction of rows that meet a condition.
const FILTER_SELECTIVITY: f64 = 0.33;

impl Relation {
    fn scope(&self) -> Scope<'_> {
        Scope { dialect: Dialect::DataFusion, columns: &self.columns, values_max: PARTS_MAX }
    }

    /// With all columns in its list.
    fn finished(self) -> Select {
        Select { columns: outputs(&self.columns), ..self.select }
    }

    /// The relation as a table in the FROM clause of another `SELECT`.
    fn derived(self, id: u32) -> Self {
        let select = Select { columns: outputs(&self.columns), ..self.select };
        let select = Select::from(TableRef { derived: Some(Box::new(select)), id, ..TableRef::default() });
        let columns = self.columns.into_iter().enumerate().map(|(at, base)| {
            let scalar = Scalar::Column { table: id, name: name_column(at).name };
            BaseColumn { scalar, ..base }
        });
        Self { columns: columns.collect(), select, ..self }
    }

    /// Others would be computed after a join: for each match, and also for rows without one.
    fn has_plain_columns(&self) -> bool {
        self.columns.iter().all(|base| matches!(base.scalar, Scalar::Column { .. }))
    }

    /// Whether writing these expressions would repeat a computed column.
    fn computes_twice(&self, exprs: &[Expr]) -> Result<bool> {
        let mut used = vec![0_usize; self.columns.len()];
        for (column, count) in exprs.iter().flat_map(Expr::column_refs_counts) {
            used[self.schema.index_of_column(column)?] += count;
        }
        let is_plain = |scalar: &Scalar| matches!(scalar, Scalar::Column { .. } | Scalar::Literal(_));
        Ok(self.columns.iter().zip(used).any(|(base, used)| used > 1 && !is_plain(&base.scalar)))
    }
}

/// Whether a value may stand in GROUP BY and ORDER BY, where a number means a column.
fn is_key(scalar: &Scalar) -> bool {
    !matches!(scalar, Scalar::Literal(_))
}

fn outputs(columns: &[BaseColumn]) -> Vec<OutputColumn> {
    let columns = columns.iter().enumerate();
    columns.map(|(at, base)| OutputColumn { scalar: base.scalar.clone(), name: name_column(at).name }).collect()
}
