//! Binds UNION, INTERSECT and EXCEPT.
//!
//! `EXCEPT ALL` and `INTERSECT ALL` count duplicates: `{1,1,2} EXCEPT ALL {1}` is `{1,2}`. Equal rows are numbered on
//! both sides, so that each row matches at most one row of the other side.

use std::{collections::HashSet, sync::Arc};

use arrow::datatypes::DataType;
use datafusion::{
    common::{JoinConstraint, JoinType, NullEquality, Result, ScalarValue},
    functions_window::row_number::row_number_udwf,
    logical_expr::{
        Expr, Join, LogicalPlan, LogicalPlanBuilder, Union, cast, lit,
        type_coercion::binary::{comparison_coercion, type_union_coercion},
    },
    sql::sqlparser::ast::{SetExpr, SetOperator, SetQuantifier, Spanned},
};

use super::{
    literals::adopt_type,
    mistakes::{Condition, reject},
    nodes::{ColumnNames, compute_windows, list_columns, number_rows, project, split_projection},
    result::QueryResult,
    scope::NamedColumn,
    state::Binder,
};
use crate::functions::{call::unsupported, name_type};

/// Digits of the greatest integer.
pub(super) const INTEGER_DIGITS: u8 = 20;

impl Binder<'_> {
    /// `written` is the second side, where errors point.
    pub(super) fn combine_results(
        &mut self,
        mut sides: [QueryResult; 2],
        operator: SetOperator,
        quantifier: SetQuantifier,
        written: &SetExpr,
    ) -> Result<QueryResult> {
        self.withheld.check_whole_list()?;
        let (keeps_duplicates, is_by_name) = match quantifier {
            SetQuantifier::All => (true, false),
            SetQuantifier::AllByName => (true, true),
            SetQuantifier::Distinct | SetQuantifier::None => (false, false),
            SetQuantifier::ByName | SetQuantifier::DistinctByName => (false, true),
        };
        if is_by_name {
            sides = match_by_name(sides)?;
        }
        let [first, second] = sides;
        let names = first.names.clone();
        let first = name_distinctly(first)?;
        let second = name_distinctly(second)?;
        check_widths([&first, &second], operator, written)?;
        self.check_column_rows([&first, &second])?;
        let first = approach_types(first, &second)?;
        let second = approach_types(second, &first)?;
        if self.operand_types.is_some() {
            check_types([&first, &second], operator, written)?;
        }
        let second = name_alike(second, &first)?;
        let mut sides = [first, second];
        if names.is_empty() {
            // Rows without columns are all equal, as those with one constant are.
            for side in &mut sides {
                *side = project(std::mem::take(side), vec![lit(true).alias("__row")])?;
            }
        }
        let plan = match operator {
            SetOperator::Union => {
                let all = LogicalPlan::Union(Union::try_new_with_loose_types(sides.map(Arc::new).into())?);
                if keeps_duplicates { all } else { LogicalPlanBuilder::from(all).distinct()?.build()? }
            }
            SetOperator::Intersect => self.match_rows(sides, JoinType::LeftSemi, keeps_duplicates)?,
            SetOperator::Except | SetOperator::Minus => self.match_rows(sides, JoinType::LeftAnti, keeps_duplicates)?,
        };
        Ok(QueryResult::new(plan, names))
    }

    fn match_rows(&mut self, sides: [LogicalPlan; 2], join_type: JoinType, counts: bool) -> Result<LogicalPlan> {
        let mut prepare = |side: LogicalPlan, name: &str| {
            let side = QueryResult::of_plan(side).qualify(&self.reserve_qualifier(name))?.plan;
            if !counts {
                return Ok(side);
            }
            let mut number = number_rows(row_number_udwf(), list_columns(&side), Vec::new());
            compute_windows(side, vec![&mut number])
        };
        let [left, right] = sides;
        let mut left = prepare(left, "left")?;
        let right = prepare(right, "right")?;
        if !counts {
            left = LogicalPlanBuilder::from(left).distinct()?.build()?;
        }
        let on = list_columns(&left).into_iter().zip(list_columns(&right)).collect();
        let nulls = NullEquality::NullEqualsNull;
        Join::try_new(Arc::new(left), Arc::new(right), on, None, join_type, JoinConstraint::On, nulls, false)
            .map(LogicalPlan::Join)
    }
}

/// The plan of one side. Its columns lose their qualifiers in the result, so no two may have the same name.
pub(super) fn name_distinctly(side: QueryResult) -> Result<LogicalPlan> {
    let plan = side.into_plan()?;
    let mut seen = HashSet::new();
    if plan.schema().fields().iter().all(|field| seen.insert(field.name())) {
        return Ok(plan);
    }
    change_columns(plan, &|_, value| value)
}

