//! Pushes down aggregates: `count`, `min`, `max` and `sum`, where the source's result equals DataFusion's exactly, and
//! only if the source alone determines the rows. DataFusion computes averages, floating-point sums and statistics itself,
//! unless the source is also DataFusion.

use std::sync::Arc;

use arrow::datatypes::DataType;
use datafusion::{
    common::{Column, Result, TableReference},
    logical_expr::{Aggregate, Expr, ExprSchemable, cast, expr::AggregateFunction},
};
use greylag_protocol::schema::Dialect;

use super::{
    capability::{Agreement, Kind, Traits, kind},
    convert::{BaseColumn, Operand, Scope, native_scalar, operand},
    dialects::capabilities::SumForm,
    estimate::groups,
    find_capabilities,
    ir::Scalar,
    remote_plan::RemotePlan,
    rule::is_movable,
};
use crate::analyzer::semantics::unsigned::VARIANCES;

/// An output column of the aggregate.
struct Computed {
    scalar: Scalar,
    /// The type that the source sends, if it differs from the result's.
    sent: Option<DataType>,
    traits: Traits,
    distinct: Option<u64>,
}

/// Adds the aggregate to the remote plan, if the source supports it.
pub(crate) fn absorb(remote_plan: &RemotePlan, aggregate: &Aggregate) -> Result<Option<RemotePlan>> {
    if !remote_plan.is_rows() || !remote_plan.is_exact() {
        return Ok(None);
    }
    let mut values = Vec::with_capacity(aggregate.schema.fields().len());
    for key in &aggregate.group_expr {
        let key = remote_plan.to_base(&key.clone().unalias_nested().data)?;
        match group_key(remote_plan.scope(), &key)? {
            Some(key) => values.push(key),
            None => return Ok(None),
        }
    }
    for expr in &aggregate.aggr_expr {
        let Expr::AggregateFunction(function) = remote_plan.to_base(&expr.clone().unalias_nested().data)? else {
            return Ok(None);
        };
        let at = values.len();
        let Some(field) = aggregate.schema.fields().get(at) else { return Ok(None) };
        match function_of(remote_plan.scope(), &function, field.data_type())? {
            Some(value) => values.push(value),
            None => return Ok(None),
        }
    }
    if values.len() != aggregate.schema.fields().len() {
        return Ok(None);
    }
    Ok(Some(grouped(remote_plan, aggregate, values)))
}

fn grouped(remote_plan: &RemotePlan, aggregate: &Aggregate, values: Vec<Computed>) -> RemotePlan {
    let keys = aggregate.group_expr.len();
    let relation = TableReference::bare("g");
    let distinct: Vec<Option<u64>> = values[..keys].iter().map(|key| key.distinct).collect();
    let group: Vec<Scalar> = values[..keys].iter().map(|key| key.scalar.clone()).collect();
    let fields = aggregate.schema.fields();
    let base: Vec<BaseColumn> = values
        .into_iter()
        .enumerate()
        .map(|(at, value)| {
            let name = match &value.scalar {
                // A group column keeps its name; duplicate names are changed when the SQL is written.
                Scalar::Column { name, .. } => name.clone(),
                _ if at < keys => format!("k{}", at + 1),
                _ => format!("a{}", at - keys + 1),
            };
            let column = Column::new(Some(relation.clone()), name);
            let field = match value.sent {
                Some(sent) => Arc::new(fields[at].as_ref().clone().with_data_type(sent)),
                None => Arc::clone(&fields[at]),
            };
            let grouped = remote_plan.base.iter().find(|base| base.scalar == value.scalar);
            BaseColumn {
                logical_type: grouped.and_then(|base| base.logical_type.clone()),
                column,
                field,
                scalar: value.scalar,
                traits: value.traits,
                distinct: value.distinct,
                range: None,
                nulls: None,
            }
        })
        .collect();
    let base = apart(base);
    let mut grouped = remote_plan.clone();
    grouped.rows = groups(remote_plan.rows, &distinct);
    grouped.rows_whole = grouped.rows;
    let outputs = base.iter().zip(fields).map(|(base, field)| {
        let column = Expr::Column(base.column.clone());
        let same = base.field.data_type() == field.data_type();
        if same { column } else { cast(column, field.data_type().clone()) }
    });
    grouped.output = outputs.collect();
    grouped.base = base;
    grouped.group = Some(group);
    grouped.schema = Arc::clone(&aggregate.schema);
    grouped.unique = Vec::new();
    grouped
}

