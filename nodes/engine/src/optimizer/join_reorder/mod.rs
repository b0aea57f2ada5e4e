//! Chooses the order of inner joins. DataFusion joins tables in the order of the statement, which may read a large
//! table before the conditions on a small one are known. If another order is estimated to produce fewer rows between
//! the joins, it is used: the two inputs with the smallest result are joined first, then the next two.
//!
//! A database chooses the order of its own joins, so this module leaves statements over one database as they are.
//! `cardinality` estimates rows from the sources' statistics. Without them, the statement's order stays.
//!
//! The order changes only if the statistics promise at most half as many rows between the joins: estimates are rough,
//! and the statement's author may have measured. This runs before the push-down, so that tables of one source can come
//! next to each other.

pub(crate) mod cardinality;
mod outer_joins;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use datafusion::{
    common::{
        Column, JoinConstraint, JoinType, NullEquality, Result,
        tree_node::{Transformed, TreeNode, TreeNodeRecursion},
    },
    logical_expr::{Expr, Join, LogicalPlan, Projection, utils::conjunction},
};

use self::{cardinality::Cardinality, outer_joins::simplify_outer_joins};
use crate::{pushdown::is_movable, thresholds::OTHER_ORDER_ROWS_MAX};

/// Most inputs that are put in another order: the time for it grows with the third power of their number.
const INPUTS_MAX: usize = 24;
/// Assumed part of the rows that a condition other than equality keeps.
const CONDITION: f64 = 0.33;

/// The plan with its joins in the chosen order.
pub(crate) fn reorder_joins(plan: LogicalPlan) -> Result<LogicalPlan> {
    if !has_join(&plan)? {
        return Ok(plan);
    }
    ordered(simplify_outer_joins(plan)?, false)
}

fn has_join(plan: &LogicalPlan) -> Result<bool> {
    let ending = plan.apply_with_subqueries(|node| match node {
        LogicalPlan::Join(_) => Ok(TreeNodeRecursion::Stop),
        _ => Ok(TreeNodeRecursion::Continue),
    })?;
    Ok(ending == TreeNodeRecursion::Stop)
}

/// `is_inner`: the node belongs to joins whose order is decided.
fn ordered(plan: LogicalPlan, is_inner: bool) -> Result<LogicalPlan> {
    let plan = plan.map_subqueries(|subquery| ordered(subquery, false).map(Transformed::yes))?.data;
    let is_link = is_link(&plan)?;
    if is_link
        && !is_inner
        && let Some(joined) = Joins::known(&plan, 3)?.map(|joins| joins.reordered(&plan)).transpose()?.flatten()
    {
        return Ok(joined);
    }
    Ok(plan.map_children(|child| ordered(child, is_link).map(Transformed::yes))?.data)
}

/// Whether a node is an inner join that may move, or selects columns of one.
fn is_link(plan: &LogicalPlan) -> Result<bool> {
    match plan {
        LogicalPlan::Join(join) => {
            let plain = join.join_type == JoinType::Inner
                && join.null_equality == NullEquality::NullEqualsNothing
                && !join.null_aware;
            for condition in join.on.iter().flat_map(|(left, right)| [left, right]).chain(&join.filter) {
                if !is_movable(condition)? {
                    return Ok(false);
                }
            }
            Ok(plain)
        }
        LogicalPlan::Projection(projection) => {
            let selects = projection.expr.iter().all(|expr| matches!(expr, Expr::Column(_)));
            Ok(selects && is_link(&projection.input)?)
        }
        _ => Ok(false),
    }
}

/// A set of inputs, by their numbers.
type Inputs = u32;

/// Inner joins next to each other.
struct Joins {
    inputs: Vec<LogicalPlan>,
    sizes: Vec<Cardinality>,
    conditions: Vec<Condition>,
    /// The inputs of each join of the statement, which say how many rows its order produces.
    written: Vec<Inputs>,
}

struct Condition {
    form: Form,
    /// Those that it compares.
    inputs: Inputs,
    /// Estimated part of the rows that it keeps.
    keeps: f64,
}

enum Form {
    Equal { left: (Expr, Inputs), right: (Expr, Inputs) },
    Other(Expr),
}

/// Inputs that have been joined.
struct Part {
    inputs: Inputs,
    plan: LogicalPlan,
}

/// Which parts are joined, the smaller one first.
type Step = (Inputs, Inputs);

impl Joins {
    /// `None` if there are fewer inputs than `inputs_min`, or if too little is known of them.
    fn known(plan: &LogicalPlan, inputs_min: usize) -> Result<Option<Self>> {
        let mut inputs = Vec::new();
        collect(plan, &mut inputs)?;
        if inputs.len() < inputs_min || inputs.len() > INPUTS_MAX {
            return Ok(None);
        }
        let sizes = inputs.iter().map(|input| Cardinality::of(input)).collect::<Result<Option<Vec<Cardinality>>>>()?;
        let Some(sizes) = sizes else { return Ok(None) };
        let mut joins =
            Self { inputs: inputs.into_iter().cloned().collect(), sizes, conditions: Vec::new(), written: Vec::new() };
        let known = joins.conditions_of(plan, &mut 0)?;
        joins.correct_keys();
        Ok(known.map(|_| joins))
    }

