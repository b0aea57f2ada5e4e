//! Derives the types of placeholders from their places, where DataFusion leaves them open: in `LIMIT`, as conditions, as
//! arguments of functions, and beside the values of `CASE` and `UNION`.

use std::{collections::BTreeMap, sync::Arc};

use arrow::datatypes::DataType;
use datafusion::{
    common::{
        DFSchema, Result,
        tree_node::{TreeNode, TreeNodeRecursion},
    },
    logical_expr::{
        BinaryExpr, Expr, ExprSchemable, LogicalPlan, Operator, type_coercion::functions::fields_with_udf,
        utils::merge_schema,
    },
};

use super::semantics::time_zone::is_instant;
use crate::functions::{overloads::find_original, zones::instant_type};

/// Lists each placeholder with the different types that the binder has given it. A use without one has the type `Null`.
pub(super) fn list_uses(plan: &LogicalPlan) -> Result<BTreeMap<String, Vec<DataType>>> {
    let mut uses: BTreeMap<String, Vec<DataType>> = BTreeMap::new();
    let mut note = |expr: &Expr| {
        if let Expr::Placeholder(placeholder) = expr {
            let types = uses.entry(placeholder.id.clone()).or_default();
            let own = placeholder.field.as_ref().map_or(&DataType::Null, |field| field.data_type());
            if !types.contains(own) {
                types.push(own.clone());
            }
        }
        Ok(TreeNodeRecursion::Continue)
    };
    plan.apply_with_subqueries(|node| node.apply_expressions(|expr| expr.apply(&mut note)))?;
    Ok(uses)
}

pub(super) fn infer_types(plan: &LogicalPlan) -> Result<BTreeMap<String, DataType>> {
    let mut types = BTreeMap::new();
    let mut note = |expr: &Expr, data_type: DataType| {
        if let (Expr::Placeholder(placeholder), false) = (expr, data_type.is_null()) {
            types.entry(placeholder.id.clone()).or_insert(data_type);
        }
    };
    plan.apply_with_subqueries(|node| {
        match node {
            LogicalPlan::Limit(limit) => {
                limit.skip.iter().chain(&limit.fetch).for_each(|rows| note(rows, DataType::Int64))
            }
            LogicalPlan::Filter(filter) => note(&filter.predicate, DataType::Boolean),
            LogicalPlan::Union(union) => infer_branches(&union.inputs, &mut note),
            _ => {}
        }
        let schema = merge_schema(&node.inputs());
        node.apply_expressions(|expr| {
            expr.apply(|expr| {
                infer_operands(expr, &schema, &mut note);
                Ok(TreeNodeRecursion::Continue)
            })
        })
    })?;
    Ok(types)
}

fn infer_branches(branches: &[Arc<LogicalPlan>], note: &mut impl FnMut(&Expr, DataType)) {
    for branch in branches {
        let LogicalPlan::Projection(projection) = branch.as_ref() else { continue };
        for (at, column) in projection.expr.iter().enumerate() {
            let value = if let Expr::Alias(alias) = column { &alias.expr } else { column };
            let mut types = branches.iter().map(|other| other.schema().field(at).data_type());
            note(value, types.find(|known| !known.is_null()).cloned().unwrap_or(DataType::Null));
        }
    }
}

fn infer_operands(expr: &Expr, schema: &DFSchema, note: &mut impl FnMut(&Expr, DataType)) {
    let is_open = |expr: &Expr| matches!(expr, Expr::Placeholder(_));
    let prefers_instant =
        |expr: &Expr| expr.get_type(schema).is_ok_and(|own| is_instant(&own) || own == DataType::Date32);
    match expr {
        Expr::Not(value) | Expr::IsTrue(value) | Expr::IsFalse(value) => note(value, DataType::Boolean),
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::And | Operator::Or, right }) => {
            [left, right].into_iter().for_each(|side| note(side, DataType::Boolean));
        }
        Expr::Case(case) => {
            for (when, _) in case.when_then_expr.iter().filter(|(when, _)| is_open(when)) {
                let compared = case.expr.as_ref().map_or(Ok(DataType::Boolean), |operand| operand.get_type(schema));
                note(when, compared.unwrap_or(DataType::Null));
            }
            let results = || case.when_then_expr.iter().map(|(_, then)| then).chain(&case.else_expr);
            if results().any(|result| is_open(result))
                && let Ok(common) = expr.get_type(schema)
            {
                results().for_each(|result| note(result, common.clone()));
            }
        }
        Expr::WindowFunction(call) => match (call.fun.name(), &call.params.args[..]) {
            ("ntile", [count]) | ("lag" | "lead" | "nth_value", [_, count, ..]) => note(count, DataType::Int32),
            _ => {}
        },
        // A text beside an instant or a date keeps its offset.
        Expr::ScalarFunction(call) if call.name() == "age" && call.args.iter().any(prefers_instant) => {
            call.args.iter().for_each(|arg| note(arg, instant_type()));
        }
        Expr::ScalarFunction(call) if call.args.iter().any(is_open) => {
            let fields = call.args.iter().map(|arg| Ok(arg.to_field(schema)?.1)).collect::<Result<Vec<_>>>();
            let coerced = fields.and_then(|fields| fields_with_udf(&fields, find_original(&call.func)));
            call.args
                .iter()
                .zip(coerced.unwrap_or_default())
                .for_each(|(arg, field)| note(arg, field.data_type().clone()));
        }
        _ => {}
    }
}