/// DataFusion moves a projection from above a union into its branches, and expects the first one's names in each.
fn name_alike(side: LogicalPlan, first: &LogicalPlan) -> Result<LogicalPlan> {
    let names = || first.schema().fields().iter().map(|field| field.name());
    if side.schema().fields().iter().map(|field| field.name()).eq(names()) {
        return Ok(side);
    }
    let (values, input) = split_projection(side);
    project(input, values.into_iter().zip(names()).map(|(value, name)| value.unalias().alias(name)).collect())
}

/// Changes each column of a plan, within its topmost projection if there is one: the rules for types look for literals
/// directly below a union.
fn change_columns(plan: LogicalPlan, change: &dyn Fn(usize, Expr) -> Expr) -> Result<LogicalPlan> {
    let schema = Arc::clone(plan.schema());
    let (values, input) = split_projection(plan);
    let mut names = ColumnNames::default();
    let changed = values.into_iter().enumerate().map(|(at, value)| {
        let name = names.reserve(schema.field(at).name());
        change(at, value.unalias()).alias(name)
    });
    project(input, changed.collect())
}

/// Converts the columns of one side that take their kind of type from the other. The analyzer decides about digits.
fn approach_types(plan: LogicalPlan, other: &LogicalPlan) -> Result<LogicalPlan> {
    let schema = Arc::clone(plan.schema());
    let find_types = |at: usize| (schema.field(at).data_type(), other.schema().field(at).data_type());
    let may_be_literal = |own: &DataType, theirs: &DataType| *own == DataType::Utf8 && !theirs.is_string();
    let mut types = (0..schema.fields().len()).map(find_types);
    if !types.any(|(own, theirs)| may_be_literal(own, theirs) || promote_type(own, theirs).is_some()) {
        return Ok(plan);
    }
    change_columns(plan, &|at, value| {
        let (own, theirs) = find_types(at);
        match promote_type(own, theirs) {
            Some(promoted) if !matches!(value, Expr::Placeholder(_)) => cast(value, promoted),
            _ => adopt_type(value, theirs),
        }
    })
}

/// Returns the type that a value takes beside one of another type, if DataFusion would not find it.
pub(super) fn promote_type(own: &DataType, theirs: &DataType) -> Option<DataType> {
    match (own, theirs) {
        // Beside text, NULL may still take a logical type.
        (DataType::Null, _) if !theirs.is_null() && !theirs.is_string() => Some(theirs.clone()),
        (DataType::Date32, DataType::Timestamp(..)) => Some(theirs.clone()),
        (DataType::Timestamp(unit, None), DataType::Timestamp(_, zone @ Some(_))) => {
            Some(DataType::Timestamp(*unit, zone.clone()))
        }
        _ if own.is_integer() && theirs.is_decimal() => Some(DataType::Decimal128(INTEGER_DIGITS, 0)),
        (_, DataType::Float32) if own.is_decimal() => Some(DataType::Float32),
        (_, DataType::Float64) if own.is_numeric() && own != theirs => Some(DataType::Float64),
        _ => None,
    }
}

/// Gives both sides the columns of either, with NULL for those that one lacks.
fn match_by_name(sides: [QueryResult; 2]) -> Result<[QueryResult; 2]> {
    if sides.iter().any(|side| side.names.iter().collect::<HashSet<_>>().len() < side.names.len()) {
        return unsupported("BY NAME with two columns of one name");
    }
    let mut seen = HashSet::new();
    let names: Vec<_> = sides.iter().flat_map(|side| &side.names).filter(|name| seen.insert(*name)).cloned().collect();
    let [first, second] = sides.map(|side| {
        let own = side.list_outputs();
        let outputs = names.iter().map(|name| {
            let missing = || NamedColumn { name: name.clone(), value: lit(ScalarValue::Null) };
            own.iter().find(|column| column.name == *name).cloned().unwrap_or_else(missing)
        });
        QueryResult::project(side.plan, outputs.collect(), Vec::new())
    });
    Ok([first?, second?])
}

pub(super) fn check_widths(sides: [&LogicalPlan; 2], operator: SetOperator, written: &SetExpr) -> Result<()> {
    let [first, second] = sides.map(|side| side.schema().fields().len());
    if first == second {
        return Ok(());
    }
    let message = format_args!("the sides of {operator} have different numbers of columns: {first} and {second}");
    reject(Condition::SyntaxError, written.span(), message)
}

fn check_types(sides: [&LogicalPlan; 2], operator: SetOperator, written: &SetExpr) -> Result<()> {
    let [first, second] = sides.map(|side| side.schema().fields().iter().map(|field| field.data_type()));
    for (number, (one, other)) in (1..).zip(first.zip(second)) {
        if type_union_coercion(one, other).or_else(|| comparison_coercion(one, other)).is_none() {
            let types = [one, other].map(name_type).join(" and ");
            let message = format_args!("{operator} cannot match the types {types} of its column {number}");
            return reject(Condition::DatatypeMismatch, written.span(), message);
        }
    }
    Ok(())
}