/// Makes the columns' names unique, also in their fields.
fn apart(mut base: Vec<BaseColumn>) -> Vec<BaseColumn> {
    for at in 0..base.len() {
        while base[..at].iter().any(|earlier| earlier.column == base[at].column) {
            base[at].column.name.push('_');
        }
        let name = base[at].column.name.clone();
        base[at].field = Arc::new(base[at].field.as_ref().clone().with_name(name));
    }
    base
}

fn group_key(scope: Scope<'_>, key: &Expr) -> Result<Option<Computed>> {
    if matches!(key, Expr::Literal(..) | Expr::GroupingSet(_)) || !is_movable(key)? {
        return Ok(None);
    }
    if let Some(Operand::Column(column)) = operand(scope, key)
        && matches!(key, Expr::Column(_))
    {
        let forced = column.traits.agreement == Agreement::Forced;
        let scalar = column.scalar.clone();
        return Ok(find_capabilities(scope.dialect).groups_alike(column.traits).then(|| Computed {
            scalar: if forced { scalar.bytewise() } else { scalar },
            sent: None,
            // Conditions on a group column with forced comparison are not pushed down.
            traits: if forced { Traits { null_agrees: true, ..Traits::NOTHING } } else { column.traits },
            distinct: column.distinct,
        }));
    }
    if scope.dialect != Dialect::DataFusion {
        return Ok(None);
    }
    // A double that was an integer, such as a year from `date_part`, is neither NaN nor -0.
    let groups_as = match key {
        Expr::Cast(cast) if cast.field.data_type().is_floating() && type_of(scope, &cast.expr)?.is_integer() => {
            &cast.expr
        }
        key => key,
    };
    let [traits, alike] = [type_of(scope, key)?, type_of(scope, groups_as)?].map(|of| Traits::native(kind(&of)));
    let scalar = native_scalar(scope, key).filter(|scalar| !matches!(scalar, Scalar::Literal(_)));
    Ok(scalar.filter(|_| find_capabilities(scope.dialect).groups_alike(alike)).map(|scalar| Computed {
        scalar,
        sent: None,
        traits,
        distinct: None,
    }))
}

fn type_of(scope: Scope<'_>, expr: &Expr) -> Result<DataType> {
    let fields = scope.columns.iter().map(|base| (base.column.relation.clone(), base.field.clone())).collect();
    let schema = datafusion::common::DFSchema::new_with_metadata(fields, Default::default())?;
    expr.get_type(&schema)
}

fn function_of(scope: Scope<'_>, function: &AggregateFunction, result: &DataType) -> Result<Option<Computed>> {
    let (name, params) = (function.func.name(), &function.params);
    if !find_capabilities(scope.dialect).computes_aggregate(name)
        || !params.order_by.is_empty()
        || params.null_treatment.is_some()
    {
        return Ok(None);
    }
    for part in params.args.iter().chain(params.filter.as_deref()) {
        if !is_movable(part)? {
            return Ok(None);
        }
    }
    Ok(match (scope.dialect, params.args.as_slice()) {
        (Dialect::DataFusion, _) => native(scope, name, function, result),
        (_, [argument]) if params.filter.is_none() => foreign(scope, name, params.distinct, argument, result),
        _ => None,
    })
}

