//! Gives the parts of optimised plans a normal form, so that equal ones are found whatever their names, their order of
//! joins and the places of their conditions are.
//!
//! A plan is a *selection*: the product of some *relations*, with conditions and outputs over their columns. A relation is
//! a table, or is derived from selections by another operator. Relations and columns are numbered, and equal ones of
//! several plans get the same number.
//!
//! INVARIANT: two selections with the same relations and conditions have the same rows. A plan for which that is not
//! certain has no normal form.

use std::collections::{BTreeSet, HashMap};

use arrow::datatypes::{DataType, Field};
use datafusion::{
    common::{
        DFSchema, NullEquality,
        tree_node::{Transformed, TreeNode, TreeNodeRecursion},
    },
    logical_expr::{
        Aggregate, BinaryExpr, Expr, FetchType, Join, JoinType, Limit, LogicalPlan, Operator, SkipType, Sort, SortExpr,
        TableScan, Union, Window, binary_expr, ident,
        utils::{grouping_set_to_exprlist, split_conjunction},
    },
};
use greylag_ports::logical_type::Rules;
use greylag_protocol::name::TableName;

use super::substitution::express;
use crate::{
    analyzer::{decorrelate::find_subquery, governed::find_guarded, keys::has_grouping_sets},
    catalog::{SourceTable, name_table},
    functions::identity::OPAQUE,
    trees::rewriter,
};

/// Most nodes of one expression, after the expressions of its columns have taken their places.
const EXPRESSION_NODES_MAX: usize = 2_000;
/// Most nodes of all expressions that are looked at for one statement.
const NODES_MAX: usize = 500_000;

#[derive(Debug, Clone, Default)]
pub(super) struct Selection {
    pub relations: BTreeSet<usize>,
    pub conditions: Vec<Condition>,
    pub outputs: Vec<Expr>,
    /// Whether a sort has put the rows in an order, which a stored table does not keep.
    pub is_ordered: bool,
}

#[derive(Debug, Clone)]
pub(super) struct Condition {
    pub test: Expr,
    /// The number of guards above it. A row filter has at least one.
    pub guards: usize,
}

/// Expressions whose order and repetition mean nothing.
#[derive(Debug, Clone, Default)]
pub(super) struct Unordered(pub Vec<Expr>);

impl PartialEq for Unordered {
    fn eq(&self, other: &Self) -> bool {
        self.0.iter().all(|own| other.0.contains(own)) && other.0.iter().all(|foreign| self.0.contains(foreign))
    }
}

/// A selection without its outputs.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Rows {
    pub relations: BTreeSet<usize>,
    pub conditions: Unordered,
}

#[derive(Debug, PartialEq)]
pub(super) enum Relation {
    Table(TableName),
    Groups {
        input: Rows,
        keys: Unordered,
    },
    GroupingSets {
        input: Rows,
        sets: Vec<Expr>,
    },
    /// The partners in an outer, semi or anti join. The conditions also name columns of the side that is kept.
    Partners {
        kind: JoinType,
        is_null_aware: bool,
        input: Rows,
        conditions: Unordered,
    },
    FullJoin {
        inputs: [Rows; 2],
        conditions: Unordered,
    },
    Window(Rows),
    Union(Vec<Rows>),
    FirstRows {
        input: Rows,
        order: Vec<SortExpr>,
        count: usize,
    },
}

/// What a column stands for.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) struct Definition {
    pub relation: usize,
    /// The position of the input that it comes from.
    input: usize,
    /// Its value in terms of that input. A union has one for each input, and a mark has none.
    pub values: Vec<Expr>,
}

/// The relations and columns of all plans that are compared for one statement.
#[derive(Default)]
pub(super) struct Shapes {
    relations: Vec<Relation>,
    columns: Vec<(Definition, DataType)>,
    column_numbers: HashMap<Definition, usize>,
    nodes: usize,
}

impl Selection {
    fn to_rows(&self) -> Rows {
        let conditions = Unordered(self.conditions.iter().map(|condition| condition.test.clone()).collect());
        Rows { relations: self.relations.clone(), conditions }
    }

    fn of_relation(relation: usize, outputs: Vec<Expr>) -> Self {
        Self { relations: [relation].into(), outputs, ..Self::default() }
    }
}

impl Shapes {
    pub(super) fn get_relation(&self, number: usize) -> &Relation {
        &self.relations[number]
    }

    /// Returns the definition and the type of an expression that is just a column.
    pub(super) fn find_column(&self, value: &Expr) -> Option<&(Definition, DataType)> {
        self.columns.get(value.try_as_col()?.name.parse::<usize>().ok()?)
    }