    /// Collects the conditions of all joins. Returns the inputs of a node, or `None` if a column may be of several.
    /// `next` is the number of the next input.
    fn conditions_of(&mut self, plan: &LogicalPlan, next: &mut usize) -> Result<Option<Inputs>> {
        let join = match plan {
            LogicalPlan::Projection(projection) if is_link(plan)? => {
                return self.conditions_of(&projection.input, next);
            }
            LogicalPlan::Join(join) if is_link(plan)? => join,
            _ => {
                *next += 1;
                return Ok(Some(1 << (*next - 1)));
            }
        };
        let (Some(left), Some(right)) = (self.conditions_of(&join.left, next)?, self.conditions_of(&join.right, next)?)
        else {
            return Ok(None);
        };
        self.written.push(left | right);
        for (left, right) in &join.on {
            let (Some(l), Some(r)) = (self.inputs_of(left), self.inputs_of(right)) else { return Ok(None) };
            let keeps = cardinality::equal(self.column(left), self.column(right));
            let form = Form::Equal { left: (left.clone(), l), right: (right.clone(), r) };
            self.conditions.push(Condition { form, inputs: l | r, keeps });
        }
        if let Some(filter) = &join.filter {
            let Some(inputs) = self.inputs_of(filter) else { return Ok(None) };
            self.conditions.push(Condition { form: Form::Other(filter.clone()), inputs, keeps: CONDITION });
        }
        Ok(Some(left | right))
    }

    /// Several columns that two inputs have in common are a key of the smaller one, whose values are no more than its
    /// rows: the columns depend on each other.
    fn correct_keys(&mut self) {
        let mut keys: BTreeMap<Inputs, f64> = BTreeMap::new();
        for condition in self.conditions.iter().filter(|condition| matches!(condition.form, Form::Equal { .. })) {
            *keys.entry(condition.inputs).or_insert(1.0) *= condition.keeps;
        }
        for condition in self.conditions.iter_mut().filter(|condition| matches!(condition.form, Form::Equal { .. })) {
            let sizes = self.sizes.iter().enumerate().filter(|(at, _)| condition.inputs >> at & 1 == 1);
            let smaller = sizes.map(|(_, size)| size.whole).fold(f64::MAX, f64::min);
            condition.keeps = keys.remove(&condition.inputs).map_or(1.0, |keeps| keeps.max(1.0 / smaller));
        }
    }

    /// The inputs whose columns an expression uses.
    fn inputs_of(&self, expr: &Expr) -> Option<Inputs> {
        expr.column_refs().into_iter().try_fold(0, |all, column| Some(all | 1 << self.input_of(column)?))
    }

    fn input_of(&self, column: &Column) -> Option<usize> {
        let mut having = self.inputs.iter().enumerate().filter(|(_, input)| input.schema().has_column(column));
        having.next().map(|(at, _)| at).filter(|_| having.next().is_none())
    }

    /// The size of the input that an expression takes its only column from, with that column's number.
    fn column(&self, expr: &Expr) -> Option<(&Cardinality, usize)> {
        let columns: Vec<&Column> = expr.column_refs().into_iter().collect();
        let [column] = columns[..] else { return None };
        let input = self.input_of(column)?;
        Some((&self.sizes[input], self.inputs[input].schema().maybe_index_of_column(column)?))
    }

    /// Estimated rows of some inputs joined, which do not depend on the order.
    fn rows(&self, inputs: Inputs) -> f64 {
        let all: f64 =
            self.sizes.iter().enumerate().filter(|(at, _)| inputs >> at & 1 == 1).map(|(_, s)| s.rows).product();
        let applied = self.conditions.iter().filter(|condition| condition.inputs & !inputs == 0);
        (all * applied.map(|condition| condition.keeps).product::<f64>()).max(1.0)
    }

    fn is_connected(&self, left: Inputs, right: Inputs) -> bool {
        self.conditions.iter().any(|condition| match &condition.form {
            Form::Equal { left: (_, l), right: (_, r) } => {
                (l & !left == 0 && r & !right == 0) || (l & !right == 0 && r & !left == 0)
            }
            Form::Other(_) => false,
        })
    }

    /// Of all inputs joined.
    fn size(&self, plan: &LogicalPlan) -> Cardinality {
        let columns = plan.schema().columns();
        Cardinality::joined(
            self.rows(Inputs::MAX),
            columns.into_iter().map(|column| self.column(&Expr::Column(column))),
        )
    }

