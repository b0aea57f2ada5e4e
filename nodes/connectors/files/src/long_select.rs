//! Plans a sub-query that selects very many columns of one table. DataFusion's SQL planner prints the names of all earlier
//! columns for each further one, so it gets only the first column, and the others are added to its plan.

use std::sync::Arc;

use datafusion::{
    common::{
        Result,
        tree_node::{Transformed, TreeNode},
    },
    execution::SessionState,
    logical_expr::{Expr, LogicalPlan, Projection},
    sql::{
        parser::Statement,
        sqlparser::ast::{self, Ident, SelectItem, SetExpr},
    },
};

/// A shorter select list is left to DataFusion.
const COLUMNS_MIN: usize = 256;

/// Returns the plan of any sub-query, before it is optimised.
pub(crate) async fn plan_text(state: &SessionState, sql: &str) -> Result<LogicalPlan> {
    let mut statement = state.sql_to_statement(sql, &state.config_options().sql_parser.dialect)?;
    let Some(names) = shorten_select_list(&mut statement) else { return state.statement_to_plan(statement).await };
    match state.statement_to_plan(statement).await {
        Ok(short) if passes_rows_on(&short) => select_columns(short, &names),
        _ => state.create_logical_plan(sql).await,
    }
}

/// Cuts a long list of quoted names down to its first, and returns all of them.
fn shorten_select_list(statement: &mut Statement) -> Option<Vec<String>> {
    let Statement::Statement(statement) = statement else { return None };
    let ast::Statement::Query(query) = statement.as_mut() else { return None };
    let SetExpr::Select(select) = query.body.as_mut() else { return None };
    if select.projection.len() < COLUMNS_MIN {
        return None;
    }
    let names = select.projection.iter().map(|item| match item {
        SelectItem::UnnamedExpr(ast::Expr::Identifier(Ident { value, quote_style: Some(_), .. })) => {
            Some(value.clone())
        }
        _ => None,
    });
    let names = names.collect::<Option<_>>()?;
    select.projection.truncate(1);
    Some(names)
}

/// Whether a plan only chooses and sorts the rows of one table, which then does not depend on the selected columns.
fn passes_rows_on(plan: &LogicalPlan) -> bool {
    let is_plain = match plan {
        LogicalPlan::Projection(projection) => projection.expr.iter().all(|value| value.try_as_col().is_some()),
        LogicalPlan::Filter(_) | LogicalPlan::Limit(_) | LogicalPlan::Sort(_) | LogicalPlan::TableScan(_) => true,
        _ => false,
    };
    is_plain && plan.inputs().into_iter().all(passes_rows_on)
}

fn select_columns(short: LogicalPlan, names: &[String]) -> Result<LogicalPlan> {
    let rows = short.transform_up(|node| match node {
        LogicalPlan::Projection(projection) => Ok(Transformed::yes(Arc::unwrap_or_clone(projection.input))),
        other => Ok(Transformed::no(other)),
    })?;
    let columns =
        names.iter().map(|name| rows.data.schema().qualified_field_with_unqualified_name(name).map(Expr::from));
    Projection::try_new(columns.collect::<Result<_>>()?, Arc::new(rows.data)).map(LogicalPlan::Projection)
}