    pub(super) fn describe(&mut self, plan: &LogicalPlan) -> Option<Selection> {
        match plan {
            LogicalPlan::TableScan(scan) => self.describe_scan(scan),
            LogicalPlan::SubqueryAlias(alias) => self.describe(&alias.input),
            LogicalPlan::Projection(projection) => {
                let input = self.describe(&projection.input)?;
                let outputs = self.inline_all(&projection.expr, projection.input.schema(), &input.outputs)?;
                Some(Selection { outputs, ..input })
            }
            LogicalPlan::Filter(filter) => {
                let mut selection = self.describe(&filter.input)?;
                let test = self.inline(&filter.predicate, filter.input.schema(), &selection.outputs)?;
                selection.conditions.extend(split_tests(&test).map(|test| Condition { test, guards: 0 }));
                Some(selection)
            }
            LogicalPlan::Join(join) => self.describe_join(join),
            LogicalPlan::Aggregate(aggregate) => self.describe_groups(aggregate),
            LogicalPlan::Window(window) => self.describe_window(window),
            LogicalPlan::Union(union) => self.describe_union(union),
            LogicalPlan::Sort(sort) => self.describe_sort(sort),
            LogicalPlan::Limit(limit) if repeats_limit_of_sort(limit) => self.describe(&limit.input),
            _ => {
                let mut guarded = self.describe(find_guarded(plan)?)?;
                guarded.conditions.iter_mut().for_each(|condition| condition.guards += 1);
                Some(guarded)
            }
        }
    }

    /// Describes the input of an operator whose result may depend on the order of its rows.
    pub(super) fn describe_unordered(&mut self, plan: &LogicalPlan) -> Option<Selection> {
        self.describe(plan).filter(|selection| !selection.is_ordered)
    }

    /// Puts the outputs of a selection in the places of the columns that they have in its plan's schema.
    pub(super) fn inline_all(&mut self, values: &[Expr], schema: &DFSchema, outputs: &[Expr]) -> Option<Vec<Expr>> {
        values.iter().map(|value| self.inline(value, schema, outputs)).collect()
    }

    fn inline(&mut self, value: &Expr, schema: &DFSchema, outputs: &[Expr]) -> Option<Expr> {
        let mut is_comparable = self.nodes < NODES_MAX;
        let mut replace = |part: Expr| {
            is_comparable &= !matches!(part, Expr::OuterReferenceColumn(..))
                && !varies(&part)
                && find_subquery(&part).is_none_or(|subquery| subquery.outer_ref_columns.is_empty());
            Ok(match part {
                Expr::Alias(alias) => Transformed::yes(*alias.expr),
                Expr::Column(column) if is_comparable => {
                    let output = schema.maybe_index_of_column(&column).and_then(|at| outputs.get(at));
                    is_comparable = output.is_some();
                    Transformed::yes(output.cloned().unwrap_or(Expr::Column(column)))
                }
                other => Transformed::no(other),
            })
        };
        let inlined = value.clone().transform_up(rewriter(&mut replace)).ok()?.data;
        let mut nodes = 0;
        let counting = inlined.apply(|_| {
            nodes += 1;
            Ok(TreeNodeRecursion::Continue)
        });
        self.nodes += nodes;
        (is_comparable && counting.is_ok() && nodes <= EXPRESSION_NODES_MAX).then_some(inlined)
    }

    fn number_relation(&mut self, relation: Relation) -> usize {
        self.relations.iter().position(|known| *known == relation).unwrap_or_else(|| {
            self.relations.push(relation);
            self.relations.len() - 1
        })
    }

    fn name_column(&mut self, definition: Definition, data_type: &DataType) -> Expr {
        let number = *self.column_numbers.entry(definition).or_insert_with_key(|definition| {
            self.columns.push((definition.clone(), data_type.clone()));
            self.columns.len() - 1
        });
        ident(number.to_string())
    }

    /// Makes values of a relation's input its columns. `fields` has their types.
    fn name_columns(
        &mut self,
        relation: usize,
        input: usize,
        values: &[Expr],
        fields: &[impl AsRef<Field>],
    ) -> Vec<Expr> {
        let name = |(value, field): (&Expr, &Field)| {
            self.name_column(Definition { relation, input, values: vec![value.clone()] }, field.data_type())
        };
        values.iter().zip(fields.iter().map(AsRef::as_ref)).map(name).collect()
    }