/// The call for an edge that uses DataFusion. `None` if it may not be pushed down.
pub(super) fn of_edge(scope: Scope<'_>, function: &AggregateFunction, result: &DataType) -> Result<Option<Scalar>> {
    Ok(function_of(scope, function, result)?.map(|computed| computed.scalar))
}

/// For a DataFusion edge: the same aggregate, if its arguments can be written as SQL.
fn native(scope: Scope<'_>, name: &str, function: &AggregateFunction, result: &DataType) -> Option<Computed> {
    let filter = match &function.params.filter {
        Some(filter) => Some(Box::new(native_scalar(scope, filter)?)),
        None => None,
    };
    let distinct = function.params.distinct;
    let arguments = match function.params.args.as_slice() {
        [Expr::Literal(value, _)] if name == "count" && !distinct && !value.is_null() => Vec::new(),
        [_, _, ..] if name == "count" => return None,
        arguments => arguments.iter().map(|argument| native_scalar(scope, argument)).collect::<Option<_>>()?,
    };
    let mut scalar = Scalar::Aggregate { function: name.to_owned(), distinct, arguments, filter };
    // In SQL, the variance of exact numbers is a decimal. The plan expects the double from which it makes that decimal.
    let is_double = |argument: &Expr| type_of(scope, argument).is_ok_and(|of| of.is_floating());
    if VARIANCES.contains(&name) && !function.params.args.iter().all(is_double) {
        scalar = Scalar::Cast { scalar: Box::new(scalar), to: result.clone(), trying: false };
    }
    Some(Computed { scalar, sent: None, traits: Traits::native(kind(result)), distinct: None })
}

fn foreign(scope: Scope<'_>, name: &str, distinct: bool, argument: &Expr, result: &DataType) -> Option<Computed> {
    let aggregate = |argument: Option<Scalar>| Scalar::Aggregate {
        function: name.to_owned(),
        distinct,
        arguments: Vec::from_iter(argument),
        filter: None,
    };
    let count = |scalar| Computed { scalar, sent: None, traits: Traits::native(Kind::Signed), distinct: None };
    let column = match operand(scope, argument)? {
        Operand::Literal(_) => return (name == "count" && !distinct).then(|| count(aggregate(None))),
        Operand::Column(column) => column,
    };
    let forced = column.traits.agreement == Agreement::Forced;
    let scalar = || if forced { column.scalar.clone().bytewise() } else { column.scalar.clone() };
    match name {
        "count" if distinct => {
            find_capabilities(scope.dialect).groups_alike(column.traits).then(|| count(aggregate(Some(scalar()))))
        }
        "count" => column.traits.null_agrees.then(|| count(aggregate(Some(column.scalar.clone())))),
        "min" | "max" => {
            let ordered = find_capabilities(scope.dialect).sorts_alike(column.traits)
                && !matches!(column.traits.kind, Kind::Binary | Kind::Uuid)
                && !forced;
            let scalar = aggregate(Some(column.scalar.clone()));
            ordered.then_some(Computed { scalar, sent: None, traits: column.traits, distinct: None })
        }
        "sum" if !distinct => {
            let summed = aggregate(Some(column.scalar.clone()));
            sum(scope.dialect, column, summed, result)
        }
        _ => None,
    }
}

/// Sums whose result is exact, and which fail on overflow. MySQL clamps instead, so its sums must always fit.
fn sum(dialect: Dialect, column: &BaseColumn, summed: Scalar, result: &DataType) -> Option<Computed> {
    if column.traits.agreement != Agreement::Native {
        return None;
    }
    let (scalar, sent) =
        match find_capabilities(dialect).choose_sum(column.field.data_type(), column.traits.kind, result)? {
            SumForm::Cast => (Scalar::Cast { scalar: Box::new(summed), to: result.clone(), trying: false }, None),
            SumForm::AsItIs => (summed, None),
            SumForm::Integer => (summed, Some(DataType::Int64)),
        };
    let traits = Traits::native(kind(sent.as_ref().unwrap_or(result)));
    Some(Computed { scalar, sent, traits, distinct: None })
}
