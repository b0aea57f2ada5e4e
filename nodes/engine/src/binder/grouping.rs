//! Builds the node that groups rows, and checks that the expressions above it have one value for each group.
//!
//! A column has one value if it is a key, or if its table's primary key is among the keys. It then becomes a key too.

use std::{
    collections::{BTreeSet, HashMap},
    mem,
    sync::Arc,
};

use datafusion::{
    common::{
        Column, DFSchema, Result,
        tree_node::{TreeNode, TreeNodeRecursion},
    },
    functions_aggregate::expr_fn::count,
    logical_expr::{Aggregate, Expr, GroupingSet, LogicalPlan, LogicalPlanBuilder, lit, utils::find_aggregate_exprs},
    sql::sqlparser::ast::Ident,
};

use super::{
    mistakes::{Condition, locate_name, reject, write_name},
    nodes::{ColumnNames, Computed, append_columns, expand_sets, list_columns, project, use_computed},
    scope::Namespace,
    state::Binder,
};
use crate::{
    analyzer::{
        decorrelate::{find_subquery, has_subquery, references},
        logical_types::is_constant,
    },
    trees::list_lasting_columns,
};

/// One grouping set, as positions among the keys.
pub(super) type KeySet = BTreeSet<usize>;

pub(super) struct Grouping {
    keys: Vec<Expr>,
    positions: HashMap<Expr, usize>,
    pub(super) sets: Vec<KeySet>,
    /// Whether an alias or a position names a key that the select list has twice.
    pub(super) has_twin_key: bool,
}

/// Without GROUP BY, all rows are one group.
impl Default for Grouping {
    fn default() -> Self {
        Self { keys: Vec::new(), positions: HashMap::new(), sets: vec![KeySet::new()], has_twin_key: false }
    }
}

impl Grouping {
    /// Returns the key's position, which an equal key shares.
    pub(super) fn add_key(&mut self, key: Expr) -> usize {
        *self.positions.entry(key).or_insert_with_key(|key| {
            self.keys.push(key.clone());
            self.keys.len() - 1
        })
    }

    /// Whether an expression has one value for each group.
    pub(super) fn determines(&self, expr: &Expr, namespace: &Namespace) -> Result<bool> {
        Ok(self.list_ungrouped(expr, namespace)?.iter().all(|column| self.has_primary_key(column, namespace)))
    }

    fn list_ungrouped(&self, expr: &Expr, namespace: &Namespace) -> Result<Vec<Column>> {
        let is_grouped = |part: &Expr| matches!(part, Expr::AggregateFunction(_)) || self.positions.contains_key(part);
        list_loose_columns(expr, &is_grouped, &namespace.schema)
    }

    /// Whether each grouping set has the whole primary key of this column's table.
    fn has_primary_key(&self, column: &Column, namespace: &Namespace) -> bool {
        let is_always_grouped = |part: &Column| {
            let position = self.positions.get(&Expr::Column(part.clone()));
            position.is_some_and(|position| self.sets.iter().all(|set| set.contains(position)))
        };
        let mut keys = namespace.primary_keys.iter();
        keys.any(|key| key.iter().all(|part| part.relation == column.relation && is_always_grouped(part)))
    }
}