    fn describe_scan(&mut self, scan: &TableScan) -> Option<Selection> {
        let table = SourceTable::of(scan.source.as_ref()).filter(|_| scan.filters.is_empty())?;
        let name = name_table(table.source(), table.table());
        // A past version has a name of its own, and other rows than the table that a view has read.
        if name.table != table.table().name {
            return None;
        }
        let fields = scan.projected_schema.fields();
        for at in scan.projection.clone().unwrap_or_else(|| (0..fields.len()).collect()) {
            // Only its source can compare the values of an opaque type.
            let logical_type = table.logical_types().get(at)?.as_ref();
            if logical_type.is_some_and(|logical_type| matches!(logical_type.rules, Rules::Opaque { .. })) {
                return None;
            }
        }
        let relation = self.number_relation(Relation::Table(name));
        let names: Vec<Expr> = fields.iter().map(|field| ident(field.name())).collect();
        Some(Selection::of_relation(relation, self.name_columns(relation, 0, &names, fields)))
    }

    fn describe_join(&mut self, join: &Join) -> Option<Selection> {
        let left = self.describe(&join.left)?;
        let right = self.describe(&join.right)?;
        // The columns of a relation that is joined with itself could not be told apart.
        if !left.relations.is_disjoint(&right.relations) {
            return None;
        }
        let both = [&left.outputs[..], &right.outputs].concat();
        let tests = self.list_join_tests(join, &both)?;
        match join.join_type {
            JoinType::Inner => {
                let own = tests.into_iter().map(|test| Condition { test, guards: 0 });
                let conditions = left.conditions.into_iter().chain(right.conditions).chain(own).collect();
                Some(Selection {
                    relations: &left.relations | &right.relations,
                    conditions,
                    outputs: both,
                    is_ordered: false,
                })
            }
            JoinType::Full => {
                let inputs = [left.to_rows(), right.to_rows()];
                let relation = self.number_relation(Relation::FullJoin { inputs, conditions: Unordered(tests) });
                let mut outputs = self.name_columns(relation, 0, &left.outputs, join.left.schema().fields());
                outputs.extend(self.name_columns(relation, 1, &right.outputs, join.right.schema().fields()));
                Some(Selection::of_relation(relation, outputs))
            }
            JoinType::Left | JoinType::LeftSemi | JoinType::LeftAnti | JoinType::LeftMark => {
                self.add_partners(join, left, (&right, &join.right), tests)
            }
            JoinType::Right | JoinType::RightSemi | JoinType::RightAnti | JoinType::RightMark => {
                self.add_partners(join, right, (&left, &join.left), tests)
            }
        }
    }

    fn list_join_tests(&mut self, join: &Join, outputs: &[Expr]) -> Option<Vec<Expr>> {
        let equals = match join.null_equality {
            NullEquality::NullEqualsNothing => Operator::Eq,
            NullEquality::NullEqualsNull => Operator::IsNotDistinctFrom,
        };
        let keys = join.on.iter().map(|(left, right)| binary_expr(left.clone(), equals, right.clone()));
        let tests: Vec<Expr> = keys.chain(join.filter.clone()).collect();
        let schema = join.left.schema().join(join.right.schema()).ok()?;
        Some(self.inline_all(&tests, &schema, outputs)?.iter().flat_map(split_tests).collect())
    }

    /// The conditions on the side that a join keeps may as well be tested after that join.
    fn add_partners(
        &mut self,
        join: &Join,
        mut kept: Selection,
        (other, other_plan): (&Selection, &LogicalPlan),
        tests: Vec<Expr>,
    ) -> Option<Selection> {
        let keeps_left =
            matches!(join.join_type, JoinType::Left | JoinType::LeftSemi | JoinType::LeftAnti | JoinType::LeftMark);
        let kind = if keeps_left { join.join_type } else { join.join_type.swap() };
        let conditions = Unordered(tests);
        let partners = Relation::Partners { kind, is_null_aware: join.null_aware, input: other.to_rows(), conditions };
        let relation = self.number_relation(partners);
        if kind == JoinType::Left {
            let at = if keeps_left { kept.outputs.len() } else { 0 };
            kept.outputs.splice(at..at, self.name_columns(relation, 0, &other.outputs, other_plan.schema().fields()));
        } else if kind == JoinType::LeftMark {
            kept.outputs
                .push(self.name_column(Definition { relation, input: 0, values: Vec::new() }, &DataType::Boolean));
        }
        kept.relations.insert(relation).then_some(Selection { is_ordered: false, ..kept })
    }