    /// The steps of the order with the smallest results, and all rows that they produce.
    fn steps(&self) -> (Vec<Step>, f64) {
        let mut parts: Vec<Inputs> = (0..self.inputs.len()).map(|at| 1 << at).collect();
        let (mut steps, mut produced) = (Vec::new(), 0.0);
        while parts.len() > 1 {
            let pairs = (1..parts.len()).flat_map(|right| (0..right).map(move |left| (left, right)));
            let results = pairs.map(|(left, right)| {
                // A product of unrelated inputs comes last.
                let is_product = !self.is_connected(parts[left], parts[right]);
                (is_product, self.rows(parts[left] | parts[right]), left, right)
            });
            let smallest = results.min_by(|a, b| a.0.cmp(&b.0).then(a.1.total_cmp(&b.1)));
            let Some((_, _, left, right)) = smallest else { break };
            produced += self.rows(parts[left] | parts[right]);
            let (right, left) = (parts.remove(right), &mut parts[left]);
            let swapped = self.rows(right) < self.rows(*left);
            steps.push(if swapped { (right, *left) } else { (*left, right) });
            *left |= right;
        }
        (steps, produced)
    }

    /// The same rows as `plan`, if another order is better than its own.
    fn reordered(mut self, plan: &LogicalPlan) -> Result<Option<LogicalPlan>> {
        if cardinality::is_one_database(&self.sizes) {
            return Ok(None);
        }
        let (steps, produced) = self.steps();
        if produced > OTHER_ORDER_ROWS_MAX * self.written.iter().map(|inputs| self.rows(*inputs)).sum::<f64>() {
            return Ok(None);
        }
        let mut parts = Vec::with_capacity(self.inputs.len());
        for (at, input) in std::mem::take(&mut self.inputs).into_iter().enumerate() {
            parts.push(Part { inputs: 1 << at, plan: ordered(input, false)? });
        }
        let output = plan.schema().columns();
        for (left, right) in steps {
            let mut take = |inputs| parts.iter().position(|part| part.inputs == inputs).map(|at| parts.remove(at));
            let (Some(left), Some(right)) = (take(left), take(right)) else { return Ok(None) };
            parts.push(self.join(left, right, &output)?);
        }
        let Some(Part { plan: joined, .. }) = parts.pop() else { return Ok(None) };
        let columns = output.into_iter().map(Expr::Column).collect();
        let projection = Projection::try_new_with_schema(columns, Arc::new(joined), Arc::clone(plan.schema()))?;
        Ok(Some(LogicalPlan::Projection(projection)))
    }

    /// Joins two parts by all conditions that become complete. Keeps the columns that are still needed.
    fn join(&mut self, left: Part, right: Part, output: &[Column]) -> Result<Part> {
        let inputs = left.inputs | right.inputs;
        let conditions = std::mem::take(&mut self.conditions).into_iter();
        let (complete, rest): (Vec<_>, Vec<_>) = conditions.partition(|condition| condition.inputs & !inputs == 0);
        let (mut on, mut others) = (Vec::new(), Vec::new());
        for condition in complete {
            match condition.form {
                Form::Equal { left: (l, of_l), right: (r, of_r) } => {
                    if of_l & !left.inputs == 0 && of_r & !right.inputs == 0 {
                        on.push((l, r));
                    } else if of_l & !right.inputs == 0 && of_r & !left.inputs == 0 {
                        on.push((r, l));
                    } else {
                        others.push(l.eq(r));
                    }
                }
                Form::Other(condition) => others.push(condition),
            }
        }
        self.conditions = rest;
        let (left, right) = (Arc::new(left.plan), Arc::new(right.plan));
        let (filter, nulls) = (conjunction(others), NullEquality::NullEqualsNothing);
        let join = Join::try_new(left, right, on, filter, JoinType::Inner, JoinConstraint::On, nulls, false)?;
        let waiting = self.conditions.iter().flat_map(|condition| match &condition.form {
            Form::Equal { left, right } => left.0.column_refs().into_iter().chain(right.0.column_refs()).collect(),
            Form::Other(condition) => condition.column_refs(),
        });
        let needed: BTreeSet<usize> =
            waiting.chain(output).filter_map(|column| join.schema.maybe_index_of_column(column)).collect();
        let columns = join.schema.columns();
        let plan = LogicalPlan::Join(join);
        if needed.is_empty() || needed.len() == columns.len() {
            return Ok(Part { inputs, plan });
        }
        let columns = needed.into_iter().map(|at| Expr::Column(columns[at].clone())).collect();
        Ok(Part { inputs, plan: LogicalPlan::Projection(Projection::try_new(columns, Arc::new(plan))?) })
    }
}

/// Collects the inputs of joins, in the statement's order.
fn collect<'a>(plan: &'a LogicalPlan, inputs: &mut Vec<&'a LogicalPlan>) -> Result<()> {
    match plan {
        LogicalPlan::Join(join) if is_link(plan)? => {
            collect(&join.left, inputs)?;
            collect(&join.right, inputs)
        }
        LogicalPlan::Projection(projection) if is_link(plan)? => collect(&projection.input, inputs),
        _ => {
            inputs.push(plan);
            Ok(())
        }
    }
}