impl Binder<'_> {
    /// Groups the rows, and rewrites the expressions to read keys and aggregates from the groups.
    pub(super) fn group_rows(
        &mut self,
        input: LogicalPlan,
        mut grouping: Grouping,
        exprs: Vec<&mut Expr>,
    ) -> Result<LogicalPlan> {
        let mut lent = mem::take(&mut self.scope.lent_aggregates);
        let mut all: Vec<&mut Expr> = lent.iter_mut().map(|aggregate| &mut aggregate.value).collect();
        for expr in exprs {
            all.push(expr);
        }
        for expr in &all {
            self.add_dependent_keys(expr, &mut grouping)?;
        }
        let calls = find_aggregate_exprs(all.iter().map(|expr| &**expr));
        let (plan, computed) = self.build_aggregate(input, grouping, calls)?;
        all.into_iter().try_for_each(|expr| use_computed(expr, &computed))?;
        if lent.is_empty() {
            return Ok(plan);
        }
        let own = list_lasting_columns(plan.schema()).map(|(_, column)| Expr::Column(column));
        let columns = own.chain(lent.into_iter().map(|lent| lent.value.unalias().alias(&*lent.name))).collect();
        project(plan, columns)
    }

    fn add_dependent_keys(&self, expr: &Expr, grouping: &mut Grouping) -> Result<()> {
        for column in grouping.list_ungrouped(expr, &self.scope.namespace)? {
            if !grouping.has_primary_key(&column, &self.scope.namespace) {
                let name = self.find_mention(&column);
                let message = format_args!("column `{}` must be in GROUP BY or in an aggregate", write_name(&name));
                return reject(Condition::GroupingError, locate_name(&name), message);
            }
            let position = grouping.add_key(Expr::Column(column));
            grouping.sets.iter_mut().for_each(|set| set.extend([position]));
        }
        Ok(())
    }

    /// The name by which the statement first reads a column outside of aggregates.
    fn find_mention(&self, column: &Column) -> Vec<Ident> {
        let mention = self.scope.mentions.iter().find(|(value, _)| value.column_refs().contains(column));
        mention.map_or_else(|| vec![Ident::new(&column.name)], |(_, written)| written.clone())
    }

    fn build_aggregate(
        &self,
        input: LogicalPlan,
        grouping: Grouping,
        calls: Vec<Expr>,
    ) -> Result<(LogicalPlan, Computed)> {
        let has_sets = grouping.sets.len() > 1 && !grouping.keys.is_empty();
        let mut keys = grouping.keys.clone();
        let input = expand_sets(input, keys.iter_mut().collect())?;
        let mut names = ColumnNames::of(input.schema());
        // Beside another key, a constant divides no group. It would only keep a source from computing the groups.
        let drops_constants = !has_sets && !keys.iter().all(is_constant);
        let is_dropped = |key: &Expr| drops_constants && is_constant(key);
        let computed_before = keys.iter_mut().filter(|key| {
            if key.try_as_col().is_some() || is_dropped(key) {
                return false;
            }
            // A cast has the name of its operand, which DataFusion's rules would take it for.
            let name = key.schema_name().to_string();
            let is_cast = matches!(key, Expr::Cast(_) | Expr::TryCast(_));
            has_sets || is_cast || has_subquery(key) || key.contains_outer() || names.reserve(&name) != name
        });
        let input = append_columns(input, "__group", computed_before.collect())?;
        let mut planned_calls = calls.clone();
        let input = append_columns(input, "__order", planned_calls.iter_mut().flat_map(find_subquery_keys).collect())?;

        let mut computed = Computed::new();
        let mut aggregates = Vec::with_capacity(calls.len());
        for (call, mut planned) in calls.into_iter().zip(planned_calls) {
            if let Expr::AggregateFunction(function) = &mut planned
                && function.func.name() == "grouping"
            {
                function.params.args.iter_mut().try_for_each(|arg| self.use_key(arg, &grouping, &keys))?;
                if !has_sets {
                    computed.insert(call, lit(0_i32));
                    continue;
                }
            }
            let planned = names.name_call(planned);
            computed.insert(call, Expr::Column(Column::from_name(planned.schema_name().to_string())));
            aggregates.push(planned);
        }
        if aggregates.is_empty() && (keys.is_empty() || has_sets) {
            aggregates.push(count(lit(1_i64)));
        }

        if has_sets {
            let sets = grouping.sets.iter().map(|set| set.iter().map(|at| keys[*at].clone()).collect());
            let sets = Expr::GroupingSet(GroupingSet::GroupingSets(sets.collect()));
            computed.extend(grouping.keys.into_iter().zip(keys));
            let plan = LogicalPlan::Aggregate(Aggregate::try_new(Arc::new(input), vec![sets], aggregates)?);
            return Ok((plan, computed));
        }
        let kept = grouping.keys.into_iter().zip(keys).filter(|(_, planned)| !is_dropped(planned));
        let (written_keys, keys): (Vec<Expr>, Vec<Expr>) = kept.unzip();
        let mut plan = LogicalPlan::Aggregate(Aggregate::try_new(Arc::new(input), keys, aggregates)?);
        computed.extend(written_keys.into_iter().zip(list_columns(&plan)));
        if grouping.sets.len() > 1 {
            // Each of several empty sets has the same row.
            let copies = LogicalPlanBuilder::values(vec![vec![lit(true)]; grouping.sets.len()])?.build()?;
            plan = LogicalPlanBuilder::from(plan).cross_join(copies)?.build()?;
        }
        Ok((plan, computed))
    }

    /// Replaces an argument of `grouping` with the key that the plan groups by.
    fn use_key(&self, argument: &mut Expr, grouping: &Grouping, planned_keys: &[Expr]) -> Result<()> {
        let Some(position) = grouping.positions.get(argument) else {
            let name = argument.column_refs().into_iter().min().map(|column| self.find_mention(column));
            let span = locate_name(&name.unwrap_or_default());
            return reject(Condition::GroupingError, span, "the arguments of `grouping` must be keys of GROUP BY");
        };
        argument.clone_from(&planned_keys[*position]);
        Ok(())
    }
}

/// The sort keys of an aggregate that have a sub-query, which DataFusion fails to evaluate there. With DISTINCT, a key
/// must stay equal to an argument.
fn find_subquery_keys(call: &mut Expr) -> Vec<&mut Expr> {
    match call {
        Expr::AggregateFunction(function) if !function.params.distinct => {
            let keys = function.params.order_by.iter_mut().map(|key| &mut key.expr);
            keys.filter(|key| has_subquery(key)).collect()
        }
        _ => Vec::new(),
    }
}

/// The columns of `schema` that an expression or its sub-queries read outside of the parts that are available.
pub(super) fn list_loose_columns(
    expr: &Expr,
    is_available: &dyn Fn(&Expr) -> bool,
    schema: &DFSchema,
) -> Result<Vec<Column>> {
    let mut loose = Vec::new();
    expr.apply(|part| {
        if is_available(part) {
            return Ok(TreeNodeRecursion::Jump);
        }
        loose.extend(part.try_as_col().cloned());
        if let Some(subquery) = find_subquery(part) {
            let read = references(&subquery.subquery, schema)?.into_iter().map(|(_, column)| column);
            loose.extend(read.filter(|column| !is_available(&Expr::Column(column.clone()))));
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(loose)
}