    /// The conditions that test only keys may as well be tested after the grouping.
    fn describe_groups(&mut self, aggregate: &Aggregate) -> Option<Selection> {
        let mut input = self.describe_unordered(&aggregate.input)?;
        let keys = self.inline_all(&aggregate.group_expr, aggregate.input.schema(), &input.outputs)?;
        let calls = self.inline_all(&aggregate.aggr_expr, aggregate.input.schema(), &input.outputs)?;
        let fields = aggregate.schema.fields();
        let call_fields = fields.get(fields.len().checked_sub(calls.len())?..)?;
        if has_grouping_sets(&keys) {
            let distinct_keys: Vec<Expr> = grouping_set_to_exprlist(&keys).ok()?.into_iter().cloned().collect();
            let relation = self.number_relation(Relation::GroupingSets { input: input.to_rows(), sets: keys });
            let mut outputs = self.name_columns(relation, 0, &distinct_keys, fields);
            let numbering = Definition { relation, input: 0, values: Vec::new() };
            outputs.push(self.name_column(numbering, fields.get(outputs.len())?.data_type()));
            outputs.extend(self.name_columns(relation, 0, &calls, call_fields));
            return (outputs.len() == fields.len()).then(|| Selection::of_relation(relation, outputs));
        }
        let unchanged: Vec<(Expr, Expr)> = keys.iter().map(|key| (key.clone(), key.clone())).collect();
        let tests_keys = |condition: &mut Condition| !keys.is_empty() && express(&condition.test, &unchanged).is_some();
        let mut conditions: Vec<Condition> = input.conditions.extract_if(.., tests_keys).collect();

        let relation = self.number_relation(Relation::Groups { input: input.to_rows(), keys: Unordered(keys.clone()) });
        let mut outputs = self.name_columns(relation, 0, &keys, fields);
        let key_columns: Vec<(Expr, Expr)> = keys.into_iter().zip(outputs.clone()).collect();
        for condition in &mut conditions {
            condition.test = express(&condition.test, &key_columns)?;
        }
        outputs.extend(self.name_columns(relation, 0, &calls, call_fields));
        (outputs.len() == fields.len()).then(|| Selection { conditions, ..Selection::of_relation(relation, outputs) })
    }

    fn describe_window(&mut self, window: &Window) -> Option<Selection> {
        let input = self.describe_unordered(&window.input)?;
        let calls = self.inline_all(&window.window_expr, window.input.schema(), &input.outputs)?;
        let relation = self.number_relation(Relation::Window(input.to_rows()));
        let outputs = self.name_columns(relation, 0, &[input.outputs, calls].concat(), window.schema.fields());
        Some(Selection::of_relation(relation, outputs))
    }

    fn describe_union(&mut self, union: &Union) -> Option<Selection> {
        let inputs: Vec<Selection> =
            union.inputs.iter().map(|input| self.describe_unordered(input)).collect::<Option<_>>()?;
        let relation = self.number_relation(Relation::Union(inputs.iter().map(Selection::to_rows).collect()));
        let mut outputs = Vec::new();
        for (at, field) in union.schema.fields().iter().enumerate() {
            let values = inputs.iter().map(|input| input.outputs.get(at).cloned()).collect::<Option<_>>()?;
            outputs.push(self.name_column(Definition { relation, input: 0, values }, field.data_type()));
        }
        Some(Selection::of_relation(relation, outputs))
    }

    fn describe_sort(&mut self, sort: &Sort) -> Option<Selection> {
        let input = self.describe(&sort.input)?;
        let Some(count) = sort.fetch else { return Some(Selection { is_ordered: true, ..input }) };
        let mut order = Vec::new();
        for key in &sort.expr {
            order.push(key.with_expr(self.inline(&key.expr, sort.input.schema(), &input.outputs)?));
        }
        let relation = self.number_relation(Relation::FirstRows { input: input.to_rows(), order, count });
        let outputs = self.name_columns(relation, 0, &input.outputs, sort.input.schema().fields());
        Some(Selection { is_ordered: true, ..Selection::of_relation(relation, outputs) })
    }
}

/// Splits a condition at its `AND`s, and gives the sides of each equality of two columns a fixed order.
fn split_tests(condition: &Expr) -> impl Iterator<Item = Expr> {
    split_conjunction(condition).into_iter().map(|test| match test {
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq, right })
            if left.try_as_col().zip(right.try_as_col()).is_some_and(|(left, right)| left > right) =>
        {
            Expr::clone(right).eq(Expr::clone(left))
        }
        other => other.clone(),
    })
}

/// `opaque` is declared volatile only to hide its argument from the optimizer.
fn varies(value: &Expr) -> bool {
    value.is_volatile_node() && !matches!(value, Expr::ScalarFunction(call) if call.func == *OPAQUE)
}

fn repeats_limit_of_sort(limit: &Limit) -> bool {
    let Ok(FetchType::Literal(count @ Some(_))) = limit.get_fetch_type() else { return false };
    matches!(limit.get_skip_type(), Ok(SkipType::Literal(0)))
        && matches!(limit.input.as_ref(), LogicalPlan::Sort(sort) if sort.fetch == count)
}
